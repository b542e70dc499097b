package raft

import (
	"errors"
	"maps"
	"slices"
	"time"

	etcd "go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/journal"
)

// This file is the core's side of the traffic between members. Beside Raft's messages, every member sends all others a note at each
// heartbeat, with its addresses, health and clock. Every message also names an entry that the receiver is known to have synced. A receiver
// that lacks it runs on an outdated copy of its directory, and stops before Raft sees the message.

const (
	// WarnSkew is the difference between two members' clocks from which there is a warning.
	WarnSkew = time.Second
	// skewSamples is how many notes one estimate of the skew takes. Delay only lowers a sample, so the highest is the best.
	skewSamples = 25

	// ClockHint says what to do about skew.
	ClockHint = "Synchronize the clocks of all nodes, for example with NTP."
)

// greeting opens a connection between members.
type greeting struct {
	Cluster string `json:"cluster"`
	From    uint64 `json:"from"`
	To      uint64 `json:"to"`
}

// message goes from one member to another, with a message of Raft or a note.
type message struct {
	from, to uint64
	// acknowledged is a committed entry that the receiver has synced.
	acknowledged journal.EntryID
	raft         *pb.Message
	note         *note
}

// note is what each member sends to all others at every heartbeat.
type note struct {
	Self   log.Member `json:"self"`
	Report Report     `json:"report"`
	Term   uint64     `json:"term"`
	Leads  bool       `json:"leads,omitempty"`
	// Holds says that the sender is sending a copy of its data to some member.
	Holds bool `json:"holds,omitempty"`
	// Leader and LeaderAddress let a member that has moved find a leader that has joined while it was away.
	Leader        uint64 `json:"leader,omitempty"`
	LeaderAddress string `json:"leader_address,omitempty"`
	// Synced is the last committed entry in the sender's journal, and Applied the last in its machine.
	Synced  journal.EntryID `json:"synced"`
	Applied uint64          `json:"applied"`
	// Clock is the sender's time in Unix nanoseconds.
	Clock int64 `json:"clock"`
}

// peer is what a member knows of another one. Times are ticks.
type peer struct {
	acknowledged journal.EntryID
	note         *note
	heard        int
	// introduced is the address, from another member's status report, of a leader that is not in this member's membership yet.
	introduced string
	// located is the address that methodLocate has reported for it since its last status report.
	located string
	// down is why the last attempt to connect has failed.
	down error
	// awaited is when a member that has not started last showed a sign of joining.
	awaited int

	// offset is how far its clock was ahead by its last status report (note). skew is estimated from many of them, so it is more exact but
	// slower to change.
	offset              time.Duration
	skew, highestSample time.Duration
	samples             int
}

func (c *core) peer(id uint64) *peer {
	if c.peers[id] == nil {
		c.peers[id] = &peer{awaited: c.now}
	}
	return c.peers[id]
}

func (p *peer) acknowledge(id journal.EntryID) {
	if id.Index > p.acknowledged.Index {
		p.acknowledged = id
	}
}

func (c *core) live(id uint64) bool {
	if id == c.self.ID {
		return true
	}
	p := c.peers[id]
	hasReported := p != nil && p.note != nil
	return hasReported && p.down == nil && c.now-p.heard <= c.election
}

// member returns a member with the addresses that it has last reported. Its record may be older, or not have arrived.
func (c *core) member(id uint64) log.Member {
	x, _ := c.members.find(id)
	if id == c.self.ID {
		x.Addresses = c.self.Addresses
	} else if p := c.peers[id]; p != nil && p.note != nil {
		x.ID, x.Addresses = id, p.note.Self.Addresses
	} else if p != nil && x.ID == 0 {
		x.ID, x.Addresses.Cluster = id, p.introduced
	}
	if p := c.peers[id]; p != nil && p.located != "" {
		x.Addresses.Cluster = p.located
	}
	return x.Member
}

func (c *core) address(id uint64) string { return c.member(id).Addresses.Cluster }

func (c *core) greeting(to uint64) greeting {
	return greeting{Cluster: c.cluster, From: c.self.ID, To: to}
}

// greeted returns the reason for refusing a connection, or nil.
func (c *core) greeted(g greeting) error {
	switch {
	case g.Cluster != c.cluster && slices.Contains(c.former, g.Cluster):
		return errs.New(errs.Denied, "%w, and member %d is not part of the new one", ErrReset, g.From).WithHint(rejoinHint)
	case g.Cluster != c.cluster:
		if c.members.HighestID == 1 {
			// This is a wiped member that was started without --join. It must not acknowledge writes beside the real leader.
			c.failure = errs.New(errs.Denied, "%w: a running cluster knows this address as its member %d, but the directory has founded another cluster",
				ErrStale, g.To).WithHint(replaceHint, g.To)
		}
		return errs.New(errs.Denied, "the node at %s belongs to another cluster than member %d", c.self.Addresses.Cluster, g.From).
			WithHint("Start it with the data directory of member %d, or run `miracledb cluster remove %[1]d`.", g.To)
	case c.durableMembers.removed(g.From):
		return removal(g.From)
	case g.To != c.self.ID:
		return errs.New(errs.Denied, "the node at %s is member %d, not member %d", c.self.Addresses.Cluster, c.self.ID, g.To)
	}
	return nil
}

// connected is called with the result of an attempt to connect to a member, or with the refusal by which the member has ended a connection.
func (c *core) connected(id uint64, err error) {
	if errors.Is(err, ErrRemoved) || errors.Is(err, ErrReset) {
		c.failure = err
	}
	p := c.peers[id]
	if p == nil {
		return
	}
	if err != nil && p.down == nil && id == c.leader {
		c.loseLeader()
	}
	p.down = err
	if errs.Is(err, errs.Denied) || errs.Is(err, errs.Unsupported) || errs.Is(err, errs.Invalid) {
		c.warn(err)
	}
}

// dropped is called when entries for a member may have been lost.
func (c *core) dropped(id uint64) { c.raft.ReportUnreachable(id) }

func (c *core) send(m *pb.Message) {
	to := m.GetTo()
	p := c.peers[to]
	switch kind := m.GetType(); {
	case p == nil, kind == pb.MsgPreVote && c.stalled():
		return
	case kind == pb.MsgHeartbeat:
		p.acknowledge(c.storage.id(m.GetCommit())) // at most what the member has acknowledged
	case kind == pb.MsgSnap:
		// No snapshot is sent: the member fetches a copy of the data by itself. The leader goes on asking, and continues when the answer
		// changes.
		id := m.GetSnapshot().GetMetadata()
		m = &pb.Message{Type: m.Type, From: m.From, To: m.To, Term: m.Term, Index: id.Index, LogTerm: id.Term}
		c.raft.ReportSnapshot(to, etcd.SnapshotFailure)
	}
	c.effects.messages = append(c.effects.messages, message{from: c.self.ID, to: to, acknowledged: p.acknowledged, raft: m})
}

// announce sends this member's status report to all others. clock is its current time.
func (c *core) announce(report Report, clock time.Time) {
	c.report = report
	c.readClock(clock)
	c.judgeClocks()
	n := c.note(clock)
	for _, id := range slices.Sorted(maps.Keys(c.peers)) {
		if !c.members.removed(id) {
			c.effects.messages = append(c.effects.messages, message{from: c.self.ID, to: id, acknowledged: c.peers[id].acknowledged, note: n})
		}
	}
}

func (c *core) note(clock time.Time) *note {
	n := &note{
		Self: c.self, Report: c.report, Term: c.vote.Term, Leads: c.leads(), Holds: c.held, Applied: c.applied, Clock: clock.UnixNano(),
		Synced: c.storage.id(min(c.commit, c.durable)), Leader: c.leader, LeaderAddress: c.address(c.leader),
	}
	v := c.verdict(c.self.ID)
	n.Report.Unfit, n.Report.Fitness, n.Report.Full = v.Reason, v.Fitness, c.report.Full || c.full
	n.Report.Exhausted = c.full
	return n
}

// receive handles a message from another member. clock is this member's current time. An error ends the connection.
func (c *core) receive(m message, clock time.Time) error {
	if c.durableMembers.removed(m.from) {
		return removal(m.from)
	}
	if !c.storage.has(m.acknowledged) {
		c.failure = errs.New(errs.Denied, "%w: member %d knows that member %d had entry %d, which is missing here, as in an older copy",
			ErrStale, m.from, c.self.ID, m.acknowledged.Index).WithHint("Do nothing more if the member runs on its newest directory. Otherwise: "+replaceHint, c.self.ID)
		return c.failure
	}
	p := c.peer(m.from)
	p.heard = c.now
	if m.note != nil {
		c.noted(m.from, p, m.note, clock)
		return nil
	}
	switch r := m.raft; r.GetType() {
	case pb.MsgSnap:
		base := journal.EntryID{Index: r.GetIndex(), Term: r.GetLogTerm()}
		if r.GetTerm() >= c.vote.Term && !c.storage.has(base) {
			c.effects.behind = m.from
		} else {
			c.step(&pb.Message{Type: pb.MsgApp.Enum(), From: r.From, To: r.To, Term: r.Term, Index: r.Index, LogTerm: r.LogTerm, Commit: r.Index})
		}
	case pb.MsgApp, pb.MsgTimeoutNow, pb.MsgPreVote:
		if !c.stalled() && (r.GetType() != pb.MsgPreVote || c.admitsPreVote(r)) {
			c.step(r)
		}
	case pb.MsgHeartbeat:
		c.led = c.now
		c.step(r)
	case pb.MsgReadIndex:
		if !c.unsureOfCommit() {
			c.step(r)
		}
	case pb.MsgAppResp:
		if c.role == etcd.StateLeader && r.GetTerm() == c.vote.Term && !r.GetReject() && r.GetIndex() > c.storage.last {
			c.failure = errs.New(errs.Denied, "%w: member %d has committed entry %d, which this leader lacks", ErrStale, m.from, r.GetIndex()).
				WithHint(replaceHint, c.self.ID)
			return c.failure
		}
		c.step(r)
	default:
		c.step(r)
	}
	return nil
}

func (c *core) noted(id uint64, p *peer, n *note, clock time.Time) {
	c.readClock(clock)
	p.note, p.located, p.offset = n, "", time.Duration(n.Clock-clock.UnixNano())
	if err := log.CheckNeighbor(c.self, n.Self); err != nil {
		c.failure = err
	}
	c.judgeClocks()
	p.acknowledge(n.Synced)
	c.learnCommit(n.Synced)
	if n.Leader > c.members.HighestID && n.Leader != c.self.ID {
		c.peer(n.Leader).introduced = n.LeaderAddress
	}
	if p.samples == 0 || p.offset > p.highestSample {
		p.highestSample = p.offset
	}
	p.samples++
	if p.samples < skewSamples {
		return
	}
	if p.skew, p.samples = p.highestSample, 0; p.skew.Abs() >= WarnSkew {
		c.warn(errs.New(errs.Invalid, "the clock of member %d differs from this node's by %s", id, p.skew.Abs().Round(time.Second)).WithHint(ClockHint))
	}
}
