package heap

import (
	"bytes"
	"cmp"
	"io"
	"slices"
)

// Cursor gives the next of some rising keys with its value, and io.EOF after the last. The bytes are valid at least until the next call.
type Cursor func() (key, value []byte, err error)

// Merge calls fn with the keys of all cursors in order. A key that several have comes once, from the first of them; source is the index of
// that cursor.
func Merge(cursors []Cursor, fn func(source int, key, value []byte) error) error {
	m := merger{cursors: cursors, keys: make([][]byte, len(cursors)), values: make([][]byte, len(cursors))}
	for source := range cursors {
		m.order = slices.Insert(m.order, 0, source)
		if err := m.advance(0); err != nil {
			return err
		}
	}
	for len(m.order) > 0 {
		first := m.order[0]
		for len(m.order) > 1 && bytes.Equal(m.keys[m.order[1]], m.keys[first]) {
			if err := m.advance(1); err != nil {
				return err
			}
		}
		if err := fn(first, m.keys[first], m.values[first]); err != nil {
			return err
		}
		if err := m.advance(0); err != nil {
			return err
		}
	}
	return nil
}

// merger has the current key and value of each cursor.
type merger struct {
	cursors      []Cursor
	keys, values [][]byte
	order        []int // the cursors that have not ended, by key
}

// advance reads from the cursor at order[i] and moves it to its new place.
func (m *merger) advance(i int) (err error) {
	source, later := m.order[i], m.order[i+1:]
	if m.keys[source], m.values[source], err = m.cursors[source](); err == io.EOF {
		m.order = slices.Delete(m.order, i, i+1)
		return nil
	}
	n, _ := slices.BinarySearchFunc(later, source, func(a, b int) int { return cmp.Or(bytes.Compare(m.keys[a], m.keys[b]), a-b) })
	copy(m.order[i:], later[:n])
	m.order[i+n] = source
	return err
}
