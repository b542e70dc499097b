package spill

import (
	"bytes"
	"io"
	"sort"

	"github.com/miracledb/miracledb/internal/limit"
)

const (
	// runBlockBytes is about the size of a block. An Index reads a block to find one key, so it uses the smaller indexBlockBytes.
	runBlockBytes   = 8 << 10
	indexBlockBytes = 2 << 10
	// A block is at least runBlockKeys times as long as its first key, because a seekable run keeps that key in memory.
	runBlockKeys = 64
	// runTransfer is how much of a run is written at once, and the most that a merge reads of it at once.
	runTransfer = 128 << 10
	// runFilterBytes bounds the filter of a run, which otherwise has two bytes for each key.
	runFilterBytes = 32 << 20
)

// run is a sorted file that a Sorter has written when its buffer was full: blocks of pairs of key and value, in key order.
type run struct {
	file  *File
	level int // it holds mergeWidth^level buffers
	keys  int
	// Only the run of an Index has a filter, and keeps the block that it has read last.
	filter   KeyFilter
	cached   []byte
	cachedAt int64
	// Only a seekable run has firsts and starts.
	seekable bool
	firsts   []string // the first key of each block
	starts   []int64  // the offset of each block
	memory   limit.Bytes
}

// write fills the file from a cursor.
func (r *run) write(entries Cursor) error {
	var block []byte
	var blockBytes int
	least := runBlockBytes
	if r.filter != nil {
		least = indexBlockBytes
	}
	err := entries.Each(func(key, value []byte) error {
		if len(block) == 0 {
			blockBytes = max(least, min(runBlockKeys*len(key), runTransfer))
		}
		if r.seekable {
			r.index(key, len(block) == 0)
		}
		r.keys++
		block = appendPair(block, key, value)
		if len(block) < blockBytes {
			return nil
		}
		r.file.Add(block)
		block = block[:0]
		if r.file.Size()-r.file.Flushed() < runTransfer {
			return nil
		}
		return r.file.Flush()
	})
	if err != nil {
		return err
	}
	if len(block) > 0 {
		r.file.Add(block)
	}
	if err := r.file.Flush(); err != nil {
		return err
	}
	r.file.pending = nil
	return nil
}

func (r *run) index(key []byte, beginsBlock bool) {
	const blockEntry = 24 // what firsts and starts take beside the key
	if r.filter != nil {
		r.filter.Add(key)
	}
	if beginsBlock {
		r.firsts, r.starts = append(r.firsts, string(key)), append(r.starts, r.file.Size())
		r.memory += limit.Bytes(len(key) + blockEntry)
	}
}

// find returns the value of a key in a run of distinct keys, or nil. The bytes are valid until the next call.
func (r *run) find(key []byte) (_ []byte, err error) {
	next := sort.Search(len(r.firsts), func(i int) bool { return r.firsts[i] > string(key) })
	if next == 0 {
		return nil, nil
	}
	start, end := r.starts[next-1], r.file.Flushed()
	if next < len(r.starts) {
		end = r.starts[next]
	}
	if r.cached == nil || r.cachedAt != start {
		r.cachedAt = start
		if r.cached, err = r.file.Read(Block{start, int(end-start) - HeaderBytes}, r.cached); err != nil {
			return nil, err
		}
	}
	for block := r.cached; len(block) > 0; {
		k, value, rest := cutPair(block)
		if bytes.Equal(k, key) {
			return value, nil
		}
		block = rest
	}
	return nil, nil
}

// cursor returns the entries whose keys have a prefix, and strips the prefix. It reads ahead bytes at once. The bytes are the
// caller's to keep.
func (r *run) cursor(prefix []byte, ahead int) Cursor {
	blocks := Reader{File: r.file, End: r.file.Flushed(), Ahead: ahead}
	if i := sort.Search(len(r.firsts), func(i int) bool { return r.firsts[i] >= string(prefix) }); i > 0 {
		blocks.At = r.starts[i-1]
	}
	var block []byte
	return func() (key, value []byte, err error) {
		for {
			if len(block) == 0 {
				if block, err = blocks.Next(); err != nil {
					return nil, nil, err
				}
			}
			key, value, block = cutPair(block)
			if bytes.HasPrefix(key, prefix) {
				return key[len(prefix):], value, nil
			}
			if bytes.Compare(key, prefix) > 0 {
				return nil, nil, io.EOF
			}
		}
	}
}
