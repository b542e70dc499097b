package heap

import (
	"context"

	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/delta"
)

// scatterCheckInterval is the number of lookups after which a probe checks again whether most of its keys need a seek of their own. If they
// do, it switches to Bloom filters.
const scatterCheckInterval = 32

// AnyRow reports whether a relation has a row at any of keys, which are in ascending order. It is much cheaper than a Get for each key.
func (s *Store) AnyRow(rel delta.RelationID, keys [][]byte) (bool, error) {
	return s.anyStored(spaceRow, rel, keys)
}

// AnyEntry reports whether an index has any of entries, which are in ascending order.
func (s *Store) AnyEntry(index delta.RelationID, entries [][]byte) (bool, error) {
	return s.anyStored(spaceIndex, index, entries)
}

func (s *Store) anyStored(space byte, id delta.RelationID, keys [][]byte) (found bool, err error) {
	if err := s.Await(context.Background(), id); err != nil {
		return false, err
	}
	p, err := newProbe(s.db, space, id)
	if err != nil {
		return false, err
	}
	for i := 0; i < len(keys) && !found && !p.exhausted && p.it.Error() == nil; i++ {
		found = p.find(keys[i])
	}
	return found, p.close()
}

// probe looks up keys in ascending order with one Pebble iterator. All keys that lie between the same two stored keys share one seek. Once
// most keys need a seek of their own, the probe sets scattered, and switches to prefix seeks, which use the files' Bloom filters.
type probe struct {
	it        *pebble.Iterator
	limit     []byte // the Pebble key that was looked up last, followed by a zero byte
	lookups   int
	scattered bool
	exhausted bool // no stored key follows the last key that was looked up
}

func newProbe(from pebble.Reader, space byte, id delta.RelationID) (*probe, error) {
	lo, hi := bounds(space, id, nil, nil)
	it, err := from.NewIter(&pebble.IterOptions{LowerBound: lo, UpperBound: hi, UseL6Filters: true})
	return &probe{it: it, limit: appendPrefix(nil, space, id)}, wrap("read", err)
}

// find reports whether a key is stored. If it is, the iterator is positioned at that key.
func (p *probe) find(key []byte) bool {
	if p.exhausted {
		return false
	}
	if !p.scattered && p.lookups%scatterCheckInterval == 0 {
		// Pebble counts only the seeks that reach its internal iterator, which excludes those that the current position already answers.
		p.scattered = p.it.Stats().ForwardSeekCount[pebble.InternalIterCall] > p.lookups/2
	}
	p.lookups++
	p.limit = append(append(p.limit[:prefixSize], key...), 0)
	pebbleKey := p.limit[:len(p.limit)-1]
	if p.scattered {
		return p.it.SeekPrefixGE(pebbleKey)
	}
	state := p.it.SeekGEWithLimit(pebbleKey, p.limit) // Without a limit, the seek would step over any number of tombstones.
	p.exhausted = state == pebble.IterExhausted
	return state == pebble.IterValid && string(p.it.Key()) == string(pebbleKey)
}

// read returns a copy of a key's value, or nil.
func (p *probe) read(key []byte) ([]byte, error) {
	if !p.find(key) {
		return nil, wrap("read", p.it.Error())
	}
	value, err := p.it.ValueAndErr()
	return append([]byte{}, value...), wrap("read", err)
}

func (p *probe) close() error { return wrap("read", p.it.Close()) }
