package schemachange

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/bind/ddl"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/version"
)

// This file has the one rule by which materialized views follow a definition. No statement knows what it means for a view. When it ends,
// bind.Migration compares each view that may depend on its records, before and after. An unchanged view keeps its circuit, whatever has become
// of its text. A changed one gets another Generation, so a replay does not depend on the comparison.
//
// The comparison cannot wait for the commit, because the next statement may read the view, or drop a table that it no longer reads.

// followed runs a statement, and then brings the views and publications in line with it. replaces says that it gives a view or a routine
// another text.
func (s *Changer) followed(ctx context.Context, replaces bool, statement func() error) error {
	before, earlier := s.snapshot(), len(s.records())
	if err := statement(); err != nil {
		return err
	}
	records := s.records()
	earlier = min(earlier, len(records)) // CREATE INDEX CONCURRENTLY commits.
	if err := s.followViews(ctx, before, records[:earlier], records[earlier:], replaces); err != nil {
		return err
	}
	return s.followPublications(ctx, before)
}

func (s *Changer) records() []*catalog.Record {
	if tx := s.session.Tx(); tx != nil {
		return tx.Records()
	}
	return nil
}

// followViews applies the rule to the records that a statement has added after some earlier ones. before is its catalog at its start.
func (s *Changer) followViews(ctx context.Context, before *catalog.Snapshot, earlier, added []*catalog.Record, replaces bool) (err error) {
	if len(added) == 0 {
		return nil
	}
	if before.Position() != s.snapshot().Position() { // What others have committed meanwhile is no part of the statement.
		if before, err = s.committedWith(earlier); err != nil {
			return err
		}
	}
	m, concerned := newMigration(before, s.snapshot(), added)
	var changed []*catalog.Relation
	for _, view := range concerned {
		verdict := bind.Changed
		if view.Kind == catalog.MaterializedView {
			if verdict, err = m.Judge(view.ID); err != nil {
				return s.cannotFollowChange(view, err)
			}
		}
		if verdict == bind.Changed {
			changed = append(changed, view)
		}
	}
	for _, view := range changed {
		d := &definer{s: s, ctx: ctx}
		view, _ = s.snapshot().ByID(view.ID) // It may read the successor of another view by now.
		switch {
		case view == nil:
		case view.Kind == catalog.View && replaces:
			err = d.renewInputs(view)
		case view.Kind == catalog.View:
		case !replaces:
			err = d.computeAgain(view)
		case !s.who().Owns(&view.Access):
			err = denied("must be owner of materialized view %s, whose rows this would change", view.Name)
		default:
			err = d.requery(view)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// committedWith returns the committed catalog with some of the transaction's records.
func (s *Changer) committedWith(records []*catalog.Record) (snap *catalog.Snapshot, err error) {
	snap = s.db.o.Catalog.Current().In(s.session.Database())
	for i := 0; i < len(records) && err == nil; i++ {
		snap, err = snap.With(records[i])
	}
	return snap, err
}

// newMigration returns the change that some records make, and the views that it may concern, each after those that it reads. It leaves out
// a view that the records themselves replace.
func newMigration(before, after *catalog.Snapshot, records []*catalog.Record) (m bind.Migration, concerned []*catalog.Relation) {
	m = bind.Migration{Before: before, After: after}
	replacesRoutine := false
	for _, r := range records {
		switch was, existed := before.ByID(r.ID); {
		case r.Dropped:
		case r.Type != nil:
			if _, existed := before.TypeByID(r.Type.OID()); existed {
				m.Types = append(m.Types, r.Type)
			}
		case r.Routine != nil:
			was := before.Routine(r.ID)
			replacesRoutine = replacesRoutine || was != nil && !was.SameBehavior(r.Routine)
		case r.Relation != nil && existed && !bindsAlike(was, r.Relation):
			concerned = appendReaders(concerned, after, r.ID)
		}
	}
	if replacesRoutine || len(m.Types) > 0 {
		for _, view := range after.Relations() {
			if view.Kind == catalog.MaterializedView && (len(m.Types) > 0 || len(bind.RoutinesOf(after, view)) > 0) {
				concerned = append(concerned, view)
			}
		}
	}
	return m, innermostFirst(slices.DeleteFunc(concerned, func(view *catalog.Relation) bool {
		was, existed := before.ByID(view.ID)
		return !existed || view.PartOf != 0 || view.Temporary() || view.Kind == catalog.MaterializedView && !view.SameRows(was)
	}))
}

// bindsAlike reports whether a query cannot tell two definitions of a relation apart.
func bindsAlike(a, b *catalog.Relation) bool {
	return a.Query == b.Query && slices.EqualFunc(a.Columns, b.Columns, func(a, b catalog.Column) bool {
		return a.Name == b.Name && a.Type.Same(b.Type) && a.Collation == b.Collation && a.NotNull == b.NotNull
	})
}

// appendReaders adds the views that read a relation, directly or through plain views.
func appendReaders(list []*catalog.Relation, snap *catalog.Snapshot, id delta.RelationID) []*catalog.Relation {
	for _, view := range snap.Dependents(id) {
		if view.Query == "" || slices.Contains(list, view) {
			continue
		}
		if list = append(list, view); view.Kind == catalog.View {
			list = appendReaders(list, snap, view.ID)
		}
	}
	return list
}

func (s *Changer) cannotFollowChange(view *catalog.Relation, why error) error {
	if e, ok := errors.AsType[*errs.Error](why); ok && e.State == codes.InsufficientPrivilege {
		return why
	}
	return errs.SQL(codes.DependentObjectsStillExist, "cannot make this change because %s %q depends on it", view.Kind.Word(), view.Name).
		WithDetail("%v", why).WithHint("%s", ddl.AdviceToDrop(s.snapshot(), view))
}

// renewInputs lets a plain view depend on the tables that it now reads through another one.
func (d *definer) renewInputs(view *catalog.Relation) error {
	next := clone(view)
	if err := bind.Rebind(next, d.s.snapshot(), nil); err != nil || slices.Equal(next.DependsOn, view.DependsOn) {
		return nil // As in PostgreSQL, a plain view fails when it is read.
	}
	return d.add(&catalog.Record{ID: next.ID, Relation: next})
}

// computeAgain has a materialized view computed from its inputs with the commit. add refuses that if the view's rows are history.
func (d *definer) computeAgain(view *catalog.Relation) error {
	snap := d.s.snapshot()
	query, err := ViewQuery(view, snap)
	if err != nil {
		return d.s.cannotFollowChange(view, err)
	}
	for i, c := range view.Shown() {
		if now := query.Columns()[i].Type; c.Type.Nesting() > 0 && !now.SameFields(c.Type) {
			return errs.SQL(codes.DependentObjectsStillExist, "cannot change the columns of rows that materialized view %s stores in column %s", view.Name, c.Name).
				WithHint("%s", ddl.AdviceToDrop(snap, view))
		}
	}
	next := nextGeneration(view)
	if err := d.retypeParts(d.ctx, next, snap); err != nil {
		return err
	}
	return d.add(&catalog.Record{ID: next.ID, Relation: next})
}

// nextGeneration returns the definition under which a relation's derived rows are computed again.
func nextGeneration(rel *catalog.Relation) *catalog.Relation {
	next := clone(rel)
	next.Generation++
	return next
}

// requery does what CREATE OR REPLACE would do for a materialized view whose text has got another meaning.
func (d *definer) requery(view *catalog.Relation) error {
	snap, next := d.s.snapshot(), nextGeneration(view)
	next.ID, next.Replaces, next.Version, next.Respelled = 0, 0, 0, 0
	next.KeepsRows, next.KeptForReaders, next.Spread, next.Stage, next.SharedTime = false, false, nil, nil, false
	next.Semantics, next.Columns = d.s.db.chooseMapping(), view.Shown()
	for i := range next.Columns {
		next.Columns[i].Partial = nil
	}
	query, err := d.rebind(next, snap)
	if err != nil {
		return d.s.cannotFollowChange(view, err)
	}
	if err := d.distribute(d.ctx, next, query); err != nil {
		return err
	}
	d.replaced = view.ID
	if err := d.replace(d.ctx, view, next); err != nil {
		return err
	}
	return d.addView(d.ctx, next)
}

// rebind derives the definition of a materialized view from its text again, and returns the query that fills its columns.
func (d *definer) rebind(view *catalog.Relation, snap *catalog.Snapshot) (plan.Node, error) {
	database, _ := snap.DatabaseByID(d.s.session.Database())
	if err := bind.Rebind(view, snap, d.s.roles().Subject(view.OwnerID(), database)); err != nil {
		return nil, err
	}
	query, err := ViewQuery(view, snap)
	if err = cmp.Or(err, followable(snap, view)); err != nil {
		return nil, err
	}
	if what := plan.SessionNeed(query); what != "" {
		return nil, errs.New(errs.Unsupported, "it would use %s, which depends on the session or the catalog", what)
	}
	looksUp, _ := plan.Lookups(query)
	view.Temporal = looksUp || plan.ReadsLateRows(query)
	return optimize.StorePartials(view, query), nil
}

// FollowNewLabels runs before a commit, and corrects the views that have failed on a row for want of a label which the transaction adds. Any
// other view just keeps running. This waits for the commit because the views' inputs must stand still from then on.
func (s *Changer) FollowNewLabels(ctx context.Context) error {
	if !s.ChangesAdmission(s.records()) {
		return nil
	}
	committed, _ := s.committedWith(nil)
	m, concerned := newMigration(committed, s.snapshot(), s.records())
	for _, view := range concerned {
		if view.Kind != catalog.MaterializedView {
			continue
		}
		if verdict, _ := m.Judge(view.ID); verdict == bind.Unchanged { // A failure has ended its statement.
			continue
		}
		d := &definer{s: s, ctx: ctx, untried: true}
		view, _ = s.snapshot().ByID(view.ID)
		hasFailed, err := d.mayLackLabels(view, m)
		if hasFailed && err == nil {
			err = d.requery(view)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// maxReadFaults bounds the faults that mayLackLabels reads. A view with more may lack any label.
const maxReadFaults = 100_000

// mayLackLabels reports whether a view may have failed on a label that a migration adds, by the time of the commit.
func (d *definer) mayLackLabels(view *catalog.Relation, m bind.Migration) (bool, error) {
	if d.s.db.shared() && d.keptAs(view) == "" { // Kafka's producers cannot be held, and other shards have faults of their own.
		return true, nil
	}
	for _, source := range m.After.WithSources(view) {
		if hasRecords(source) && !d.s.db.shared() {
			if err := d.freeze(source.ID); err != nil {
				return false, err
			}
		}
	}
	namesNewLabel := func(f version.Fault) bool {
		return slices.ContainsFunc(m.Types, func(is *catalog.UserType) bool {
			was, _ := m.Before.TypeByID(is.OID())
			return slices.ContainsFunc(is.Labels, func(l row.Label) bool {
				isNew := !slices.ContainsFunc(was.Labels, func(old row.Label) bool { return old.Number == l.Number })
				return isNew && (strings.Contains(f.Message, l.Name) || strings.Contains(f.Message, strconv.Quote(l.Name)))
			})
		})
	}
	return d.stored(view, func(v *version.Version, _ *columnar.Relation) bool {
		faults, err := version.Faults(v.View(view.ID).Rows(), view.ID, maxReadFaults)
		return err != nil || len(faults) == maxReadFaults || slices.ContainsFunc(faults, namesNewLabel)
	}), nil
}
