package raft

import (
	"cmp"
	"slices"
	"time"

	"github.com/miracledb/miracledb/log"
)

// maxProgress bounds the remembered commit indexes: one for each tick with a commit, for at least three minutes.
const maxProgress = 4096

// The roles of a MemberStatus.
const (
	RoleLeader   = "leader"
	RoleFollower = "follower"
	// RoleLearner has no vote: it only follows, or is catching up.
	RoleLearner = "learner"
	// RoleJoining was admitted and has not started.
	RoleJoining = "joining"
)

// Status is what one member knows of its cluster. Every member reports to all others, so any member can answer, even without a leader.
type Status struct {
	Cluster string
	// Leader is 0 while it is unknown.
	Self, Leader, Term uint64
	Level              int
	// Elections counts the leaders that this process has seen.
	Elections uint64
	Members   []MemberStatus
	// Shortage is the error of writes while the other voters' full disks leave no majority.
	Shortage error
}

// MemberStatus is a member as of its last report.
type MemberStatus struct {
	log.Member
	Role string
	// Reachable says that the member has reported within the election timeout. Heard is false if it never has to this process.
	Reachable, Heard bool
	// Contact is the time since its last message.
	Contact time.Duration
	// Match is the last committed entry that it has synced, and Applied the last in its machine.
	Match, Applied uint64
	// Lag is how far its tables are behind what this member knows to be committed.
	Lag time.Duration
	// Skew is how far its clock is ahead of this member's.
	Skew   time.Duration
	Report Report
	// Verdict says how suitable this member finds it as a leader.
	Verdict Verdict
	// Problem says why it is not reachable, or not yet a voter.
	Problem error
}

// progress is the commit index at a tick.
type progress struct {
	tick   int
	commit uint64
}

func (c *core) recordProgress() {
	if n := len(c.progress); n == 0 || c.progress[n-1].commit < c.commit {
		c.progress = append(c.progress[max(0, n+1-maxProgress):], progress{c.now, c.commit})
	}
}

// behindFor returns how long ago the entry after index was committed, which is the lag of a member that has only index.
func (c *core) behindFor(index uint64) time.Duration {
	i, _ := slices.BinarySearchFunc(c.progress, index+1, func(p progress, index uint64) int { return cmp.Compare(p.commit, index) })
	if i == len(c.progress) {
		return 0
	}
	return c.ticks(c.now - c.progress[i].tick)
}

// lag returns how far the tables of another member are behind, not counting the time between two of its status reports. The member must
// have sent one.
func (c *core) lag(id uint64) time.Duration {
	p := c.peers[id]
	return p.note.Report.Lag + max(0, c.behindFor(p.note.Applied)-c.ticks(c.heartbeat))
}

// followerLag is the least lag of the other live voters; 0 without any.
func (c *core) followerLag() (least time.Duration) {
	first := true
	for _, x := range c.members.Members {
		if !x.Voter || x.ID == c.self.ID || !c.live(x.ID) {
			continue
		}
		if lag := c.lag(x.ID); first || lag < least {
			least, first = lag, false
		}
	}
	return least
}

func (c *core) status() Status {
	s := Status{Cluster: c.cluster, Self: c.self.ID, Leader: c.leader, Term: c.vote.Term, Level: c.members.Level, Elections: c.elections, Shortage: c.shortage(false)}
	for _, x := range c.members.Members {
		m := MemberStatus{Member: c.member(x.ID), Role: RoleLearner, Reachable: c.live(x.ID), Verdict: c.verdict(x.ID)}
		n := c.note(time.Time{})
		m.Lag = c.report.Lag + c.behindFor(c.applied)
		if p := c.peers[x.ID]; p != nil {
			n, m.Lag, m.Match, m.Skew, m.Problem = p.note, 0, p.acknowledged.Index, p.skew, p.down
			if n != nil {
				m.Lag, m.Contact = c.lag(x.ID), c.ticks(c.now-p.heard)
			}
		}
		if m.Heard = n != nil; m.Heard {
			m.Match, m.Applied, m.Report = max(m.Match, n.Synced.Index), n.Applied, n.Report
		}
		switch {
		case x.ID == c.leader:
			m.Role = RoleLeader
		case x.Voter:
			m.Role = RoleFollower
		case x.Nonce != "" && !m.Heard:
			m.Role = RoleJoining
		case !x.Follow && m.Reachable:
			m.Problem = c.deadVoter()
		}
		s.Members = append(s.Members, m)
	}
	return s
}
