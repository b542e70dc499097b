package columnar

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// The page of the format shows the golden store's deletion vectors, and the beginnings of its other files.
func TestPageShowsTheBytes(t *testing.T) {
	page, err := os.ReadFile("../../docs/internals/format/columnar.md")
	if err != nil {
		t.Fatal(err)
	}
	for name, n := range map[string]int{"manifest": 16, "segments/r1-2.deleted": 54, "segments/r1-1.keys": 32} {
		b, err := os.ReadFile("testdata/store-v1/" + name)
		if err != nil {
			t.Fatal(err)
		}
		if example := fmt.Sprintf("| `%s` | `% x` |", name, b[:n]); !strings.Contains(string(page), example) {
			t.Errorf("docs/internals/format/columnar.md lacks\n%s", example)
		}
	}
}
