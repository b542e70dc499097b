package session

import (
	"context"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/sql/schemachange"
	"github.com/miracledb/miracledb/views/catalog"
)

// refresh implements REFRESH MATERIALIZED VIEW. Views are maintained continuously, so it only waits until the view reflects every write
// acknowledged so far.
//
// The stored rows never include uncommitted changes. If the transaction has changed an input of the view, its later statements therefore run
// the view's query instead of reading the stored rows. Where that query would give other rows than the view (canRunViewQuery), the client gets
// a warning instead.
func (s *Session) refresh(ctx context.Context, view *catalog.Relation) error {
	behind := s.appendStaleViews(view, nil)
	if i := slices.IndexFunc(behind, func(v *catalog.Relation) bool { return !s.canRunViewQuery(v) }); i >= 0 {
		s.warn(codes.Warning, "materialized view %q shows this transaction's changes only after the commit, because running the query of %q here would give other rows",
			view.Name, behind[i].Name)
		behind = nil
	}
	for _, v := range behind {
		if !slices.Contains(s.refreshed, v.ID) {
			// The planner replaces each view in s.refreshed by its query.
			s.refreshed = append(s.refreshed, v.ID)
		}
	}
	// If the log is an external Kafka cluster, this node must first read the records that the cluster has acknowledged.
	if err := s.db.o.Sequencer.CatchUp(ctx); err != nil {
		return err
	}
	s.reader.AdvanceReadPosition(s.db.o.Log.End())
	return s.reader.AwaitViews(ctx, view)
}

// appendStaleViews appends to list the materialized views whose inputs the transaction has changed, directly or through other materialized
// views. It considers view and all materialized views that view reads.
func (s *Session) appendStaleViews(view *catalog.Relation, list []*catalog.Relation) []*catalog.Relation {
	if s.tx == nil || slices.Contains(list, view) {
		return list
	}
	behind := false
	for _, id := range view.DependsOn { // DependsOn already includes the relations that are read through plain views.
		if in, ok := s.snapshot().ByID(id); ok && in.Kind == catalog.MaterializedView {
			list = s.appendStaleViews(in, list)
			behind = behind || slices.Contains(list, in)
		}
		behind = behind || s.tx.Changed(id)
	}
	if behind {
		list = append(list, view)
	}
	return list
}

// canRunViewQuery reports whether the query of a materialized view gives the view's rows when this session runs it.
func (s *Session) canRunViewQuery(view *catalog.Relation) bool {
	snap := s.snapshot()
	// A view may keep rows that its current inputs no longer produce. It may also lack rows, because they have expired or the query fails on them.
	keepsOldRows := view.DefinedByPast() || snap.FindExpiringInput(view) != nil
	omitsRows := view.SkipsFaults() || view.Expires()
	if keepsOldRows || omitsRows {
		return false
	}
	return schemachange.RunsIn(view, snap, s.parsedSettings().Settings)
}

// notifyOfStaleViews sends a notice if a query reads a materialized view that lacks the transaction's uncommitted changes. It sends at most one
// notice in a transaction.
func (s *Session) notifyOfStaleViews(p *prepared) {
	if s.tx == nil || s.notifiedOfStaleViews || s.tx.Count() == 0 {
		return
	}
	for _, v := range p.footprint().relations {
		if v.Kind == catalog.MaterializedView && len(s.appendStaleViews(v, nil)) > 0 {
			s.notifiedOfStaleViews = true
			s.notice(codes.SuccessfulCompletion, "materialized view %q does not show this transaction's changes until COMMIT or REFRESH MATERIALIZED VIEW", v.Name)
			return
		}
	}
}
