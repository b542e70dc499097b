package heap_test

import (
	"testing"

	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/views/heap"
)

func TestScanOfOwnWritesKeepsItsBounds(t *testing.T) {
	s := open(t, heap.Options{FS: vfs.NewMem()})
	defer s.Close()
	b, err := s.Begin(at(1))
	if err != nil {
		t.Fatal(err)
	}
	defer b.Discard()
	for _, key := range []byte("abcde") {
		if _, _, err := b.Set(7, []byte{key}, []byte("row")); err != nil {
			t.Fatal(err)
		}
	}
	for reverse, want := range map[bool]string{false: "bc", true: "cb"} {
		got, it := "", b.Scan(7, []byte("b"), []byte("d"), reverse)
		for it.Next() {
			got += string(it.Key())
		}
		if err := it.Close(); err != nil || got != want {
			t.Errorf("the scan has the keys %q, want %q; %v", got, want, err)
		}
	}
}
