package raft

import (
	"cmp"
	"encoding/json"
	"math"
	"slices"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/journal"
)

// This file changes the members of a cluster. The leader proposes one change at a time, as an entry with the whole new membership, which
// takes effect when it is decided (committed and synced). A new member starts as a learner, and the leader promotes it once it has caught up.

const (
	// joinPatience is how long the leader keeps a member that has never started while no member is sending it a copy of the data.
	joinPatience = 10 * time.Minute
	// maxMembers bounds a cluster, in which each member has connections to all others.
	maxMembers = 64
)

type member struct {
	log.Member
	// Nonce identifies the join request by which the member was admitted. It is cleared once the member has started.
	Nonce string `json:"nonce,omitempty"`
}

// membership is the cluster at one entry. It is never changed in place.
type membership struct {
	Members   []member `json:"members"` // by id
	HighestID uint64   `json:"highest_id"`
	// Level is the highest format level (log.Level) that all members have had at once.
	Level int `json:"level"`
}

// change is a membership and the entry from which it holds.
type change struct {
	index      uint64
	membership membership
}

func (m membership) find(id uint64) (member, bool) {
	if i := slices.IndexFunc(m.Members, func(x member) bool { return x.ID == id }); i >= 0 {
		return m.Members[i], true
	}
	return member{}, false
}

func (m membership) removed(id uint64) bool {
	_, present := m.find(id)
	return !present && id <= m.HighestID
}

func (m membership) with(x member) membership {
	m.Members = append(m.others(x.ID), x)
	slices.SortFunc(m.Members, func(a, b member) int { return cmp.Compare(a.ID, b.ID) })
	m.HighestID = max(m.HighestID, x.ID)
	return m.leveled()
}

func (m membership) without(id uint64) membership {
	m.Members = m.others(id)
	return m.leveled()
}

func (m membership) others(id uint64) []member {
	return slices.DeleteFunc(slices.Clone(m.Members), func(x member) bool { return x.ID == id })
}

// leveled raises Level to the lowest level of any member. It never lowers it.
func (m membership) leveled() membership {
	m.Level = max(m.Level, slices.MinFunc(m.Members, func(a, b member) int { return cmp.Compare(a.Level, b.Level) }).Level)
	return m
}

func (m membership) list() []log.Member {
	list := make([]log.Member, len(m.Members))
	for i, x := range m.Members {
		list[i] = x.Member
	}
	return list
}

func (m membership) confState() *pb.ConfState {
	s := &pb.ConfState{}
	for _, x := range m.Members {
		if x.Voter {
			s.Voters = append(s.Voters, x.ID)
		} else {
			s.Learners = append(s.Learners, x.ID)
		}
	}
	return s
}

// decide is called with each committed and synced entry in turn, and reports whether the entry has changed the members.
func (c *core) decide(e *pb.Entry) bool {
	c.decided = max(c.decided, e.GetIndex())
	if e.GetType() != pb.EntryConfChangeV2 {
		return false
	}
	var m membership
	cc := &pb.ConfChangeV2{}
	if proto.Unmarshal(e.GetData(), cc) != nil || json.Unmarshal(cc.GetContext(), &m) != nil {
		c.failure = errs.New(errs.Corrupt, "journal entry %d is not a valid list of members", e.GetIndex())
		return false
	}
	if c.raft != nil {
		c.raft.ApplyConfChange(cc)
	}
	c.enforce(e.GetIndex(), m)
	if c.raft == nil {
		c.forgetRemoved(e.GetIndex())
	}
	return true
}

// enforce puts a membership in force.
func (c *core) enforce(index uint64, m membership) {
	if c.members, c.changes = m, append(c.changes, change{index, m}); len(c.changes) == 1 {
		c.durableMembers = m
	}
	for _, x := range m.Members {
		if x.ID != c.self.ID {
			c.peer(x.ID)
		}
	}
	if m.Level > c.self.Level {
		c.failure = errOlder(c.self, m).WithHint(upgradeHint)
	}
}

func errOlder(x log.Member, m membership) *errs.Error {
	return errs.New(errs.Unsupported, "this program (%s) is older than the cluster: it reads entries up to level %d, and the cluster writes level %d",
		x.Version, x.Level, m.Level)
}

// forgetRemoved is called when the commit of the entries up to index is durable. Only then may a removed member be told to stop, because
// after an earlier crash this member would still need its vote.
func (c *core) forgetRemoved(index uint64) {
	for _, change := range c.changes {
		if change.index <= index {
			c.durableMembers = change.membership
		}
	}
	for id := range c.peers {
		if c.durableMembers.removed(id) {
			delete(c.peers, id)
		}
	}
}

// learnCommit is called with an entry that another member knows to be committed. Raft spreads commits only through a leader, and without one
// a cluster could get stuck: a member that knows of its own removal or demotion does not campaign, and with its longer log it refuses the
// vote that the others believe they need.
func (c *core) learnCommit(id journal.EntryID) {
	if c.leader != 0 || id.Index <= c.commit || c.storage.id(id.Index) != id || id.Term == 0 {
		return
	}
	if slices.ContainsFunc(c.storage.inMemory(c.commit+1, id.Index, math.MaxInt), func(e *pb.Entry) bool { return e.GetType() == pb.EntryConfChangeV2 }) {
		c.step(&pb.Message{Type: pb.MsgHeartbeat.Enum(), Term: new(c.vote.Term), Commit: &id.Index}) // from nobody, so the leader stays unknown
	}
}

// mayChange returns an error unless the members can be changed now.
func (c *core) mayChange() error {
	switch {
	case !c.leads():
		return notLeader()
	case c.changing > c.decided && c.changingIn == c.vote.Term:
		return notYet("another change of the members is not committed yet")
	case c.transferee() != 0:
		return notYet("leadership is being handed over")
	}
	return nil
}

// change proposes a membership that differs in one member. The caller has checked mayChange.
func (c *core) change(id uint64, m membership) {
	kind := pb.ConfChangeAddLearnerNode
	if x, present := m.find(id); !present {
		kind = pb.ConfChangeRemoveNode
	} else if x.Voter {
		kind = pb.ConfChangeAddNode
	}
	if c.raft.ProposeConfChange(&pb.ConfChangeV2{Changes: []*pb.ConfChangeSingle{{Type: &kind, NodeId: &id}}, Context: marshal(m)}) == nil {
		c.changing, c.changingIn = c.storage.last+1, c.vote.Term
	}
}

// maintainMembers proposes the first change that is due: an update of a member's record, a promotion or demotion, or the removal of a member
// that never finished joining.
func (c *core) maintainMembers() {
	if c.mayChange() != nil {
		return
	}
	cloning := c.held || slices.ContainsFunc(c.members.others(c.self.ID), func(x member) bool { return c.live(x.ID) && c.peers[x.ID].note.Holds })
	for _, x := range c.members.Members {
		now := c.self
		if x.ID != c.self.ID {
			p := c.peers[x.ID]
			if cloning {
				p.awaited = c.now
			}
			if x.Nonce != "" && p.note == nil && c.ticks(c.now-max(p.awaited, c.elected)) > joinPatience {
				c.change(x.ID, c.members.without(x.ID))
				return
			}
			if !c.live(x.ID) || p.note.Self.Level < c.members.Level {
				continue
			}
			now = p.note.Self
		}
		now.ID, now.Voter = x.ID, x.Voter
		switch {
		case x.Voter && now.Follow && x.ID != c.self.ID && c.survives(x.ID) == nil:
			now.Voter = false
		case !x.Voter && !now.Follow && c.deadVoter() == nil && c.caughtUp(x.ID) == nil:
			now.Voter = true
		}
		if (member{Member: now}) != x {
			c.change(x.ID, c.members.with(member{Member: now}))
			return
		}
	}
}

// deadVoter returns an error while a voter is down. No learner is promoted then, because that would raise the majority and add no safety.
func (c *core) deadVoter() error {
	for _, x := range c.members.Members {
		if x.Voter && !c.live(x.ID) {
			return notYet("it becomes a voter when member %d is back or removed", x.ID)
		}
	}
	return nil
}

// survives returns an error if the cluster would lack a live majority without the voter id.
func (c *core) survives(id uint64) error {
	voters, live := 0, 0
	for _, x := range c.members.others(id) {
		if x.Voter {
			voters++
			if c.live(x.ID) {
				live++
			}
		}
	}
	switch {
	case voters == 0:
		return errs.New(errs.Conflict, "member %d is the only voter", id).WithHint("Add another node with --join first.")
	case live <= voters/2:
		return notYet("without member %d only %d of %d voters would be reachable", id, live, voters).
			WithHint("Start the members that are down, or remove them first.")
	}
	return nil
}

// remove takes a step towards the removal of a member, and reports whether that is committed. The leader removes itself by handing over.
func (c *core) remove(id uint64) (done bool, err error) {
	x, present := c.members.find(id)
	switch {
	case !c.leads():
		return false, notLeader()
	case id == 0 || id > c.members.HighestID:
		return false, errs.New(errs.NotFound, "the cluster has no member %d", id).WithHint("`miracledb cluster status` lists the members.")
	case !present:
		return true, nil
	case x.Voter:
		err = c.survives(id)
	}
	if err == nil {
		err = c.mayChange()
	}
	if err == nil && id == c.self.ID {
		err = c.transfer(0)
	} else if err == nil {
		c.change(id, c.members.without(id))
	}
	return false, err
}

// admit takes a step towards the admission of a learner whose clock is ahead by skew. It returns the id once the machine has applied that.
func (c *core) admit(x log.Member, nonce string, skew time.Duration) (id uint64, err error) {
	switch {
	case !c.leads():
		return 0, notLeader()
	case x.Addresses.Cluster == "" || nonce == "":
		return 0, errs.New(errs.Invalid, "a new member needs a cluster address and a nonce")
	case x.Level < c.members.Level:
		return 0, errOlder(x, c.members).WithHint(upgradeHint)
	case skew.Abs() >= MaxSkew:
		return 0, errs.New(errs.Invalid, "this node's clock differs from the leader's by %s", skew.Abs().Round(time.Second)).WithHint(ClockHint)
	}
	x.ID, x.Voter = c.members.HighestID+1, false
	for _, old := range c.members.Members {
		if old.Nonce == nonce {
			x.ID = old.ID
		}
	}
	for _, old := range c.members.others(x.ID) {
		if c.address(old.ID) == x.Addresses.Cluster {
			return 0, c.replace(old)
		}
	}
	if old, _ := c.members.find(x.ID); old == (member{x, nonce}) {
		c.peers[x.ID].awaited = c.now
		if c.applied < c.changes[len(c.changes)-1].index {
			return 0, nil
		}
		return x.ID, nil
	}
	if len(c.members.others(x.ID)) >= maxMembers {
		return 0, errs.New(errs.Limit, "a cluster has at most %d members", maxMembers)
	}
	if err = c.mayChange(); err == nil {
		c.change(x.ID, c.members.with(member{x, nonce}))
	}
	return 0, err
}

// replace handles a member whose address a joining node claims. A learner's votes and entries never counted, so it can simply be removed.
func (c *core) replace(old member) error {
	switch {
	case old.Voter:
		return errs.New(errs.Exists, "the address %s belongs to member %d, whose data this directory does not have", c.address(old.ID), old.ID).
			WithHint("If that member's data is lost, run `miracledb cluster remove %d` against another member, then start this node again.", old.ID)
	case c.live(old.ID):
		return notYet("member %d still answers at %s", old.ID, c.address(old.ID))
	}
	err := c.mayChange()
	if err == nil {
		c.change(old.ID, c.members.without(old.ID))
	}
	return err
}
