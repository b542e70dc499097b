package schemachange

import (
	"context"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// equalOnMembers refuses to declare a relation over a compacted topic in a cluster. Each member compacts at its own time, so they would
// read different records. A table is exempt, because only the last record of a key counts for it, unless it has a UNIQUE or FOREIGN KEY
// constraint: whether those accept a record depends on the earlier ones.
func (s *Changer) equalOnMembers(rel *catalog.Relation, t log.Topic) error {
	judged := len(rel.ForeignKeys) > 0 || slices.ContainsFunc(rel.Indexes, func(x catalog.Index) bool { return x.Unique })
	if !s.db.o.Circuits.Replicated() || rel.Kind == catalog.Table && !judged {
		return nil
	}
	_, compacts := t.Cleanup()
	for i := range t.Partitions {
		if b, err := s.db.o.Log.Bounds(log.Partition{Topic: t.ID, Index: i}); err == nil && b.Start < b.End && (compacts || b.Start < b.Clean) {
			return errs.SQL(codes.FeatureNotSupported, "cannot declare %q over compacted topic %q in a cluster", rel.Name, t.Name).
				WithDetail("Each member compacts the topic at its own time, so they would have different rows.").
				WithHint("Declare a table with a primary key only, and add UNIQUE and FOREIGN KEY constraints afterwards.")
		}
	}
	return nil
}

// replicable refuses a materialized view that the members of a cluster would compute differently.
func (d *definer) replicable(view *catalog.Relation) error {
	if !d.s.db.o.Circuits.Replicated() {
		return nil
	}
	p, err := CompileView(view, d.s.snapshot(), neverRun)
	if err != nil {
		return err
	}
	return p.Replicable()
}

// Unreplicable returns the materialized views of a single node that would stop in a cluster, each with the reason.
func Unreplicable(snap *catalog.Snapshot) map[*catalog.Relation]error {
	reasons := map[*catalog.Relation]error{}
	for _, rel := range snap.Relations() {
		if rel.Kind != catalog.MaterializedView {
			continue
		}
		if p, err := CompileView(rel, snap, neverRun); err == nil && p.Replicable() != nil { // a view that does not compile has stopped already
			reasons[rel] = p.Replicable()
		}
	}
	return reasons
}

// restartEverywhere makes the replacement of a view that has stopped on the leader a new computation on all members, even with the same query.
// Those on which it still runs would otherwise keep other rows.
func (s *Changer) restartEverywhere(ctx context.Context, old, rel *catalog.Relation) error {
	if !s.db.o.Circuits.Replicated() {
		return nil
	}
	held, err := s.db.o.Versions.AcquireFor(ctx, views.Need{Views: version.IDs(old)})
	if err != nil {
		return err
	}
	if held.Value.View(old.ID).IsStopped() {
		raiseGeneration(rel, old)
	}
	return held.Release()
}
