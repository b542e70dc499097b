package ivm

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"
	"sort"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/processors/state"
)

// When a view is computed again after some of its input has expired, the groups that lack input keep the rows that the view had stored.
// Those rows are the view's history, and this file is their storage.

// historyRows stores the encoded rows that a view keeps because their input has expired. They are ordered by time bucket, if the view's buckets
// can expire, and then by group. They are either all in memory or all on disk, with the view's evicted state. They never move back into
// memory, because few of them change again. A failure of the disk causes a panic, as it does in an operator.
type historyRows struct {
	disk *circuit.Disk
	// cold has the rows on disk. It is nil while they are in memory.
	cold *state.Cold
	// first has the first row of each group in memory. ordered has all rows in memory, in the order of their keys if sorted is set.
	first   map[string]*historyRow
	ordered []*historyRow
	sorted  bool
	bytes   limit.Bytes
	added   uint64
}

// historyRow is one encoded row. Its key consists of the time bucket, the group's key columns, and a serial number that makes the key unique.
type historyRow struct{ key, row []byte }

const (
	// historyOperator is the operator index under which the rows are stored on disk. No real operator has this index.
	historyOperator = math.MaxInt32
	numberBytes     = 8
	// historyRowBytes estimates the memory that a historyRow needs in addition to the bytes of its key and its row.
	historyRowBytes = 128
	// historyShare bounds the memory of the rows while they are being added. They move to disk once they exceed historyShare times
	// circuit.Disk.Least, the smallest amount that is worth an eviction.
	historyShare = 4
)

func (r *historyRow) group() []byte { return r.key[:len(r.key)-numberBytes] }

func (r *historyRow) size() limit.Bytes {
	return limit.Bytes(historyRowBytes + 2*len(r.key) + len(r.row))
}

func (s *historyRows) isEmpty() bool { return s.cold == nil && len(s.ordered) == 0 }

// add adds a row to a group. All rows are added before the first is read, and commit follows the last.
func (s *historyRows) add(group, encoded []byte) error {
	s.added++
	r := &historyRow{binary.BigEndian.AppendUint64(slices.Clone(group), s.added), encoded}
	if s.cold != nil {
		s.cold.Put(r.key, r.row)
		return nil
	}
	if s.first == nil {
		s.first = map[string]*historyRow{}
	}
	if s.first[string(group)] == nil {
		s.first[string(group)] = r
	}
	s.ordered, s.sorted = append(s.ordered, r), false
	s.bytes += r.size()
	if s.movable() > historyShare*s.disk.Least {
		return s.evict()
	}
	return nil
}

// commit makes the writes on disk visible to reads.
func (s *historyRows) commit() {
	if s.cold != nil {
		s.cold.Commit()
	}
}

// movable is the memory that evict frees.
func (s *historyRows) movable() limit.Bytes {
	if s.disk.Open == nil {
		return 0
	}
	return s.bytes
}

// attach makes s use the rows that are on disk.
func (s *historyRows) attach() error {
	backing, err := s.disk.Open()
	if err == nil {
		s.cold = new(state.NewCold(backing, historyOperator, 0, nil).Part(0))
	}
	return err
}

func (s *historyRows) evict() error {
	if err := s.attach(); err != nil {
		return err
	}
	s.sort()
	for _, r := range s.ordered {
		s.cold.Put(r.key, r.row)
	}
	s.first, s.ordered, s.bytes = nil, nil, 0
	s.commit()
	return nil
}

// find returns a map from each of the given group keys to the group's first row. A group without rows has no entry. The map may have other
// groups too.
func (s *historyRows) find(groups []string) map[string]*historyRow {
	if s.cold == nil {
		return s.first
	}
	groups = slices.Compact(slices.Sorted(slices.Values(groups)))
	ranges := make([][2][]byte, len(groups))
	for i, group := range groups {
		// The keys of a group's rows are the group's key followed by a serial number, so this range covers them all.
		ranges[i] = [2][]byte{[]byte(group), binary.BigEndian.AppendUint64([]byte(group), math.MaxUint64)}
	}
	found := map[string]*historyRow{}
	s.cold.PeekEach(ranges, func(i int, key, row []byte) {
		if found[groups[i]] == nil {
			found[groups[i]] = &historyRow{slices.Clone(key), slices.Clone(row)}
		}
	})
	return found
}

// replace changes a row that find has returned. commit must follow.
func (s *historyRows) replace(r *historyRow, encoded []byte) {
	if s.cold != nil {
		s.cold.Put(r.key, encoded)
	} else {
		s.bytes += limit.Bytes(len(encoded) - len(r.row))
	}
	r.row = encoded
}

func (s *historyRows) sort() {
	if !s.sorted {
		slices.SortFunc(s.ordered, func(a, b *historyRow) int { return bytes.Compare(a.key, b.key) })
		s.sorted = true
	}
}

// inMemory returns the rows in memory whose keys are in [from, to).
func (s *historyRows) inMemory(from, to []byte) []*historyRow {
	s.sort()
	place := func(key []byte) int {
		return sort.Search(len(s.ordered), func(i int) bool { return bytes.Compare(s.ordered[i].key, key) >= 0 })
	}
	return s.ordered[place(from):place(to)]
}

// has reports whether a row may have a key in [from, to). Unlike the other reads, it does not panic if the disk fails, so it may be called
// outside a step.
func (s *historyRows) has(from, to []byte) bool {
	switch {
	case bytes.Compare(from, to) >= 0:
		return false
	case s.cold != nil:
		return s.cold.Any(from, to)
	}
	return len(s.inMemory(from, to)) > 0
}

// read returns the rows whose keys are in [from, to), and the key at which the next call continues. If the rows are on disk, it stops after
// about size bytes.
func (s *historyRows) read(from, to []byte, size int) (rows [][]byte, next []byte) {
	switch {
	case bytes.Compare(from, to) >= 0:
		return nil, from
	case s.cold == nil:
		for _, r := range s.inMemory(from, to) {
			rows = append(rows, r.row)
		}
		return rows, to
	}
	next = to
	s.cold.Peek(from, to, func(key, row []byte) bool {
		if size < 0 {
			next = slices.Clone(key)
			return false
		}
		size -= historyRowBytes + len(row)
		rows = append(rows, slices.Clone(row))
		return true
	})
	return rows, next
}

// forget removes the rows of the buckets before a time.
func (s *historyRows) forget(before int64) {
	from, to := op.AppendTime(nil, op.Before), op.AppendTime(nil, before)
	if !s.has(from, to) {
		return
	}
	if s.cold != nil {
		s.cold.DeleteRange(from, to)
		return
	}
	gone := s.inMemory(from, to)
	for _, r := range gone {
		delete(s.first, string(r.group()))
		s.bytes -= r.size()
	}
	clear(gone)
	s.ordered = s.ordered[len(gone):]
}
