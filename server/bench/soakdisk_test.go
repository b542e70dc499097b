package bench

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestSoakNamesGrownDirectories(t *testing.T) {
	root := t.TempDir()
	var quarters [4]soakFigures
	for q := range quarters {
		for name, size := range map[string]int{"tables/1.sst": 5, "log/partitions/a/1": q, "log/partitions/b/1": 1} {
			path := filepath.Join(root, name)
			if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, make([]byte, size), 0o600)); err != nil {
				t.Fatal(err)
			}
		}
		quarters[q].directories = map[string]float64{}
		for dir, size := range measureDirectories(root) {
			quarters[q].directories[dir] = float64(size)
		}
	}
	want := []string{"directory log/partitions has grown: [1.00 2.00 3.00 4.00] MiB by quarter"}
	if got := describeGrownDirectories(quarters); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
