package segment

import (
	"errors"
	"fmt"
	"slices"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log/record"
)

// Compaction and erasure remove records by rewriting closed segments. Rewrite writes the new file next to the old ones, with a higher
// generation in its name, while appends and reads go on. Replace then swaps it in, and the old files are deleted after the next snapshot.

// scanPiece is the size of each read when a whole file is scanned.
const scanPiece = 1 << 20

// Scan calls visit with every batch of the closed file that begins at base, verified and in order. The bytes are valid only during the call.
func (s *Store) Scan(base int64, visit func(record.Batch) error) error {
	f, size := s.find(base)
	if f == nil || f.state.Base != base {
		return errs.New(errs.NotFound, "segment %s: no file begins at offset %d", s.opts.Dir, base)
	}
	defer f.release()
	return f.scan(0, size, visit)
}

// scan visits the batches from the one at position from to the end of the first size bytes. A scan of the whole file also verifies the
// checksum of the batches' offsets and leader epochs (Stamps).
func (f *file) scan(from, size int64, visit func(record.Batch) error) error {
	var p []byte
	found, want := Stamps(0), Stamps(f.flushedStamps.Load())
	for at := from; at < size; {
		var err error
		if p, err = f.readAt(p, at, min(scanPiece, size-at)); err != nil {
			return err
		}
		if _, n, err := f.batchAt(p, at, size); err != nil {
			return err
		} else if n > int64(len(p)) {
			if p, err = f.readAt(p, at, n); err != nil {
				return err
			}
		}
		for rest := p; len(rest) >= record.HeaderSize && record.Size(rest) <= int64(len(rest)); {
			b, next, err := record.Parse(rest)
			if err != nil {
				return f.damage(at, at+int64(len(rest)), err)
			}
			if found = found.extend(at, b.Bytes); found.size() == want.size() && found != want {
				return f.damage(0, want.size(), errs.New(errs.Corrupt, "the offset or the leader epoch of a batch has changed"))
			}
			if err := visit(b); err != nil {
				return err
			}
			at += int64(len(b.Bytes))
			rest = next
		}
	}
	return nil
}

// Rewritten is a file that will replace others. It is several files if the remaining batches are too large for one: a batch grows when
// compaction records in it the time at which its tombstones may be removed.
type Rewritten struct {
	old, new []*file
}

// Rewrite merges the closed files that begin at bases into one. edit returns what remains of each batch, or nil for nothing. The result is
// durable when Rewrite returns, and belongs to the Store only after Replace. Any goroutine may call it, one at a time.
func (s *Store) Rewrite(bases []int64, edit func(record.Batch) ([]byte, error)) (_ *Rewritten, err error) {
	r := &Rewritten{}
	defer func() {
		for _, f := range r.old {
			f.release()
		}
		if err != nil {
			err = errors.Join(err, r.GiveUp())
		}
	}()
	st := SegmentState{MaxTimestamp: noTimestamp}
	for i, base := range bases {
		f, _ := s.find(base)
		if f == nil {
			return nil, errs.New(errs.NotFound, "segment %s: no file begins at offset %d", s.opts.Dir, base)
		}
		r.old = append(r.old, f)
		if i == 0 {
			st.Base, st.Sequence, st.Created = f.state.Base, f.state.Sequence, f.state.Created
		}
		st.Last, st.Generation = f.sequence, max(st.Generation, f.state.Generation+1)
	}
	w := rewriting{store: s, result: r}
	if err := w.begin(st); err != nil {
		return nil, err
	}
	for _, f := range r.old {
		known := f.surveyed()
		w.checked = known.Size >= f.flushed && !known.Misdated
		err := f.scan(0, f.flushed, func(b record.Batch) error {
			p, err := edit(b)
			if err != nil || len(p) == 0 {
				return err
			}
			return w.add(p, f.search(func(e indexEntry) bool { return e.offset <= b.BaseOffset }).sequence)
		})
		if err != nil {
			return nil, err
		}
	}
	if err := w.finish(); err != nil {
		return nil, err
	}
	if err := vfs.SyncDir(s.opts.FS, s.opts.Dir); err != nil {
		return nil, fmt.Errorf("segment: %w", err)
	}
	return r, nil
}

// rewriting writes the new files of one Rewrite. file is the one being written, the last of result.new.
type rewriting struct {
	store  *Store
	result *Rewritten
	file   *file
	buffer []byte
	size   int64
	// checked says that the headers of the file that is being read have the right timestamps.
	checked bool
	it      record.Iterator
}

func (w *rewriting) begin(st SegmentState) error {
	w.file, w.size = newFile(&w.store.opts, st), 0
	w.file.loaded = true
	w.result.new = append(w.result.new, w.file)
	data, err := w.store.opts.FS.Create(w.file.name(), vfs.WriteCategory)
	if err == nil {
		err = data.Close()
	}
	if err != nil {
		return fmt.Errorf("segment: create: %w", err)
	}
	return nil
}

func (w *rewriting) add(p []byte, sequence uint64) error {
	b, err := record.ParseHeader(p)
	if err != nil {
		return err
	}
	if w.size > 0 && w.size+int64(len(p)) > w.store.opts.largest {
		st := w.file.state
		st.Base, st.Sequence = b.BaseOffset, sequence
		if err := w.finish(); err != nil {
			return err
		}
		if err := w.begin(st); err != nil {
			return err
		}
	}
	newest := b.MaxTimestamp
	if !w.checked {
		newest = newestOf(&w.it, b)
	}
	w.file.times.add(len(p), newest) // no lock is needed, because the file is not shared yet
	w.file.times.Misdated = w.file.times.Misdated || newest > b.MaxTimestamp
	last := w.file.last
	w.file.index(Batch{Bytes: p, Base: b.BaseOffset, MaxTimestamp: b.MaxTimestamp, Sequence: sequence}, uint32(w.size))
	w.file.last = last // keep the last sequence of the old files, even if its records were removed
	w.buffer = append(w.buffer, p...)
	w.size += int64(len(p))
	if len(w.buffer) >= scanPiece {
		return w.flush()
	}
	return nil
}

func (w *rewriting) flush() error {
	data, err := w.file.data()
	if err == nil {
		_, err = data.WriteAt(w.buffer, w.size-int64(len(w.buffer)))
	}
	if err != nil {
		return fmt.Errorf("segment %s: write: %w", w.file.name(), err)
	}
	w.buffer = w.buffer[:0]
	return nil
}

// finish makes the file and its index durable. The caller syncs the directory.
func (w *rewriting) finish() error {
	if err := w.flush(); err != nil {
		return err
	}
	w.file.publish(w.size)
	w.file.state.Size = w.size
	if err := w.file.sync(); err != nil {
		return err
	}
	if len(w.file.entries) > 0 {
		return nil
	}
	w.file.mu.Lock()
	defer w.file.mu.Unlock()
	return w.file.writeIndexLocked() // an empty file still needs the header of its index
}

// Replace swaps the result of Rewrite for the files that it was made from, and returns those. cleaned is the offset up to which the partition
// is now compacted. If any of the old files has left the Store meanwhile, ok is false and nothing changes. Only the appending goroutine may
// call it.
func (s *Store) Replace(r *Rewritten, cleaned int64) (gone Retired, ok bool) {
	s.mu.Lock()
	at := slices.Index(s.mu.segments, r.old[0])
	if at < 0 || at+len(r.old) > len(s.mu.segments) || !slices.Equal(s.mu.segments[at:at+len(r.old)], r.old) {
		s.mu.Unlock()
		return nil, false
	}
	s.mu.segments = slices.Concat(s.mu.segments[:at], r.new, s.mu.segments[at+len(r.old):])
	s.mu.cleaned = max(s.mu.cleaned, cleaned)
	if last := r.new[len(r.new)-1]; s.current() == last {
		s.size = last.flushed
	}
	s.mu.Unlock()
	s.forget(r.old)
	return r.old, true
}

// GiveUp deletes the unused replacement. No snapshot names it, and the next rewrite of the same files reuses its name.
func (r *Rewritten) GiveUp() (err error) {
	for _, f := range r.new {
		err = errors.Join(err, f.release(), f.remove())
	}
	return err
}
