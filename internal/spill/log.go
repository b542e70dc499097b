package spill

import (
	"bytes"
	"encoding/binary"
	"io"
	"slices"
	"sort"
)

// The chunks of a Log double between these sizes, so a short Log takes little memory and a long one is never copied.
const (
	leastChunk = 512
	mostChunk  = 128 << 10
)

// Log is a sequence of records whose newer part is in memory. A record keeps its offset when it moves to disk, and bytes that a read has
// returned are never overwritten. One goroutine writes it, and any may read while it does not.
type Log struct {
	file File
	// chunks have the records from file.flushed on, as blocks of the file that lack their checksums.
	chunks    []chunk
	end       int64
	chunkSize int
}

type chunk struct {
	offset int64
	data   []byte
}

// NewLog returns an empty Log, which touches the disk at its first Spill. name begins the name of the file.
func (s *Space) NewLog(name string) Log { return Log{file: File{space: s, name: name}} }

// End is the offset of the next record.
func (l *Log) End() int64 { return l.end }

// Spilled is the offset of the first record in memory.
func (l *Log) Spilled() int64 { return l.file.flushed }

// Add copies a record, which must be shorter than 4 GiB, into memory.
func (l *Log) Add(record []byte) {
	size, last := HeaderBytes+len(record), len(l.chunks)-1
	if last < 0 || len(l.chunks[last].data)+size > cap(l.chunks[last].data) {
		l.chunkSize = min(max(2*l.chunkSize, leastChunk), mostChunk)
		l.chunks = append(l.chunks, chunk{l.end, make([]byte, 0, max(l.chunkSize, size))})
		last++
	}
	c := &l.chunks[last]
	c.data = binary.LittleEndian.AppendUint64(c.data, uint64(len(record))) // Spill puts the checksum into the upper four bytes.
	c.data = append(c.data, record...)
	l.end += int64(size)
}

// cutRecord splits the first record off a part of a chunk.
func cutRecord(data []byte) (record, rest []byte) {
	end := HeaderBytes + int(binary.LittleEndian.Uint32(data))
	return data[HeaderBytes:end:end], data[end:]
}

// Spill moves the records to disk. After an error the rest of them is still in memory.
func (l *Log) Spill() error {
	for len(l.chunks) > 0 {
		c := l.chunks[0]
		end := c.offset + int64(len(c.data))
		for data := c.data; len(data) > 0; {
			record, rest := cutRecord(data)
			binary.LittleEndian.PutUint32(data[4:], checksum(end-int64(len(data)), record))
			data = rest
		}
		if err := l.file.writeAt(c.data, c.offset); err != nil {
			return err
		}
		l.file.flushed = end
		l.chunks[0] = chunk{}
		l.chunks = l.chunks[1:]
	}
	return nil
}

// chunksBefore counts the chunks that begin below an offset.
func (l *Log) chunksBefore(offset int64) int {
	return sort.Search(len(l.chunks), func(i int) bool { return l.chunks[i].offset >= offset })
}

// Truncate forgets the record at an offset and all later ones.
func (l *Log) Truncate(offset int64) {
	if offset == l.end {
		return
	}
	l.end, l.chunkSize = offset, 0
	l.file.flushed = min(l.file.flushed, offset)
	l.chunks = slices.Delete(l.chunks, l.chunksBefore(offset), len(l.chunks))
	if len(l.chunks) == 0 {
		return
	}
	c := &l.chunks[len(l.chunks)-1]
	kept := c.data[:offset-c.offset]
	if len(kept) < cap(kept)/2 {
		kept = bytes.Clone(kept)
	}
	c.data = slices.Clip(kept)
}

// Close removes the file. Reads of the records that were in it fail from then on.
func (l *Log) Close() {
	spilled := l.file.flushed
	l.file.Close()
	l.file.flushed = spilled
}

// LogReader reads the records of a Log in order. It is valid until the Log changes.
type LogReader struct {
	log    *Log
	disk   Reader
	memory []byte // the rest of the current chunk
}

// Read begins at the offset of a record, and reads ahead bytes of the disk at once.
func (l *Log) Read(offset int64, ahead int) LogReader {
	return LogReader{log: l, disk: Reader{File: &l.file, At: offset, End: l.file.flushed, Ahead: ahead}}
}

// Offset is that of the next record.
func (r *LogReader) Offset() int64 { return r.disk.At }

// Next returns the next record, or io.EOF. The caller may keep the bytes, but not change them.
func (r *LogReader) Next() (record []byte, err error) {
	switch at := r.disk.At; {
	case at < r.disk.End:
		return r.disk.Next()
	case at >= r.log.end:
		return nil, io.EOF
	case len(r.memory) == 0:
		c := r.log.chunks[r.log.chunksBefore(at+1)-1]
		r.memory = c.data[at-c.offset:]
	}
	record, r.memory = cutRecord(r.memory)
	r.disk.At += int64(HeaderBytes + len(record))
	return record, nil
}
