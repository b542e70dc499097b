package txn

import (
	"hash/crc32"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
)

// chunkFile is a temporary file of byte strings, whose places and checksums stay in memory.
type chunkFile struct {
	file vfs.File
	size int64
}

// chunk is one byte string of a chunkFile.
type chunk struct {
	offset int64
	size   int
	sum    uint32
}

func (f *chunkFile) add(b []byte) (chunk, error) {
	c := chunk{f.size, len(b), crc32.ChecksumIEEE(b)}
	_, err := f.file.WriteAt(b, f.size)
	f.size += int64(len(b))
	return c, err
}

// read returns a chunk in new memory.
func (f *chunkFile) read(c chunk) ([]byte, error) {
	b := make([]byte, c.size)
	if n, err := f.file.ReadAt(b, c.offset); n < c.size {
		return nil, errs.New(errs.Unavailable, "a large transaction: %w", err)
	}
	if crc32.ChecksumIEEE(b) != c.sum {
		return nil, errSpilled
	}
	return b, nil
}
