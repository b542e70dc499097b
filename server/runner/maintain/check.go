package maintain

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// A member keeps the versions of the last maxChecks checks, each for the time checkKept. Both are bounded because a
// kept version prevents compaction from removing files.
const (
	checkKept = time.Minute
	maxChecks = 8
)

// check is the version at a cut that Check has appended, and the time until which it is kept.
type check struct {
	held  *views.Held[*version.Version]
	until time.Time
}

// Checked is the summary of one relation that the members of a cluster compare.
type Checked struct {
	ID   delta.RelationID `json:"id"`
	Name string           `json:"name"`
	Digest
	// Faults counts the rows on which a view fails.
	Faults int64 `json:"faults,omitempty"`
	// Stopped is the reason why this member no longer maintains the view. A stopped view has no digest.
	Stopped string `json:"stopped,omitempty"`
}

// Check appends a shared cut, whose version every member keeps for DigestsAt. Errors: log.ErrNotLeader.
func (r *Views) Check(ctx context.Context) (log.Position, error) {
	ticket, err := r.o.submit(ctx, r.o.term.Load(), tick.Orders{Check: true})
	if err != nil {
		return log.Position{}, err
	}
	return ticket.Position, ticket.Wait(ctx)
}

// DigestsAt waits until the cut that Check returned is applied, and summarizes all relations as of that cut. Errors:
// NotFound after a minute or a restart.
func (r *Views) DigestsAt(ctx context.Context, at log.Position) (list []Checked, err error) {
	held, err := r.o.Versions.Acquire(ctx, at)
	if err != nil {
		return nil, err
	}
	err = errors.Join(held.Release(), r.doUnlessStalled(ctx, func(context.Context) error {
		i := slices.IndexFunc(r.maintainer.checks, func(c check) bool { return c.held.Value.At == at })
		if i < 0 {
			return errs.New(errs.NotFound, "this member has not kept its relations at position %v", at).WithHint("Run the check again.")
		}
		held = r.maintainer.checks[i].held.Retain()
		return nil
	}))
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, held.Release()) }()
	return digestRelations(ctx, held.Value)
}

func digestRelations(ctx context.Context, v *version.Version) (list []Checked, err error) {
	digests, err := Digests(ctx, v)
	if err != nil {
		return nil, err
	}
	for _, rel := range v.Catalog.Relations() {
		d, running := digests[rel.ID]
		c := Checked{ID: rel.ID, Name: fmt.Sprintf("%s %s.%s", rel.Kind, rel.Schema, rel.Name), Digest: d}
		switch stopped := v.Broken[rel.ID]; {
		case stopped != nil:
			c.Stopped = stopped.Error()
		case !running:
			continue
		case rel.Kind == catalog.MaterializedView:
			if c.Faults, err = v.Views.Count(version.FaultsOf(rel.ID)); err != nil {
				return nil, err
			}
		}
		list = append(list, c)
	}
	return list, nil
}

// keepForCheck keeps the version that was just published, for DigestsAt.
func (mt *maintainer) keepForCheck() error {
	held, err := mt.o.Versions.Acquire(canceled, mt.pos)
	if err == nil {
		mt.checks = append(mt.checks, check{held, time.Now().Add(checkKept)})
		mt.endChecks(maxChecks)
	}
	return err
}

// endChecks releases the kept versions whose time is up, and then the oldest versions until no more than most remain.
func (mt *maintainer) endChecks(most int) {
	for len(mt.checks) > most || len(mt.checks) > 0 && time.Now().After(mt.checks[0].until) {
		_ = mt.checks[0].held.Release() // releasing only closes snapshots
		mt.checks = slices.Delete(mt.checks, 0, 1)
	}
}
