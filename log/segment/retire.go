package segment

import (
	"slices"

	"github.com/miracledb/miracledb/internal/vfs"
)

// Segments leave a Store in two steps, because recovery opens every file that the last snapshot names. Retire takes them out of the Store,
// and Retired.Remove deletes them once a newer snapshot is durable. Sweep deletes the files that a crash between the two has left.

// Info describes one file for retention and compaction.
type Info struct {
	Base, Next   int64 // first offset, and that of the next file, or the end
	Size         int64
	MaxTimestamp int64  // milliseconds; math.MinInt64 if there is none
	Created      int64  // Unix nanoseconds, or 0 if not known
	Last         uint64 // sequence of the last append
	Generation   int64  // how often the file was rewritten
	// Surveyed is set when MaxTimestamp is the records' own, and not only what their headers claim: see Store.Survey.
	Surveyed bool
	// Closed is set when nothing will be appended to the file.
	Closed bool
}

// Segments lists the files, oldest first, and returns the offset up to which they were compacted.
func (s *Store) Segments() (infos []Info, cleaned int64) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for i, f := range s.mu.segments {
		one := Info{Base: f.state.Base, Next: s.mu.end, Size: f.flushed, MaxTimestamp: f.published, Created: f.state.Created,
			Last: f.sequence, Generation: f.state.Generation}
		v := f.surveyed()
		one.Surveyed = v.Size >= f.flushed
		// The records' real maximum replaces the headers' claim. If only some records were read, it can only raise that claim.
		if v.Size > 0 && (one.Surveyed || v.Newest > one.MaxTimestamp) {
			one.MaxTimestamp = v.Newest
		}
		if i+1 == len(s.mu.segments) {
			one.Closed = s.mu.sealed
		} else {
			one.Next, one.Closed = s.mu.segments[i+1].state.Base, true
		}
		infos = append(infos, one)
	}
	return infos, s.mu.cleaned
}

// Whole returns the first offset from which on compaction has removed nothing.
func (s *Store) Whole() int64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	next := s.mu.end
	for i := len(s.mu.segments) - 1; i >= 0; i-- {
		if s.mu.segments[i].state.Generation > 0 {
			return next
		}
		next = s.mu.segments[i].state.Base
	}
	return 0
}

// Seal makes the next append begin a new file, so that the last one can be compacted. Only the appending goroutine may call it, after Flush.
func (s *Store) Seal() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.sealed = s.size > 0
}

// Retired are files that have left their Store. They may be deleted once no snapshot names them.
type Retired []*file

// Remove deletes the files, which may take long: see vfs.Remove. Any goroutine may call it.
func (r Retired) Remove() error {
	for _, f := range r {
		if err := f.keep(); err != nil {
			return err
		}
		if err := f.remove(); err != nil {
			return err
		}
	}
	return nil
}

// Retire takes the files out of the Store whose records are all below start and come from appends up to sequence last. Only the appending
// goroutine may call it, after Flush.
func (s *Store) Retire(start int64, last uint64) Retired {
	s.mu.Lock()
	n := 0
	for n < len(s.mu.segments) {
		next := s.end
		if n+1 < len(s.mu.segments) {
			next = s.mu.segments[n+1].state.Base
		}
		if next > start || s.mu.segments[n].sequence > last {
			break
		}
		n++
	}
	gone := slices.Clone(s.mu.segments[:n])
	s.mu.segments = slices.Clone(s.mu.segments[n:])
	if len(s.mu.segments) == 0 {
		s.size = 0
	}
	s.mu.Unlock()
	s.forget(gone)
	return gone
}

// forget releases the Store's references to files that have left it.
func (s *Store) forget(gone Retired) {
	if len(gone) == 0 {
		return
	}
	s.dirty = slices.DeleteFunc(s.dirty, func(f *file) bool { return slices.Contains(gone, f) })
	for _, f := range gone {
		f.release()
	}
}

// Sweep deletes the files that the Store does not have. A crash leaves such files if they were retired and not yet removed, or were created
// after the last snapshot.
func (s *Store) Sweep() error { return s.sweep(map[string]bool{}) }

// sweep is Sweep, but also keeps the paths in known.
func (s *Store) sweep(known map[string]bool) error {
	for _, f := range s.mu.segments {
		known[f.name()], known[f.indexName()] = true, true
	}
	if err := vfs.Sweep(s.opts.FS, s.opts.Dir, known, ".log", ".index"); err != nil {
		return err
	}
	return s.aborted.Sweep()
}
