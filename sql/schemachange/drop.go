package schemachange

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/bind/ddl"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
)

// drop removes relations, indexes and schemas, and with CASCADE what depends on them.
func (s *Changer) drop(ctx context.Context, st *plan.Drop) error {
	d, err := s.lockDropped(ctx, st)
	if err != nil {
		return err
	}
	d.deletesTopics = st.What == ddl.ForeignTable
	for _, name := range st.Missing {
		s.notice(codes.SuccessfulCompletion, "%s %q does not exist, skipping", strings.ToLower(st.What), name)
	}
	routines, err := d.droppedRoutines(st)
	if err != nil {
		return err
	}
	if err := d.dropAlong(ctx, st.Along); err != nil {
		return err
	}
	for _, rel := range st.Relations {
		if err := d.dropRelation(ctx, rel); err != nil {
			return err
		}
	}
	for _, x := range st.Indexes {
		if err := d.dropIndex(x); err != nil {
			return err
		}
	}
	if err := d.dropRoutines(ctx, routines, st.Cascade); err != nil {
		return withAdviceToCopy(err, s.snapshot(), st)
	}
	if err := d.dropTypes(ctx, st.Types, st.Cascade); err != nil {
		return withAdviceToCopy(err, s.snapshot(), st)
	}
	for _, name := range st.Schemas {
		if err := d.dropSchema(name); err != nil {
			return err
		}
	}
	return nil
}

// withAdviceToCopy completes the hint of a refused DROP of routines or types. Its error names only the first dependent object, but
// CASCADE would also drop views whose rows cannot be computed again.
func withAdviceToCopy(err error, snap *catalog.Snapshot, st *plan.Drop) error {
	e, ok := errors.AsType[*errs.Error](err)
	if !ok || e.State != codes.DependentObjectsStillExist {
		return err
	}
	var dropped []*catalog.Relation
	for _, view := range snap.Relations() {
		if view.Query == "" || slices.Contains(dropped, view) {
			continue
		}
		query := bind.Text{SQL: &view.Query, Of: view}
		isCalled := func(r *catalog.Routine) bool { return callsRoutine(snap, query, r) }
		isUsed := func(t *catalog.UserType) bool { return typeColumn(view, t) != nil || usesType(snap, query, t) }
		if !slices.ContainsFunc(st.Routines, isCalled) && !slices.ContainsFunc(st.Types, isUsed) {
			continue
		}
		for _, rel := range snap.WithDependents(view) {
			if !slices.Contains(dropped, rel) {
				dropped = append(dropped, rel)
			}
		}
	}
	return e.WithHint("%s", strings.TrimSpace(e.Hint+" "+ddl.AdviceToCopy(snap, dropped)))
}

// lockDropped takes the table locks of a DROP, and returns its definer.
func (s *Changer) lockDropped(ctx context.Context, st *plan.Drop) (*definer, error) {
	d, err := s.define(ctx, st)
	if err != nil {
		return nil, err
	}
	var locks []txn.TableLock
	for _, rel := range st.Relations {
		locks = append(locks, txn.TableLock{Relation: rel.ID, Mode: txn.AccessExclusive})
	}
	for _, x := range st.Indexes {
		locks = append(locks, txn.TableLock{Relation: x.Table.ID, Mode: txn.AccessExclusive})
	}
	for _, one := range st.Along {
		if one.Relation != nil {
			locks = append(locks, txn.TableLock{Relation: one.Relation.ID, Mode: txn.AccessExclusive})
		}
	}
	if st.Concurrently && len(st.Indexes) > 0 {
		locks[0].Mode = txn.ShareRowExclusive
		if err := d.awaitWriters(st.Indexes[0].Table); err != nil {
			return nil, err
		}
	}
	return d, d.lockTables(locks...)
}

// maxReported bounds the objects that a notice lists (MAX_REPORTED_DEPS).
const maxReported = 100

// dropAlong drops the relations, foreign keys and policies that CASCADE reaches, and lists them in a notice.
func (d *definer) dropAlong(ctx context.Context, list []plan.Dependent) error {
	var lines []string
	for _, one := range list[:min(len(list), maxReported)] {
		lines = append(lines, "drop cascades to "+one.Text)
	}
	if more := len(list) - maxReported; more > 0 {
		lines = append(lines, fmt.Sprintf("and %d other objects (see server log for list)", more))
	}
	switch len(list) {
	case 0:
	case 1:
		d.s.notice(codes.SuccessfulCompletion, "%s", lines[0])
	default:
		d.s.raise("NOTICE", errs.SQL(codes.SuccessfulCompletion, "drop cascades to %d other objects", len(list)).WithDetail("%s", strings.Join(lines, "\n")))
	}
	for _, one := range slices.Backward(list) {
		if one.Relation == nil {
			continue
		}
		if one.Constraint == "" && one.Policy == "" {
			if err := d.dropRelation(ctx, one.Relation); err != nil {
				return err
			}
			continue
		}
		rel, ok := d.s.snapshot().ByID(one.Relation.ID)
		if !ok {
			continue
		}
		next := clone(rel)
		next.ForeignKeys = slices.DeleteFunc(next.ForeignKeys, func(k catalog.ForeignKey) bool { return k.Name == one.Constraint })
		next.Policies = slices.DeleteFunc(slices.Clone(rel.Policies), func(p catalog.Policy) bool { return p.Name == one.Policy })
		if err := d.add(&catalog.Record{ID: rel.ID, Relation: next, Topic: d.s.topicOf(rel)}); err != nil {
			return err
		}
	}
	return nil
}

func (d *definer) dropIndex(x plan.IndexRef) error {
	rel, ok := d.s.snapshot().ByID(x.Table.ID)
	if !ok {
		return nil
	}
	next := clone(rel)
	next.Indexes = slices.DeleteFunc(next.Indexes, func(have catalog.Index) bool { return have.ID == x.Index.ID })
	return d.add(&catalog.Record{ID: rel.ID, Relation: next, Topic: d.s.topicOf(rel)})
}

func (d *definer) dropRelation(ctx context.Context, rel *catalog.Relation) error {
	s := d.s
	if _, ok := s.snapshot().ByID(rel.ID); !ok {
		return nil // gone with another one
	}
	if err := d.keepsSubscriptions(rel); err != nil {
		return err
	}
	if rel.Kind == catalog.Rejected {
		return errs.SQL(codes.DependentObjectsStillExist, "cannot drop %s: it belongs to its table", rel.Name)
	}
	if err := d.lockTable(rel, txn.AccessExclusive); err != nil {
		return err
	}
	if err := d.leavePublications(ctx, rel, nil); err != nil {
		return err
	}
	if rel.Kind == catalog.Sequence {
		if err := d.disown(rel.ID, true); err != nil {
			return err
		}
	}
	if rejected, ok := s.snapshot().RejectedOf(rel.ID); ok && rejected.Of == rel.ID {
		if err := d.add(&catalog.Record{ID: rejected.ID, Dropped: true}); err != nil {
			return err
		}
	}
	if err := d.dropWithTopic(ctx, rel); err != nil {
		return err
	}
	if err := d.revealTopic(rel); err != nil {
		return err
	}
	return d.dropOwned(ctx, rel)
}
