package lsm

import (
	"bufio"
	"errors"
	"io"

	"github.com/miracledb/miracledb/internal/vfs"
)

// Pebble makes a system call for each block of a table. A block has a few KiB, so those calls would be half the cost of a compaction.
const fileBuffer = 64 << 10

// bufferedFile is a new table that is written from its start to its end.
type bufferedFile struct {
	vfs.File
	buffer *bufio.Writer
}

// withBuffer adds a write buffer to a file. Its arguments are the results of FS.Create.
func withBuffer(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return bufferedFile{f, bufio.NewWriterSize(f, fileBuffer)}, nil
}

func (f bufferedFile) Write(p []byte) (int, error) { return f.buffer.Write(p) }
func (f bufferedFile) Sync() error                 { return errors.Join(f.buffer.Flush(), f.File.Sync()) }
func (f bufferedFile) SyncData() error             { return errors.Join(f.buffer.Flush(), f.File.SyncData()) }
func (f bufferedFile) Close() error                { return errors.Join(f.buffer.Flush(), f.File.Close()) }

func (f bufferedFile) SyncTo(length int64) (isDurable bool, _ error) {
	if err := f.buffer.Flush(); err != nil {
		return false, err
	}
	return f.File.SyncTo(length)
}

// sequentialFile is a table that one goroutine reads mostly in order.
type sequentialFile struct {
	vfs.File
	// ahead has the file's bytes from the offset start on, and next is the offset after the last read.
	ahead       []byte
	start, next int64
}

func (f *sequentialFile) ReadAt(p []byte, offset int64) (int, error) {
	follows := offset == f.next
	f.next = offset + int64(len(p))
	if offset < f.start || f.next > f.start+int64(len(f.ahead)) {
		if !follows || len(p) > fileBuffer/2 {
			return f.File.ReadAt(p, offset)
		}
		if f.ahead == nil {
			f.ahead = make([]byte, fileBuffer)
		}
		n, err := f.File.ReadAt(f.ahead[:fileBuffer], offset)
		f.ahead, f.start = f.ahead[:n], offset
		if n < len(p) || err != nil && !errors.Is(err, io.EOF) {
			f.ahead = f.ahead[:0]
			return 0, err
		}
	}
	return copy(p, f.ahead[offset-f.start:]), nil
}
