package columnar

import (
	"fmt"
	"io"

	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/internal/appender"
	"github.com/miracledb/miracledb/internal/vfs"
)

// fileSum is a file's size and checksum, as the manifest records them. A file is decoded only after it has been verified, because a flipped
// bit in a Parquet footer or page header, which have no checksum of their own, can make the reader allocate 32 GiB.
type fileSum struct {
	Bytes int64  `json:"bytes"`
	XXH3  uint64 `json:"xxh3"`
}

// verify reads the whole file and compares it with want. Errors: Corrupt with the path; Unavailable while the process is out of file
// descriptors.
func (want fileSum) verify(fs vfs.FS, path string) error {
	f, err := fs.Open(path, vfs.SequentialReads)
	if err != nil {
		return damageError(path, err)
	}
	defer f.Close()
	h := xxh3.New()
	// The wrapper hides any WriteTo method of the file, because CopyBuffer would call that method and ignore the buffer.
	n, err := io.CopyBuffer(h, struct{ io.Reader }{f}, make([]byte, checksumBufferBytes))
	if err != nil {
		return damageError(path, err)
	}
	if n != want.Bytes {
		return damageError(path, fmt.Errorf("it has %d bytes, %d were written", n, want.Bytes))
	}
	if got := h.Sum64(); got != want.XXH3 {
		return damageError(path, fmt.Errorf("its checksum is %016x, %016x was written", got, want.XXH3))
	}
	return nil
}

// checksumWriter writes a file and computes its checksum. It must be finished, even after an error.
type checksumWriter struct {
	f        vfs.File
	appender *appender.Appender
	w        appender.Writer
	h        *xxh3.Hasher
	size     int64
}

const checksumBufferBytes = 256 << 10

// createChecksumWriter creates a file that stays in the page cache.
func createChecksumWriter(fs vfs.FS, path string) (*checksumWriter, error) {
	return createFile(fs, path, true)
}

// createFile creates a file. Unless cached is set, its bytes go past the page cache.
func createFile(fs vfs.FS, path string, cached bool) (*checksumWriter, error) {
	f, err := fs.Create(path, vfs.WriteCategory)
	if err != nil {
		return nil, err
	}
	a := appender.New(fs, path)
	return &checksumWriter{f: f, appender: a, w: a.Begin(f, 0, cached), h: xxh3.New()}, nil
}

func (s *checksumWriter) Write(p []byte) (int, error) {
	s.h.Write(p)
	s.size += int64(len(p))
	return s.w.Write(p)
}

// finish syncs and closes the file, and returns its checksum. The caller syncs the directory.
func (s *checksumWriter) finish() (fileSum, error) {
	err := s.w.Finish()
	s.appender.Rest()
	if err == nil {
		// WriteOut sends the bytes to the disk in pieces, so that the syncs of other files need not wait behind the whole file.
		err = vfs.WriteOut(s.f, 0, s.size)
	}
	if err == nil {
		err = s.f.Sync()
	}
	s.appender.DropSynced(s.f)
	if cerr := s.f.Close(); err == nil {
		err = cerr
	}
	return fileSum{s.size, s.h.Sum64()}, err
}
