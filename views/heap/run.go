package heap

import (
	"bytes"
	"encoding/binary"
	"io"
	"sort"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
)

const (
	// runBlockBytes is about how much of a run is read to find one key.
	runBlockBytes = 8 << 10
	// runBlockKeys makes a block at least so many times as long as its first key, which stays in memory.
	runBlockKeys = 64
	// runReadBlocks is how many blocks a merge reads at once.
	runReadBlocks = 16
	// runFilterBytes bounds the filter of a run, which otherwise has two bytes for each key.
	runFilterBytes = 32 << 20
)

// run is a file of a Sorter: pairs of key and value, in key order.
type run struct {
	fs     vfs.FS
	path   string
	file   vfs.File
	level  int // it holds mergeWidth^level spills
	keys   int
	filter KeyFilter
	firsts []string // the first key of each block
	starts []int64  // the offset of each block, and the file's size
}

func appendPair(b, key, value []byte) []byte {
	b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(len(key))), uint64(len(value)))
	return append(append(b, key...), value...)
}

// cutPair reads the first pair of b. key is nil when the pair is damaged.
func cutPair(b []byte) (key, value, rest []byte) {
	k, n := binary.Uvarint(b)
	if n <= 0 {
		return nil, nil, nil
	}
	v, m := binary.Uvarint(b[n:])
	if left := uint64(len(b) - n - m); m <= 0 || k > left || v > left-k {
		return nil, nil, nil
	}
	b = b[n+m:]
	return b[:k:k], b[k : k+v : k+v], b[k+v:]
}

// write creates the file from the keys of cursors. It leaves none after an error.
func (r *run) write(cursors []Cursor) (err error) {
	if r.file, err = r.fs.Create(r.path, vfs.WriteCategory); err != nil {
		return err
	}
	r.filter = NewKeyFilter(min(2*r.keys, runFilterBytes))
	var out []byte
	var size, blockEnd int64
	flush := func() error {
		_, err := r.file.WriteAt(out, size)
		size, out = size+int64(len(out)), out[:0]
		return err
	}
	err = Merge(cursors, func(_ int, key, value []byte) error {
		if at := size + int64(len(out)); at >= blockEnd {
			r.firsts, r.starts = append(r.firsts, string(key)), append(r.starts, at)
			blockEnd = at + int64(max(runBlockBytes, min(runBlockKeys*len(key), writeBytes)))
		}
		r.filter.Add(key)
		if out = appendPair(out, key, value); len(out) < writeBytes {
			return nil
		}
		return flush()
	})
	if err == nil {
		err = flush()
	}
	if r.starts = append(r.starts, size); err != nil {
		r.remove()
	}
	return err
}

func (r *run) remove() {
	_ = r.file.Close()
	_ = r.fs.Remove(r.path) // else it goes with its directory
}

func (r *run) get(key []byte) (value []byte, found bool, err error) {
	rest, value, err := r.cursor(key, 1)()
	if err == io.EOF || len(rest) > 0 {
		return nil, false, nil
	}
	return bytes.Clone(value), err == nil, err
}

// cursor gives the keys that have a prefix, without it, and reads some blocks at a time. The bytes are the caller's to keep.
func (r *run) cursor(prefix []byte, blocks int) Cursor {
	next := max(0, sort.Search(len(r.firsts), func(i int) bool { return r.firsts[i] > string(prefix) })-1)
	var buf []byte
	return func() (key, value []byte, err error) {
		for len(buf) > 0 || next < len(r.firsts) {
			if len(buf) == 0 {
				from := r.starts[next]
				next = min(next+blocks, len(r.firsts))
				buf = make([]byte, r.starts[next]-from)
				if n, err := r.file.ReadAt(buf, from); n < len(buf) {
					return nil, nil, scratchError(err)
				}
			}
			switch key, value, buf = cutPair(buf); {
			case key == nil:
				return nil, nil, errs.New(errs.Corrupt, "heap: %s is damaged", r.path)
			case bytes.HasPrefix(key, prefix):
				return key[len(prefix):], value, nil
			case bytes.Compare(key, prefix) > 0:
				return nil, nil, io.EOF
			}
		}
		return nil, nil, io.EOF
	}
}
