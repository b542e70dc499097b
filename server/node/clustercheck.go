package node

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
	"github.com/miracledb/miracledb/log/raft"
	"github.com/miracledb/miracledb/server/runner/maintain"
)

const (
	cutMethod     = "check.Cut"
	digestsMethod = "check.Digests"
	// reachCutWithin is how long a member may take to reach the check's position. Reading its rows then takes as long as it needs.
	reachCutWithin = time.Minute
)

// serveChecks answers the member that runs a check. The runner is open.
func (p *peerSet) serveChecks() {
	p.peers.Handle(cutMethod, func(ctx context.Context, _ []byte) ([]byte, error) { return answerOf(p.Runner.Check(ctx)) })
	p.peers.Handle(digestsMethod, func(ctx context.Context, request []byte) ([]byte, error) {
		var at log.Position
		if err := json.Unmarshal(request, &at); err != nil {
			return nil, errs.New(errs.Invalid, "invalid position: %w", err)
		}
		return answerOf(p.checkedAt(ctx, at))
	})
}

func answerOf(value any, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	return json.Marshal(value)
}

func (p *peerSet) call(ctx context.Context, m log.Member, method string, request, answer any) error {
	body, err := json.Marshal(request)
	if err == nil {
		body, err = p.peers.Call(ctx, m.Addresses.Cluster, method, body)
	}
	if err != nil {
		return err
	}
	return json.Unmarshal(body, answer)
}

func (p *peerSet) checkedAt(ctx context.Context, at log.Position) ([]maintain.Checked, error) {
	waiting, cancel := context.WithTimeout(ctx, reachCutWithin)
	defer cancel()
	if _, err := p.visible(waiting, at); err != nil {
		return nil, errs.New(errs.Unavailable, "it has not reached position %v: %w", at, err)
	}
	digests, err := p.Runner.DigestsAt(ctx, at)
	if err != nil {
		return nil, err
	}
	return digests, p.verify(ctx) // the records of topics are in no digest
}

// checkCut has the leader append the position of a check. It waits for a leader as a statement does.
func (p *peerSet) checkCut(parent context.Context, hint string) (at log.Position, err error) {
	ctx, cancel := context.WithTimeout(parent, confirmWithin)
	defer cancel()
	for ok := true; ok; ok = clock.Sleep(ctx, confirmEvery) {
		switch role, _ := p.role(); role.Leader.ID {
		case 0:
			continue
		case role.Self:
			at, err = p.Runner.Check(ctx)
		default:
			err = p.call(ctx, role.Leader, cutMethod, nil, &at)
		}
		if ctx.Err() == nil && !errors.Is(err, log.ErrNotLeader) && !errors.Is(err, log.ErrUndecided) && !errors.Is(err, peers.ErrUnreachable) {
			return at, err
		}
	}
	return at, errs.New(errs.Unavailable, "the check needs a leader, and none has answered").WithHint("%s", hint)
}

// Check: see httpapi.Cluster.
func (o raftOperator) Check(ctx context.Context) (c httpapi.ClusterCheck, err error) {
	at, err := o.checkCut(ctx, raft.MajorityHint)
	if err != nil {
		return c, err
	}
	// A leader that finds damage hands over at once, which may end this request's role. The answers that have arrived still tell the damage.
	members := o.replica.log.Members()
	results := o.gatherDigests(ctx, at, members)
	o.reportDiffering(ctx, members, results)
	for i := range results {
		if r := &results[i]; ctx.Err() != nil && r.err != nil && !errs.Is(r.err, errs.Corrupt) {
			r.err = errs.New(errs.Unavailable, "the check was interrupted by a stop or a change of leader, which follows when a leader finds damage: run the check again")
		}
	}
	return compareDigests(at, results), nil
}

// gatherDigests asks all members at once.
func (p *peerSet) gatherDigests(ctx context.Context, at log.Position, members []log.Member) []memberDigests {
	role, _ := p.role()
	results := make([]memberDigests, len(members))
	var asking sync.WaitGroup
	for i, m := range members {
		r := &results[i]
		r.id = m.ID
		switch {
		case m.ID == role.Self:
			asking.Go(func() { r.relations, r.err = p.checkedAt(ctx, at) })
		default:
			asking.Go(func() { r.err = p.call(ctx, m, digestsMethod, at, &r.relations) })
		}
	}
	asking.Wait()
	return results
}

// memberDigests is one member's answer to a check.
type memberDigests struct {
	id        uint64
	shard     log.Shard
	relations []maintain.Checked
	err       error
}

func compareDigests(at log.Position, results []memberDigests) httpapi.ClusterCheck {
	return compareShards(at, results, func(delta.RelationID) bool { return false })
}

// compareShards compares a relation for which sharded is true only between the replicas of each shard.
func compareShards(at log.Position, results []memberDigests, sharded func(delta.RelationID) bool) httpapi.ClusterCheck {
	shards := map[uint64]log.Shard{}
	c := httpapi.ClusterCheck{Position: at.String(), Compared: []uint64{}, Skipped: []httpapi.SkippedMember{}, Differences: []httpapi.ClusterDifference{}}
	relations := map[delta.RelationID]map[uint64]maintain.Checked{} // by member
	for _, r := range results {
		if r.err != nil {
			c.Skipped = append(c.Skipped, httpapi.SkippedMember{ID: r.id, Reason: r.err.Error()})
			continue
		}
		c.Compared, shards[r.id] = append(c.Compared, r.id), r.shard
		for _, rel := range r.relations {
			if relations[rel.ID] == nil {
				relations[rel.ID] = map[uint64]maintain.Checked{}
			}
			relations[rel.ID][r.id] = rel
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
			states[shard], differs = rel, differs || seen && other != rel
		}
		if differs {
			c.Differences = append(c.Differences, d)
		}
	}
	c.Relations, c.Equal = len(relations), len(c.Skipped) == 0 && len(c.Differences) == 0
	return c
}
