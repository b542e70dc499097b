package broker

import (
	"maps"
	"slices"

	"github.com/miracledb/miracledb/log"
)

// frozen is a state as it was at one moment. It is taken under the lock that everybody needs and encoded without it: with 100,000
// producers that takes half a second.
type frozen struct {
	head       []byte // what stands before the partitions, encoded
	partitions []frozenPartition
	ongoing    []byte // transactions, encoded
	idle       []*txn // transactional ids without one
	txns       int    // both
	properties *log.Properties
	history    log.History
	encoded    []byte
}

type frozenPartition struct {
	id    log.Partition
	state partitionState
}

// freeze takes the state as it is. What changes from then on is copied first: see partitionState.own.
func (s *state) freeze() *frozen {
	var head, ongoing encoder
	s.encodeHead(&head)
	f := &frozen{head: head.p, partitions: make([]frozenPartition, 0, len(s.partitions)),
		idle: make([]*txn, 0, len(s.txns)), txns: len(s.txns), properties: s.properties, history: s.history}
	for id, ps := range s.partitions {
		ps.shared = true
		f.partitions = append(f.partitions, frozenPartition{id, *ps})
	}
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

// own makes the maps of a partition its own again before they change.
func (p *partitionState) own() {
	if p.shared {
		p.producers, p.open, p.shared = maps.Clone(p.producers), maps.Clone(p.open), false
	}
}

// clone returns a state that changes on its own: at the start, and when a full disk undoes what the sequencer had ordered.
func (s *state) clone() *state {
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

// encode returns the bytes that a snapshot has of the state.
func (f *frozen) encode() []byte {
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
	*f = frozen{encoded: e.p}
	return f.encoded
}
