package spill

import (
	"bytes"
	"cmp"
	"io"
	"slices"
)

// Cursor returns the next key in a sorted sequence with its value, and io.EOF after the last. The bytes are valid at least until the next
// call.
type Cursor func() (key, value []byte, err error)

// Each calls fn with every remaining entry of the cursor.
func (c Cursor) Each(fn func(key, value []byte) error) error {
	for {
		key, value, err := c()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		if err := fn(key, value); err != nil {
			return err
		}
	}
}

// Merge calls fn with the keys of all cursors in order. A key comes once, from the first cursor that has it; source is the index of that
// cursor. No cursor may repeat a key.
func Merge(cursors []Cursor, fn func(source int, key, value []byte) error) error {
	m := newMerger(cursors)
	return Cursor(m.next).Each(func(key, value []byte) error {
		for len(m.order) > 1 && bytes.Equal(m.keys[m.order[1]], key) {
			if err := m.advance(1); err != nil {
				return err
			}
		}
		return fn(m.order[0], key, value)
	})
}

// merger has the current key and value of each cursor.
type merger struct {
	cursors      []Cursor
	keys, values [][]byte
	order        []int // the cursors that have not ended, by key and then by index
	started      bool
}

func newMerger(cursors []Cursor) *merger {
	return &merger{cursors: cursors, keys: make([][]byte, len(cursors)), values: make([][]byte, len(cursors))}
}

// next is a Cursor over all entries. Of equal keys, those of earlier cursors come first.
func (m *merger) next() (key, value []byte, err error) {
	if !m.started {
		err = m.start()
	} else if len(m.order) > 0 {
		err = m.advance(0)
	}
	if err != nil {
		return nil, nil, err
	}
	if len(m.order) == 0 {
		return nil, nil, io.EOF
	}
	return m.keys[m.order[0]], m.values[m.order[0]], nil
}

func (m *merger) start() error {
	m.started = true
	for source := range m.cursors {
		m.order = slices.Insert(m.order, 0, source)
		if err := m.advance(0); err != nil {
			return err
		}
	}
	return nil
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

// Combiner appends to dst the one value that replaces two of the same key. If keep is false, both are dropped. A Sorter combines
// neighbors in any grouping, so the operation must be associative, and may drop only a value that would change no other.
type Combiner func(dst, older, newer []byte) (combined []byte, keep bool)

// combine returns a cursor with each key of in once. The bytes of in must stay valid.
func (c Combiner) combine(in Cursor) Cursor {
	nextKey, nextValue, nextErr := in()
	// The buffers take turns, because each result is an input of the next combination.
	var buffers [2][]byte
	turn := 0
	return func() ([]byte, []byte, error) {
		for nextErr == nil {
			key, value, keep := nextKey, nextValue, true
			for {
				nextKey, nextValue, nextErr = in()
				if nextErr != nil || !keep || !bytes.Equal(nextKey, key) {
					break
				}
				turn ^= 1
				buffers[turn], keep = c(buffers[turn][:0], value, nextValue)
				value = buffers[turn]
			}
			if keep && (nextErr == nil || nextErr == io.EOF) {
				return key, value, nil
			}
		}
		return nil, nil, nextErr
	}
}
