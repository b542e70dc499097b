package schemachange

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/views/catalog"
)

// UpgradeViews gives the views of earlier releases a query that means the same in every session. A view that already has one is left alone.
func (s *Changer) UpgradeViews(ctx context.Context) error {
	all := s.db.o.Catalog.Current()
	var upgraded []*catalog.Relation
	for _, view := range all.Relations() {
		if view.Query == "" || view.Canonical {
			continue
		}
		if next := s.upgraded(view, all.In(max(view.Database, catalog.DatabaseID))); next != nil {
			upgraded = append(upgraded, next)
		}
	}
	for some := range slices.Chunk(upgraded, raiseBatch) {
		def, err := s.defineAlone(ctx)
		for i := 0; i < len(some) && err == nil; i++ {
			// A higher Generation computes the view again. A view that would lose rows by that only gets the new query.
			if old, _ := all.ByID(some[i].ID); some[i].Generation != old.Generation && def.recomputable(old) != nil {
				some[i].Generation = old.Generation
			}
			err = def.add(&catalog.Record{ID: some[i].ID, Relation: some[i]})
		}
		if err == nil {
			err = s.session.Commit(ctx)
		}
		if err != nil {
			return fmt.Errorf("upgrading the definitions of views: %w", err)
		}
	}
	return nil
}

// upgraded returns a view with the canonical form of its query. It returns nil if the view needs no change, or its query cannot be bound.
func (s *Changer) upgraded(view *catalog.Relation, in *catalog.Snapshot) *catalog.Relation {
	next, texts := bind.Texts(view)
	b := bindAnywhere(texts[0], in)
	var err error
	if b != nil {
		next.Query, err = b.Canonical()
	}
	// Columns that were added to an input after the query was stored must not count in it. A materialized view has stored its rows without
	// them, and they may be the reason why a query cannot be bound.
	if b == nil || view.Kind == catalog.MaterializedView {
		if sql, ok := s.beforeAddedColumns(view, in); ok {
			next.Query, err = sql, nil
		}
	}
	readsWidenedRows := func(id delta.RelationID) bool {
		r, ok := in.ByID(id)
		return ok && b.ReadsWholeRows(r) && s.db.o.Catalog.WidthFor(id, view) < len(r.Columns)
	}
	mayComputeAgain := b != nil && view.Kind == catalog.MaterializedView && !view.Final
	if mayComputeAgain && slices.ContainsFunc(view.DependsOn, readsWidenedRows) {
		raiseGeneration(next, view) // its rows lack a column
	}
	if err != nil || next.SameRows(view) {
		return nil
	}
	next.Canonical, next.Respelled = true, cmp.Or(view.Respelled, view.Version)
	return next
}

// bindAnywhere binds a text whose types may be in any schema: the search path of its creation was not stored.
func bindAnywhere(t bind.Text, in *catalog.Snapshot) *bind.Bound {
	first := t.Of.Schema
	if t.Of.Kind == catalog.MaterializedView {
		first = "public"
	}
	var schemas []string
	for _, u := range in.Types() {
		if !slices.Contains(schemas, u.Schema) {
			schemas = append(schemas, u.Schema)
		}
	}
	if b, err := t.Bind(in, first); err == nil {
		return b
	}
	for _, schema := range schemas {
		if b, err := t.Bind(in, append([]string{schema}, schemas...)...); err == nil {
			return b
		}
	}
	return nil
}

// beforeAddedColumns returns a query that means today what the view's query meant when it was stored. It binds the query without the
// columns that its inputs have gained since, and then rewrites it for each addition. ok is false if there was none, or that fails.
func (s *Changer) beforeAddedColumns(view *catalog.Relation, in *catalog.Snapshot) (sql string, ok bool) {
	var changes []bind.Change
	for _, id := range view.DependsOn {
		now, found := in.ByID(id)
		width := s.db.o.Catalog.WidthFor(id, view)
		if !found || width == 0 || width >= len(now.Columns) {
			continue
		}
		then := &catalog.Relation{ID: id, Database: now.Database, Schema: now.Schema, Name: now.Name, Kind: now.Kind, Columns: now.Columns[:width],
			Query: now.Query, DependsOn: now.DependsOn}
		if !slices.ContainsFunc(now.Key, func(k int) bool { return k >= width }) {
			then.Key = now.Key
		}
		before, err := in.With(&catalog.Record{ID: id, Version: in.Version(id) + 1, Relation: then})
		if err != nil {
			return "", false
		}
		changes, in = append(changes, bind.Change{Old: then, New: now, Before: before, After: in}), before
	}
	next, texts := bind.Texts(view)
	for _, c := range slices.Backward(changes) {
		b := bindAnywhere(texts[0], c.Before)
		if b == nil {
			return "", false
		}
		var err error
		if next.Query, err = c.Follow(b); err != nil {
			return "", false
		}
	}
	return next.Query, len(changes) > 0
}
