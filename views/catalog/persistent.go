package catalog

import (
	"cmp"
	"hash/maphash"
	"iter"

	"github.com/benbjohnson/immutable"

	"github.com/miracledb/miracledb/internal/delta"
)

// The maps in this file are persistent: a changed copy shares all but the changed path with the original. Plans and versions keep old
// snapshots alive, so full copies would make the memory for n tables grow as n².

// The library's types are behind interfaces, because every importer of this package compiles the generic types that it can reach from Snapshot.

// persistentMap is a persistent map. The zero value is empty, and a copy is independent of the original.
type persistentMap[K comparable, V any] struct{ m hashMap[K, V] }

type hashMap[K comparable, V any] interface {
	Get(K) (V, bool)
	With(K, V) hashMap[K, V]
	Without(K) hashMap[K, V]
	Len() int
	Values(yield func(V) bool)
}

type hashTrie[K comparable, V any] struct{ *immutable.Map[K, V] }

func (t hashTrie[K, V]) With(key K, value V) hashMap[K, V] { return hashTrie[K, V]{t.Set(key, value)} }
func (t hashTrie[K, V]) Without(key K) hashMap[K, V]       { return hashTrie[K, V]{t.Delete(key)} }

func (t hashTrie[K, V]) Values(yield func(V) bool) {
	for it := t.Iterator(); !it.Done(); {
		if _, value, _ := it.Next(); !yield(value) {
			return
		}
	}
}

func newPersistentMap[K comparable, V any]() persistentMap[K, V] {
	return persistentMap[K, V]{hashTrie[K, V]{immutable.NewMap[K, V](hasher[K]{})}}
}

var seed = maphash.MakeSeed()

type hasher[K comparable] struct{}

func (hasher[K]) Hash(key K) uint32 { return uint32(maphash.Comparable(seed, key)) }
func (hasher[K]) Equal(a, b K) bool { return a == b }

func (h persistentMap[K, V]) get(key K) (value V, ok bool) {
	if h.m != nil {
		value, ok = h.m.Get(key)
	}
	return value, ok
}

// at returns the zero value for a missing key.
func (h persistentMap[K, V]) at(key K) V {
	value, _ := h.get(key)
	return value
}

func (h persistentMap[K, V]) len() int {
	if h.m == nil {
		return 0
	}
	return h.m.Len()
}

func (h persistentMap[K, V]) values(yield func(V) bool) {
	if h.m != nil {
		h.m.Values(yield)
	}
}

func (h *persistentMap[K, V]) set(key K, value V) {
	if h.m == nil {
		*h = newPersistentMap[K, V]()
	}
	h.m = h.m.With(key, value)
}

func (h *persistentMap[K, V]) delete(key K) {
	if h.m != nil {
		h.m = h.m.Without(key)
	}
}

// relationSet is a persistent set of relations in the order of their ids. The zero value is empty.
type relationSet struct{ m relationMap }

type relationMap interface {
	Get(delta.RelationID) (*Relation, bool)
	Len() int
	with(*Relation) relationMap
	without(delta.RelationID) relationMap
	each(yield func(*Relation) bool)
}

type relationTree struct {
	*immutable.SortedMap[delta.RelationID, *Relation]
}

var noRelations relationMap = relationTree{immutable.NewSortedMap[delta.RelationID, *Relation](idOrder{})}

func (t relationTree) with(r *Relation) relationMap            { return relationTree{t.Set(r.ID, r)} }
func (t relationTree) without(id delta.RelationID) relationMap { return relationTree{t.Delete(id)} }

func (t relationTree) each(yield func(*Relation) bool) {
	for it := t.Iterator(); !it.Done(); {
		if _, r, _ := it.Next(); !yield(r) {
			return
		}
	}
}

type idOrder struct{}

func (idOrder) Compare(a, b delta.RelationID) int { return cmp.Compare(a, b) }

func (s relationSet) get(id delta.RelationID) (*Relation, bool) {
	if s.m == nil {
		return nil, false
	}
	return s.m.Get(id)
}

// at returns nil for a missing id.
func (s relationSet) at(id delta.RelationID) *Relation {
	r, _ := s.get(id)
	return r
}

func (s relationSet) len() int {
	if s.m == nil {
		return 0
	}
	return s.m.Len()
}

func (s *relationSet) add(r *Relation) {
	if s.m == nil {
		s.m = noRelations
	}
	s.m = s.m.with(r)
}

func (s *relationSet) delete(id delta.RelationID) {
	if s.m != nil {
		s.m = s.m.without(id)
	}
}

func (s relationSet) all() iter.Seq[*Relation] {
	if s.m == nil {
		return noRelations.each
	}
	return s.m.each
}

// editSet changes one set of an index, which keeps no empty set.
func editSet[K comparable](index *persistentMap[K, relationSet], key K, edit func(*relationSet)) {
	set := index.at(key)
	edit(&set)
	if set.len() > 0 {
		index.set(key, set)
	} else {
		index.delete(key)
	}
}
