package lsm

import (
	"encoding/binary"
	"io"

	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/errs"
)

// SumMerger adds pairs of varints. Its name is stored in Pebble's files. It must not be a DeletableValueMerger, on which compactions
// of Pebble 2.1 panic.
var SumMerger = &pebble.Merger{Name: "miracledb.sums", Merge: func(_, value []byte) (pebble.ValueMerger, error) {
	m := &sums{}
	return m, m.MergeNewer(value)
}}

type sums [2]int64

func (m *sums) MergeNewer(value []byte) error {
	for i := range m {
		v, n := binary.Varint(value)
		if n <= 0 {
			return errs.New(errs.Corrupt, "a sum is cut short")
		}
		m[i], value = m[i]+v, value[n:]
	}
	return nil
}

func (m *sums) MergeOlder(value []byte) error { return m.MergeNewer(value) }

func (m *sums) Finish(bool) ([]byte, io.Closer, error) {
	return binary.AppendVarint(binary.AppendVarint(nil, m[0]), m[1]), nil, nil
}
