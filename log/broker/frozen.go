package broker

import (
	"maps"
	"slices"

	"github.com/miracledb/miracledb/log"
)

// frozenState is a copy-on-write copy of the log's state, for a checkpoint. It is taken under durable.mu, a lock that all readers and writers need.
// It is encoded later, without that lock, because encoding takes half a second with 100,000 producers.
type frozenState struct {
	head       []byte // the encoded fields that precede the partitions
	partitions []frozenPartition
	ongoing    []byte // the ongoing transactions, encoded
	idle       []*txn // transactional ids without an ongoing transaction
	txns       int    // the number of all transactional ids, ongoing and idle
	properties *log.Properties
	history    log.History
	encoded    []byte // the cached result of encode, which clears all other fields
}

type frozenPartition struct {
	id    log.Partition
	state partitionState
}

// freeze returns a copy-on-write copy of the state. The copy shares each partition's maps until partitionState.unshareMaps copies them before a
// change.
func (s *state) freeze() *frozenState {
	var head, ongoing encoder
	s.encodeHead(&head)
	f := &frozenState{head: head.p, partitions: make([]frozenPartition, 0, len(s.partitions)),
		idle: make([]*txn, 0, len(s.txns)), txns: len(s.txns), properties: s.properties, history: s.history}
	for id, ps := range s.partitions {
		ps.shared = true
		f.partitions = append(f.partitions, frozenPartition{id, *ps})
	}
	// An idle txn is never modified, so the copy can share it. An ongoing one is changed in place, and must be encoded now.
	for _, t := range s.txns {
		if t.status != log.TxnOngoing {
			f.idle = append(f.idle, t)
		} else {
			t.encode(&ongoing)
		}
	}
	f.ongoing = ongoing.p
	return f
}

// unshareMaps copies a partition's maps if a checkpoint's snapshot of the state shares them. It must be called before they are changed.
func (p *partitionState) unshareMaps() {
	if p.shared {
		p.producers, p.open, p.shared = maps.Clone(p.producers), maps.Clone(p.open), false
	}
}

// clone returns an independent copy of the state. The sequencer gets one at startup, and whenever it is reverted to the durable state.
func (s *state) clone() *state {
	// The partitions are copied on write. Everything else is copied by encoding and decoding it.
	f := s.freeze()
	partitions := f.partitions
	f.partitions = nil
	c := decodeState(newDecoder(f.encode()), snapshotVersion)
	for i := range partitions {
		ps := &partitions[i].state
		ps.aborted = slices.Clone(ps.aborted)
		c.partitions[partitions[i].id] = ps
	}
	return c
}

// encode returns the state in the form that a snapshot file stores. It caches the result, and frees the other fields of f.
func (f *frozenState) encode() []byte {
	if f.encoded != nil {
		return f.encoded
	}
	e := encoder{f.head}
	e.uint(uint64(len(f.partitions)))
	for i := range f.partitions {
		e.partition(f.partitions[i].id)
		f.partitions[i].state.encode(&e)
	}
	e.uint(uint64(f.txns))
	e.p = append(e.p, f.ongoing...)
	for _, t := range f.idle {
		t.encode(&e)
	}
	encodeProperties(&e, f.properties.Values)
	encodeHistory(&e, &f.history)
	*f = frozenState{encoded: e.p}
	return f.encoded
}
