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

// NeedsTrial reports whether the new query should get a dry run (Try) before its definition commits. It applies to a view that cannot be
// backfilled, and so is computed only after the commit. If the view exceeded a limit then, it would be too late to keep the old query.
// old is the task of the view that is being replaced, or nil.
func (b *Backfill) NeedsTrial(old *Task) bool {
	if old == nil || b.view.program.Stateless || b.readsRedefined {
		return false
	}
	was := old.Latest()
	return was.Program != nil && was.Rel.Query != b.Rel.Query
}

// Try is a dry run that is called instead of Begin. It computes the view from the given snapshot, in the caller's goroutine, and discards
// the result and the rows on which the query fails. It returns any error that would stop the view.
func (b *Backfill) Try(ctx context.Context, at *version.Version) error {
	v := b.view
	v.role, v.account.Spared = verifying, true
	defer v.release()
	v.program.StartAt(nil, func(id delta.RelationID) map[int]int64 { return at.View(id).Exported })
	return v.compute(ctx, viewstore.ReadingOf(at), func(delta.Delta) error { return nil })
}
