package exec

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
)

// mergeWidth is how many runs are merged at once: each takes a block of memory.
const mergeWidth = 128

// sorter is a stable external merge sort. Rows are added, then sort is called, then next gives them in order.
type sorter struct {
	keys *sortKeys
	mem  reservation
	list []keyed
	file spillFile
	// runs are sorted; a row in them is its keys and then its values.
	runs   []*run
	merged rowReader
}

func newSorter(x *execution, keys *sortKeys) *sorter {
	return &sorter{keys: keys, mem: reservation{s: x.shared}, file: spillFile{s: x.shared}}
}

// ascending is an order of keys whose values the caller computes.
func ascending(types ...row.Type) *sortKeys {
	return &sortKeys{types: types, desc: make([]bool, len(types)), nullsFirst: make([]bool, len(types))}
}

// then is the order by k and, among equals, by other.
func (k *sortKeys) then(other *sortKeys) *sortKeys {
	return &sortKeys{exprs: slices.Concat(k.exprs, other.exprs), types: slices.Concat(k.types, other.types), desc: slices.Concat(k.desc, other.desc),
		nullsFirst: slices.Concat(k.nullsFirst, other.nullsFirst)}
}

// sorted reads an input and sorts it by the expressions of keys.
func sorted(x *execution, input operator, keys *sortKeys) (*sorter, error) {
	s := newSorter(x, keys)
	err := eachRow(x, input, func(r row.Row) error {
		values, err := evalRow(x.ectx, keys.exprs, r)
		if err != nil {
			return err
		}
		return s.add(values, r)
	})
	if err != nil {
		s.close()
		return nil, err
	}
	return s, s.sort()
}

// add keeps both slices.
func (s *sorter) add(keys, values row.Row) error {
	s.list = append(s.list, keyed{keys, values, len(s.list)})
	if s.mem.grow(keys.Bytes() + values.Bytes() + 24); s.mem.full() {
		return s.spill()
	}
	return nil
}

// spill writes the rows in memory as one run.
func (s *sorter) spill() error {
	sortKeyed(s.keys, s.list)
	defer s.mem.release()
	list := s.list
	s.list = nil
	var both row.Row
	return s.writeRun(func() (row.Row, bool, error) {
		if len(list) == 0 {
			return nil, false, nil
		}
		both, list = append(append(both[:0], list[0].keys...), list[0].row...), list[1:]
		return both, true, nil
	})
}

func (s *sorter) writeRun(read rowReader) error {
	out := &run{file: &s.file}
	s.runs = append(s.runs, out)
	for {
		r, ok, err := read()
		if err != nil {
			return err
		}
		if !ok {
			err = out.flush()
			out.last = nil
			return err
		}
		if err := out.add(r); err != nil {
			return err
		}
	}
}

func (s *sorter) sort() error {
	if s.runs == nil {
		sortKeyed(s.keys, s.list)
		return nil
	}
	if err := s.spill(); err != nil {
		return err
	}
	for len(s.runs) > mergeWidth {
		runs := s.runs
		s.runs = nil
		for some := range slices.Chunk(runs, mergeWidth) {
			if err := s.writeRun(s.merge(some)); err != nil {
				return err
			}
		}
	}
	s.merged = s.merge(s.runs)
	return nil
}

// merge reads runs through a tree of two-way merges. Of equal rows, that of the earlier run comes first.
func (s *sorter) merge(runs []*run) rowReader {
	if len(runs) == 1 {
		return runs[0].reader()
	}
	sides := [2]rowReader{s.merge(runs[:len(runs)/2]), s.merge(runs[len(runs)/2:])}
	var heads [2]row.Row
	var has [2]bool
	return func() (_ row.Row, _ bool, err error) {
		for i, read := range sides {
			if has[i] || read == nil {
				continue
			}
			if heads[i], has[i], err = read(); err != nil {
				return nil, false, err
			}
			if !has[i] {
				sides[i] = nil
			}
		}
		least := 0
		if !has[0] || has[1] && s.keys.compare(heads[1], heads[0]) < 0 {
			least = 1
		}
		ok := has[least]
		has[least] = false
		return heads[least], ok, nil
	}
}

// next gives the next row with its keys; ok is false at the end and after an error.
func (s *sorter) next() (k keyed, ok bool, err error) {
	if s.merged != nil {
		both, ok, err := s.merged()
		if n := len(s.keys.types); ok {
			k = keyed{keys: both[:n:n], row: both[n:]}
		}
		return k, ok, err
	}
	if len(s.list) == 0 {
		return k, false, nil
	}
	k, s.list = s.list[0], s.list[1:]
	return k, true, nil
}

// cursor gives the sorted rows, and closes the sorter with itself.
func (s *sorter) cursor() cursor {
	return &rowCursor{release: s.close, read: func() (row.Row, bool, error) {
		k, ok, err := s.next()
		return k.row, ok, err
	}}
}

func (s *sorter) close() {
	s.list = nil
	s.mem.release()
	s.file.close()
}
