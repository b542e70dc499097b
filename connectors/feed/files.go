package feed

import (
	"bytes"
	"crypto/sha256"
	"io"
	"slices"
	"sync"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/spill"
)

const (
	// diskFactor is how many times their share of memory the subscribers may have in temporary files, which queries need too.
	diskFactor = 256
	// blockBytes is the size of the buffers that a stalled subscriber of a file keeps.
	blockBytes = 16 << 10
)

// files keeps texts in temporary files, one for all subscribers that are sending the same text.
type files struct {
	space *spill.Space
	mu    struct {
		sync.Mutex
		byHash map[[sha256.Size]byte]*storedText
	}
}

// storedText is a text in a temporary file, or in memory if it is short.
type storedText struct {
	short []byte

	file    *spill.File
	hash    [sha256.Size]byte
	holders int // guarded by the mutex of files
	writing sync.Once
	err     error
}

// store returns the concatenation of parts. The caller releases it.
func (f *files) store(parts ...[]byte) (*storedText, error) {
	hash, size := sha256.New(), 0
	for _, part := range parts {
		hash.Write(part)
		size += len(part)
	}
	if size <= smallBytes {
		return &storedText{short: slices.Concat(parts...)}, nil
	}
	t := f.hold([sha256.Size]byte(hash.Sum(nil)))
	t.writing.Do(func() { t.err = t.write(parts) })
	if t.err != nil {
		f.release(t)
		return nil, errs.SQL(codes.OutOfMemory, "out of memory: a message of %d bytes fits neither into the subscribers' memory nor into their temporary files", size).
			WithDetail("%v.", t.err).WithHint("Resume from the last token later, free some disk space, or start the server with a larger --memory.")
	}
	return t, nil
}

func (f *files) hold(hash [sha256.Size]byte) *storedText {
	f.mu.Lock()
	defer f.mu.Unlock()
	t := f.mu.byHash[hash]
	if t == nil {
		t = &storedText{file: f.space.NewFile("message"), hash: hash}
		f.mu.byHash[hash] = t
	}
	t.holders++
	return t
}

func (f *files) release(t *storedText) {
	if t.file == nil {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	t.holders--
	if t.holders == 0 {
		delete(f.mu.byHash, t.hash)
		t.file.Close()
	}
}

func (t *storedText) write(parts [][]byte) error {
	for _, part := range parts {
		for block := range slices.Chunk(part, blockBytes) {
			if _, err := t.file.Append(block); err != nil {
				return err
			}
		}
	}
	return nil
}

func (t *storedText) open() io.Reader {
	if t.file == nil {
		return bytes.NewReader(t.short)
	}
	return &blockReader{blocks: spill.Reader{File: t.file, End: t.file.Size(), Ahead: spill.HeaderBytes + blockBytes}}
}

// blockReader reads the blocks of a file as one text.
type blockReader struct {
	blocks spill.Reader
	rest   []byte
}

func (r *blockReader) Read(b []byte) (n int, err error) {
	if len(r.rest) == 0 {
		r.rest, err = r.blocks.Next()
	}
	n = copy(b, r.rest)
	r.rest = r.rest[n:]
	return n, err
}
