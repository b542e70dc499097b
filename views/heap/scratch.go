package heap

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/lsm"
	"github.com/miracledb/miracledb/internal/vfs"
)

// What a Scratch keeps in memory.
const (
	scratchMemory = 40 * limit.MiB
	scratchFilter = 8 << 20
)

// Scratch is the space on disk for what one transaction or one batch has too much of for memory: a temporary map, and the files of
// Sorters. Most keys that are looked up in it are absent, so a filter in memory answers first.
type Scratch struct {
	*lsm.Map
	fs   vfs.FS
	dir  string
	keys KeyFilter
}

// NewScratch makes one in dir, which belongs to it. Errors: see lsm.Map.
func NewScratch(fs vfs.FS, dir string) (*Scratch, error) {
	m, err := lsm.OpenMap(fs, dir, scratchMemory)
	if err != nil {
		return nil, err
	}
	return &Scratch{Map: m, fs: fs, dir: dir, keys: NewKeyFilter(scratchFilter)}, nil
}

// Put sets a key. Get and iterators see it after Commit.
func (s *Scratch) Put(key, value []byte) error {
	s.keys.Add(key)
	return s.Map.Put(key, value)
}

// Get gives a key's value in memory of its own.
func (s *Scratch) Get(key []byte) ([]byte, bool, error) {
	if !s.keys.MayHave(key) {
		return nil, false, nil
	}
	value, err := s.Map.Get(key)
	return value, value != nil, err
}

func scratchError(err error) error {
	if vfs.Scarce(err) {
		return errs.New(errs.Unavailable, "no disk space for data that is too large for memory: %w", err)
	}
	return wrap("scratch space", err)
}

// What a spilled batch's scratch space holds of a key: that it goes, or its value behind the second byte.
const (
	opDelete = 0
	opSet    = 1
)

// span is a range of full keys: lo is in, hi is out.
type span struct{ lo, hi []byte }

// spill moves what the batch has gathered to disk, so that it may grow on.
func (b *Batch) spill() error {
	if b.spilled == nil {
		err := b.store.db.WaitForSpace(func() (err error) {
			b.spilled, err = NewScratch(b.store.opts.FS, b.store.scratchDir())
			return err
		})
		if err != nil {
			return b.fail(err)
		}
		b.spilled.fs = b.store.db.WaitingFS() // for the sorter: the append is durable, so the batch must not fail
		b.entries = b.spilled.NewSorter("entries", int(b.store.opts.Batch))
	}
	if err := b.inlineFramed(); err != nil {
		return b.fail(err)
	}
	var value []byte
	r := b.b.Reader()
	for {
		kind, key, v, ok, err := r.Next()
		if err != nil {
			return b.fail(err)
		}
		if !ok {
			break
		}
		switch kind {
		case pebble.InternalKeyKindSet:
			if isUndoBlock(key, v) {
				if err := b.spillUndoBlock(key, v); err != nil {
					return b.fail(err)
				}
				continue
			}
			value = append(append(value[:0], opSet), v...)
		case pebble.InternalKeyKindDelete:
			value = append(value[:0], opDelete)
		case pebble.InternalKeyKindRangeDelete:
			b.ranges = append(b.ranges, span{slices.Clone(key), slices.Clone(v)})
			continue
		default:
			return b.fail(fmt.Errorf("a batch has an operation of kind %v", kind))
		}
		if err := b.store.db.WaitForSpace(func() error { return b.spilled.Put(key, value) }); err != nil {
			return b.fail(err)
		}
	}
	b.b.Reset()
	clear(b.overlay)
	clear(b.runs)
	return b.fail(b.store.db.WaitForSpace(b.spilled.Commit))
}

// closeScratch removes what a spilled batch has on disk.
func (b *Batch) closeScratch() error {
	b.entries.Close()
	return b.spilled.Close()
}

// fromDisk gives what a spilled batch has written at a full key; known is false when it has not.
func (b *Batch) fromDisk(full []byte) (value []byte, known bool, err error) {
	v, known, err := b.spilled.Get(full)
	if err != nil || !known || v[0] == opDelete {
		return nil, known, err
	}
	return v[1:], true, nil
}

// ingest puts a spilled batch into the store: as sorted files that become visible all at once, and survive a crash together or not at all.
func (b *Batch) ingest() error {
	if err := b.spill(); err != nil {
		return err
	}
	var paths []string
	err := b.store.db.WaitForSpace(func() error {
		w := b.sortedFiles("ingest")
		err := errors.Join(b.writeSorted(w), w.close())
		if paths = w.paths; err != nil {
			for _, path := range paths {
				_ = b.spilled.fs.Remove(path)
			}
		}
		return err
	})
	if err == nil && len(paths) > 0 {
		err = b.store.write(nil, func() error { return b.store.db.Ingest(context.Background(), append(paths, b.loaded...)) })
	}
	return err
}

// writeSorted writes the loaded index entries, the scratch space and the removed ranges in key order. No key of the batch is within one of those.
func (b *Batch) writeSorted(w *sortedFiles) error {
	slices.SortFunc(b.ranges, func(x, y span) int { return slices.Compare(x.lo, y.lo) })
	ranges := b.ranges
	written, done := b.spilled.Cursor(nil)
	defer done()
	err := Merge(append(b.entries.Cursors(nil), written), func(_ int, key, v []byte) error {
		for ; len(ranges) > 0 && slices.Compare(ranges[0].lo, key) < 0; ranges = ranges[1:] {
			if err := w.remove(ranges[0]); err != nil {
				return err
			}
		}
		return w.put(key, v[1:], v[0] == opSet)
	})
	for ; len(ranges) > 0 && err == nil; ranges = ranges[1:] {
		err = w.remove(ranges[0])
	}
	return err
}

// Fullness returns the batch's size as a share of the largest size that is cheap to commit. A larger batch goes on on disk, or is too large
// for a memtable, so that Pebble sorts and flushes it alone.
func (b *Batch) Fullness() float64 {
	const entryBytes = 200 // what Pebble reserves in a memtable beside key and value
	if b.spilled != nil {
		return 1
	}
	o := &b.store.opts
	return max(float64(b.b.Len()+b.framedBytes)/float64(o.Batch), float64(b.b.Len()+entryBytes*int(b.b.Count()))/float64(o.MemTable/2))
}
