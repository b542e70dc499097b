package raft

import (
	"errors"
	"slices"

	etcd "go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/journal"
)

const (
	// maxMessageEntries is how many bytes of entries fill a message. A larger entry travels alone.
	maxMessageEntries = 1 << 20
	// maxInflightBytes and maxInflightMessages bound what a follower was sent and has not acknowledged.
	maxInflightBytes    = 64 << 20
	maxInflightMessages = 4096
	// maxApplyBytes is how many bytes of entries fill one call of Machine.Apply.
	maxApplyBytes = 4 << 20
)

// core is one member as a state machine without goroutines, clock or writes of its own, so tests can drive it deterministically. After each
// input its driver (Node) calls advance, and carries out the effects.
//
// An entry passes through these states: committed by Raft; decided, once it is also synced here and any change of members in it is in force;
// and applied, once the Machine has it. Raft treats a decided entry as applied, so a slow Machine never stops heartbeats or votes.
type core struct {
	timing
	cluster string
	former  []string
	self    log.Member
	// run is a random id of this process. It distinguishes the answers to its read requests from those to an earlier process's.
	run uint64

	raft    *etcd.RawNode // nil before start
	storage *storage
	now     int // in ticks

	vote   journal.Vote
	role   etcd.StateType
	leader uint64
	// These are the last entries that are committed, also synced here (decided), and applied by the Machine. Each is at most the one
	// before.
	commit, decided, applied uint64
	// durable is the last entry that is synced and that no write under way replaces.
	durable uint64
	// released is the last entry of the newest durable checkpoint.
	released uint64
	writes   []*write // under way, oldest first
	full     bool     // the oldest write waits for disk space

	members membership
	changes []change // the members at the last checkpoint, and each later change
	// durableMembers are those that a restart would find.
	durableMembers membership
	// held says that this member is sending a copy of its data to another.
	held   bool
	peers  map[uint64]*peer
	report Report
	reads  reads
	leadership
	clocks
	progress []progress

	effects effects
	// failure is why this member must stop.
	failure error
}

// effects are what the driver has to do.
type effects struct {
	messages []message
	writes   []*write
	warnings []error
	// behind is the leader that lacks the entries which this member needs, so that it must fetch a copy of another member's data. It is 0
	// otherwise.
	behind uint64
}

// newCore takes over a recovered journal. The entries that are known to be committed wait for the Machine.
func newCore(o Options, s saved, r reader, vote journal.Vote, commit uint64, t timing, run uint64) (*core, error) {
	from, self := o.From, o.Self
	self.ID = s.Self
	c := &core{
		timing: t, cluster: s.Cluster, former: o.Former, self: self, run: run, storage: &storage{journal: r, terms: r.Terms()},
		vote: s.Vote.Later(vote), commit: commit, decided: commit, applied: from.Index, released: from.Index, peers: map[uint64]*peer{},
	}
	_, c.storage.last = r.Bounds()
	c.durable = c.storage.last
	for id, acknowledged := range s.Acknowledged {
		if id != self.ID {
			c.peer(id).acknowledged = acknowledged
		}
	}
	c.enforce(from.Index, s.Membership)
	return c, c.failure
}

// replay takes the next entries of the journal as committed, before start.
func (c *core) replay(entries []*pb.Entry) error {
	for _, e := range entries {
		c.decide(e)
	}
	c.commit = max(c.commit, c.decided)
	return c.failure
}

// start hands the journal's entries that are not known to be committed to Raft. The Machine has all the others.
func (c *core) start() (err error) {
	s := c.storage
	for next := c.decided + 1; next <= s.last; next = c.decided + 1 + uint64(len(s.cache)) {
		entries, err := read(s.journal, next, s.last, maxApplyBytes)
		if err != nil {
			return err
		}
		for _, e := range entries {
			s.cache, s.cached = append(s.cache, e), s.cached+entrySize(e)
		}
	}
	s.initial = &pb.HardState{Term: new(c.vote.Term), Vote: new(c.vote.For), Commit: new(c.commit)}
	s.members = c.members.confState()
	c.raft, err = etcd.NewRawNode(&etcd.Config{
		ID:                        c.self.ID,
		ElectionTick:              c.election,
		HeartbeatTick:             c.heartbeat,
		Storage:                   s,
		Applied:                   c.decided,
		Logger:                    quiet{},
		MaxSizePerMsg:             maxMessageEntries,
		MaxCommittedSizePerReady:  maxApplyBytes,
		MaxInflightMsgs:           maxInflightMessages,
		MaxInflightBytes:          maxInflightBytes,
		AsyncStorageWrites:        true,
		PreVote:                   true,
		CheckQuorum:               true,
		DisableProposalForwarding: true,
		StepDownOnRemoval:         true,
		ReadOnlyOption:            etcd.ReadOnlySafe,
	})
	// The only voter of a cluster need not wait for an election timeout.
	switch {
	case err != nil || !slices.Equal(s.members.Voters, []uint64{c.self.ID}):
	case c.members.HighestID == 1: // A founder campaigns late, because it may be a member whose directory was wiped.
		// The members of its real cluster would connect within two heartbeats, which stops it (greeted) before it accepts a write.
		c.lost, c.lostIn, c.campaignAt, c.giveUpAt = c.self.ID, c.vote.Term, c.now+5*c.heartbeat, c.now+c.election
	default:
		err = c.raft.Campaign()
	}
	return err
}

// tick lets one tick pass.
func (c *core) tick() {
	c.now++
	c.raft.Tick()
	c.recordProgress()
	c.watchLeader()
	c.watchDisk()
	if c.now%c.heartbeat != 0 {
		return
	}
	c.judgeClocks()
	c.handOverIfUnfit()
	c.maintainMembers()
}

// leads reports whether this member is the leader, its machine has every entry of earlier terms, and the majority's clocks agree with its own.
func (c *core) leads() bool {
	return c.isLeader() && c.storage.termOf(c.applied) == c.vote.Term && c.compared && c.barred != c.vote.Term
}

// isLeader reports whether this member is Raft's leader. One that does not lead still replicates, so that a fitter member can take over.
func (c *core) isLeader() bool { return c.role == etcd.StateLeader }

// propose appends entries in a term. taken is false while leadership is being transferred.
func (c *core) propose(term uint64, payloads [][]byte) (taken bool, err error) {
	if c.role != etcd.StateLeader || c.vote.Term != term {
		return false, notLeader()
	}
	entries := make([]*pb.Entry, len(payloads))
	for i, p := range payloads {
		entries[i] = &pb.Entry{Data: p}
	}
	err = c.raft.Step(&pb.Message{Type: pb.MsgProp.Enum(), From: &c.self.ID, Entries: entries})
	if errors.Is(err, etcd.ErrProposalDropped) {
		return false, nil
	}
	return err == nil, err
}

// advance lets Raft work until it waits, and returns the effects.
func (c *core) advance() effects {
	c.requestRead()
	for c.failure == nil && c.raft.HasReady() {
		c.ready(c.raft.Ready())
		c.checkStorage()
		c.requestRead()
	}
	c.storage.evict(c.applied, cachedApplied)
	c.storage.evict(c.appliable(), cachedUnapplied)
	e := c.effects
	c.effects = effects{}
	if c.failure != nil {
		return effects{}
	}
	return e
}

// ready turns one Ready of Raft into effects: at most one write, with the messages that must wait for it, and the messages to send at once.
func (c *core) ready(rd etcd.Ready) {
	w := &write{}
	if rd.HardState != nil {
		if v := (journal.Vote{Term: rd.GetTerm(), For: rd.GetVote()}); v != c.vote {
			c.vote, w.vote = v, v
		}
		c.commit = rd.GetCommit()
	}
	if rd.SoftState != nil {
		c.role, c.leader = rd.RaftState, rd.Lead
		c.judgeClocks()
	}
	c.countElection()
	if w.commit, w.entries = c.commit, rd.Entries; len(w.entries) > 0 {
		c.storage.append(w.entries)
		c.durable = min(c.durable, w.entries[0].GetIndex()-1)
	}
	var decided []*pb.Message
	for _, m := range rd.Messages {
		switch m.GetType() {
		case pb.MsgStorageAppend:
			w.then = append(w.then, m.GetResponses()...)
		case pb.MsgStorageApply:
			decided = m.GetResponses()
		case pb.MsgVote:
			// Raft would send this at once. A candidate could then win, crash before its own vote is durable, and lead twice in one term.
			w.then = append(w.then, m)
		default:
			c.send(m)
		}
	}
	for _, e := range rd.CommittedEntries {
		w.changes = c.decide(e) || w.changes
	}
	if rd.HardState != nil || len(w.entries) > 0 || len(w.then) > 0 || w.changes {
		w.decided, w.began = c.decided, c.now
		c.writes, c.effects.writes = append(c.writes, w), append(c.effects.writes, w)
	}
	for _, m := range decided {
		c.step(m) // Raft never waits for the machine, which takes the entries at its own pace
	}
	for _, answer := range rd.ReadStates {
		c.readAnswered(answer)
	}
}

// step passes a message to Raft. The error is ignored: Raft refuses only messages of non-members, and requests that its role does not serve.
func (c *core) step(m *pb.Message) { _ = c.raft.Step(m) }

// written is called when the n oldest writes are durable. It releases the messages that have waited for them.
func (c *core) written(n int) {
	done := c.writes[:n]
	c.writes, c.full, c.outrun = c.writes[n:], false, 0
	c.durable = c.storage.last
	for _, w := range c.writes {
		if len(w.entries) > 0 {
			c.durable = min(c.durable, w.entries[0].GetIndex()-1)
			if w.entries[0].GetTerm() == c.vote.Term && c.role == etcd.StateLeader {
				break // a leader replaces nothing
			}
		}
	}
	for i, w := range done {
		if w.changes {
			c.forgetRemoved(w.decided)
		}
		for _, m := range w.then {
			if m.GetTo() == c.self.ID {
				c.step(m)
			} else {
				c.send(m)
			}
		}
		done[i] = nil
	}
}

// appliable is the last entry that the machine may get.
func (c *core) appliable() uint64 { return min(c.decided, c.durable) }

// unapplied returns the next entries for the machine if they are in memory, and the indexes of all that wait.
func (c *core) unapplied() (entries []*pb.Entry, first, last uint64) {
	if first, last = c.applied+1, c.appliable(); first <= last {
		entries = c.storage.inMemory(first, last, maxApplyBytes)
	}
	return entries, first, last
}

// checkStorage handles a failed read of the journal for another member. If the damage is in a file from before the last checkpoint, that
// member must fetch a copy of another's data. Any other damage stops this member.
func (c *core) checkStorage() {
	err := c.storage.failure
	c.storage.failure = nil
	if err == nil {
		return
	}
	if damaged, ok := err.(damagedAt); ok && damaged.id.Index > c.released {
		c.failure = damaged.error
	} else if ok {
		c.storage.compact(c.storage.id(c.released))
	}
	c.warn(err)
}

func (c *core) warn(err error) { c.effects.warnings = append(c.effects.warnings, err) }

func (c *core) state() State {
	return State{Term: c.vote.Term, Self: c.self.ID, Leader: c.leader, Leads: c.leads(), Members: c.members.list(), Level: c.members.Level}
}

// quiet is Raft's logger. It discards all messages, since State and Status report what happens. Raft panics when its invariants are broken,
// which ends Run with an error.
type quiet struct{}

func (quiet) Debug(...any)                     {}
func (quiet) Debugf(string, ...any)            {}
func (quiet) Info(...any)                      {}
func (quiet) Infof(string, ...any)             {}
func (quiet) Warning(...any)                   {}
func (quiet) Warningf(string, ...any)          {}
func (quiet) Error(...any)                     {}
func (quiet) Errorf(string, ...any)            {}
func (q quiet) Fatal(v ...any)                 { q.Panicf("%v", v) }
func (q quiet) Fatalf(format string, v ...any) { q.Panicf(format, v...) }
func (q quiet) Panic(v ...any)                 { q.Panicf("%v", v) }
func (quiet) Panicf(format string, v ...any)   { panic(errs.New(errs.Internal, "raft: "+format, v...)) }
