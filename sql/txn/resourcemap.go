package txn

import (
	"slices"
	"sort"

	"github.com/miracledb/miracledb/internal/delta"
)

// smallMap is the size up to which a hash table stays in the processor's cache.
const smallMap = 512

// resourceMap is a map with Resource keys, whose zero value is an empty map. A large statement mostly visits its keys in ascending order,
// and a large hash table would cause a cache miss for each key. So once the hash table has smallMap entries, a new key is appended to a
// sorted slice for its relation (sortedRun) if it is greater than all keys there. Other keys still go to the hash table.
type resourceMap[V any] struct {
	hashed map[Resource]V
	runs   map[delta.RelationID]*sortedRun[V] // a key that is in hashed is never in a run, not even as a deleted entry
	inRuns int
}

// sortedRun holds entries of one relation in ascending order of their keys. A deleted entry stays in place, with runEntry.live unset, until
// the run is compacted.
type sortedRun[V any] struct {
	entries []runEntry[V] // not empty
	live    int
	next    int // the index after the entry that was deleted last, which find tries first
}

type runEntry[V any] struct {
	key   string
	value V
	live  bool
}

// find returns the index of a key's entry, or -1. r may be nil.
func (r *sortedRun[V]) find(key string) int {
	if r == nil || r.endsBefore(key) {
		return -1
	}
	if r.next < len(r.entries) && r.entries[r.next].key == key {
		return r.next
	}
	if i := sort.Search(len(r.entries), func(i int) bool { return r.entries[i].key >= key }); r.entries[i].key == key {
		return i
	}
	return -1
}

func (r *sortedRun[V]) endsBefore(key string) bool { return r.entries[len(r.entries)-1].key < key }

func (m *resourceMap[V]) len() int { return len(m.hashed) + m.inRuns }

func (m *resourceMap[V]) get(res Resource) (v V, ok bool) {
	if v, ok = m.hashed[res]; ok || m.inRuns == 0 {
		return v, ok
	}
	r := m.runs[res.ID]
	if i := r.find(res.Key); i >= 0 {
		return r.entries[i].value, r.entries[i].live
	}
	return v, false
}

// at is get with the zero value for a missing key.
func (m *resourceMap[V]) at(res Resource) V {
	v, _ := m.get(res)
	return v
}

func (m *resourceMap[V]) set(res Resource, v V) {
	if m.hashed == nil {
		m.hashed = map[Resource]V{}
	}
	isSmall := m.inRuns == 0 && len(m.hashed) < smallMap
	if isSmall || !m.setInRun(res, v) {
		m.hashed[res] = v
	}
}

// setInRun stores a value in the sorted run of its relation. It returns false if the key belongs in the hash table, because it is already
// there or would break the order of the run.
func (m *resourceMap[V]) setInRun(res Resource, v V) bool {
	if _, ok := m.hashed[res]; ok {
		return false
	}
	r := m.runs[res.ID]
	i := r.find(res.Key)
	if i < 0 {
		if r != nil && !r.endsBefore(res.Key) {
			return false
		}
		if m.runs == nil {
			m.runs = map[delta.RelationID]*sortedRun[V]{}
		}
		if r == nil {
			r = &sortedRun[V]{}
			m.runs[res.ID] = r
		}
		// The capacity is doubled here, because append grows a long slice by only a quarter at a time.
		if i = len(r.entries); i == cap(r.entries) {
			r.entries = slices.Grow(r.entries, i+1)
		}
		r.entries = append(r.entries, runEntry[V]{})
	}
	if !r.entries[i].live {
		r.live++
		m.inRuns++
	}
	r.entries[i] = runEntry[V]{res.Key, v, true}
	return true
}

func (m *resourceMap[V]) delete(res Resource) {
	r := m.runs[res.ID]
	i := r.find(res.Key)
	if i < 0 || !r.entries[i].live {
		delete(m.hashed, res)
		return
	}
	r.entries[i], r.next = runEntry[V]{key: r.entries[i].key}, i+1
	r.live--
	m.inRuns--
	if r.live == 0 {
		delete(m.runs, res.ID)
	} else if r.live < len(r.entries)/8 {
		r.entries = slices.Clone(slices.DeleteFunc(r.entries, func(e runEntry[V]) bool { return !e.live }))
	}
}

// all yields the entries in no particular order. The map must not change meanwhile.
func (m *resourceMap[V]) all(yield func(Resource, V) bool) {
	for res, v := range m.hashed {
		if !yield(res, v) {
			return
		}
	}
	for id, r := range m.runs {
		for _, e := range r.entries {
			if e.live && !yield(Resource{id, e.key}, e.value) {
				return
			}
		}
	}
}
