package node

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	doorhttp "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/peers"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/raft"
	"github.com/miracledb/miracledb/server/runner/follow"
)

const (
	cutMethod     = "check.Cut"
	digestsMethod = "check.Digests"
	// reachCutWithin is how long a member may take to reach the check's position. Reading its rows then takes as long as it needs.
	reachCutWithin = time.Minute
)

// serveChecks answers the member that runs a check. The runner is open.
func (o operator) serveChecks() {
	o.n.peers.Handle(cutMethod, func(ctx context.Context, _ []byte) ([]byte, error) { return answerOf(o.n.Runner.Check(ctx)) })
	o.n.peers.Handle(digestsMethod, func(ctx context.Context, request []byte) ([]byte, error) {
		var at log.Position
		if err := json.Unmarshal(request, &at); err != nil {
			return nil, errs.New(errs.Invalid, "invalid position: %w", err)
		}
		return answerOf(o.digests(ctx, at))
	})
}

func answerOf(value any, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	return json.Marshal(value)
}

func (o operator) call(ctx context.Context, m raft.MemberStatus, method string, request, answer any) error {
	body, err := json.Marshal(request)
	if err == nil {
		body, err = o.n.peers.Call(ctx, m.Addresses.Cluster, method, body)
	}
	if err != nil {
		return err
	}
	return json.Unmarshal(body, answer)
}

func (o operator) digests(ctx context.Context, at log.Position) ([]follow.Checked, error) {
	waiting, cancel := context.WithTimeout(ctx, reachCutWithin)
	defer cancel()
	if _, err := o.n.visible(waiting, at); err != nil {
		return nil, errs.New(errs.Unavailable, "it has not reached position %v: %w", at, err)
	}
	return o.n.Runner.DigestsAt(ctx, at)
}

// cut has the leader append the position of a check. It waits for a leader as a statement does.
func (o operator) cut(parent context.Context) (at log.Position, err error) {
	ctx, cancel := context.WithTimeout(parent, confirmWithin)
	defer cancel()
	for ok := true; ok; ok = clock.Sleep(ctx, confirmEvery) {
		s, err := o.raft.Status(ctx)
		switch i := slices.IndexFunc(s.Members, func(m raft.MemberStatus) bool { return m.ID == s.Leader }); {
		case err != nil:
		case i < 0:
			continue
		case s.Leader == s.Self:
			at, err = o.n.Runner.Check(ctx)
		default:
			err = o.call(ctx, s.Members[i], cutMethod, nil, &at)
		}
		if ctx.Err() == nil && !errors.Is(err, log.ErrNotLeader) && !errors.Is(err, log.ErrUndecided) && !errors.Is(err, peers.ErrUnreachable) {
			return at, err
		}
	}
	return at, errs.New(errs.Unavailable, "the check needs a leader, and none has answered").WithHint(raft.MajorityHint)
}

// Check: see doorhttp.Cluster.
func (o operator) Check(ctx context.Context) (c doorhttp.ClusterCheck, err error) {
	at, err := o.cut(ctx)
	if err != nil {
		return c, err
	}
	s, err := o.raft.Status(ctx)
	if err != nil {
		return c, err
	}
	results := make([]memberDigests, len(s.Members))
	var asking sync.WaitGroup
	for i, m := range s.Members {
		r := &results[i]
		switch r.id = m.ID; {
		case m.ID == s.Self:
			asking.Go(func() { r.relations, r.err = o.digests(ctx, at) })
		default:
			asking.Go(func() { r.err = o.call(ctx, m, digestsMethod, at, &r.relations) })
		}
	}
	asking.Wait()
	return compareDigests(at, results), ctx.Err()
}

// memberDigests is one member's answer to a check.
type memberDigests struct {
	id        uint64
	relations []follow.Checked
	err       error
}

func compareDigests(at log.Position, results []memberDigests) doorhttp.ClusterCheck {
	c := doorhttp.ClusterCheck{Position: at.String(), Compared: []uint64{}, Skipped: []doorhttp.SkippedMember{}, Differences: []doorhttp.ClusterDifference{}}
	relations := map[delta.RelationID]map[uint64]follow.Checked{} // by member
	for _, r := range results {
		if r.err != nil {
			c.Skipped = append(c.Skipped, doorhttp.SkippedMember{ID: r.id, Reason: r.err.Error()})
			continue
		}
		c.Compared = append(c.Compared, r.id)
		for _, rel := range r.relations {
			if relations[rel.ID] == nil {
				relations[rel.ID] = map[uint64]follow.Checked{}
			}
			relations[rel.ID][r.id] = rel
		}
	}
	for _, id := range slices.Sorted(maps.Keys(relations)) {
		var d doorhttp.ClusterDifference
		states := map[follow.Checked]bool{}
		for _, member := range c.Compared {
			rel, present := relations[id][member]
			if present {
				d.Relation = rel.Name
			}
			d.Members = append(d.Members, doorhttp.MemberDigest{ID: member, Rows: rel.Rows, Hash: rel.Hash, Faults: rel.Faults, Stopped: rel.Stopped})
			if rel.Stopped != "" {
				rel.Stopped = "stopped" // the reasons may have sizes in them
			}
			states[rel] = true
		}
		if len(states) > 1 {
			c.Differences = append(c.Differences, d)
		}
	}
	c.Relations, c.Equal = len(relations), len(c.Skipped) == 0 && len(c.Differences) == 0
	return c
}
