package raft

import (
	"crypto/rand"
	"encoding/json"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/journal"
)

const savedVersion = 1

// Checkpoint is where a member resumes. The machine stores it atomically with its state at Index.
type Checkpoint struct {
	// Place is after the entry Index. With File 0 the journal begins at Index+1, as it does after a copy of another member's data (a clone)
	// is installed.
	Place journal.Place
	// Index and Term are those of the last applied entry.
	Index, Term uint64
	// State is opaque and versioned: docs/internals/format/cluster.md.
	State []byte
}

// saved is a Checkpoint's State.
type saved struct {
	Version    int          `json:"version"`
	Cluster    string       `json:"cluster"`
	Self       uint64       `json:"self"`
	Vote       journal.Vote `json:"vote"`
	Membership membership   `json:"membership"`
	// Acknowledged has, for each other member, a committed entry that it is known to have synced.
	Acknowledged map[uint64]journal.EntryID `json:"acknowledged,omitempty"`
	Outline      []byte                     `json:"outline,omitempty"`
}

func (c Checkpoint) id() journal.EntryID { return journal.EntryID{Index: c.Index, Term: c.Term} }

func (c Checkpoint) decode() (s saved, err error) {
	switch err := json.Unmarshal(c.State, &s); {
	case s.Version > savedVersion:
		return s, errs.New(errs.Unsupported, "the cluster's state has version %d, which this program cannot read", s.Version).WithHint(upgradeHint)
	case err != nil || s.Version == 0 || s.Self == 0 || s.Cluster == "":
		return s, errs.New(errs.Corrupt, "the cluster's state in the checkpoint is damaged")
	}
	return s, nil
}

func (s saved) at(start journal.Start) Checkpoint {
	s.Version, s.Outline = savedVersion, start.Outline
	return Checkpoint{Place: start.Place, Index: start.Index, Term: start.Term, State: marshal(s)}
}

// marshal encodes a value that has only strings, numbers and their collections.
func marshal(v any) []byte {
	p, _ := json.Marshal(v)
	return p
}

// Found returns the checkpoint of a new cluster, whose member 1 continues the journal that ends at a place. Its leaders' terms are above term.
func Found(end journal.Place, term uint64, self log.Member) Checkpoint {
	self.ID, self.Voter = 1, true
	id := journal.EntryID{Index: max(end.Index, 1) - 1, Term: max(term, 1)}
	return saved{
		Cluster: rand.Text(), Self: self.ID, Vote: journal.Vote{Term: id.Term}, Membership: membership{}.with(member{Member: self}),
	}.at(journal.Start{EntryID: id, Place: end})
}

// Admitted returns the checkpoint with which the new member id starts from a clone, a copy of another member's data, with an empty journal.
func Admitted(id uint64, clone Checkpoint) (Checkpoint, error) {
	s, err := clone.decode()
	if err != nil {
		return Checkpoint{}, err
	}
	if s.Membership.removed(id) {
		return Checkpoint{}, removal(id)
	}
	s.Self, s.Vote = id, journal.Vote{Term: s.Vote.Term}
	return s.at(journal.Start{EntryID: clone.id()}), nil
}

// Describe returns the cluster's id, the member's id, and the members at a checkpoint.
func Describe(c Checkpoint) (cluster string, self uint64, members []log.Member, err error) {
	s, err := c.decode()
	return s.Cluster, s.Self, s.Membership.list(), err
}

// checkpoint describes the state after an applied entry.
func (c *core) checkpoint(start journal.Start) Checkpoint {
	s := saved{Cluster: c.cluster, Self: c.self.ID, Vote: c.vote, Acknowledged: map[uint64]journal.EntryID{}}
	for _, change := range c.changes {
		if change.index <= start.Index {
			s.Membership = change.membership
		}
	}
	for id, p := range c.peers {
		if p.acknowledged.Index > 0 {
			s.Acknowledged[id] = p.acknowledged
		}
	}
	return s.at(start)
}

// release forgets the memberships from before the durable checkpoint at index, and the entries up to base.
func (c *core) release(index uint64, base journal.EntryID) {
	for len(c.changes) > 1 && c.changes[1].index <= index {
		c.changes = c.changes[1:]
	}
	c.released = max(c.released, index)
	c.storage.compact(base)
}

// adopt returns the checkpoint with which this member continues from a clone, a copy of another member's data. needed is false if its log
// has the clone's last entry. That log must stay, because the member may have acknowledged later entries.
func (c *core) adopt(clone Checkpoint) (own Checkpoint, needed bool, err error) {
	s, err := clone.decode()
	switch {
	case err != nil:
		return own, false, err
	case s.Cluster != c.cluster:
		return own, false, errs.New(errs.Denied, "the clone comes from another cluster")
	case s.Membership.removed(c.self.ID):
		return own, false, removal(c.self.ID)
	}
	s.Self, s.Vote = c.self.ID, c.vote.Later(journal.Vote{Term: s.Vote.Term})
	return s.at(journal.Start{EntryID: clone.id()}), !c.storage.has(clone.id()), nil
}
