package raft

import (
	"cmp"
	"errors"
	"slices"

	etcd "go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log/journal"
)

const (
	// cachedApplied is how much of the applied entries stays in memory, for followers that are a little behind.
	cachedApplied = 4 << 20
	// cachedUnapplied bounds the committed entries that wait in memory for a slow machine. It reads older ones from the journal.
	cachedUnapplied = 64 << 20
	// entryOverhead is about what an entry takes in memory besides its payload.
	entryOverhead = 128
)

// reader is the part of a journal.Log that reads.
type reader interface {
	Read(first, last uint64, size int) ([]journal.Record, error)
	Bounds() (base journal.EntryID, last uint64)
	Terms() []journal.EntryID
}

// storage is Raft's log: the journal, with the writes that are under way. Every entry that is not both committed and synced is in memory.
type storage struct {
	journal reader
	terms   []journal.EntryID // the base (the entry before the first), then the first entry of each later term
	last    uint64
	cache   []*pb.Entry // ends with the last entry
	cached  int         // its bytes
	// failure is the error of a read for another member. core.checkStorage handles it.
	failure error

	initial *pb.HardState
	members *pb.ConfState
}

func (s *storage) base() journal.EntryID { return s.terms[0] }

// termOf returns 0 for an entry that is not in the log.
func (s *storage) termOf(index uint64) uint64 {
	i, _ := slices.BinarySearchFunc(s.terms, index+1, func(id journal.EntryID, index uint64) int { return cmp.Compare(id.Index, index) })
	if i == 0 || index > s.last {
		return 0
	}
	return s.terms[i-1].Term
}

func (s *storage) id(index uint64) journal.EntryID {
	return journal.EntryID{Index: index, Term: s.termOf(index)}
}

// has reports whether the log has, or has already compacted, a committed entry. Term 0 matches any term.
func (s *storage) has(id journal.EntryID) bool {
	if isCompacted := id.Index <= s.base().Index; isCompacted {
		return true
	}
	return id.Index <= s.last && (id.Term == 0 || id.Term == s.termOf(id.Index))
}

func (s *storage) firstCached() uint64 { return s.last + 1 - uint64(len(s.cache)) }

func entrySize(e *pb.Entry) int { return entryOverhead + len(e.GetData()) }

// append adds entries, which replace those with the same or a higher index.
func (s *storage) append(entries []*pb.Entry) {
	first := entries[0].GetIndex()
	kept := first - s.firstCached()
	for _, e := range s.cache[kept:] {
		s.cached -= entrySize(e)
	}
	s.cache = append(s.cache[:kept], entries...)
	for s.terms[len(s.terms)-1].Index >= first {
		s.terms = s.terms[:len(s.terms)-1]
	}
	for _, e := range entries {
		if s.terms[len(s.terms)-1].Term != e.GetTerm() {
			s.terms = append(s.terms, journal.EntryID{Index: e.GetIndex(), Term: e.GetTerm()})
		}
		s.last, s.cached = e.GetIndex(), s.cached+entrySize(e)
	}
}

// evict drops the oldest entries from memory, up to an index and down to a size.
func (s *storage) evict(index uint64, size int) {
	for len(s.cache) > 0 && s.cached > size && s.cache[0].GetIndex() <= index {
		s.cached -= entrySize(s.cache[0])
		s.cache[0], s.cache = nil, s.cache[1:]
	}
}

// compact forgets the entries up to base.
func (s *storage) compact(base journal.EntryID) {
	if base.Index <= s.base().Index {
		return
	}
	for len(s.terms) > 1 && s.terms[1].Index <= base.Index {
		s.terms = s.terms[1:]
	}
	s.terms[0] = base
	s.evict(base.Index, 0)
}

// inMemory returns cached entries from first to last, as journal.Log.Read does; none when first is not cached.
func (s *storage) inMemory(first, last uint64, size int) []*pb.Entry {
	if first < s.firstCached() {
		return nil
	}
	entries := s.cache[first-s.firstCached() : last+1-s.firstCached()]
	n := 0
	for ; n < len(entries) && (n == 0 || size > 0); n++ {
		size -= entrySize(entries[n])
	}
	return slices.Clone(entries[:n])
}

func read(r reader, first, last uint64, size int) ([]*pb.Entry, error) {
	records, err := r.Read(first, last, size)
	entries := make([]*pb.Entry, len(records))
	for i := range records {
		r := &records[i]
		entries[i] = &pb.Entry{Term: &r.Term, Index: &r.Index, Data: r.Payload}
		if r.Kind == journal.KindMembers {
			entries[i].Type = pb.EntryConfChangeV2.Enum()
		}
	}
	return entries, err
}

func record(e *pb.Entry) journal.Record {
	r := journal.Record{EntryID: journal.EntryID{Index: e.GetIndex(), Term: e.GetTerm()}, Kind: journal.KindData, Payload: e.GetData()}
	if e.GetType() == pb.EntryConfChangeV2 {
		r.Kind = journal.KindMembers
	}
	return r
}

// Entries implements etcd.Storage. It reads the journal only for a member that lags. Raft panics at any error but ErrCompacted, so every
// failure is returned as that, and Raft then offers a snapshot.
func (s *storage) Entries(lo, hi, maxSize uint64) ([]*pb.Entry, error) {
	size := int(min(maxSize, maxApplyBytes))
	if entries := s.inMemory(lo, hi-1, size); entries != nil {
		return entries, nil
	}
	entries, err := read(s.journal, lo, min(hi, s.firstCached())-1, size)
	switch {
	case err == nil:
		return entries, nil
	case !errors.Is(err, journal.ErrReleased):
		s.failure = errs.New(errs.KindOf(err), "cannot read the journal for a member that lags: %w", err)
		if !vfs.Scarce(err) {
			s.failure = damagedAt{s.id(lo), s.failure}
		}
	}
	return nil, etcd.ErrCompacted
}

// damagedAt is a permanent failure to read an entry.
type damagedAt struct {
	id journal.EntryID
	error
}

// Term implements etcd.Storage, as do the following methods.
func (s *storage) Term(index uint64) (uint64, error) {
	switch {
	case index < s.base().Index:
		return 0, etcd.ErrCompacted
	case index > s.last:
		return 0, etcd.ErrUnavailable
	}
	return s.termOf(index), nil
}

func (s *storage) InitialState() (*pb.HardState, *pb.ConfState, error) {
	return s.initial, s.members, nil
}

func (s *storage) LastIndex() (uint64, error) { return s.last, nil }

func (s *storage) FirstIndex() (uint64, error) { return s.base().Index + 1, nil }

// Snapshot names the entry that a member must have to continue from this log.
func (s *storage) Snapshot() (*pb.Snapshot, error) {
	base := s.base()
	if base.Index == 0 {
		return nil, etcd.ErrSnapshotTemporarilyUnavailable
	}
	return &pb.Snapshot{Metadata: &pb.SnapshotMetadata{Index: &base.Index, Term: &base.Term}}, nil
}
