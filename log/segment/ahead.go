package segment

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log/record"
)

// To avoid writing a large batch twice, the broker can write and sync it at its future place in the segment before Append (WriteAhead). The
// journal then stores only a reference, which recovery resolves with ReadAhead.
//
// Recovery opens the Store as the last snapshot describes it, and appends the journal's later batches again. This replay may begin new files
// at other offsets than before, and still cannot destroy the referenced bytes. A file holds consecutive batches from the offset in its name
// on, so the replay can only overwrite a batch with the same batch.

// WriteAhead writes and syncs batches after the end of the last file, as many as fit into that file, and returns their places. They become
// part of the Store only with Append. The Store must be flushed. Errors: Unavailable after a failed sync, which is final.
func (s *Store) WriteAhead(batches []Batch) (places []Place, err error) {
	f, size := s.current(), s.size
	var fitting [][]byte
	for i := 0; i < len(batches) && f != nil && !s.full(f, size, &batches[i]); i++ {
		fitting = append(fitting, batches[i].Bytes)
		places = append(places, Place{f.state.Base, uint32(size)})
		size += int64(len(batches[i].Bytes))
	}
	if len(places) == 0 {
		return nil, nil
	}
	if err := s.write(fitting, s.size); err != nil {
		return nil, err
	}
	data, err := f.data()
	if err == nil {
		err = data.SyncData()
	}
	if err != nil {
		return nil, errs.New(errs.Unavailable, "segment %s: sync failed, restart to recover: %w", f.name(), err)
	}
	f.written.Store(size)
	f.appender.DropSynced(data)
	if s.newFiles && s.named != f { // newFiles stays set, because Sync has yet to create the index file
		if err := vfs.SyncDir(s.opts.FS, s.opts.Dir); err != nil {
			return nil, fmt.Errorf("segment: %w", err)
		}
		s.named = f
	}
	return places, nil
}

// DiscardAhead removes what WriteAhead has written for batches that were never appended, because an erasure would not find their records.
func (s *Store) DiscardAhead() error {
	f := s.current()
	if f == nil {
		return nil
	}
	f.written.Store(min(f.written.Load(), s.size))
	return truncate(s.opts.FS, f.name(), s.size)
}

// ReadAhead fills p from a place that WriteAhead has returned. Errors: Corrupt unless the bytes are valid batches whose Checksum is sum.
func ReadAhead(opts Options, at Place, p []byte, sum uint32) error {
	name := Paths(opts, SegmentState{Base: at.Base})[0]
	f, err := opts.FS.Open(name)
	if vfs.Scarce(err) {
		return fmt.Errorf("segment: %w", err)
	}
	if err == nil {
		defer f.Close()
		_, err = io.ReadFull(io.NewSectionReader(f, int64(at.Position), int64(len(p))), p)
		// These bytes have bypassed the page cache, and the journal is likely to refer to the next ones too.
		_ = f.Prefetch(int64(at.Position)+int64(len(p)), 4*int64(len(p)))
	}
	for rest := p; len(rest) > 0 && err == nil; {
		_, rest, err = record.Parse(rest)
	}
	if err == nil && Checksum(p) != sum && crc32.Checksum(p, castagnoli) != sum { // a journal may also have the CRC of all the bytes
		err = errors.New("the journal has another checksum of them")
	}
	if err != nil {
		return errs.New(errs.Corrupt, "segment %s is damaged in bytes %d to %d: %w", name, at.Position, int(at.Position)+len(p), err)
	}
	return nil
}

// Checksum returns the CRC of the headers of valid batches. A header has the batch's offset, and the CRC of its records.
func Checksum(p []byte) (sum uint32) {
	for b := range record.Batches(p) {
		sum = crc32.Update(sum, castagnoli, b.Bytes[:min(record.HeaderSize, len(b.Bytes))])
	}
	return sum
}

// SweepBeforeReplay deletes the files that the Store does not have, but leaves those that were begun after the snapshot, because the
// journal may refer to them.
func (s *Store) SweepBeforeReplay() error {
	names, err := s.opts.FS.List(s.opts.Dir)
	if err != nil {
		return fmt.Errorf("segment: %w", err)
	}
	paths := map[string]bool{}
	for _, name := range names {
		if base, err := strconv.ParseInt(strings.TrimSuffix(name, ".log"), 10, 64); err == nil && base >= s.end {
			s.spared = append(s.spared, base)
			paths[s.opts.FS.PathJoin(s.opts.Dir, name)] = true
		}
	}
	return s.sweep(paths)
}

// EndReplay disposes of the files that were begun after the snapshot and that the replay has not reused. The caller deletes those in gone.
// The Store must be flushed.
func (s *Store) EndReplay() (gone Retired, err error) {
	for _, base := range s.spared {
		f := &file{opts: &s.opts, state: SegmentState{Base: base}}
		switch {
		case slices.ContainsFunc(s.mu.segments, func(own *file) bool { return own.state.Base == base }): // the replay has reused the file
		case base < s.end: // the journal may refer to the file until the next snapshot
			gone = append(gone, f)
		default: // nothing refers to the file, and a later roll may need its name
			err = errors.Join(err, f.remove())
		}
	}
	s.spared = nil
	return gone, errors.Join(err, s.DiscardAhead())
}

// truncate shortens a file that is longer than size, if its file system can.
func truncate(fs vfs.FS, name string, size int64) error {
	if stat, err := fs.Stat(name); err != nil || stat.Size() <= size {
		return err
	}
	f, err := fs.OpenReadWrite(name, vfs.WriteCategory)
	if err != nil {
		return err
	}
	if f.Fd() != vfs.InvalidFd {
		err = syscall.Ftruncate(int(f.Fd()), size)
	}
	return errors.Join(err, f.Close())
}
