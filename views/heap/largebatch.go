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

// A batch that has outgrown memory keeps its writes in a map on disk. Each value in that map begins with one of these bytes, and opSet is
// followed by the key's new value.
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
	// A batch that has spilled writes no file outside Pebble, so the values that were waiting for such a file become ordinary writes.
	b.pendingBytes = 0
	if err := errors.Join(b.writeFramesToPebble(&b.pendingUndo), b.writeFramesToPebble(&b.pendingQueued)); err != nil {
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
			// A block of undo records is split into single records, so that the batch can look up whether a key already has one.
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
			// In a range deletion, the value is the end of the range.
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

// openScratch creates the temporary files of a batch that spills to disk. The batch's appends are already durable in the log and must be
// applied, so each write to those files waits for disk space instead of failing.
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

// getSpilled looks a Pebble key up in the on-disk map of a batch's writes. known is false if the map does not have the key. If known is true
// and value is nil, the key is deleted.
func getSpilled(spilled *spill.Map, pebbleKey []byte) (value []byte, known bool, err error) {
	v, known, err := spilled.Get(pebbleKey)
	if err != nil || !known || v[0] == opDelete {
		return nil, known, err
	}
	return v[1:], true, nil
}

// ingest commits a batch that has spilled to disk. It writes the batch as sstables, which Pebble ingests atomically: they become visible all
// at once, and survive a crash together or not at all.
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
	// A batch with owners comes from BeginFor, and may run concurrently with other batches.
	if err == nil && b.owners != nil {
		// The ingestion would flush the memtable too, but would block concurrent batches while it does. Flushing first shortens that wait.
		_ = b.store.db.Flush()
	}
	if err == nil && len(paths) > 0 {
		// The nil batch means that any key may be written, so the store forgets its cached rows and its ranges of deleted keys.
		err = b.store.write(nil, func() error { return b.store.db.Ingest(context.Background(), append(paths, b.loadedFiles...)) })
	}
	return err
}

// writeSorted writes the batch's spilled writes, its range deletions and the index entries from Loader.SetIndex to sstables, merged in key
// order. It relies on the batch having written no key inside a range that it deletes.
func (b *Batch) writeSorted(w *sstableWriter) error {
	ranges := mergeOverlapping(b.deletedRanges)
	written, done := b.spilled.Cursor(nil)
	defer done()
	// If both cursors have a key, the first one wins. Each range deletion is written just before the first key that follows its start.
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

// mergeOverlapping returns disjoint spans with the same keys, in order. The range deletions of an sstable must not overlap.
func mergeOverlapping(spans []span) (merged []span) {
	slices.SortFunc(spans, func(x, y span) int { return slices.Compare(x.lo, y.lo) })
	for _, next := range spans {
		if last := len(merged) - 1; last < 0 || slices.Compare(merged[last].hi, next.lo) <= 0 {
			merged = append(merged, next)
		} else if slices.Compare(merged[last].hi, next.hi) < 0 {
			merged[last].hi = next.hi
		}
	}
	return merged
}

// Fullness returns the batch's size as a fraction of the largest size that is cheap to commit. At 1 or more, the batch either spills to disk,
// or is too large for a memtable, so that Pebble sorts and flushes it separately.
func (b *Batch) Fullness() float64 {
	const entryBytes = 200 // what Pebble reserves in a memtable beside key and value
	if b.spilled != nil {
		return 1
	}
	o := &b.store.opts
	return max(float64(b.b.Len()+b.pendingBytes)/float64(o.Batch), float64(b.b.Len()+entryBytes*int(b.b.Count()))/float64(o.MemTable/2))
}
