package follow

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

// A member keeps the versions of the last maxChecks checks, each for checkKept. They hold files that compaction would remove.
const (
	checkKept = time.Minute
	maxChecks = 8
)

// check is the version at a cut that Check has appended.
type check struct {
	held  *views.Held[*version.Version]
	until time.Time
}

// Checked is what members compare of one relation.
type Checked struct {
	ID   delta.RelationID `json:"id"`
	Name string           `json:"name"`
	Digest
	// Faults counts the rows on which a view fails.
	Faults int64 `json:"faults,omitempty"`
	// Stopped is why a view does not follow on this member. It then has no digest.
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

// DigestsAt waits for a cut of Check, and reads all relations as they were there. Errors: NotFound after a minute or a restart.
func (r *Views) DigestsAt(ctx context.Context, at log.Position) (list []Checked, err error) {
	held, err := r.o.Versions.Acquire(ctx, at)
	if err != nil {
		return nil, err
	}
	err = errors.Join(held.Release(), r.between(ctx, func(context.Context) error {
		i := slices.IndexFunc(r.follower.checks, func(c check) bool { return c.held.Value.At == at })
		if i < 0 {
			return errs.New(errs.NotFound, "this member has not kept its relations at position %v", at).WithHint("Run the check again.")
		}
		held = r.follower.checks[i].held.Retain()
		return nil
	}))
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, held.Release()) }()
	return checked(ctx, held.Value)
}

func checked(ctx context.Context, v *version.Version) (list []Checked, err error) {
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

// keepForCheck holds the version that was just published.
func (f *follower) keepForCheck() error {
	held, err := f.o.Versions.Acquire(canceled, f.pos)
	if err == nil {
		f.checks = append(f.checks, check{held, time.Now().Add(checkKept)})
		f.endChecks(maxChecks)
	}
	return err
}

// endChecks releases the versions that are too old, and all but the newest most.
func (f *follower) endChecks(most int) {
	for len(f.checks) > most || len(f.checks) > 0 && time.Now().After(f.checks[0].until) {
		_ = f.checks[0].held.Release() // it only closes snapshots
		f.checks = slices.Delete(f.checks, 0, 1)
	}
}
