package raftmember

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/node/peerset"
	"github.com/miracledb/miracledb/server/runner/maintain"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// A view can stop on one member alone, as for a lack of memory. The members then repair it in three steps:
//
//  1. The member asks the others whether the view runs there, at a Position at which it has stopped here. If so, the member should not lead.
//  2. If the view "has a past", which is state that computing it again would not restore, that counts as damage. The member then replaces
//     its data by a copy (a clone) from one of those others.
//  3. If such a view was replaced before that, it may have other rows here. The member then runs a check of the cluster, and every check
//     tells the members whose views differ from the majority's to take a clone.

const (
	stoppedViewsMethod = "node.StoppedViews"
	differsMethod      = "node.Differs"
	// compareViewsEvery is how often a member with a stopped view asks the others.
	compareViewsEvery = time.Second
)

// viewDefect says how a member's views are worse than those of some others.
type viewDefect struct {
	Reason string `json:"reason"`
	// Sources are the members from which a clone repairs it. Without any, the view is computed again instead.
	Sources []log.Member `json:"sources"`
}

// viewRepair is what a member knows of the defects of its views.
type viewRepair struct {
	// stopped and differing are nil without such a defect.
	stopped, differing atomic.Pointer[viewDefect]
	// hasStopped is set when a view stops, and mayDiffer when that view has a past.
	hasStopped, mayDiffer atomic.Bool
	// hasCompared is set once the member, after its start, has asked the others or has had no reason to.
	hasCompared atomic.Bool
}

// noteStopped is mode.Parts.ViewStopped.
func (r *raftMember) noteStopped(hasPast bool) {
	if hasPast {
		r.repair.mayDiffer.Store(true)
	}
	r.repair.hasStopped.Store(true)
}

// findLack returns why the member should not lead, or "". A member that starts with a stopped view should leave elections to the others until it has
// asked them, because it may show fewer final rows than they have shown.
func (v *viewRepair) findLack() string {
	if d := v.stopped.Load(); d != nil {
		return d.Reason
	}
	if v.mayDiffer.Load() && !v.hasCompared.Load() {
		return "it has started with a stopped materialized view"
	}
	return ""
}

// findDamage returns the defect that needs a clone, or nil.
func (v *viewRepair) findDamage() *viewDefect {
	for _, d := range []*viewDefect{v.differing.Load(), v.stopped.Load()} {
		if d != nil && len(d.Sources) > 0 {
			return d
		}
	}
	return nil
}

// serveViewRepairs answers the other members. The runner is open.
func (r *raftMember) serveViewRepairs() {
	r.set.Peers.Handle(stoppedViewsMethod, func(ctx context.Context, request []byte) ([]byte, error) {
		var at log.Position
		if err := json.Unmarshal(request, &at); err != nil {
			return nil, errs.New(errs.Invalid, "invalid position: %w", err)
		}
		return peerset.AnswerOf(r.findStopped(ctx, at))
	})
	r.set.Peers.Handle(differsMethod, func(_ context.Context, request []byte) ([]byte, error) {
		d := &viewDefect{}
		if err := json.Unmarshal(request, d); err != nil {
			return nil, errs.New(errs.Invalid, "invalid defect: %w", err)
		}
		r.repair.differing.Store(d)
		return peerset.AnswerOf(nil, nil)
	})
}

// stoppedAt lists the views that have stopped at a Position, and those that run, with the versions of their definitions.
type stoppedAt struct {
	At      log.Position                `json:"at"`
	Stopped map[delta.RelationID]uint64 `json:"stopped"`
	Running map[delta.RelationID]uint64 `json:"running"`
	// withPast are the stopped views with version.State.HasPast.
	withPast []delta.RelationID
}

// findStopped describes the views once all have reached a Position.
func (r *raftMember) findStopped(ctx context.Context, at log.Position) (stoppedAt, error) {
	held, err := r.Versions.Acquire(ctx, at)
	if err != nil {
		return stoppedAt{}, err
	}
	found := stoppedAt{At: held.Value.At, Stopped: map[delta.RelationID]uint64{}, Running: map[delta.RelationID]uint64{}}
	for _, rel := range held.Value.Catalog.Relations() {
		switch {
		case rel.Kind != catalog.MaterializedView:
		case held.Value.View(rel.ID).IsStopped():
			found.Stopped[rel.ID] = rel.Version
			if held.Value.View(rel.ID).HasPast {
				found.withPast = append(found.withPast, rel.ID)
			}
		default:
			found.Running[rel.ID] = rel.Version
		}
	}
	return found, held.Release()
}

// watchViews takes the steps above until ctx ends.
func (r *raftMember) watchViews(ctx context.Context) error {
	pauses := clock.Backoff{First: compareViewsEvery, Longest: longestReplacementPause}
	isBroken := func(s version.Status) bool { return s.Broken != nil && !errors.Is(s.Broken, version.ErrInexact) }
	var nextCheck time.Time
	for isWatching := false; clock.Sleep(ctx, compareViewsEvery); {
		isWatching = r.repair.hasStopped.Swap(false) || isWatching
		if !isWatching {
			r.repair.hasCompared.Store(true)
			continue
		}
		own, err := r.findStopped(ctx, r.broker.End())
		if err != nil {
			continue
		}
		r.repair.stopped.Store(r.compareStopped(ctx, own))
		r.repair.hasCompared.Store(true)
		isWatching = len(own.Stopped) > 0 || time.Now().Before(nextCheck) || slices.ContainsFunc(r.Runner.Status(), isBroken)
		if isWatching || !r.repair.mayDiffer.Swap(false) {
			continue
		}
		if c, err := (raftOperator{r}).Check(ctx); err != nil || len(c.Skipped) > 0 {
			isWatching = true
			r.repair.mayDiffer.Store(true)
			nextCheck = time.Now().Add(pauses.Next()) // A check reads all data.
		}
	}
	return nil
}

// compareStopped returns a defect if another member runs a view that has stopped here, and has stopped none that runs here.
func (r *raftMember) compareStopped(ctx context.Context, own stoppedAt) (defect *viewDefect) {
	status, snap := r.raftStatus(), r.Catalog.Current()
	for _, m := range status.Members {
		if len(own.Stopped) == 0 || m.ID == status.Self || !m.Reachable {
			continue
		}
		var other stoppedAt
		asking, cancel := context.WithTimeout(ctx, peerset.ReachCutWithin)
		err := r.set.Call(asking, m.Member, stoppedViewsMethod, own.At, &other)
		cancel()
		lacking := own.findRunningIn(other, snap)
		if err != nil || len(lacking) == 0 || len(other.findRunningIn(own, snap)) > 0 {
			continue
		}
		if defect == nil {
			defect = &viewDefect{Reason: fmt.Sprintf("materialized view %q has stopped, and runs on member %d", lacking[0].Name, m.ID)}
		}
		if slices.ContainsFunc(lacking, func(rel *catalog.Relation) bool { return slices.Contains(own.withPast, rel.ID) }) {
			defect.Sources = append(defect.Sources, m.Member)
		}
	}
	return defect
}

// findRunningIn returns the stopped views that run on another member, under their present definitions.
func (s stoppedAt) findRunningIn(other stoppedAt, snap *catalog.Snapshot) (list []*catalog.Relation) {
	for _, id := range slices.Sorted(maps.Keys(s.Stopped)) {
		if rel, ok := snap.ByID(id); ok && s.Stopped[id] == rel.Version && other.Running[id] == rel.Version {
			list = append(list, rel)
		}
	}
	return list
}

// reportDiffering tells each member whose running views differ from those of a majority. results are in the order of members.
func (r *raftMember) reportDiffering(ctx context.Context, members []log.Member, results []peerset.MemberDigests) {
	self := r.raftStatus().Self
	for i, defect := range findDiffering(r.Catalog.Current(), members, results) {
		if members[i].ID == self {
			r.repair.differing.Store(defect)
		} else if err := r.set.Call(ctx, members[i], differsMethod, defect, new(any)); err != nil {
			r.Logger.Warn("a member whose view differs could not be told", "member", members[i].ID, "error", err)
		}
	}
}

// findDiffering returns the defects by the indexes of their members. A member that also differs in a table or a stream may have the only
// copy of some rows, so it is left to the operator.
func findDiffering(snap *catalog.Snapshot, members []log.Member, results []peerset.MemberDigests) map[int]*viewDefect {
	majority, agreed := findMajority(members, results)
	defects := map[int]*viewDefect{}
	for i, result := range results {
		for k := 0; k < len(agreed) && result.Err == nil && len(result.Relations) == len(agreed); k++ {
			own := result.Relations[k]
			if own == agreed[k] || own.Stopped != "" {
				continue
			}
			if rel, ok := snap.ByID(own.ID); !ok || rel.Kind != catalog.MaterializedView || agreed[k].Stopped != "" {
				delete(defects, i)
				break
			}
			defects[i] = &viewDefect{Reason: own.Name + " differs from that of the majority", Sources: majority}
		}
	}
	return defects
}

// findMajority returns more than half of the members and the relations on which they agree, or nothing.
func findMajority(members []log.Member, results []peerset.MemberDigests) ([]log.Member, []maintain.Checked) {
	for _, candidate := range results {
		var agreeing []log.Member
		for i, other := range results {
			if peerset.CompareDigests(log.Position{}, []peerset.MemberDigests{candidate, other}).Equal {
				agreeing = append(agreeing, members[i])
			}
		}
		if 2*len(agreeing) > len(members) {
			return agreeing, candidate.Relations
		}
	}
	return nil, nil
}
