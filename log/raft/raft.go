package raft

import (
	"context"
	"time"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/peers"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/journal"
)

// MaxPayload bounds one entry. A message may have a further maxMessageEntries bytes of entries.
const MaxPayload = peers.MaxMessage - 16*limit.MiB

// Entry is a committed entry.
type Entry struct {
	Term, Index uint64
	// Payload is empty for Raft's own entries. The machine may keep it, and never changes it.
	Payload []byte
}

// Machine is the state that the members replicate. Its methods may call the Node's.
type Machine interface {
	// Apply gets every entry once, in order, when it is committed and synced locally. One goroutine calls it. It may block without stopping
	// heartbeats or votes. An error ends Run.
	Apply(entries []Entry) error
	// Changed is called when the State changes, never concurrently with itself, and before Apply gets an entry of a new term. It is quick.
	Changed(State)
}

// State is a member's view of its cluster.
type State struct {
	// Leader is 0 while it is unknown.
	Term, Self, Leader uint64
	// Leads becomes true after Apply has returned for the term's first entry, and false as soon as Raft steps down or the member's clock
	// differs from the majority's by MaxSkew.
	Leads bool
	// Members are sorted by id.
	Members []log.Member
	// Level is a format level (log.Level) that every member reads. It never falls: a program with a lower one is refused.
	Level int
}

// Report is what a member sends the others about its machine.
type Report struct {
	// Position is what the member's tables have applied, and Lag how far they are behind its log.
	Position log.Position  `json:"position"`
	Lag      time.Duration `json:"lag,omitempty"`
	// Age is the time since the member's tables were last known to have every append.
	Age time.Duration `json:"age,omitempty"`
	// End is the end of the member's log.
	End log.Position `json:"end,omitzero"`
	// Full says that the member's free space is below its reserve, and Damage describes a file that fails its checksum.
	Full   bool   `json:"full,omitempty"`
	Damage string `json:"damage,omitempty"`
	// Lacks describes something that the member cannot serve and another can. The others learn of it through Unfit.
	Lacks string `json:"-"`
	// Late says that the member's clock is at least MaxSkew behind the last commit in its log.
	Late bool `json:"late,omitempty"`
	// Exhausted says that not even the journal can be written. This package adds it.
	Exhausted bool `json:"exhausted,omitempty"`
	// Unfit and Fitness say why and how much the member finds itself unsuitable as a leader. This package adds them.
	Unfit   string  `json:"unfit,omitempty"`
	Fitness Fitness `json:"fitness,omitempty"`
	// AwaitsCuts says that the member has readers which advance only at the Positions that all members share.
	AwaitsCuts bool `json:"awaits_cuts,omitempty"`
	// Saved is the Position up to which the member has applied all definitions of views, and needs no old rows to compute those views again.
	Saved log.Position `json:"saved,omitzero"`
	// Notes mean nothing to this package. They do not change after they were reported.
	Notes map[string]string `json:"notes,omitempty"`
}

// Options describe a member.
type Options struct {
	Journal journal.Options
	From    Checkpoint
	Machine Machine
	// Peers gets its handlers from Open. The caller runs and closes it.
	Peers *peers.Peers
	// Self has the addresses, Follow, Version and Level as they are now. The leader updates the member's record when they differ.
	Self log.Member
	// Join are the addresses that the operator has given for joining. Run refuses to start if they lead to another cluster, and asks there for
	// members that have moved.
	Join []string
	// Former are the ids of the clusters that this directory has left by a reset. Their members are told to stop.
	Former []string
	// Report is called at each heartbeat. If it is nil, the report is empty.
	Report func() Report
	// Behind is called, repeatedly, while the leader lacks the entries that this member needs next. The caller must then fetch a copy of
	// another member's data.
	Behind func(leader log.Member)
	// Resigning is called on the leader when it is asked to hand over, which may still be refused. It may write.
	Resigning func(context.Context)
	// Warn is told of clock skew, refused connections and a full disk. Each warning is repeated at most once a minute.
	Warn func(error)
	// Keep is how much of the journal before the last checkpoint stays readable for members that lag. Default 1 GiB.
	Keep limit.Bytes
	// Now reads the clock that the members compare. Default time.Now.
	Now func() time.Time
	// Tick is the unit of all timeouts. Default 50 ms: a heartbeat every 200 ms, and an election after 2 to 4 s.
	Tick time.Duration
}

const (
	defaultKeep = limit.GiB
	defaultTick = 50 * time.Millisecond
)

// timing has the length of a tick, and timeouts in ticks.
type timing struct {
	tick                time.Duration
	heartbeat, election int
}

func timingOf(tick time.Duration) timing { return timing{tick: tick, heartbeat: 4, election: 40} }

func (t timing) ticks(n int) time.Duration { return time.Duration(n) * t.tick }
