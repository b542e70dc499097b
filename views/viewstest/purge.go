package viewstest

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/vfs"
)

// forgetter is a Subject that keeps the past of rows until it is told to forget it.
type forgetter interface {
	ForgetKey(key string) error
}

// testPurge checks the removal contract: an older snapshot keeps a deleted row and holds Purge up, and afterwards no file has the row.
func testPurge(t *testing.T, open opener) {
	const secret = "!Qz7#xW9" // compression finds nothing to shorten, and it sorts first, so the files' bounds have it too
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	s, err := open(vfs.Default, dir)
	must(err)
	writes := []Write{{Key: secret, Value: secret}}
	for i := range 100 {
		writes = append(writes, Write{Key: strconv.Itoa(i), Value: "kept"})
	}
	must(errors.Join(s.Tick(at(1), writes), s.Flush()))
	older := view(t, s)
	must(errors.Join(s.Tick(at(2), []Write{{Key: secret, Delete: true}}), s.Flush()))
	if f, ok := s.(forgetter); ok {
		must(f.ForgetKey(secret))
	}
	short, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	if err := s.Purge(short); err == nil || len(filesWith(dir, secret)) == 0 {
		t.Fatalf("Purge did not wait for the snapshot: %v", err)
	}
	if before, err := older.Rows(); err != nil || before[secret] != secret {
		t.Fatalf("the snapshot has lost the row: %v", err)
	}
	must(errors.Join(older.Close(), s.Purge(t.Context())))
	if found := filesWith(dir, secret); found != nil {
		t.Errorf("the deleted row is in %v", found)
	}
	now := view(t, s)
	if left, err := now.Rows(); err != nil || len(left) != 100 {
		t.Errorf("%d rows are left, want 100: %v", len(left), err)
	}
	must(errors.Join(now.Close(), s.Close()))
}

func filesWith(dir, text string) (found []string) {
	_ = filepath.WalkDir(dir, func(path string, _ os.DirEntry, _ error) error {
		if data, _ := os.ReadFile(path); bytes.Contains(data, []byte(text)) { // the store may remove files meanwhile
			found = append(found, path)
		}
		return nil
	})
	return found
}
