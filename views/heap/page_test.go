package heap_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
)

// The page of the format shows everything that the golden store has.
func TestPageShowsTheBytes(t *testing.T) {
	page, err := os.ReadFile("../../docs/internals/format/heap.md")
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(t.TempDir(), "store")
	if err := os.CopyFS(dir, os.DirFS(filepath.Join("testdata", "store-v1"))); err != nil {
		t.Fatal(err)
	}
	db, err := pebble.Open(dir, &pebble.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	it, err := db.NewIter(nil)
	if err != nil {
		t.Fatal(err)
	}
	defer it.Close()
	n := 0
	for it.First(); it.Valid(); it.Next() {
		n++
		if example := fmt.Sprintf("| `%s` | `%s` |", readable(it.Key()), readable(it.Value())); !strings.Contains(string(page), example) {
			t.Errorf("docs/internals/format/heap.md lacks\n%s", example)
		}
	}
	if n == 0 || it.Error() != nil {
		t.Fatal(n, it.Error())
	}
}

// readable gives letters as they are, and other bytes in hexadecimal between blanks.
func readable(b []byte) string {
	var s strings.Builder
	for _, c := range b {
		if c > ' ' && c < 0x7f {
			s.WriteByte(c)
		} else {
			fmt.Fprintf(&s, " %02x ", c)
		}
	}
	return strings.Join(strings.Fields(s.String()), " ")
}
