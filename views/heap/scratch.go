package heap

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
)

// Sizes of a Scratch: what it keeps in memory.
const (
	scratchMemTable = 16 << 20
	scratchCache    = 8 << 20
	scratchFilter   = 8 << 20
	scratchBatch    = 1 << 20 // of what Put gathers
)

// Scratch is an ordered map on disk for what one transaction or one batch has too much of for memory. Nothing of it outlives the
// program. One goroutine writes; Get may be called from any.
type Scratch struct {
	fs    vfs.FS
	dir   string
	db    *pebble.DB
	out   *pebble.Batch
	keys  KeyFilter // most keys that are asked for are absent
	ended chan struct{}
}

// NewScratch makes one in dir, which belongs to it. Errors are Unavailable for want of space or file descriptors.
func NewScratch(fs vfs.FS, dir string) (*Scratch, error) {
	if err := fs.RemoveAll(dir); err != nil {
		return nil, scratchError(err)
	}
	if err := fs.MkdirAll(dir, 0o755); err != nil {
		return nil, scratchError(err)
	}
	ended := make(chan struct{})
	o := &pebble.Options{
		FS: vfs.Patient(fs, ended), DisableWAL: true, FormatMajorVersion: pebble.FormatNewest,
		CacheSize: scratchCache + 2*scratchMemTable, MemTableSize: scratchMemTable, MemTableStopWritesThreshold: 3,
		L0CompactionThreshold: 4, L0StopWritesThreshold: 100, LBaseMaxBytes: 256 << 20, MaxOpenFiles: 200,
		Logger:        logger{func(error) {}},
		EventListener: &pebble.EventListener{BackgroundError: func(error) { time.Sleep(backgroundPause) }}, // it tries again at once
	}
	for i := range o.Levels {
		o.Levels[i].FilterPolicy = bloom.FilterPolicy(10)
		o.Levels[i].BlockSize = 16 << 10
	}
	db, err := pebble.Open(dir, o)
	if err != nil {
		return nil, scratchError(err)
	}
	return &Scratch{fs: fs, dir: dir, db: db, out: db.NewBatch(), keys: NewKeyFilter(scratchFilter), ended: ended}, nil
}

// Put sets a key. Get and iterators see it after Flush.
func (s *Scratch) Put(key, value []byte) error {
	s.keys.Add(key)
	if err := s.out.Set(key, value, nil); err != nil {
		return scratchError(err)
	}
	if s.out.Len() >= scratchBatch {
		return s.Flush()
	}
	return nil
}

// Flush shows what was put.
func (s *Scratch) Flush() error {
	if s.out.Empty() {
		return nil
	}
	err := s.db.Apply(s.out, pebble.NoSync)
	if err == nil {
		s.out.Reset()
	}
	return scratchError(err)
}

// Get gives a key's value in memory of its own.
func (s *Scratch) Get(key []byte) ([]byte, bool, error) {
	if !s.keys.MayHave(key) {
		return nil, false, nil
	}
	return get(s.db, nil, key)
}

// Cursor gives the keys that have a prefix, without it, until done is called.
func (s *Scratch) Cursor(prefix []byte) (c Cursor, done func()) {
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: prefix})
	if err != nil {
		return func() ([]byte, []byte, error) { return nil, nil, scratchError(err) }, func() {}
	}
	step, next := it.First, it.Next
	return func() ([]byte, []byte, error) {
		if !step() || !bytes.HasPrefix(it.Key(), prefix) {
			return nil, nil, cmp.Or(scratchError(it.Error()), io.EOF)
		}
		step = next
		v, err := it.ValueAndErr()
		return it.Key()[len(prefix):], v, scratchError(err)
	}, func() { _ = it.Close() }
}

// Range calls fn with the keys in [lower, upper) and their values until it returns false. The bytes are valid during the call.
func (s *Scratch) Range(lower, upper []byte, reverse bool, fn func(key, value []byte) bool) error {
	if bytes.Compare(lower, upper) >= 0 {
		return nil
	}
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		return scratchError(err)
	}
	first, next := it.First, it.Next
	if reverse {
		first, next = it.Last, it.Prev
	}
	for ok := first(); ok; ok = next() {
		if v, err := it.ValueAndErr(); err != nil || !fn(it.Key(), v) {
			break
		}
	}
	return scratchError(it.Close())
}

// Close removes everything.
func (s *Scratch) Close() error {
	close(s.ended)
	err := s.out.Close()
	return scratchError(errors.Join(err, s.db.Close(), s.fs.RemoveAll(s.dir)))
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
		err := b.store.patiently(func() (err error) {
			b.spilled, err = NewScratch(b.store.patientFS(), b.store.scratchDir())
			return err
		})
		if err != nil {
			return b.fail(err)
		}
		b.entries = b.spilled.NewSorter("entries", int(b.store.opts.Batch))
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
			value = append(append(value[:0], opSet), v...)
		case pebble.InternalKeyKindDelete:
			value = append(value[:0], opDelete)
		case pebble.InternalKeyKindRangeDelete:
			b.ranges = append(b.ranges, span{slices.Clone(key), slices.Clone(v)})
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
	return b.fail(b.spilled.Flush())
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
	err := b.store.patiently(func() error {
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
		err = b.store.gaps.write(nil, func() error { return b.store.db.Ingest(context.Background(), append(paths, b.loaded...)) })
	}
	return err
}

// patiently does again what there was no space for, until the store closes: as the store's own flushes do.
func (s *Store) patiently(do func() error) error {
	for {
		err := do()
		if err == nil || !vfs.Scarce(err) {
			return err
		}
		s.mu.Lock()
		s.mu.background = err
		s.mu.Unlock()
		select {
		case <-time.After(backgroundPause):
		case <-s.ended:
			return err
		}
	}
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
