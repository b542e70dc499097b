package op

import (
	"encoding/binary"
	"math"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/processors/state"
)

// Before and Never are below and above every time.
const (
	Before int64 = math.MinInt64
	Never  int64 = math.MaxInt64
)

// TimeAt is entry i of a column of timestamps or dates, in the column's unit. A null is Never.
func TimeAt(col arrow.Array, i int) int64 {
	if col.IsNull(i) {
		return Never
	}
	if dates, ok := col.(*array.Date32); ok {
		return int64(dates.Value(i))
	}
	return int64(col.(*array.Timestamp).Value(i))
}

// appendTime appends eight bytes whose order is that of the times; timeOf reads them.
func appendTime(dst []byte, t int64) []byte {
	return binary.BigEndian.AppendUint64(dst, uint64(t)^1<<63)
}
func timeOf(b []byte) int64 { return int64(binary.BigEndian.Uint64(b) ^ 1<<63) }

// timeIndex orders groups by a time. It is not part of a checkpoint: its owner builds it again.
type timeIndex struct {
	entries state.Ordered // time, group
	root    uint32
	times   []int64 // by group
	listed  []bool
	key     [12]byte
}

func (x *timeIndex) has(g uint32) bool { return int(g) < len(x.listed) && x.listed[g] }

func (x *timeIndex) set(g uint32, t int64) {
	x.remove(g)
	x.times, x.listed = extend(x.times, int(g)+1), extend(x.listed, int(g)+1)
	x.times[g], x.listed[g] = t, true
	x.add(g, 1)
}

func (x *timeIndex) remove(g uint32) {
	if x.has(g) {
		x.listed[g] = false
		x.add(g, -1)
	}
}

func (x *timeIndex) add(g uint32, weight int64) {
	x.root = x.entries.Add(x.root, binary.BigEndian.AppendUint32(appendTime(x.key[:0], x.times[g]), g), weight)
}

// between returns the groups whose time is in [from, to).
func (x *timeIndex) between(from, to int64) (groups []uint32) {
	x.entries.AscendFrom(x.root, appendTime(nil, from), func(n uint32, _ int64) bool {
		key := x.entries.AppendKey(x.key[:0], n)
		if timeOf(key) >= to {
			return false
		}
		groups = append(groups, binary.BigEndian.Uint32(key[8:]))
		return true
	})
	return groups
}

// allGroups lists the ids that are in use.
func allGroups(t *state.Table) (groups []uint32) {
	for g := range uint32(t.IDs()) {
		if t.Has(g) {
			groups = append(groups, g)
		}
	}
	return groups
}
