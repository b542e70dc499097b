package state

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"testing"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

// countedDeletes counts the keys that are deleted singly.
type countedDeletes struct {
	Backing
	count int
}

func (c *countedDeletes) Delete(key []byte) error {
	c.count++
	return c.Backing.Delete(key)
}

func TestFilterRemovesLongAndShortRuns(t *testing.T) {
	const records = 3000
	backing := &countedDeletes{Backing: newPagedSet(t).cold.backing}
	c := NewCold(backing, 2, 256, func(int) error { return nil }).Part(0)
	isKept := func(i uint32) bool { return i%1000 == 0 || i%1000 == 3 || i%1000 == 4 }
	var want, got []uint32
	for i := range uint32(records) {
		key := binary.BigEndian.AppendUint32(nil, i)
		c.Put(key, key)
		if isKept(i) {
			want = append(want, i)
		}
	}
	c.Commit()
	keep := func(record []byte) bool { return isKept(binary.BigEndian.Uint32(record)) }
	for next := c.Filter(nil, 700, keep); next != nil; {
		next = c.Filter(next, 700, keep)
	}
	c.Peek(nil, nil, func(key, _ []byte) bool {
		got = append(got, binary.BigEndian.Uint32(key))
		return true
	})
	if !slices.Equal(got, want) || backing.count > records/4 {
		t.Errorf("after %d single deletions the records are %v, want %v", backing.count, got, want)
	}
}

func TestFullDiskHasItsOwnCode(t *testing.T) {
	for cause, want := range map[error]codes.Code{syscall.ENOSPC: codes.DiskFull, syscall.EIO: codes.Io} {
		if e, _ := errors.AsType[*errs.Error](Unusable(fmt.Errorf("write: %w", cause))); e.State != want {
			t.Errorf("%v has the code %s, want %s", cause, e.State, want)
		}
	}
}
