package journal

import (
	"bufio"
	"fmt"
	"io"

	"github.com/miracledb/miracledb/internal/errs"
)

// A Raft leader reads old entries back from the journal's files to send them to members that lag. The file offset is known only for some
// entries, the anchors, so a read scans forward from the last anchor at or before its first entry.

const readBuffer = 64 << 10

// ErrReleased is returned for an entry whose file was released and is no longer readable.
var ErrReleased = errs.New(errs.NotFound, "the journal entry was released")

// Read returns the written records from index first to last, or as many of them as fill about size bytes, but at least one. The caller owns
// their payloads. None of them may be replaced meanwhile. Errors: ErrReleased, Corrupt, and that of opening a file.
func (l *Log) Read(first, last uint64, size int) ([]Record, error) {
	var records []Record
	next := first
	for next <= last && (size > 0 || next == first) {
		a, end, err := l.locate(next)
		if err == nil {
			records, size, err = l.readAfter(a, next, min(last, end), records, size)
		}
		if err != nil {
			if base, _ := l.Bounds(); next <= base.Index {
				err = ErrReleased // possibly during the read
			}
			return nil, err
		}
		next = first + uint64(len(records))
	}
	return records, nil
}

// locate returns the anchor, a known file offset, from which to scan for an entry, and the index of the last entry before the next anchor.
func (l *Log) locate(index uint64) (a anchor, last uint64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := l.mu.find(index)
	switch {
	case i < 0 || index > l.mu.last:
		return a, 0, errs.New(errs.Internal, "the journal has no entry %d", index)
	case i+1 < len(l.mu.anchors):
		return l.mu.anchors[i], l.mu.anchors[i+1].Index - 1, nil
	}
	return l.mu.anchors[i], l.mu.last, nil
}

// readAfter scans the file from the offset in a, and appends the records from next to last, until size is used up but at least one. It
// returns the rest of size.
func (l *Log) readAfter(a anchor, next, last uint64, records []Record, size int) ([]Record, int, error) {
	name := l.journal.opts.name(a.file)
	file, err := l.journal.opts.FS.Open(name)
	if err != nil {
		return nil, 0, fmt.Errorf("journal: %w", err)
	}
	defer file.Close()
	stat, err := file.Stat()
	if err != nil {
		return nil, 0, fmt.Errorf("journal %s: %w", name, err)
	}
	at, rest := a.offset, max(0, stat.Size()-a.offset)
	r := bufio.NewReaderSize(io.NewSectionReader(file, at, rest), int(min(readBuffer, rest)))
	for {
		p, _ := r.Peek(replicatedHeaderSize) // decodeHeader rejects a short result
		h, ok := decodeHeader(p)
		if !ok || at+h.alignedSize() > stat.Size() {
			break
		}
		if !h.takesIndex() || h.index < next {
			r.Discard(int(h.alignedSize())) // the next Peek reports any error
			at += h.alignedSize()
			continue
		}
		p = make([]byte, h.alignedSize())
		_, err := io.ReadFull(r, p)
		h, payload, ok := decodeEntry(p)
		if err != nil || !ok || h.index != next || h.term != a.Term {
			break
		}
		records = append(records, Record{EntryID{h.index, h.term}, h.kind, payload})
		at += h.alignedSize()
		next++
		size -= len(p)
		if next > last || size <= 0 {
			return records, size, nil
		}
	}
	return nil, 0, errs.New(errs.Corrupt, "journal file %s is damaged in bytes %d to %d: entry %d cannot be read", name, a.offset, max(at, stat.Size()), next)
}
