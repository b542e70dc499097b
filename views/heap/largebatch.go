package heap

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/spill"
)

// A batch that outgrows Options.Batch spills: it moves its writes to a map on disk, and continues. Its commit then writes them as sorted
// table files, which Pebble ingests atomically.

// Each value in a spilled batch's map begins with one of these bytes. The key's new value follows opSet.
const (
	opDelete = 0
	opSet    = 1
)

// span is the range [lo, hi) of Pebble keys.
type span struct{ lo, hi []byte }

// spill moves the batch's writes from memory to disk, so that the batch can keep growing.
func (b *Batch) spill() error {
	if b.spilled == nil {
		if err := b.openScratch(); err != nil {
			return b.fail(err)
		}
	}
	// Blocks of undo records that were meant for an undo file join the other writes.
	if err := b.writeBlocksToPebble(); err != nil {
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
			if isUndoBlock(key, v) { // The map stores each undo record by itself, so that the batch can look it up.
				if err := b.spillUndoBlock(key, v); err != nil {
					return b.fail(err)
				}
				continue
			}
			value = append(append(value[:0], opSet), v...)
		case pebble.InternalKeyKindDelete:
			value = append(value[:0], opDelete)
		case pebble.InternalKeyKindRangeDelete:
			b.deletedRanges = append(b.deletedRanges, span{slices.Clone(key), slices.Clone(v)})
			continue
		default:
			return b.fail(fmt.Errorf("a batch has an operation of kind %v", kind))
		}
		if err := b.spilled.Put(key, value); err != nil {
			return b.fail(err)
		}
	}
	b.b.Reset()
	clear(b.overlay)
	clear(b.runs)
	return b.fail(b.spilled.Commit())
}

// openScratch prepares the batch's files on disk. The append is already durable in the log and must be applied, so each write waits for
// disk space instead of failing.
func (b *Batch) openScratch() (err error) {
	s := b.store
	b.scratchDir = s.opts.FS.PathJoin(s.scratchDir(), rand.Text())
	if err := s.db.WaitingFS().MkdirAll(b.scratchDir, 0o700); err != nil {
		return err
	}
	space := s.opts.Spill.With(spill.Terms{Retry: s.db.WaitForSpace})
	b.entries = space.NewSorter(spill.SorterOptions{Memory: s.opts.Batch})
	b.spilled, err = space.NewMap()
	return err
}

// closeScratch removes what a spilled batch has on disk.
func (b *Batch) closeScratch() error {
	b.entries.Close()
	return errors.Join(b.spilled.Close(), b.store.opts.FS.RemoveAll(b.scratchDir))
}

// getSpilled returns what a spilled batch has written at a Pebble key. known is false if it has not written the key.
func getSpilled(spilled *spill.Map, pebbleKey []byte) (value []byte, known bool, err error) {
	v, known, err := spilled.Get(pebbleKey)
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
		w := b.newSSTableWriter("ingest")
		err := errors.Join(b.writeSorted(w), w.close())
		paths = w.paths
		if err != nil {
			for _, path := range paths {
				_ = b.store.opts.FS.Remove(path)
			}
		}
		return err
	})
	if err == nil && b.owners != nil {
		_ = b.store.db.Flush() // The ingestion flushes too, but holds up the other batches meanwhile.
	}
	if err == nil && len(paths) > 0 {
		err = b.store.write(nil, func() error { return b.store.db.Ingest(context.Background(), append(paths, b.loadedFiles...)) })
	}
	return err
}

// writeSorted writes the index entries of Loader.SetIndex, the spilled writes and the range deletions in key order. No key of the batch
// lies in a deleted range.
func (b *Batch) writeSorted(w *sstableWriter) error {
	slices.SortFunc(b.deletedRanges, func(x, y span) int { return slices.Compare(x.lo, y.lo) })
	ranges := b.deletedRanges
	written, done := b.spilled.Cursor(nil)
	defer done()
	err := spill.Merge([]spill.Cursor{b.entries.Sorted(nil), written}, func(_ int, key, v []byte) error {
		for ; len(ranges) > 0 && slices.Compare(ranges[0].lo, key) < 0; ranges = ranges[1:] {
			if err := w.deleteRange(ranges[0]); err != nil {
				return err
			}
		}
		return w.put(key, v[1:], v[0] == opSet)
	})
	for ; len(ranges) > 0 && err == nil; ranges = ranges[1:] {
		err = w.deleteRange(ranges[0])
	}
	return err
}

// Fullness returns the batch's size as a share of the largest size that is cheap to commit. A larger batch spills to disk, or is too large
// for a memtable, so that Pebble sorts and flushes it separately.
func (b *Batch) Fullness() float64 {
	const entryBytes = 200 // what Pebble reserves in a memtable beside key and value
	if b.spilled != nil {
		return 1
	}
	o := &b.store.opts
	return max(float64(b.b.Len()+b.pendingBlockBytes)/float64(o.Batch), float64(b.b.Len()+entryBytes*int(b.b.Count()))/float64(o.MemTable/2))
}
