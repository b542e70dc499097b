package journal

import (
	"encoding/binary"
	"fmt"
	"io"
	"slices"

	"github.com/miracledb/miracledb/internal/appender"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
)

// Open reads the journal from a place on, or from its first entry if the Place is zero. It calls visit for every entry in order, and opens
// the journal for appending after the last one. All visited entries are durable when Open returns. An error of visit ends Open.
//
// The first invalid entry is the end of the journal if nothing shows that it had been durable, because a power cut may have torn it. If a
// valid later entry, or the next file's header, says that its place was synced, it is damage. Open then returns errs.Corrupt with the file
// and the range of bytes, and opens nothing.
func Open(opts Options, from Place, visit func(Entry) error) (*Journal, error) {
	return openFiles(opts, from, func(h entryHeader, payload []byte, end Place) error {
		switch {
		case h.kind != 0:
			return errs.New(errs.Invalid, "journal file %s belongs to a member of a cluster", opts.name(end.File))
		case h.length == 0:
			return nil // an empty entry, written by Mark
		}
		return visit(Entry{Term: h.term, Index: h.index, Payload: payload, End: end})
	})
}

// visitor gets every valid entry. The payload is valid only during the call.
type visitor func(h entryHeader, payload []byte, end Place) error

func openFiles(opts Options, from Place, visit visitor) (*Journal, error) {
	if opts.FileSize == 0 {
		opts.FileSize = defaultFileSize
	}
	if err := opts.FS.MkdirAll(opts.Dir, 0o755); err != nil {
		return nil, fmt.Errorf("journal: %w", err)
	}
	if err := vfs.SyncDir(opts.FS, opts.FS.PathDir(opts.Dir)); err != nil {
		return nil, fmt.Errorf("journal: %w", err)
	}
	j := &Journal{opts: opts}
	if err := j.recover(from, visit); err != nil {
		return nil, err
	}
	j.appender = appender.NewPadded(opts.FS, opts.name(j.header.number))
	return j, nil
}

// Verify reads the journal as Open does, but writes nothing. Of a Log it visits only the data entries that are known to be committed.
func Verify(opts Options, from Place, visit func(Entry) error) (end Place, err error) {
	s := scan{opts: opts, place: from}
	var uncommitted []Entry
	_, err = s.run(func(h entryHeader, payload []byte, end Place) error {
		// An entry of a Log replaces the earlier entries from its index on.
		for h.takesIndex() && len(uncommitted) > 0 && uncommitted[len(uncommitted)-1].Index >= h.index {
			uncommitted = uncommitted[:len(uncommitted)-1]
		}
		e := Entry{Term: h.term, Index: h.index, Payload: payload, End: end}
		switch {
		case h.length > 0 && h.kind == 0: // A single node's entry needs no commit.
			return visit(e)
		case h.length > 0 && h.kind == KindData:
			e.Payload = slices.Clone(payload)
			uncommitted = append(uncommitted, e)
		}
		for len(uncommitted) > 0 && uncommitted[0].Index <= h.commit {
			if err := visit(uncommitted[0]); err != nil {
				return err
			}
			uncommitted = uncommitted[1:]
		}
		return nil
	})
	if err != nil {
		return Place{}, err
	}
	return s.place, nil
}

func (j *Journal) recover(from Place, visit visitor) error {
	s := scan{opts: j.opts, place: from}
	current, err := s.run(visit)
	if err != nil {
		return err
	}
	j.end, j.lastFile = s.place, s.last
	j.mu.spares = s.spares
	if !current { // The journal has no usable file yet.
		j.end.Index = max(j.end.Index, j.opts.FirstIndex, 1)
		h := fileHeader{number: j.lastFile + 1, salt: newSalt(), firstIndex: j.end.Index, chain: j.end.Chain}
		if j.file, j.allocated, err = j.startFile(h); err != nil {
			return err
		}
		j.header, j.lastFile, j.mu.first = h, h.number, h.number
		j.end = Place{h.number, fileHeaderSize, h.firstIndex, h.chain}
		j.synced = j.end
		return nil
	}
	name := j.opts.name(s.header.number)
	if j.file, err = j.opts.FS.OpenReadWrite(name, vfs.WriteCategory); err != nil {
		return fmt.Errorf("journal: %w", err)
	}
	j.header, j.allocated, j.mu.first = s.header, s.size, s.first
	// After kill -9, the accepted entries may be only in the page cache. They count as durable from here on, so they must be synced.
	if err := j.file.Sync(); err != nil {
		j.file.Close()
		return errs.New(errs.Unavailable, "journal %s: sync failed: %w", name, err)
	}
	j.synced = j.end
	return nil
}

// scan is one pass over the journal's files, for Open or Verify.
type scan struct {
	opts   Options
	place  Place
	header fileHeader // of the file that place is in
	size   int64      // of that file
	first  uint64     // the first file read
	last   uint64     // the highest number in use
	spares []uint64
	data   []byte
}

// run reads every file; current says that the last one read can be appended to.
func (s *scan) run(visit visitor) (current bool, err error) {
	files, err := s.list()
	if err != nil || len(files) == 0 {
		return false, err
	}
	for i, number := range files {
		if i > 0 && number != files[i-1]+1 {
			return false, errs.New(errs.Corrupt, "journal file %s is missing", s.opts.name(files[i-1]+1))
		}
		if err := s.load(number); err != nil {
			return false, err
		}
		h, ok := decodeFileHeader(s.data)
		if !ok || h.number != number {
			return s.checkUnusedFile(files[i:], current)
		}
		if err := s.enterFile(h, i == 0); err != nil {
			return false, err
		}
		current, s.last = true, number
		end, next := int64(-1), i+1 < len(files)
		if next {
			if end, err = s.endFromNextHeader(files[i+1]); err != nil {
				return false, err
			}
		}
		if err := s.visitEntries(end, visit); err != nil {
			return false, err
		}
	}
	return current, nil
}

// list returns the numbers of the files from place on, and keeps the others as spares.
func (s *scan) list() ([]uint64, error) {
	names, err := s.opts.FS.List(s.opts.Dir)
	if err != nil {
		return nil, fmt.Errorf("journal: %w", err)
	}
	var files []uint64
	for _, name := range names {
		if number, ok := parseName(name); ok {
			files = append(files, number)
		}
	}
	slices.Sort(files)
	at, found := slices.BinarySearch(files, s.place.File)
	if s.place.File != 0 && !found {
		return nil, errs.New(errs.Corrupt, "journal file %s is missing", s.opts.name(s.place.File))
	}
	s.spares = files[:at]
	if files = files[at:]; len(files) > 0 {
		s.first = files[0]
	}
	return files, nil
}

func (s *scan) load(number uint64) error {
	file, err := s.opts.FS.Open(s.opts.name(number))
	if err != nil {
		return fmt.Errorf("journal: %w", err)
	}
	defer file.Close()
	stat, err := file.Stat()
	if err != nil {
		return fmt.Errorf("journal %s: %w", s.opts.name(number), err)
	}
	s.size = stat.Size()
	s.data = slices.Grow(s.data[:0], int(s.size))[:s.size]
	if n, err := file.ReadAt(s.data, 0); err != nil && (err != io.EOF || int64(n) < s.size) {
		return errs.New(errs.Corrupt, "journal %s: read: %w", s.opts.name(number), err)
	}
	return nil
}

// checkUnusedFile handles files[0], which lacks a valid header with its own number. A header is synced before the file's first entry is written, so
// any sign that the file was in use proves damage. Otherwise the power failed while the file was being created.
func (s *scan) checkUnusedFile(files []uint64, current bool) (bool, error) {
	if len(files) > 1 {
		return false, s.damageError(files[0], 0, fileHeaderSize, "a later file exists")
	}
	if files[0] == s.place.File {
		return false, s.damageError(files[0], 0, fileHeaderSize, "recovery starts in it")
	}
	if s.isProvenSynced(files[0], 0) {
		return false, s.damageError(files[0], 0, fileHeaderSize, "it was synced")
	}
	if !current {
		// This is the very first file, and startFile creates it again under the same number.
		s.last = files[0] - 1
	}
	return current, nil
}

// enterFile checks that a file's header continues the entries read so far, and makes it the current file.
func (s *scan) enterFile(h fileHeader, first bool) error {
	begin := Place{h.number, fileHeaderSize, h.firstIndex, h.chain}
	switch {
	case !first:
		// endFromNextHeader has compared the header with the end of the file before.
		if h.firstIndex != s.place.Index || h.chain != s.place.Chain {
			return s.damageError(h.number, 0, fileHeaderSize, "it does not continue the file before")
		}
		s.place = begin
	case s.place.File == 0:
		if h.previous != 0 {
			return errs.New(errs.Corrupt, "journal file %s is missing", s.opts.name(h.number-1))
		}
		s.place = begin
	}
	s.header = h
	return nil
}

// endFromNextHeader returns the end offset of the current file according to the header of the next file, or -1 if the next file is not in use.
func (s *scan) endFromNextHeader(number uint64) (int64, error) {
	file, err := s.opts.FS.Open(s.opts.name(number))
	if err != nil {
		return 0, fmt.Errorf("journal: %w", err)
	}
	defer file.Close()
	block := make([]byte, fileHeaderSize)
	if _, err := file.ReadAt(block, 0); err != nil && err != io.EOF {
		return 0, errs.New(errs.Corrupt, "journal %s: read: %w", s.opts.name(number), err)
	}
	h, ok := decodeFileHeader(block)
	if !ok || h.number != number {
		return -1, nil
	}
	if h.previous != number-1 {
		return 0, s.damageError(number, 0, fileHeaderSize, "it does not continue the file before")
	}
	return int64(h.previousEnd), nil
}

// visitEntries visits the loaded file's entries from s.place on. All bytes before end were synced and must be valid. If end is -1, it stops at the
// first invalid entry.
func (s *scan) visitEntries(end int64, visit visitor) error {
	for s.place.Offset != end {
		at := s.place.Offset
		if at > s.size {
			return s.damageError(s.header.number, s.size, at, "the file is too short")
		}
		h, payload, ok := decodeEntry(s.data[at:])
		isValid := ok && h.salt == s.header.salt && h.continues(s.place)
		overrunsEnd := end >= 0 && at+h.alignedSize() > end
		if !isValid || overrunsEnd {
			switch {
			case end >= 0:
				return s.damageError(s.header.number, at, end, "the next file says that it was synced")
			case s.isProvenSynced(s.header.number, at):
				return s.damageError(s.header.number, at, s.size, "a later entry says that it was synced")
			}
			return nil
		}
		s.place = Place{s.header.number, at + h.alignedSize(), h.nextIndex(), h.crc}
		if err := visit(h, payload, s.place); err != nil {
			return err
		}
	}
	return nil
}

// isProvenSynced reports whether the loaded file has a valid entry after offset which says that offset was synced. The file's random salt keeps
// bytes that a user has written from passing for an entry.
func (s *scan) isProvenSynced(file uint64, offset int64) bool {
	for at := aligned(max(offset, fileHeaderSize)); at+EntryHeaderSize <= s.size; at += alignment {
		p := s.data[at:] // Single fields of entryHeader are tested first, so that few candidates need a CRC.
		if binary.BigEndian.Uint16(p[8:]) != entryMagic {
			continue
		}
		syncedFile, syncedOffset := binary.BigEndian.Uint64(p[40:]), int64(binary.BigEndian.Uint64(p[48:]))
		if syncedFile != file || syncedOffset <= offset {
			continue
		}
		if offset > 0 && binary.BigEndian.Uint64(p[16:]) != s.header.salt { // At offset 0 the file's header is in doubt, so its salt is unknown.
			continue
		}
		if _, _, ok := decodeEntry(p); ok {
			return true
		}
	}
	return false
}

// damageError returns the error for bytes that were durable and are now invalid.
func (s *scan) damageError(number uint64, from, to int64, why string) error {
	return errs.New(errs.Corrupt, "journal file %s is damaged in bytes %d to %d: %s", s.opts.name(number), from, to, why).
		WithHint("The write-ahead data there was acknowledged. Restore from a backup, or from a copy of this file; " +
			"nothing was changed.")
}
