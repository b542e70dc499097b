package spill

import (
	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/lsm"
)

// A Map's memory is a quarter of the pool, within these bounds. A sixth of it goes to its Bloom filter.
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
	// keys is checked before the store, because most keys that are looked up are absent.
	keys KeyFilter
	// counted is the size of the files as reported to the Space. recent is the part of it that was estimated since they were last measured.
	counted, recent int64
	uncommitted     int64
}

// MapMemory returns the size within the bounds of a Map's memory that is nearest to wanted.
func MapMemory(wanted limit.Bytes) limit.Bytes {
	return min(max(wanted, leastMapMemory), mostMapMemory)
}

// NewMap creates an empty Map, whose memory is a part of the Space's.
func (s *Space) NewMap() (*Map, error) {
	memory := limit.Account{Pool: s.volume.pool}
	if !memory.SetState(MapMemory(s.volume.pool.Limit() / 4)) {
		memory.SetState(leastMapMemory)
	}
	m, err := s.NewMapOf(memory.State())
	if err != nil {
		memory.Close()
		return nil, err
	}
	m.memory = memory
	return m, nil
}

// NewMapOf creates an empty Map whose memory the caller accounts for. It suits a long-lived Map, which would otherwise shrink the pool for
// every sort.
func (s *Space) NewMapOf(size limit.Bytes) (*Map, error) {
	m := &Map{space: s}
	dir := s.newPath("map")
	err := s.create(func() (err error) {
		m.store, err = lsm.OpenMap(s.volume.FS, dir, size-size/6)
		return err
	})
	if err != nil {
		return nil, err
	}
	m.keys = NewKeyFilter(int(size / 6))
	return m, nil
}

// Put sets a key. Readers see it after Commit at the latest.
func (m *Map) Put(key, value []byte) error {
	m.keys.Add(key)
	return m.write(len(key)+len(value), func() error { return m.store.Put(key, value) })
}

// Delete removes a key.
func (m *Map) Delete(key []byte) error {
	return m.write(len(key), func() error { return m.store.Delete(key) })
}

// DeleteRange removes the keys in [from, to).
func (m *Map) DeleteRange(from, to []byte) error {
	return m.write(len(from)+len(to), func() error { return m.store.DeleteRange(from, to) })
}

// Add adds a and b to the two sums that are a key's value, without reading the key.
func (m *Map) Add(key []byte, a, b int64) error {
	m.keys.Add(key)
	isAdded := false
	return m.write(len(key), func() error {
		if isAdded { // The failed write is still in the store's batch.
			return m.store.Commit()
		}
		isAdded = true
		return m.store.Add(key, a, b)
	})
}

func (m *Map) write(size int, operation func() error) error {
	if err := m.space.write(int64(size), operation); err != nil {
		return err
	}
	m.uncommitted += int64(size)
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

// Find yields the values of the keys that consist of prefix and one of the ascending suffixes, with the index of that suffix.
func (m *Map) Find(prefix []byte, suffixes [][]byte, yield func(index int, value []byte)) error {
	return diskError(m.store.Find(prefix, suffixes, yield))
}

// Scan yields the keys in each of several ascending ranges, with the index of the range, until yield returns false.
func (m *Map) Scan(ranges [][2][]byte, yield func(index int, key, value []byte) bool) error {
	return diskError(m.store.Scan(ranges, yield))
}

// Bytes is about the size of the files, as of the last Commit.
func (m *Map) Bytes() limit.Bytes { return limit.Bytes(m.counted) }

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
