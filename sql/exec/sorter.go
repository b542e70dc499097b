package exec

import (
	"io"
	"slices"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/spill"
)

// mostSortBuffer bounds the memory of a sort that has spilled. Larger runs would save little.
const mostSortBuffer = 64 * limit.MiB

// sorter is a stable sort. Rows are added, then sort is called, then next gives them in order. It keeps the rows as they are while they fit
// into the statement's memory, and then passes all of them to an external sort.
type sorter struct {
	keys *sortKeys
	mem  reservation
	list []keyed
	// external has the sort key of each row, and as its value the keys followed by the row.
	external   *spill.Sorter
	merged     spill.Cursor
	key, value []byte
	both       row.Row
}

func newSorter(x *execution, keys *sortKeys) *sorter {
	return &sorter{keys: keys, mem: reservation{s: x.shared}}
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
	s.sort()
	return s, nil
}

// add keeps both slices.
func (s *sorter) add(keys, values row.Row) error {
	if s.external != nil {
		return s.addExternal(keys, values)
	}
	s.list = append(s.list, keyed{keys, values, len(s.list)})
	s.mem.grow(keys.Bytes() + values.Bytes() + 24)
	if s.mem.full() {
		return s.spill()
	}
	return nil
}

// spill moves the rows to the external sort.
func (s *sorter) spill() error {
	s.external = s.mem.s.ownSpace().NewSorter(spill.SorterOptions{Memory: min(limit.Bytes(s.mem.spillable), mostSortBuffer)})
	s.mem.s.temporaries[s.external] = struct{}{}
	for i, k := range s.list {
		if err := s.addExternal(k.keys, k.row); err != nil {
			return err
		}
		s.list[i] = keyed{}
	}
	s.list = nil
	s.mem.release()
	return s.external.Spill()
}

func (s *sorter) addExternal(keys, values row.Row) error {
	s.both = append(append(s.both[:0], keys...), values...)
	s.key, s.value = s.keys.appendKey(s.key[:0], keys), row.EncodeRow(s.value[:0], s.both)
	return s.external.Add(s.key, s.value)
}

func (s *sorter) sort() {
	if s.external == nil {
		sortKeyed(s.keys, s.list)
	}
}

// nextExternal is next for a sort that has spilled.
func (s *sorter) nextExternal() (k keyed, ok bool, err error) {
	if s.merged == nil {
		if s.merged, err = s.external.Finish(); err != nil {
			return k, false, err
		}
	}
	_, value, err := s.merged()
	if err == io.EOF {
		return k, false, nil
	}
	if err != nil {
		return k, false, err
	}
	both, _, err := row.DecodeRow(value, nil, nil)
	if err != nil {
		return k, false, err
	}
	n := len(s.keys.types)
	return keyed{keys: both[:n:n], row: both[n:]}, true, nil
}

// next gives the next row with its keys; ok is false at the end and after an error.
func (s *sorter) next() (k keyed, ok bool, err error) {
	if s.external != nil {
		return s.nextExternal()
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
	if s.external != nil {
		s.mem.s.discard(s.external)
		s.external, s.merged = nil, nil
	}
}
