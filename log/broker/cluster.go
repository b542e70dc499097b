package broker

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/raft"
)

// This file opens the log as a member of a Raft cluster, and converts a data directory between the two forms: bootstrapCluster and Enlist make it
// a member's, and Reset makes it a single node's. member.go has the running member.

// ErrMember is wrapped by the error that Open returns if the log belongs to a cluster member and Options.Cluster is nil.
var ErrMember = errs.New(errs.Invalid, "the log belongs to a member of a cluster")

// Cluster has the Raft options of a cluster member. The log overwrites the fields Journal, From, Machine and Now. It also wraps Report, to add its
// own status, such as a full disk or a damaged segment.
type Cluster = raft.Options

// Raft returns a cluster member's Raft node, for reading its status and changing the membership. It returns nil on a single node.
func (b *Broker) Raft() *raft.Node {
	if b.member == nil {
		return nil
	}
	return b.member.node
}

// openMember recovers a member's journal, and applies what is known to be committed.
func (b *Broker) openMember(from *membership) (err error) {
	m := &member{broker: b, lastCompleteIndex: from.Index, proposalApplied: make(chan struct{}, 1)}
	m.applied.Store(from.Index)
	m.mu.role.Log, m.mu.changed = b, make(chan struct{})
	b.member = m
	b.durable.mu.state.keepsAborted = true
	b.flusher.applied = m.applied.Load
	b.flusher.release = func(c *checkpoint) []func() error { return m.node.Release(c.member.Checkpoint) }
	o := *b.opts.Cluster
	o.Journal, o.From, o.Machine = b.opts.journal(b.dirs), from.Checkpoint, m
	// o.Keep is how much old journal stays for members that lag. By default it depends on the size of the volume.
	o.Keep, o.Now = cmp.Or(o.Keep, b.space.keptForMembers()), b.opts.SystemTime
	o.Report = func() (r raft.Report) {
		if report := b.opts.Cluster.Report; report != nil {
			r = report()
		}
		if damages := b.Damages(); len(damages) > 0 {
			r.Damage = fmt.Sprintf("partition %d of topic %q", damages[0].Partition, damages[0].Topic)
		}
		r.Full = b.space.check() != nil
		r.End = b.End()
		r.Late = b.clockIsLate()
		return r
	}
	if m.node, err = raft.Open(o); err != nil {
		return err
	}
	// When the disk fills or has room again, the other members get the report at once instead of with the next heartbeat.
	b.space.changed = m.node.Announce
	m.Changed(m.node.State())
	if o.Peers != nil {
		o.Peers.Handle(holdMethod, m.orderHold)
		o.Peers.Handle(batchesMethod, b.serveBatches)
	}
	// The snapshot's files may already show the effects of the entries up to from.committed, so the state must reach that index too.
	return m.node.Replay(func() bool { return m.applied.Load() < from.committed })
}

// ReplayThrough makes a cluster member replay its journal through p. It is called before Run, with a Position that the member's tables or views
// have already applied. That proves that the append is committed, even if a crash has lost the journal's record of the commit.
func (b *Broker) ReplayThrough(p log.Position) error {
	if b.member == nil || !b.End().Less(p) {
		return nil
	}
	if err := b.member.node.Replay(func() bool { return b.End().Less(p) }); err != nil {
		return err
	}
	return b.endReplay()
}

// bootstrapCluster makes a single node's log, which has just been recovered, the first member of a new cluster, and closes its files.
func (b *Broker) bootstrapCluster() error {
	c := b.freezeCheckpoint()
	c.member = &membership{Checkpoint: raft.Found(c.place, uint64(b.LeaderEpoch()), b.opts.Cluster.Self)}
	// The snapshot records the applied Raft index. No Raft node is running yet, so that is the index of the new cluster's first checkpoint.
	b.flusher.applied = func() uint64 { return c.member.Index }
	saveErr := b.flusher.save(c)
	closeFilesErr := b.closeFiles()
	return cmp.Or(saveErr, closeFilesErr)
}

// IsMember reports whether the log in opts.Dir belongs to a member of a cluster.
func IsMember(opts Options) (bool, error) {
	opts = opts.withDefaults()
	snap, err := loadSnapshot(opts.FS, opts.directories().state)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return snap != nil && snap.member != nil, err
}

// ClusterID returns the id of the cluster that the log in opts.Dir belongs to, or "" if the log is a single node's.
func ClusterID(opts Options) (id string, err error) {
	opts = opts.withDefaults()
	snap, err := loadSnapshot(opts.FS, opts.directories().state)
	if err == nil && snap != nil && snap.member != nil {
		id, _, _, err = raft.Describe(snap.member.Checkpoint)
	}
	return id, err
}

// Clone is the state that a new member needs in addition to the copy of another member's files (Broker.Link).
type Clone struct {
	raft.Checkpoint
	// Holds are the Positions after which the log is kept for the next backup, by the name of their holder.
	Holds map[string]log.Position
}

// Enlist turns a copy of another member's files (Broker.Link) in opts.Dir into a member's log, by adding Raft's state to its snapshot. c has
// that state for the receiving member, as raft.Admitted or Node.Adopt returns it.
func Enlist(opts Options, c Clone) error {
	opts = opts.withDefaults()
	dirs := opts.directories()
	snap, err := loadSnapshot(opts.FS, dirs.state)
	if err != nil {
		return err
	}
	if snap == nil || snap.journal.Index != c.Index+1 {
		return errs.New(errs.Corrupt, "the clone in %s is not the log at index %d", opts.Dir, c.Index)
	}
	snap.member, snap.pins = &membership{Checkpoint: c.Checkpoint, committed: c.Index}, c.Holds
	return saveSnapshot(opts.FS, dirs.state, snap.number+1, snap.encode(snap.state.freeze().encode()))
}

// Reset converts the log of a stopped cluster member into the log of a single node. It keeps every append in the journal, committed or not, and
// returns the Position of the last one. Later appends are in a new epoch, as after a restore, because other members may have had further appends in
// the old epoch. Errors: Invalid (the log is not a cluster member's).
func Reset(opts Options) (end log.Position, err error) {
	if member, err := IsMember(opts); err != nil || !member {
		return end, cmp.Or(err, error(errs.New(errs.Invalid, "the log in %s does not belong to a member of a cluster", opts.Dir)))
	}
	// The log is opened as a member that never runs, only to replay its whole journal. It claims the highest format level, because Raft refuses to
	// run with a lower level than the cluster's.
	opts.Cluster = &Cluster{Self: log.Member{Level: math.MaxInt}}
	b, err := Open(opts)
	if err != nil {
		return end, err
	}
	defer func() {
		closeErr := b.Close()
		err = cmp.Or(err, closeErr)
	}()
	node, s := b.member.node, b.durable.mu.state
	if err := node.Replay(func() bool { return true }); err != nil {
		return end, err
	}
	s.term = max(s.term, node.State().Term)
	from := node.End()
	if err := node.Close(); err != nil {
		return end, err
	}
	b.member, s.keepsAborted = nil, false
	for holder := range b.pins.all() {
		// Only the pins of backups stay. Some of the other pins belong to components that run only in a cluster, and the remaining components pin
		// the log again.
		if !strings.HasPrefix(holder, log.HoldPrefix) {
			b.pins.remove(holder)
		}
	}
	// The member's function for releasing journal files calls the Raft node, which is now closed. The checkpoint below releases no file.
	b.flusher.release = func(*checkpoint) []func() error { return nil }
	// The rest is the last step of a restore: it records a new timeline in the history, begins the next epoch and saves a snapshot.
	h := b.History()
	h.Forks = append(slices.Clone(h.Forks), log.Fork{Timeline: rand.Text()[:12], At: s.stamp(s.time)})
	r := restorer{broker: b, producerIDs: s.producerIDs}
	return r.finish(h, from)
}
