package spill

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
	"sort"

	"github.com/miracledb/miracledb/internal/limit"
)

const (
	// groupBytes is the length of the group number, such as a table's id, with which each key of an Index begins.
	groupBytes = 4
	// smallIndex is the number of keys up to which a hash table stays in the processor's cache. A smaller Index tracks no groups.
	smallIndex = 256
)

// Index maps keys to numbers, like a small LSM tree: the newest entries are in a hash table in memory, and the others in sorted runs on disk.
// A transaction's write buffer uses it to find rows by key.
//
// Keys belong to numbered groups, such as tables. Bulk loads mostly add ascending keys, so a key above all others of its group needs neither
// a search nor a place in the hash table. One goroutine writes, and any may call Get.
type Index struct {
	sorter Sorter
	// groups is nil while the Index is small. recent is the group that was used last. The sorter's mutex guards both.
	groups map[uint32]*keyGroup
	recent *keyGroup
}

type keyGroup struct {
	number  uint32
	highest []byte
	// rising has the buffer offsets of the pairs whose keys were the highest when they were added. found is the index of the last hit in it.
	rising []int
	found  int
}

// find returns the value of a key among those that were added in ascending order, or nil.
func (g *keyGroup) find(b *buffer, key []byte) []byte {
	compare := func(i int) int { return bytes.Compare(key, b.key(pairRef{at: g.rising[i]})) }
	switch {
	case g.found < len(g.rising) && compare(g.found) == 0:
	case g.found+1 < len(g.rising) && compare(g.found+1) == 0:
		g.found++
	default:
		i, ok := sort.Find(len(g.rising), compare)
		if !ok {
			return nil
		}
		g.found = i
	}
	_, value, _ := cutPair(b.pairs[g.rising[g.found]:])
	return value
}

// NewIndex returns an empty Index. MakeRoom keeps its memory within the given size, or within Options.Buffer if that is 0.
func (s *Space) NewIndex(memory limit.Bytes) *Index {
	x := &Index{sorter: Sorter{space: s, o: SorterOptions{Memory: cmp.Or(memory, s.volume.Buffer), Combine: keepNewer}, searchable: true}}
	x.sorter.memory.Pool = s.volume.pool
	x.sorter.mu.buffer = x.sorter.newBuffer()
	return x
}

func keepNewer(dst, _, newer []byte) ([]byte, bool) { return append(dst, newer...), true }

func appendGroupKey(dst []byte, group uint32, key []byte) []byte {
	return append(binary.BigEndian.AppendUint32(dst, group), key...)
}

// group returns nil for a group without keys.
func (x *Index) group(number uint32) *keyGroup {
	if x.recent == nil || x.recent.number != number {
		x.recent = x.groups[number]
	}
	return x.recent
}

// isHighest reports whether a key is known to be above all others of its group g, which may be nil.
func (x *Index) isHighest(g *keyGroup, key []byte) bool {
	return x.groups != nil && (g == nil || bytes.Compare(key, g.highest) > 0)
}

// raise makes a key the highest of its group.
func (x *Index) raise(group uint32, key []byte) *keyGroup {
	g := x.group(group)
	if g == nil {
		g = &keyGroup{number: group}
		x.groups[group] = g
	}
	g.highest = append(g.highest[:0], key...)
	return g
}

// beginGroups starts to track the highest key of each group, once the Index is no longer small.
func (x *Index) beginGroups() {
	if x.groups != nil {
		return
	}
	x.groups = map[uint32]*keyGroup{}
	b := &x.sorter.mu.buffer
	for _, ref := range b.refs {
		key := b.key(ref)
		if group := binary.BigEndian.Uint32(key); x.isHighest(x.group(group), key[groupBytes:]) {
			x.raise(group, key[groupBytes:])
		}
	}
}

// inMemory looks a key up in the hash table, and among the keys of g that were added in ascending order. g may be nil. full is the key
// after its group number. For a missing key, free is the hash value under which to insert it.
func (x *Index) inMemory(g *keyGroup, full []byte) (value []byte, free uint64) {
	b := &x.sorter.mu.buffer
	if g != nil {
		if len(b.refs) == 0 { // Those keys have moved to disk.
			return nil, hashKey(full)
		}
		if value := g.find(b, full); value != nil {
			return value, 0
		}
	}
	return b.find(full, hashKey(full))
}

// Get returns the number of a key, which is 0 unless it has been set.
func (x *Index) Get(group uint32, key []byte) (_ uint64, err error) {
	s := &x.sorter
	s.mu.Lock()
	defer s.mu.Unlock()
	g := x.group(group)
	if x.isHighest(g, key) {
		return 0, nil
	}
	var stack [64]byte
	full := appendGroupKey(stack[:0], group, key)
	value, _ := x.inMemory(g, full)
	if value == nil && len(s.mu.runs) > 0 {
		value, err = x.onDisk(full)
	}
	if value == nil {
		return 0, err
	}
	return binary.LittleEndian.Uint64(value), nil
}

func (x *Index) onDisk(full []byte) ([]byte, error) {
	hash := hashKey(full)
	for _, r := range slices.Backward(x.sorter.mu.runs) {
		if !r.filter.mayHaveHash(hash) {
			continue
		}
		if value, err := r.find(full); value != nil || err != nil {
			return value, err
		}
	}
	return nil, nil
}

// Set sets the number of a key. It never touches the disk, so its caller may hold a lock.
func (x *Index) Set(group uint32, key []byte, number uint64) {
	var stack [64]byte
	var encoded [8]byte
	binary.LittleEndian.PutUint64(encoded[:], number)
	s, full := &x.sorter, appendGroupKey(stack[:0], group, key)
	s.mu.Lock()
	defer s.mu.Unlock()
	b := &s.mu.buffer
	if len(b.refs) == smallIndex {
		x.beginGroups()
	}
	if g := x.group(group); x.isHighest(g, key) {
		g = x.raise(group, key)
		if n := len(g.rising); n == cap(g.rising) { // append would grow a long list by a quarter at a time.
			g.rising = slices.Grow(g.rising, n)
		}
		g.rising = append(g.rising, len(b.pairs))
	} else if value, free := x.inMemory(g, full); value == nil {
		b.byHash[free] = len(b.pairs)
	} else {
		copy(value, encoded[:])
		return
	}
	b.add(full, encoded[:], int(s.o.Memory))
}

// MakeRoom moves the entries in memory to a sorted file if the memory is over its limit or the pool is short. An error leaves the entries
// as they were.
func (x *Index) MakeRoom() error {
	s := &x.sorter
	full, short := s.isFull()
	if !full {
		return nil
	}
	s.mu.Lock()
	x.beginGroups()
	s.mu.Unlock()
	if err := s.empty(short); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, g := range x.groups {
		g.rising = nil
	}
	return nil
}

// Close removes the files and returns the memory. Nothing may be set afterwards.
func (x *Index) Close() { x.sorter.Close() }
