package raft

import (
	"cmp"
	"time"

	etcd "go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/miracledb/miracledb/internal/errs"
)

// This file adds policies to Raft's elections. A follower whose leader refuses connections campaigns early, without waiting for the
// election timeout (watchLeader). A leader whose disk hangs steps down (watchDisk), and an unfit leader transfers leadership
// (handOverIfUnfit).

const (
	// maxLag is how far a member's tables may be behind for it to count as caught up. A new leader accepts no write until they have arrived.
	maxLag = 5 * time.Second
	// handOverPause is how many election timeouts pass between attempts to hand over. Each attempt may block writes for one timeout.
	handOverPause = 5
	// stallPatience is how many election timeouts a leader waits for its disk if the other members do not commit without it.
	stallPatience = 3
)

// leadership is the state behind this file's policies. Times are ticks.
type leadership struct {
	// elections counts the terms in which this member has known a leader. electedIn is the last of them, and elected is when it learned of
	// it.
	elections, electedIn uint64
	elected              int
	// led is when the last heartbeat arrived.
	led int
	// lost is the leader of the term lostIn, whose process seems to be gone. This member campaigns at campaignAt, until giveUpAt.
	lost, lostIn         uint64
	campaignAt, giveUpAt int
	// outrun counts the ticks, since the last finished write, in which the others had committed entries that this member has not synced.
	outrun     int
	handOverAt int
	// changing is the index of the last change of members that this member has proposed, in the term changingIn.
	changing, changingIn uint64
}

func (c *core) countElection() {
	if c.leader != 0 && c.electedIn != c.vote.Term {
		c.elections, c.electedIn, c.elected = c.elections+1, c.vote.Term, c.now
	}
}

// watchLeader replaces a leader that refuses connections, without waiting for the election timeout. This is safe and disturbs nobody:
// pre-votes succeed only when a majority has forgotten the leader.
func (c *core) watchLeader() {
	if p := c.peers[c.leader]; p != nil && p.down != nil && c.now-p.heard > 2*c.heartbeat {
		c.loseLeader()
	} else if c.hurries() && c.now >= c.campaignAt {
		c.campaignAt = c.now + c.heartbeat
		_ = c.raft.Campaign() // a learner ignores it
	} else if c.role == etcd.StateFollower && c.now-max(c.led, c.elected) > 2*c.election {
		_ = c.raft.ForgetLeader() // a learner has no election timeout
	}
}

// loseLeader forgets the leader and schedules an early campaign. Live voters campaign one tick apart in the order of their ids, and unfit or
// lagging ones later, so that they do not split the vote.
func (c *core) loseLeader() {
	rank := 0
	for _, x := range c.members.Members {
		if x.Voter && x.ID < c.self.ID && x.ID != c.leader && c.live(x.ID) {
			rank++
		}
	}
	if c.verdict(c.self.ID).Fitness != Fit || c.report.Lag > maxLag {
		rank += 3 * c.heartbeat
	}
	c.lost, c.lostIn, c.campaignAt, c.giveUpAt = c.leader, c.vote.Term, c.now+1+rank, c.now+c.election
	_ = c.raft.ForgetLeader() // fails only with leases
}

// hurries reports whether this member campaigns early. Once the term has risen an election is under way, which another one would disturb.
func (c *core) hurries() bool {
	return c.lost != 0 && c.leader == 0 && c.vote.Term == c.lostIn && c.now < c.giveUpAt
}

// admitsPreVote keeps two members that campaign early from splitting the vote: the longer log goes first, then the lower id.
func (c *core) admitsPreVote(m *pb.Message) bool {
	if !c.hurries() {
		return true
	}
	last := c.storage.id(c.storage.last)
	order := cmp.Or(cmp.Compare(m.GetLogTerm(), last.Term), cmp.Compare(m.GetIndex(), last.Index))
	if order == 0 && c.role == etcd.StatePreCandidate && m.GetFrom() > c.self.ID {
		return false
	}
	if order >= 0 {
		c.campaignAt = max(c.campaignAt, c.now+c.election/2)
	}
	return true
}

// stalledFor is the age of the oldest write.
func (c *core) stalledFor() int {
	if len(c.writes) == 0 {
		return 0
	}
	return c.now - c.writes[0].began
}

// stalled reports whether this member's disk hangs. It then takes no part in elections and accepts no entries, until the disk answers.
func (c *core) stalled() bool { return c.stalledFor() > c.election }

// watchDisk makes a leader step down if a write outlasts the election timeout, because its heartbeats would keep it the leader for ever. If
// the followers' disks are as slow, as on a loaded machine, an election gains nothing, so it waits longer.
func (c *core) watchDisk() {
	if len(c.writes) > 0 && c.commit > c.durable {
		c.outrun++
	}
	if c.role != etcd.StateLeader || c.transferee() != 0 {
		return
	}
	isSlowerThanFollowers := c.outrun > c.election
	isStalled := c.stalledFor() > stallPatience*c.election
	if !isSlowerThanFollowers && !isStalled {
		return
	}
	if c.now >= c.handOverAt && c.transfer(0) == nil {
		c.handOverAt = c.now + handOverPause*c.election
		return
	}
	c.stepDown()
}

func (c *core) stepDown() {
	// Raft has no call for this. The first check marks all followers as silent, and the second finds no majority.
	for range 2 {
		c.step(&pb.Message{Type: pb.MsgCheckQuorum.Enum(), From: new(etcd.LocalAppendThread)})
	}
}

// leaveTerm is stepDown that also works for the only voter, which is a majority by itself. Raft yields to any message of a later term.
func (c *core) leaveTerm() {
	c.step(&pb.Message{Type: pb.MsgHeartbeatResp.Enum(), From: &c.self.ID, Term: new(c.vote.Term + 1)})
}

// handOverIfUnfit transfers leadership to a fitter member. A leader whose clock has differed from the majority's in this term takes no
// writes, so it does not pause between attempts. If its clock has turned out to be right after all, it steps down to get a new term.
func (c *core) handOverIfUnfit() {
	if !c.isLeader() || c.transferee() != 0 {
		return
	}
	switch fitness := c.verdict(c.self.ID).Fitness; {
	case c.barred == c.vote.Term:
		if c.transfer(0) != nil && fitness != Skewed {
			c.leaveTerm()
		}
	case c.leads() && fitness != Fit && c.now >= c.handOverAt && c.transfer(0) == nil:
		c.handOverAt = c.now + handOverPause*c.election
	}
}

func (c *core) transferee() uint64 { return c.raft.BasicStatus().LeadTransferee }

// transfer begins to hand over to a member or, if id is 0, to the fittest voter that lags least.
func (c *core) transfer(id uint64) (err error) {
	if id != 0 {
		err = c.mayLead(id)
	} else if id, err = c.successor(); err != nil {
		return errs.New(errs.KindOf(err), "no other member can lead: %w", err).WithHint("`miracledb cluster status` shows the state of each member.")
	}
	if err == nil {
		c.raft.TransferLeader(id)
	}
	return err
}

func (c *core) successor() (best uint64, err error) {
	err = errs.New(errs.Conflict, "member %d is the only voter", c.self.ID)
	for _, x := range c.members.others(c.self.ID) {
		if !x.Voter {
			continue
		}
		if why := c.mayLead(x.ID); why != nil && !errs.Is(err, errs.Unavailable) {
			err = why
		} else if why == nil && (best == 0 || c.compareSuccessors(x.ID, best) < 0) {
			best = x.ID
		}
	}
	if best == 0 {
		return 0, err
	}
	return best, nil
}

// compareSuccessors orders members by fitness, and then by how much they lag.
func (c *core) compareSuccessors(a, b uint64) int {
	return cmp.Or(cmp.Compare(c.verdict(a).Fitness, c.verdict(b).Fitness), cmp.Compare(c.lag(a), c.lag(b)), cmp.Compare(c.match(b), c.match(a)))
}

// mayLead returns the reason why this leader must not hand over to a member, or nil. The error is Unavailable if waiting may help.
func (c *core) mayLead(id uint64) error {
	x, present := c.members.find(id)
	switch v := c.verdict(id); {
	case !present:
		return errs.New(errs.NotFound, "the cluster has no member %d", id).WithHint("`miracledb cluster status` lists the members.")
	case x.Follow:
		return errs.New(errs.Conflict, "member %d runs with --follow, so it never leads", id)
	case !x.Voter:
		return notYet("member %d is not a voter yet", id)
	case c.peers[id].down != nil:
		return errs.New(errs.Conflict, "member %d is not reachable", id)
	case c.live(id) && v.Fitness != Fit && v.Fitness >= c.verdict(c.self.ID).Fitness:
		return errs.New(errs.Conflict, "member %d should not lead: %s", id, v.Reason)
	}
	return c.caughtUp(id)
}

func (c *core) caughtUp(id uint64) error {
	switch {
	case !c.live(id):
		return notYet("member %d does not answer", id)
	case c.lag(id) > maxLag || c.match(id) == 0 || c.behindFor(c.match(id)) > c.ticks(c.election/2):
		return notYet("member %d has not caught up", id)
	}
	return nil
}

// match is the last entry that this leader knows a member to have.
func (c *core) match(id uint64) (index uint64) {
	c.raft.WithProgress(func(member uint64, _ etcd.ProgressType, p tracker.Progress) {
		if member == id {
			index = p.Match
		}
	})
	return index
}
