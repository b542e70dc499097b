package spill

import (
	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/lsm"
)

// The bounds of a Map's memory. Between them it has a quarter of the pool, and a sixth of that is its filter.
const (
	mostMapMemory  = 48 * limit.MiB
	leastMapMemory = 2 * limit.MiB
)

// recountEvery is how many bytes are put into a Map between two counts of its files.
const recountEvery = 1 << 20

// Map is a temporary ordered map on disk. One goroutine writes at a time, and any may read.
type Map struct {
	space  *Space
	store  *lsm.Map
	memory limit.Account
	// keys answers first, because most keys that are looked up are absent.
	keys KeyFilter
	// counted is what the Space knows of the files. recent is the part of it that was estimated since they were last measured.
	counted, recent int64
	uncommitted     int64
}

// NewMap creates an empty Map.
func (s *Space) NewMap() (*Map, error) {
	m := &Map{space: s, memory: limit.Account{Pool: s.volume.pool}}
	size := min(max(s.volume.pool.Limit()/4, leastMapMemory), mostMapMemory)
	if !m.memory.SetState(size) {
		size = leastMapMemory
		m.memory.SetState(size)
	}
	dir := s.newPath("map")
	err := s.create(func() (err error) {
		m.store, err = lsm.OpenMap(s.volume.FS, dir, size-size/6)
		return err
	})
	if err != nil {
		m.memory.Close()
		return nil, err
	}
	m.keys = NewKeyFilter(int(size / 6))
	return m, nil
}

// Put sets a key. Readers see it after Commit at the latest.
func (m *Map) Put(key, value []byte) error {
	m.keys.Add(key)
	size := int64(len(key) + len(value))
	if err := m.space.write(size, func() error { return m.store.Put(key, value) }); err != nil {
		return err
	}
	m.uncommitted += size
	return nil
}

// Commit makes the writes visible.
func (m *Map) Commit() error {
	if m.uncommitted == 0 {
		return diskError(m.store.Commit())
	}
	if err := m.space.write(0, m.store.Commit); err != nil {
		return err
	}
	size := m.counted + m.uncommitted
	m.recent, m.uncommitted = m.recent+m.uncommitted, 0
	if m.recent >= recountEvery {
		size, m.recent = int64(m.store.Bytes()), 0
	}
	m.space.count(size - m.counted)
	m.counted = size
	return nil
}

// Get returns a copy of a key's value.
func (m *Map) Get(key []byte) (value []byte, found bool, err error) {
	if !m.keys.MayHave(key) {
		return nil, false, nil
	}
	value, err = m.store.Get(key)
	return value, value != nil, diskError(err)
}

// Range calls fn with the keys in [lower, upper) and their values until it returns false. The bytes are valid during the call.
func (m *Map) Range(lower, upper []byte, reverse bool, fn func(key, value []byte) bool) error {
	return diskError(m.store.Range(lower, upper, reverse, fn))
}

// Cursor steps through the keys that have a prefix, and returns them without it. The caller calls done.
func (m *Map) Cursor(prefix []byte) (next Cursor, done func()) { return m.store.Cursor(prefix) }

// NewIter returns an iterator over the keys in [lower, upper). Its errors are Pebble's.
func (m *Map) NewIter(lower, upper []byte) (*pebble.Iterator, error) {
	return m.store.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
}

// Close removes the files.
func (m *Map) Close() error {
	m.space.count(-m.counted)
	m.memory.Close()
	return diskError(m.store.Close())
}
