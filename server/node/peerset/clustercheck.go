package peerset

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/peers"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/node/replica"
	"github.com/miracledb/miracledb/server/runner/maintain"
)

// A cluster check compares the members' rows. The leader appends a cut, which is a Position that all members use for the check. Each
// member then returns a digest (row count and hash) of every relation as of that Position.

const (
	cutMethod     = "check.Cut"
	digestsMethod = "check.Digests"
	// ReachCutWithin is how long a member may take to reach the check's position. Reading its rows then takes as long as it needs.
	ReachCutWithin = time.Minute
)

// serveChecks answers the member that runs a check. The runner is open.
func (p *Set) serveChecks() {
	p.Peers.Handle(cutMethod, func(ctx context.Context, _ []byte) ([]byte, error) { return AnswerOf(p.o.Runner.Check(ctx)) })
	p.Peers.Handle(digestsMethod, func(ctx context.Context, request []byte) ([]byte, error) {
		var at log.Position
		if err := json.Unmarshal(request, &at); err != nil {
			return nil, errs.New(errs.Invalid, "invalid position: %w", err)
		}
		return AnswerOf(p.checkedAt(ctx, at))
	})
}

// AnswerOf encodes the result of a method.
func AnswerOf(value any, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	return json.Marshal(value)
}

// Call calls a method of a member, with JSON in both directions.
func (p *Set) Call(ctx context.Context, m log.Member, method string, request, answer any) error {
	body, err := json.Marshal(request)
	if err == nil {
		body, err = p.Peers.Call(ctx, m.Addresses.Cluster, method, body)
	}
	if err != nil {
		return err
	}
	return json.Unmarshal(body, answer)
}

func (p *Set) checkedAt(ctx context.Context, at log.Position) ([]maintain.Checked, error) {
	waiting, cancel := context.WithTimeout(ctx, ReachCutWithin)
	defer cancel()
	if _, err := p.o.AwaitVersion(waiting, p.log, at); err != nil {
		return nil, errs.New(errs.Unavailable, "it has not reached position %v: %w", at, err)
	}
	digests, err := p.o.Runner.DigestsAt(ctx, at)
	if err != nil {
		return nil, err
	}
	return digests, p.verify(ctx) // the records of topics are in no digest
}

// CheckCut has the leader append the position of a check. It waits for a leader as a statement does.
func (p *Set) CheckCut(parent context.Context, hint string) (at log.Position, err error) {
	ctx, cancel := context.WithTimeout(parent, replica.ConfirmWithin)
	defer cancel()
	for ok := true; ok; ok = clock.Sleep(ctx, replica.ConfirmEvery) {
		switch role, _ := p.role(); role.Leader.ID {
		case 0: // No leader is known.
			continue
		case role.Self:
			at, err = p.o.Runner.Check(ctx)
		default:
			err = p.Call(ctx, role.Leader, cutMethod, nil, &at)
		}
		isLeaderLost := errors.Is(err, log.ErrNotLeader) || errors.Is(err, log.ErrUndecided) || errors.Is(err, peers.ErrUnreachable)
		if ctx.Err() == nil && !isLeaderLost {
			return at, err
		}
	}
	return at, errs.New(errs.Unavailable, "the check needs a leader, and none has answered").WithHint("%s", hint)
}

// GatherDigests asks all members at once.
func (p *Set) GatherDigests(ctx context.Context, at log.Position, members []log.Member) []MemberDigests {
	role, _ := p.role()
	results := make([]MemberDigests, len(members))
	var asking sync.WaitGroup
	for i, m := range members {
		r := &results[i]
		r.ID = m.ID
		switch {
		case m.ID == role.Self:
			asking.Go(func() { r.Relations, r.Err = p.checkedAt(ctx, at) })
		default:
			asking.Go(func() { r.Err = p.Call(ctx, m, digestsMethod, at, &r.Relations) })
		}
	}
	asking.Wait()
	return results
}

// MemberDigests is one member's answer to a check.
type MemberDigests struct {
	ID        uint64
	Shard     log.Shard
	Relations []maintain.Checked
	Err       error
}

// CompareDigests compares every relation between all members.
func CompareDigests(at log.Position, results []MemberDigests) httpapi.ClusterCheck {
	return CompareShards(at, results, func(delta.RelationID) bool { return false })
}

// CompareShards compares a relation for which sharded is true only between the replicas of each shard.
func CompareShards(at log.Position, results []MemberDigests, sharded func(delta.RelationID) bool) httpapi.ClusterCheck {
	shards := map[uint64]log.Shard{}
	c := httpapi.ClusterCheck{Position: at.String(), Compared: []uint64{}, Skipped: []httpapi.SkippedMember{}, Differences: []httpapi.ClusterDifference{}}
	relations := map[delta.RelationID]map[uint64]maintain.Checked{} // by member
	for _, r := range results {
		if r.Err != nil {
			c.Skipped = append(c.Skipped, httpapi.SkippedMember{ID: r.ID, Reason: r.Err.Error()})
			continue
		}
		c.Compared, shards[r.ID] = append(c.Compared, r.ID), r.Shard
		for _, rel := range r.Relations {
			if relations[rel.ID] == nil {
				relations[rel.ID] = map[uint64]maintain.Checked{}
			}
			relations[rel.ID][r.ID] = rel
		}
	}
	for _, id := range slices.Sorted(maps.Keys(relations)) {
		var d httpapi.ClusterDifference
		states, differs := map[log.Shard]maintain.Checked{}, false
		for _, member := range c.Compared {
			rel, present := relations[id][member]
			if present {
				d.Relation = rel.Name
			}
			d.Members = append(d.Members, httpapi.MemberDigest{ID: member, Rows: rel.Rows, Hash: rel.Hash, Faults: rel.Faults, Stopped: rel.Stopped})
			if rel.Stopped != "" {
				rel.Stopped = "stopped" // the reasons may have sizes in them
			}
			var shard log.Shard
			if sharded(id) {
				shard = shards[member]
			}
			other, seen := states[shard]
			differs = differs || seen && other != rel
			states[shard] = rel
		}
		if differs {
			c.Differences = append(c.Differences, d)
		}
	}
	c.Relations, c.Equal = len(relations), len(c.Skipped) == 0 && len(c.Differences) == 0
	return c
}
