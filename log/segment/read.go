package segment

import (
	"context"
	"io"
	"slices"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// This file has the reads of a Store. Each takes a reference to a file (find), looks up the nearest earlier batch in its sparse index, and
// walks the batch headers from there (seek). Every batch that is returned is checked against its CRC. Reads see only what was flushed, and
// may run concurrently with appends.

// Read returns whole batches, starting with the one that holds offset: about maxBytes of them, and at least one. If compaction has removed
// that record, it starts with the next batch. It returns nothing when offset is not in the Store. memory supplies the buffer; if it is nil,
// one is allocated.
func (s *Store) Read(offset int64, maxBytes int, memory func(n int) []byte) ([]byte, error) {
	s.ExpectReads()
	for {
		f, size := s.find(offset)
		if f == nil {
			return nil, nil
		}
		p, err := f.read(&offsets{store: s, file: f, size: size}, offset, maxBytes, memory)
		f.release()
		if err != nil || p != nil {
			return p, err
		}
		// Compaction has removed the last records of the file.
		next, ok := s.after(offset)
		if !ok {
			return nil, nil
		}
		offset = next
	}
}

func (f *file) read(o *offsets, offset int64, maxBytes int, memory func(n int) []byte) ([]byte, error) {
	p, at, err := f.seek(o, offset, int64(maxBytes)+IndexInterval, memory)
	if err != nil || p == nil {
		return nil, err
	}
	return f.whole(o, p, at, maxBytes)
}

const (
	// sectionPiece is how much of a Section, a file range that is sent to a socket without a copy, is checked at once. That much stays in
	// the processor's cache.
	sectionPiece = 256 << 10
	// A Section is worthwhile from leastSection bytes on. A batch larger than largestInSection is left to Read, whose memory counts against
	// the reader's share.
	leastSection     = 64 << 10
	largestInSection = 1 << 20
)

// Section returns the verified file range that holds what Read would return. ok is false when only Read can answer, or Read is as fast. memory
// supplies the buffer for the verification, which is free again on return.
func (s *Store) Section(offset int64, maxBytes int, memory func(n int) []byte) (_ log.Section, ok bool) {
	if maxBytes < leastSection {
		return log.Section{}, false
	}
	s.ExpectReads()
	f, size := s.find(offset)
	if f == nil {
		return log.Section{}, false
	}
	section, err := f.section(&offsets{store: s, file: f, size: size}, offset, int64(maxBytes), memory)
	if err != nil || section.Size < leastSection || section.File == vfs.InvalidFd {
		f.release()
		return log.Section{}, false
	}
	section.Close = func() { f.release() }
	return section, true
}

func (f *file) section(o *offsets, offset, maxBytes int64, memory func(n int) []byte) (section log.Section, err error) {
	p, at, err := f.seek(o, offset, sectionPiece, memory)
	if err != nil || p == nil {
		return section, err
	}
	data, err := f.data()
	if err != nil {
		return section, err
	}
	section.File, section.At = data.Fd(), at
	for {
		room := maxBytes - section.Size
		if first := record.Size(p); first > largestInSection || section.Size > 0 && first > room {
			return section, nil
		}
		whole, err := f.whole(o, p, at, int(room))
		if err != nil {
			return section, err
		}
		section.Size, section.End = section.Size+int64(len(whole)), o.next
		if at += int64(len(whole)); o.size-at < record.HeaderSize { // the end of the file, or a damaged remainder
			return section, nil
		}
		if p, err = f.readAt(p, at, min(sectionPiece, o.size-at)); err != nil {
			return section, err
		}
	}
}

// seek returns a piece of the file and its position. The piece begins with the batch that holds offset, or with the next batch. It is nil if
// the file has no such batch.
func (f *file) seek(o *offsets, offset, piece int64, memory func(n int) []byte) (p []byte, at int64, err error) {
	entry, size := f.search(func(e indexEntry) bool { return e.offset <= offset }), o.size
	at, o.next = int64(entry.position), entry.offset
	piece = min(piece, size-at)
	if memory != nil {
		p = memory(int(piece))
	}
	if p, err = f.readAt(p, at, piece); err != nil {
		return nil, 0, err
	}
	// Walk to the batch that holds the offset, and read further pieces as needed.
	for skip := 0; at+int64(skip) < size; {
		if skip+record.HeaderSize > len(p) {
			at += int64(skip)
			if p, err = f.readAt(p, at, min(piece, size-at)); err != nil {
				return nil, 0, err
			}
			skip = 0
		}
		b, n, err := o.batchAt(p[skip:], at+int64(skip))
		if err != nil {
			return nil, 0, err
		}
		if b.LastOffset() >= offset {
			return p[skip:], at + int64(skip), nil
		}
		o.pass(b)
		skip += int(n)
		if skip > len(p) {
			at, p, skip = at+int64(skip), p[:0], 0
		}
	}
	return nil, 0, nil
}

// whole trims p to whole batches of at most maxBytes, but at least one, verifies them, and advances o past them. p begins with the batch at
// position at.
func (f *file) whole(o *offsets, p []byte, at int64, maxBytes int) (_ []byte, err error) {
	if first := record.Size(p); first > int64(len(p)) {
		if p, err = f.readAt(p, at, first); err != nil {
			return nil, err
		}
	}
	end := 0
	for end+record.HeaderSize <= len(p) {
		b, n, err := o.batchAt(p[end:], at+int64(end))
		if err != nil {
			return nil, err
		}
		if end+int(n) > len(p) || end > 0 && end+int(n) > maxBytes {
			break
		}
		if _, _, err := record.Parse(p[end : end+int(n)]); err != nil {
			return nil, f.damage(at+int64(end), at+int64(end)+n, err)
		}
		end += int(n)
		o.pass(b)
	}
	return p[:end:end], nil
}

// ReadPlace returns the verified bytes of the batches that one append wrote. To read adjacent appends at once, pass the sum of their lengths.
// It returns nil if the original bytes are gone: retention has removed them, or compaction has rewritten them.
func (s *Store) ReadPlace(base int64, position uint32, length int64) ([]byte, error) {
	f, size := s.find(base)
	if f == nil {
		return nil, nil
	}
	defer f.release()
	if f.state.Generation > 0 {
		return nil, nil
	}
	at := int64(position)
	if at+length > size {
		return nil, f.damage(at, at+length, io.ErrUnexpectedEOF)
	}
	p, err := f.readAt(nil, at, length)
	if err != nil {
		return nil, err
	}
	// A reader in log order, such as the applier during a burst, does not come back to these bytes.
	if data, err := f.data(); err == nil && !s.demand.WantsCache() {
		f.appender.ReadOnce(data, at, at+length)
	}
	o := offsets{store: s, file: f, size: size, next: base}
	for rest := p; len(rest) > 0; {
		begin := at + length - int64(len(rest))
		if _, rest, err = record.Parse(rest); err != nil {
			return nil, f.damage(begin, at+length, err)
		}
		b, _, err := o.batchAt(p[begin-at:], begin)
		if err != nil {
			return nil, err
		}
		o.pass(b)
	}
	return p, nil
}

// ReadRange returns the batches that remain of the offsets [base, next).
func (s *Store) ReadRange(base, next int64) ([]byte, error) {
	f, size := s.find(base)
	if f == nil {
		return nil, nil
	}
	defer f.release()
	o := &offsets{store: s, file: f, size: size}
	p, at, err := f.seek(o, base, IndexInterval, nil)
	if err != nil || p == nil {
		return nil, err
	}
	var out []byte
	for at < size {
		b, n, err := o.batchAt(p, at)
		if err != nil {
			return nil, err
		}
		if b.BaseOffset >= next {
			break
		}
		if p, err = f.readAt(p, at, n); err != nil {
			return nil, err
		}
		if _, _, err := record.Parse(p); err != nil {
			return nil, f.damage(at, at+n, err)
		}
		o.pass(b)
		out = append(out, p...)
		if at += n; at < size {
			if p, err = f.readAt(p, at, min(record.HeaderSize, size-at)); err != nil {
				return nil, err
			}
		}
	}
	return out, nil
}

// Left returns the first offset of the batch that holds base or, if compaction has removed it, of the next batch. ok is false when there is
// none, or the file that held base was removed.
func (s *Store) Left(base int64) (left int64, ok bool, err error) {
	for first := true; ; first = false {
		f, size := s.find(base)
		// A file that was never rewritten still has base, so it need not be read.
		if f == nil || first && f.state.Generation == 0 {
			if f != nil {
				f.release()
			}
			return base, f != nil, nil
		}
		p, _, err := f.seek(&offsets{store: s, file: f, size: size}, base, IndexInterval, nil)
		f.release()
		if err != nil {
			return 0, false, err
		}
		if p != nil {
			b, err := record.ParseHeader(p)
			return b.BaseOffset, err == nil, err
		}
		if base, ok = s.after(base); !ok {
			return 0, false, nil
		}
	}
}

// OffsetForTime returns the first record from offset start on whose timestamp is at or after ms; ok is false when none is.
func (s *Store) OffsetForTime(ms, start int64) (offset, timestamp int64, ok bool, err error) {
	type candidate struct {
		f    *file
		size int64
	}
	var candidates []candidate
	s.mu.RLock()
	for _, f := range s.mu.segments {
		// A file can be skipped only if the real timestamps of all its records are known, and are all below ms.
		if v := f.surveyed(); v.Size < f.flushed || v.Size > 0 && v.Newest >= ms {
			f.refs.Add(1)
			candidates = append(candidates, candidate{f, f.flushed})
		}
	}
	s.mu.RUnlock()
	defer func() {
		for _, c := range candidates {
			c.f.release()
		}
	}()
	for _, c := range candidates {
		if offset, timestamp, ok, err = c.f.offsetForTime(ms, start, c.size); ok || err != nil {
			return offset, timestamp, ok, err
		}
	}
	return 0, 0, false, nil
}

func (f *file) offsetForTime(ms, start, size int64) (offset, timestamp int64, ok bool, err error) {
	v, err := f.survey(context.Background(), size)
	if err != nil || v.Newest < ms {
		return 0, 0, false, err
	}
	// maxBefore never decreases, so the first batch that reaches ms lies between the last entry with maxBefore < ms and the next entry.
	// In a Misdated file the headers, and so the index, understate the timestamps, and every batch from start on must be read.
	at := int64(f.search(func(e indexEntry) bool { return e.offset <= start || !v.Misdated && e.maxBefore < ms }).position)
	var header [record.HeaderSize]byte
	for at < size {
		p, err := f.readAt(header[:0], at, record.HeaderSize)
		if err != nil {
			return 0, 0, false, err
		}
		b, n, err := f.batchAt(p, at, size)
		if err != nil {
			return 0, 0, false, err
		}
		if (v.Misdated || b.MaxTimestamp >= ms) && b.LastOffset() >= start {
			if p, err = f.readAt(nil, at, n); err != nil {
				return 0, 0, false, err
			}
			// An intact batch whose records cannot be decoded is skipped, unless its header claims to reach ms.
			if offset, timestamp, ok, err = FirstAt(p, ms, start); err != nil && (b.MaxTimestamp >= ms || !isIntact(p)) {
				return 0, 0, false, f.damage(at, at+n, err)
			}
			if ok {
				return offset, timestamp, true, nil
			}
		}
		at += n
	}
	return 0, 0, false, nil
}

// isIntact reports whether a batch has the bytes that were stored, even if its records cannot be decoded.
func isIntact(batch []byte) bool {
	_, _, err := record.Parse(batch)
	return err == nil
}

// FirstAt returns the first record of the batch in p, from offset start on, whose timestamp is at or after ms.
func FirstAt(p []byte, ms, start int64) (offset, timestamp int64, ok bool, err error) {
	b, _, err := record.Parse(p)
	if err != nil {
		return 0, 0, false, err
	}
	var it record.Iterator
	if err := it.Reset(b); err != nil {
		return 0, 0, false, err
	}
	for it.Next() {
		if r := it.Record(); r.Timestamp >= ms && r.Offset >= start {
			return r.Offset, r.Timestamp, true, nil
		}
	}
	return 0, 0, false, it.Err()
}

// Sequence returns a sequence at or below that of the append which wrote offset. It is at most SequenceStride lower, unless the index was
// rebuilt.
func (s *Store) Sequence(offset int64) (uint64, bool) {
	f, _ := s.find(offset)
	if f == nil {
		return 0, false
	}
	defer f.release()
	return f.search(func(e indexEntry) bool { return e.offset <= offset }).sequence, true
}

// Check reads every batch and index entry, and calls found with each piece of damage. It visits the batches in order.
func (s *Store) Check(found func(error), visit func(record.Batch)) {
	s.mu.RLock()
	segments := slices.Clone(s.mu.segments)
	for _, f := range segments {
		f.refs.Add(1)
	}
	end := s.mu.end
	s.mu.RUnlock()
	defer func() {
		for _, f := range segments {
			f.release()
		}
	}()
	next := int64(-1)
	for _, f := range segments {
		for at := int64(0); at < f.flushed; {
			p, err := f.readAt(nil, at, min(1<<20, f.flushed-at))
			if err == nil && len(p) >= record.HeaderSize && record.Size(p) > int64(len(p)) {
				p, err = f.readAt(p, at, min(max(record.Size(p), 0), f.flushed-at))
			}
			if err != nil {
				found(err)
				break
			}
			n := 0
			for n < len(p) {
				b, rest, err := record.Parse(p[n:])
				if err != nil && n > 0 {
					break // the batch may be cut off by the end of the piece, so read again from it
				}
				if err == nil && next >= 0 && b.BaseOffset < next {
					err = errs.New(errs.Corrupt, "offset %d after %d", b.BaseOffset, next-1)
				}
				if err != nil {
					found(f.damage(at, f.flushed, err))
					n = int(f.flushed - at)
					break
				}
				visit(b)
				next = b.LastOffset() + 1
				n = len(p) - len(rest)
			}
			at += int64(n)
		}
		f.mu.Lock()
		if !f.loaded {
			if err := f.readIndexLocked(); err != nil {
				format := "segment index %s cannot be read (it can be rebuilt): %w"
				if errs.Is(err, errs.Corrupt) {
					format = "segment index %s is damaged in %w (it can be rebuilt)"
				}
				found(errs.New(errs.Corrupt, format, f.indexName(), err).WithHint("No record is lost: the server rebuilds the index from the records."))
			}
		}
		f.mu.Unlock()
	}
	if len(segments) > 0 && next >= 0 && next != end {
		found(errs.New(errs.Corrupt, "segment %s ends at offset %d, want %d", s.opts.Dir, next, end))
	}
}

// batchAt decodes the header that begins p and bounds it by the file's size.
func (f *file) batchAt(p []byte, at, size int64) (record.Batch, int64, error) {
	b, err := record.ParseHeader(p)
	if err != nil {
		return b, 0, f.damage(at, at+record.HeaderSize, err)
	}
	n := record.Size(p)
	if at+n > size {
		return b, 0, f.damage(at, at+n, io.ErrUnexpectedEOF)
	}
	return b, n, nil
}

func (f *file) readAt(p []byte, at, n int64) ([]byte, error) {
	data, err := f.data()
	if vfs.Scarce(err) {
		return nil, errs.New(errs.Unavailable, "segment %s: %w", f.name(), err)
	}
	if err != nil {
		return nil, errs.New(errs.Corrupt, "segment %s: %w", f.name(), err)
	}
	p = slices.Grow(p[:0], int(n))[:n]
	if got, err := data.ReadAt(p, at); err != nil && (err != io.EOF || int64(got) < n) {
		return nil, f.damage(at, at+n, err)
	}
	return p, nil
}

func (f *file) damage(from, to int64, cause error) error {
	return errs.New(errs.Corrupt, "segment %s is damaged in bytes %d to %d: %w", f.name(), from, to, cause)
}
