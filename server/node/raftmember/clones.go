package raftmember

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/raft"
	"github.com/miracledb/miracledb/server/node/clone"
	"github.com/miracledb/miracledb/server/node/datadir"
	"github.com/miracledb/miracledb/server/node/mode"
	"github.com/miracledb/miracledb/server/node/peerset"
	"github.com/miracledb/miracledb/server/node/replica"
)

// A clone is a copy of another member's data directory. A member pulls one when it joins, when the leader's journal lacks the entries that
// it needs, or when its data is damaged. The sender keeps its journal until the receiver has caught up from the clone.

// clonePause is the time between two tries to pull a clone.
const clonePause = 2 * time.Second

// cloning is a member's state as the receiver and the sender of clones.
type cloning struct {
	behind chan log.Member // capacity 1: the leader, whose journal lacks what this member needs
	staged *datadir.Clone
	mu     struct {
		sync.Mutex
		holds map[uint64]cloneHold // by receiver
	}
}

// sendClone answers clone.Method. The request is the receiver's member id.
func (r *raftMember) sendClone(ctx context.Context, request []byte, send func([]byte) error) error {
	receiver, _ := binary.Uvarint(request)
	if err := log.Recovering(r.Recovered); err != nil {
		return err
	}
	// Confirm makes sure that the clone has the entry that admitted the receiver. It fails without a leader. A voter gets its clone even
	// then, because electing a leader may need its vote.
	voter := slices.ContainsFunc(r.broker.Members(), func(m log.Member) bool { return m.ID == receiver && m.Voter })
	confirming, cancel := context.WithTimeout(ctx, replica.ConfirmWithin)
	defer cancel()
	if err := r.raft.Confirm(confirming); err != nil && !voter {
		return err
	}
	release := sync.OnceFunc(r.raft.Hold())
	s, err := r.Snapshot(ctx)
	if err != nil {
		release()
		return err
	}
	if err = r.set.Clones.Send(ctx, s, datadir.Clone{Log: s.Linked.Member}, send, release); err != nil {
		release()
		if errs.Is(err, errs.Corrupt) && len(r.broker.Damages()) == 0 && r.storeDamage() == "" {
			_ = r.verifyFiles(ctx) // which makes this member unfit, and begins the repair
		}
	} else {
		r.cloning.await(receiver, cloneHold{release: release, index: s.Index, moved: time.Now()})
	}
	return errors.Join(err, s.Close())
}

// cloneHold keeps the sender's journal until the receiver of a clone has caught up.
type cloneHold struct {
	release func()
	// index is the receiver's last applied entry, and moved is when that has last changed.
	index uint64
	moved time.Time
}

func (c *cloning) await(receiver uint64, h cloneHold) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if earlier, ok := c.mu.holds[receiver]; ok {
		earlier.release()
	}
	c.mu.holds[receiver] = h
}

// releaseHolds ends the holds of receivers that have caught up, were removed, or make no progress.
func (c *cloning) releaseHolds(members []raft.MemberStatus) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, h := range c.mu.holds {
		i := slices.IndexFunc(members, func(m raft.MemberStatus) bool { return m.ID == id })
		isRemoved, isStalled := i < 0, time.Since(h.moved) > clone.Stall
		hasCaughtUp := !isRemoved && members[i].Applied >= h.index && members[i].Reachable && members[i].Lag < time.Second
		if isRemoved || isStalled || hasCaughtUp {
			h.release()
			delete(c.mu.holds, id)
		} else if members[i].Applied > h.index {
			c.mu.holds[id] = cloneHold{h.release, members[i].Applied, time.Now()}
		}
	}
}

// cloneSources returns the members that a new one can copy from: the leader, and then the others. A leader of an earlier release names no
// others, so those of --join are tried.
func cloneSources(a raft.Admission, join []string) []log.Member {
	sources := append([]log.Member{a.Leader}, a.Members...)
	for _, address := range join {
		sources = append(sources, log.Member{Addresses: log.Addresses{Cluster: address}})
	}
	return sources
}

// pullFromAny pulls a clone from the first of the members that can send a sound one.
func (r *raftMember) pullFromAny(ctx context.Context, self uint64, sources []log.Member) (*datadir.Clone, error) {
	var failures error
	tried := map[string]bool{r.set.Self().Addresses.Cluster: true}
	for _, m := range sources {
		if address := m.Addresses.Cluster; !tried[address] && ctx.Err() == nil {
			tried[address] = true
			c, err := r.set.Clones.Pull(ctx, self, m)
			if err == nil {
				return c, nil
			}
			failures = errors.Join(failures, fmt.Errorf("from %s: %w", address, err))
		}
	}
	return nil, cmp.Or(failures, ctx.Err(), error(errs.New(errs.Unavailable, "no other member is known")))
}

// soundestFirst returns the leader and the other reachable members, those with damage last.
func (r *raftMember) soundestFirst(ctx context.Context, leader log.Member) []log.Member {
	s, _ := r.raft.Status(ctx)
	sound, damaged := []log.Member{leader}, []log.Member(nil)
	for _, m := range s.Members {
		if m.Report.Damage != "" {
			sound, damaged = slices.DeleteFunc(sound, func(other log.Member) bool { return other.ID == m.ID }), append(damaged, m.Member)
		} else if m.Reachable && m.Lag < peerset.WarnLag {
			sound = append(sound, m.Member)
		}
	}
	return append(sound, damaged...)
}

func (r *raftMember) pauseAfter(ctx context.Context, failure error) {
	if ctx.Err() == nil {
		r.Logger.Warn("the clone has failed, and will be retried", "error", failure)
		clock.Sleep(ctx, clonePause)
	}
}

// watchClones pulls a clone when the leader's journal lacks what this member needs, and then ends the node. The member votes meanwhile.
// It also ends a node whose damaged data must be replaced.
func (r *raftMember) watchClones(ctx context.Context) error {
	ticker := time.NewTicker(replica.ConfirmEvery)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			s, _ := r.raft.Status(ctx)
			r.cloning.releaseHolds(s.Members)
			if err := r.lastingDamage(s); err != nil {
				return err
			}
		case <-ctx.Done():
			return nil
		case leader := <-r.cloning.behind:
			c, err := r.pullFromAny(ctx, r.raft.State().Self, r.soundestFirst(ctx, leader))
			if err == nil {
				r.cloning.staged = c
				return mode.ErrReopen
			}
			r.pauseAfter(ctx, err)
		}
	}
}

// adoptClone marks the clone that watchClones has pulled as complete, so that the next open installs it. It runs once Raft has stopped, and
// does nothing if the member's own journal has caught up meanwhile.
func (r *raftMember) adoptClone() error {
	c := r.cloning.staged
	if c == nil {
		return nil
	}
	own, needed, err := r.raft.Adopt(c.Log.Checkpoint)
	if err != nil || !needed {
		return err
	}
	c.Log.Checkpoint = own
	return r.Dir.CompleteClone(c)
}
