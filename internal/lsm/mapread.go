package lsm

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// Get returns a copy of a key's value; nil: the key does not exist.
func (m *Map) Get(key []byte) ([]byte, error) {
	if m.coverage.lacks(key) || m.deletionsOf(key).has(key) {
		return nil, nil
	}
	value, closer, err := m.db.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		m.coverage.noteMiss(key)
		return nil, m.extendCoverage()
	} else if err != nil {
		return nil, mapError(err)
	}
	value = append([]byte{}, value...)
	return value, mapError(closer.Close())
}

// Find searches for the keys that consist of a prefix and one of some ascending suffixes, and yields those that exist, with their indexes.
// It sees no write that is made meanwhile. It is much cheaper than a Get for each, which opens every level again and does not use the Bloom
// filters of the last.
func (m *Map) Find(prefix []byte, suffixes [][]byte, yield func(index int, value []byte)) (err error) {
	if err := m.extendCoverage(); err != nil {
		return err
	}
	it, err := m.db.NewIter(&pebble.IterOptions{UseL6Filters: true})
	if err != nil {
		return mapError(err)
	}
	defer func() { err = mapError(it.Close()) }()
	deleted := m.snapshotDeleted()
	key := slices.Clone(prefix)
	for i := 0; i < len(suffixes) && it.Error() == nil; i++ {
		key = append(key[:len(prefix)], suffixes[i]...)
		switch {
		case m.coverage.lacks(key) || deleted.has(key):
		case it.SeekPrefixGE(key) && bytes.Equal(it.Key(), key):
			yield(i, it.Value())
		default:
			m.coverage.noteMiss(key)
		}
	}
	return nil
}

// Scan yields the keys in each of several ascending ranges until yield returns false. It sees no write that is made meanwhile.
func (m *Map) Scan(ranges [][2][]byte, yield func(index int, key, value []byte) bool) (err error) {
	areGroups := m.layout.areGroups(ranges)
	if areGroups {
		if err := m.extendCoverage(); err != nil {
			return err
		}
	}
	it, err := m.db.NewIter(&pebble.IterOptions{UseL6Filters: true})
	if err != nil {
		return mapError(err)
	}
	defer func() { err = mapError(it.Close()) }()
	deleted := m.snapshotDeleted()
	for i, r := range ranges {
		switch {
		case !areGroups:
			it.SetBounds(r[0], r[1])
			it.SeekGE(r[0])
		case m.coverage.lacks(r[0]):
			continue
		case !it.SeekPrefixGE(r[0]):
			m.coverage.noteMiss(r[0])
		}
		for ; it.Valid(); it.Next() {
			if !deleted.has(it.Key()) && !yield(i, it.Key(), it.Value()) {
				return nil
			}
		}
		if it.Error() != nil {
			break
		}
	}
	return nil
}

// Range calls fn with the keys in [lower, upper) and their values until it returns false. The bytes are valid during the call.
func (m *Map) Range(lower, upper []byte, reverse bool, fn func(key, value []byte) bool) error {
	if bytes.Compare(lower, upper) >= 0 {
		return nil
	}
	it, err := m.db.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		return mapError(err)
	}
	first, next := it.First, it.Next
	if reverse {
		first, next = it.Last, it.Prev
	}
	for ok := first(); ok; ok = next() {
		if !fn(it.Key(), it.Value()) {
			break
		}
	}
	return mapError(it.Close())
}

// Cursor returns a function that steps through the keys with a prefix, and returns them without it, and then io.EOF. The caller calls done.
func (m *Map) Cursor(prefix []byte) (next func() (key, value []byte, err error), done func()) {
	it, err := m.db.NewIter(&pebble.IterOptions{LowerBound: slices.Clone(prefix)})
	if err != nil {
		return func() ([]byte, []byte, error) { return nil, nil, mapError(err) }, func() {}
	}
	step, advance := it.First, it.Next
	return func() ([]byte, []byte, error) {
		if !step() || !bytes.HasPrefix(it.Key(), prefix) {
			return nil, nil, cmp.Or(mapError(it.Error()), io.EOF)
		}
		step = advance
		value, err := it.ValueAndErr()
		return it.Key()[len(prefix):], value, mapError(err)
	}, func() { _ = it.Close() }
}

// NewIter returns an iterator over what was committed. Its errors are Pebble's.
func (m *Map) NewIter(o *pebble.IterOptions) (*pebble.Iterator, error) { return m.db.NewIter(o) }
