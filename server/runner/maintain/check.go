package maintain

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/inspect"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// This file lets an operator compare the relations of a cluster's members. Check has the leader append a marker to the log, and every
// member keeps its version (its snapshot of the database) at the marker's Position. DigestsAt then summarizes the kept version on one
// member, so that the caller can compare the summaries of all members.

// A member keeps the snapshots of the last maxChecks consistency checks, each for the duration checkRetention. Both are bounded because
// an open snapshot prevents compaction from removing files.
const (
	checkRetention = time.Minute
	maxChecks      = 8
)

// check has the snapshot of the database at a marker that Views.Check has appended to the log, and the time until which it is kept.
type check struct {
	held  versionRef
	until time.Time
}

// Checked is the summary of one relation that the members of a cluster compare.
type Checked struct {
	ID   delta.RelationID `json:"id"`
	Name string           `json:"name"`
	inspect.Digest
	// Faults counts the rows on which a view fails.
	Faults int64 `json:"faults,omitempty"`
	// Stopped is the reason why this member no longer maintains the view. A stopped view has no digest.
	Stopped string `json:"stopped,omitempty"`
}

// Check appends a marker to the log, and returns its Position. Every member keeps its snapshot of the database at that Position, for
// DigestsAt. Check fails with log.ErrNotLeader on a follower.
func (r *Views) Check(ctx context.Context) (log.Position, error) {
	ticket, err := r.o.submitCut(ctx, r.o.term.Load(), tick.Orders{Check: true})
	if err != nil {
		return log.Position{}, err
	}
	return ticket.Position, ticket.Wait(ctx)
}

// DigestsAt waits until the Position that Check returned is applied, and summarizes all relations as of that Position. It fails with
// errs.NotFound if this member no longer has the snapshot, as after checkRetention or a restart.
func (r *Views) DigestsAt(ctx context.Context, at log.Position) (list []Checked, err error) {
	reached, err := r.o.Versions.AcquireFor(ctx, views.Need{At: at})
	if err != nil {
		return nil, err
	}
	release(reached)
	var kept versionRef
	err = r.runInSource(ctx, func(context.Context) error {
		i := slices.IndexFunc(r.source.checks, func(c check) bool { return c.held.Value.At == at })
		if i < 0 {
			return errs.New(errs.NotFound, "this member has not kept its relations at position %v", at).WithHint("Run the check again.")
		}
		kept = r.source.checks[i].held.Retain()
		return nil
	})
	if err != nil {
		return nil, err
	}
	defer release(kept)
	if err := r.waitUnlessStalled(ctx, kept.AwaitAll); err != nil {
		return nil, err
	}
	return digestRelations(ctx, kept.Value)
}

func digestRelations(ctx context.Context, v *version.Version) (list []Checked, err error) {
	digests, err := inspect.Digests(ctx, v)
	if err != nil {
		return nil, err
	}
	for _, rel := range v.Catalog.Relations() {
		// running is false for a relation that has no digest. Such a relation is listed only if it is a stopped view.
		d, running := digests[rel.ID]
		c := Checked{ID: rel.ID, Name: fmt.Sprintf("%s %s.%s", rel.Kind, rel.Schema, rel.Name), Digest: d}
		switch stopped := v.View(rel.ID).Broken; {
		case stopped != nil:
			c.Stopped = stopped.Error()
		case !running:
			continue
		case rel.Kind == catalog.MaterializedView:
			if c.Faults, err = v.View(rel.ID).Rows().Count(version.FaultsOf(rel.ID)); err != nil {
				return nil, err
			}
		}
		list = append(list, c)
	}
	return list, nil
}

// endChecks releases the snapshots of consistency checks whose time is up. It then releases the oldest ones until their number is no
// greater than the parameter most.
func (c *source) endChecks(most int) {
	for len(c.checks) > most || len(c.checks) > 0 && time.Now().After(c.checks[0].until) {
		release(c.checks[0].held)
		c.checks = slices.Delete(c.checks, 0, 1)
	}
}

// Inspect checks a relation for damage: see inspect.Relation.
func (r *Views) Inspect(ctx context.Context, at *version.Version, rel *catalog.Relation) ([]version.Finding, error) {
	return inspect.Relation(ctx, at, rel)
}

// Verify compares a view with its query: see view.Env.Verify.
func (r *Views) Verify(ctx context.Context, at *version.Version, rel *catalog.Relation) (missing, extra int64, err error) {
	return r.o.Verify(ctx, at, rel)
}
