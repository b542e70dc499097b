package schemachange

import (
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
// The comparison cannot wait for the commit, because the next statement may read the view, or drop a table that only its replaced query reads.

// followed runs a statement, and then brings the views and publications in line with it. replaces says that it gives a view or a routine
// another text.
func (s *Changer) followed(ctx context.Context, replaces bool, statement func() error) error {
	before, earlier := s.snapshot(), len(s.records())
	if err := statement(); err != nil {
		return err
	}
	if err := s.followNames(ctx, before, earlier); err != nil {
		return err
	}
	records := s.records()
	earlier = min(earlier, len(records)) // CREATE INDEX CONCURRENTLY commits.
	if err := s.followViews(ctx, before, records[:earlier], records[earlier:], replaces); err != nil {
		return err
	}
	return s.followPublications(ctx, before, records[:earlier])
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
	// All verdicts come first, because following one view may redefine those that read it.
	follow := map[delta.RelationID]func(*definer, *catalog.Relation) error{}
	for _, view := range concerned {
		if follow[view.ID], err = s.chooseAction(m, view, replaces); err != nil {
			return err
		}
	}
	for _, view := range concerned {
		if now, exists := s.snapshot().ByID(view.ID); exists && follow[view.ID] != nil {
			if err := follow[view.ID](&definer{s: s, ctx: ctx, before: before}, now); err != nil {
				return err
			}
		}
	}
	return nil
}

// chooseAction returns what a migration needs done to a view, or nil.
func (s *Changer) chooseAction(m bind.Migration, view *catalog.Relation, replaces bool) (func(*definer, *catalog.Relation) error, error) {
	was, _ := m.Before.ByID(view.ID)
	isComputedAgain := !view.SameRows(was) // The statement has given it another input, or another text.
	switch {
	case view.Kind == catalog.View && replaces:
		return (*definer).renewInputs, nil
	case view.Kind == catalog.View, isComputedAgain && replaces:
		return nil, nil
	case isComputedAgain:
		return (*definer).refit, nil
	}
	switch verdict, err := m.Judge(view.ID); {
	case err != nil:
		return nil, s.cannotFollowChange(view, err)
	case verdict != bind.Changed:
		return nil, nil
	case !replaces:
		return (*definer).computeAgain, nil
	case !s.who().Owns(&view.Access):
		return nil, denied("must be owner of materialized view %s, whose rows this would change", view.Name)
	}
	return (*definer).requery, nil
}

// committedWith returns the committed catalog with some of the transaction's records.
func (s *Changer) committedWith(records []*catalog.Record) (snap *catalog.Snapshot, err error) {
	snap = s.db.o.Catalog.Current().In(s.session.Database())
	for i := 0; i < len(records) && err == nil; i++ {
		snap, err = snap.With(records[i])
	}
	return snap, err
}

// newMigration returns the change that some records make, and the views that it may concern, each after those that it reads.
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
		case r.Relation == nil:
		case existed && !bindsAlike(was, r.Relation), !existed && r.Relation.Replaces != 0:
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
		_, existed := before.ByID(view.ID)
		return !existed || view.PartOf != 0 || view.Temporary()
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
		list = append(list, view)
		if view.Kind == catalog.View {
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
	next := nextGeneration(view)
	if err := d.fitWholeRows(next); err != nil {
		return err
	}
	return d.add(&catalog.Record{ID: next.ID, Relation: next})
}

// refit is computeAgain for a view that is computed again anyway.
func (d *definer) refit(view *catalog.Relation) error {
	next := clone(view)
	if err := d.fitWholeRows(next); err != nil || next.Stage == view.Stage {
		return err
	}
	return d.add(&catalog.Record{ID: next.ID, Relation: next})
}

// fitWholeRows fits a view to the columns that its inputs have now. It fails if the view stores rows whose columns have changed.
func (d *definer) fitWholeRows(view *catalog.Relation) error {
	snap := d.s.snapshot()
	query, err := ViewQuery(view, snap)
	if err != nil {
		return nil // It was failing before.
	}
	for i, c := range view.Shown() {
		if !hasSameFieldNames(c.Type, query.Columns()[i].Type) {
			return errs.SQL(codes.DependentObjectsStillExist, "cannot change the columns of rows that materialized view %s stores in column %s", view.Name, c.Name).
				WithHint("%s", ddl.AdviceToDrop(snap, view))
		}
	}
	return d.retypeParts(d.ctx, view, snap)
}

func hasSameFieldNames(a, b row.Type) bool {
	ours, _ := a.Fields()
	theirs, _ := b.Fields()
	return slices.EqualFunc(ours, theirs, func(a, b row.Field) bool { return a.Name == b.Name && hasSameFieldNames(a.Type, b.Type) })
}

// nextGeneration returns the definition under which a relation's derived rows are computed again.
func nextGeneration(rel *catalog.Relation) *catalog.Relation {
	next := clone(rel)
	raiseGeneration(next, rel)
	return next
}

// raiseGeneration has the derived rows of next computed again, in the place of those of an earlier definition, which may be next itself.
func raiseGeneration(next, earlier *catalog.Relation) { next.Generation = earlier.Generation + 1 }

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
	if err := followable(snap, view); err != nil {
		return nil, err
	}
	query, err := ViewQuery(view, snap)
	if err != nil {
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
	committed, _ := s.committedWith(nil)
	m, concerned := newMigration(committed, s.snapshot(), s.records())
	for _, view := range concerned {
		if was, _ := committed.ByID(view.ID); view.Kind != catalog.MaterializedView || !view.SameRows(was) {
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
	// Only the history of a stream is worth a wait for its writers. Kafka's producers cannot be held, and other shards have their own faults.
	sources := m.After.WithSources(view)
	readsStream := slices.ContainsFunc(sources, func(r *catalog.Relation) bool { return r.Kind == catalog.Stream })
	if (!readsStream || d.s.db.shared()) && d.keptAs(view) == "" {
		return true, nil
	}
	for _, source := range sources {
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
