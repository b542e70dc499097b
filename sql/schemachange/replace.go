package schemachange

import (
	"context"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/bind/ddl"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
)

// replace prepares rel to take the place of the view old, whose owner, grants and comments it keeps. The caller adds the record of rel.
//
// A materialized view keeps its id when its rows keep their columns and key, so its subscribers and the views that read it see an
// ordinary change; placeRows has the rules for append-only and published views. Otherwise it gets a new id, and the views that name it
// read the new one.
func (d *definer) replace(ctx context.Context, old, rel *catalog.Relation) error {
	notExtended := checkReplaced(old, rel)
	if notExtended != nil && rel.Kind == catalog.View {
		return notExtended
	}
	rel.Access, rel.Comment, rel.Columns = old.Access, old.Comment, slices.Clone(rel.Columns)
	rel.Security = catalog.Security{Enabled: rel.Security.Enabled, Forced: old.Forced, Policies: old.Policies}
	for _, c := range old.Shown() {
		if i := rel.ColumnIndex(c.Name); i >= 0 {
			rel.Columns[i].ACL, rel.Columns[i].Comment = c.ACL, c.Comment
		}
	}
	if rel.Kind == catalog.View {
		rel.ID, rel.Triggers = old.ID, old.Triggers
		if rel.Query == old.Query {
			return nil
		}
	}
	snap := d.s.snapshot()
	if reads(snap, rel, old.ID, map[delta.RelationID]bool{}) {
		return errs.SQL(codes.InvalidObjectDefinition, "infinite recursion detected in rules for relation %q", old.Name)
	}
	if rel.Kind == catalog.View {
		return nil
	}
	keepIndexes(old, rel)
	if err := d.lockTable(old, txn.AccessExclusive); err != nil {
		return err
	}
	if err := d.s.restartEverywhere(ctx, old, rel); err != nil {
		return err
	}
	rel.Discards, rel.DiscardsExpired = old.Discards, d.acceptsLoss(old)
	if rel.DiscardsExpired {
		rel.Discards++
	}
	if notExtended != nil {
		return d.reshape(old, rel)
	}
	sameID, err := d.placeRows(old, rel)
	if err != nil {
		return err
	}
	if err := d.keepsTotals(old, rel); err != nil {
		return err
	}
	if rel.SameRows(old) {
		rel.Unfilled, rel.DiscardsExpired = old.Unfilled, rel.DiscardsExpired || old.DiscardsExpired
	}
	if sameID {
		rel.ID, rel.InheritedOID, rel.Key = old.ID, old.InheritedOID, old.Key
		if !d.s.isCommitted(old) {
			rel.Replaces = old.Replaces
		}
		return nil
	}
	return d.succeedView(old, rel)
}

// succeedView ends a materialized view, and gives rel a new id under which the view's readers read it.
func (d *definer) succeedView(old, rel *catalog.Relation) error {
	snap := d.s.snapshot()
	if m := d.findIrrevocable(old); m != nil {
		return cannotCorrect(snap, m, old)
	}
	if err := d.keepsExpired(old); err != nil {
		return err
	}
	if err := d.recomputable(old); err != nil {
		return err
	}
	rel.ID, rel.InheritedOID, rel.Replaces = d.id(), d.oidToInherit(old), d.s.committedID(old)
	rel.Expired, rel.Respelled = 0, 0         // The versions of a new id begin again.
	if d.continued[old.ID] && old.Expires() { // What has expired from the old view does not come back.
		rel.Expired = old.Horizon(d.s.db.o.Clock.Now())
	}
	d.renumberIndexes(rel)
	if err := d.leavePublications(d.ctx, old, rel); err != nil {
		return err
	}
	if err := d.add(&catalog.Record{ID: old.ID, Dropped: true}); err != nil {
		return err
	}
	for _, v := range snap.Dependents(old.ID) {
		next := clone(v)
		next.DependsOn = slices.Clone(v.DependsOn)
		next.DependsOn[slices.Index(next.DependsOn, old.ID)] = rel.ID
		if err := d.add(&catalog.Record{ID: v.ID, Relation: next}); err != nil {
			return err
		}
	}
	return nil
}

// holdsKey reports whether the key of a view stays unique for rows that are known to be unique in the columns key. key is nil if no such
// columns are known.
func holdsKey(view *catalog.Relation, key []int) bool {
	return !view.Keyed() || len(key) > 0 && !slices.ContainsFunc(key, func(c int) bool { return !slices.Contains(view.Key, c) })
}

// rekeyReaders runs after rel has got another key. It replaces the materialized views over rel whose own key was derived from the old one.
// before is the catalog with the old key.
func (d *definer) rekeyReaders(ctx context.Context, rel *catalog.Relation, before *catalog.Snapshot) error {
	for _, reader := range d.s.snapshot().Dependents(rel.ID) {
		v, ok := d.s.snapshot().ByID(reader.ID) // it may have been replaced by way of another reader
		if ok && v.Kind == catalog.MaterializedView {
			var err error
			if v, err = d.rekey(ctx, v, before); err != nil {
				return err
			}
		}
		if v != nil && (v.Kind == catalog.View || v.ID != reader.ID) {
			if err := d.rekeyReaders(ctx, v, before); err != nil {
				return err
			}
		}
	}
	return nil
}

// rekey returns a materialized view, or its successor if its query does not keep its key unique.
func (d *definer) rekey(ctx context.Context, v *catalog.Relation, before *catalog.Snapshot) (*catalog.Relation, error) {
	p, err := CompileView(v, d.s.snapshot(), neverRun)
	if err != nil {
		if _, broken := CompileView(v, before, neverRun); broken != nil { // A view that was failing already does not block the change.
			return v, nil
		}
		return nil, errs.SQL(codes.DependentObjectsStillExist, "cannot change the primary key because materialized view %q depends on it", v.Name).
			WithDetail("%v", err).WithHint("%s", ddl.AdviceToDrop(d.s.snapshot(), v))
	}
	if holdsKey(v, p.Key) {
		return v, nil
	}
	next := clone(v)
	next.Key = p.Key
	if err := d.replaceView(ctx, v, next); err != nil {
		return nil, err
	}
	return next, d.add(&catalog.Record{ID: next.ID, Relation: next})
}

// checkMaterializedReaders fails when a materialized view that reads rel cannot follow rel's new definition.
func checkMaterializedReaders(snap *catalog.Snapshot, rel *catalog.Relation) error {
	for _, v := range snap.Dependents(rel.ID) {
		if v.Kind != catalog.MaterializedView {
			continue
		}
		p, err := CompileView(v, snap, neverRun)
		if err == nil && !holdsKey(v, p.Key) {
			err = errs.New(errs.Invalid, "its rows are stored by a key that the new query does not keep unique")
		}
		if err == nil && v.AppendOnly && !p.IsStream() {
			err = errs.New(errs.Invalid, "it is stored as a stream, and the new query may retract rows")
		}
		if err != nil {
			return errs.SQL(codes.DependentObjectsStillExist, "cannot replace materialized view %q because materialized view %q reads it", rel.Name, v.Name).
				WithDetail("%v", err).WithHint("%s", ddl.AdviceToDrop(snap, v))
		}
	}
	return nil
}

// reads reports whether a view's query reads the relation id, itself or through other views; seen are those that were looked at.
func reads(snap *catalog.Snapshot, view *catalog.Relation, id delta.RelationID, seen map[delta.RelationID]bool) bool {
	for _, on := range view.DependsOn {
		if on == id {
			return true
		}
		if seen[on] {
			continue
		}
		seen[on] = true
		if r, ok := snap.ByID(on); ok && reads(snap, r, id, seen) {
			return true
		}
	}
	return false
}
