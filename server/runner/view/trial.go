package view

import (
	"context"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/server/runner/viewstore"
	"github.com/miracledb/miracledb/views/version"
)

// A view's new query is normally computed by a backfill before its definition commits, so an error leaves the old query in place. Some
// views can be computed only after that commit (see MustComputeInStep). A trial is a dry run of such a query before the commit, which finds
// the error while the statement can still fail.

// NeedsTrial reports whether a view that will be computed in the step of its definition should first be computed as a trial, before it
// replaces old. If the view exceeded a limit in that step, it would be too late to keep the old query. old may be nil.
func (b *Backfill) NeedsTrial(old *Task) bool {
	if old == nil || b.view.program.Stateless {
		return false
	}
	was := old.Latest()
	return was.Program != nil && was.Rel.Query != b.Rel.Query
}

// Try computes the view at a version in the caller's goroutine, in place of Begin. It discards the result and the failing rows, and returns
// an error that would stop the view.
func (b *Backfill) Try(ctx context.Context, at *version.Version) error {
	v := b.view
	v.role, v.account.Spared = verifying, true
	defer v.release()
	v.program.StartAt(nil, func(id delta.RelationID) map[int]int64 { return at.View(id).Exported })
	return v.compute(ctx, viewstore.ReadingOf(at), func(delta.Delta) error { return nil })
}
