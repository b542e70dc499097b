package spill

import (
	"bytes"
	"io"
	"sort"

	"github.com/miracledb/miracledb/internal/limit"
)

const (
	// runBlockBytes is about how much of a run is read to find one key.
	runBlockBytes = 8 << 10
	// runBlockKeys makes a block at least so many times as long as its first key, which a searchable run keeps in memory.
	runBlockKeys = 64
	// runTransfer is how much of a run is written, or read by a merge, at once.
	runTransfer = 128 << 10
	// runFilterBytes bounds the filter of a run, which otherwise has two bytes for each key.
	runFilterBytes = 32 << 20
)

// run is a file of a Sorter: blocks of pairs of key and value, in key order.
type run struct {
	file  *File
	level int // it holds mergeWidth^level buffers
	keys  int
	// Only a searchable run has the following.
	filter KeyFilter
	firsts []string // the first key of each block
	starts []int64  // the offset of each block
	memory limit.Bytes
}

// write fills the file from a cursor.
func (r *run) write(entries Cursor) error {
	var block []byte
	var blockBytes int
	err := entries.Each(func(key, value []byte) error {
		if len(block) == 0 {
			blockBytes = max(runBlockBytes, min(runBlockKeys*len(key), runTransfer))
		}
		if r.filter != nil {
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
	r.filter.Add(key)
	if beginsBlock {
		r.firsts, r.starts = append(r.firsts, string(key)), append(r.starts, r.file.Size())
		r.memory += limit.Bytes(len(key) + blockEntry)
	}
}

func (r *run) get(key []byte) (value []byte, found bool, err error) {
	rest, value, err := r.cursor(key, runBlockBytes+runBlockBytes/8)()
	if err == io.EOF || len(rest) > 0 {
		return nil, false, nil
	}
	return bytes.Clone(value), err == nil, err
}

// cursor returns the entries whose keys have a prefix, without it. The bytes are the caller's to keep.
func (r *run) cursor(prefix []byte, ahead int) Cursor {
	blocks := Reader{File: r.file, End: r.file.Flushed(), Ahead: ahead}
	// The keys of a searchable run are distinct, so no earlier block has one with the prefix.
	if i := sort.Search(len(r.firsts), func(i int) bool { return r.firsts[i] > string(prefix) }); i > 0 {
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
