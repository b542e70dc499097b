package segment

import (
	"bytes"
	"fmt"
	"os"
	"testing"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log/record"
)

// replicaOf returns a store with one file of six batches, of which compaction has removed those that drop names.
func replicaOf(t *testing.T, drop func(offset int64) bool) *Store {
	t.Helper()
	s, err := Open(Options{FS: vfs.Default, Dir: t.TempDir()}, State{})
	for i := int64(0); i < 6 && err == nil; i++ {
		var b record.Builder
		b.Add(i, nil, fmt.Append(nil, "value ", i))
		p, _ := b.Build()
		record.SetBaseOffset(p, i)
		_, err = s.Append(Batch{Bytes: p, Base: i, Records: 1, MaxTimestamp: i, Sequence: uint64(i + 1)})
	}
	if err != nil || s.Flush() != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	if drop != nil {
		r, err := s.Rewrite([]int64{0}, func(b record.Batch) ([]byte, error) {
			return map[bool][]byte{false: b.Bytes}[drop(b.BaseOffset)], nil
		})
		if err != nil {
			t.Fatal(err)
		}
		s.Replace(r, 6)
	}
	return s
}

// Whichever byte is damaged, Repair restores it or fails. It never makes a file that verifies with other records.
func TestRepair(t *testing.T) {
	odd, second := func(offset int64) bool { return offset%2 == 1 && offset < 5 }, func(offset int64) bool { return offset == 2 }
	for name, c := range map[string]struct {
		own, theirs func(int64) bool
		always      bool
	}{"neither is compacted": {nil, nil, true}, "the replica is compacted": {nil, second, false}, "both are, alike": {odd, odd, false}, "both are": {odd, second, false}} {
		own, other := replicaOf(t, c.own), replicaOf(t, c.theirs)
		replica := func(offset int64) ([]byte, bool, error) {
			p, err := other.Read(offset, 150, nil)
			return p, offset >= other.Whole(), err
		}
		path := own.Files()[0].Path
		want, _ := os.ReadFile(path)
		verify := func() error { return own.Verify(0, func(int) error { return nil }) }
		repaired := 0
		for at := range want {
			damaged := bytes.Clone(want)
			if c.always && at%50 == 49 { // a lost sector
				clear(damaged[at:min(at+150, len(want))])
			}
			damaged[at] = want[at] ^ 0x10
			if err := os.WriteFile(path, damaged, 0o600); err != nil {
				t.Fatal(err)
			}
			if err := verify(); !errs.Is(err, errs.Corrupt) {
				t.Fatalf("%s: byte %d is damaged: %v", name, at, err)
			}
			err := own.Repair(0, replica)
			if got, _ := os.ReadFile(path); bytes.Equal(got, want) {
				repaired++
			} else if c.always || verify() == nil {
				t.Fatalf("%s: byte %d is not restored: %v", name, at, err)
			}
		}
		if repaired < len(want)/3 {
			t.Errorf("%s: %d of %d bytes were restored", name, repaired, len(want))
		}
	}
}
