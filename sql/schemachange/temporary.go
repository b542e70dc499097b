package schemachange

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// defineTemporary starts a definition of temporary objects. It takes no lock, and creates the session's temporary schema if that is missing.
func (s *Changer) defineTemporary(ctx context.Context) (*definer, error) {
	s.session.Begin()
	d := &definer{s: s, ctx: ctx, temporary: true}
	if err := s.db.o.Temporary.Prepare(); err != nil {
		return nil, err
	}
	if _, ok := s.snapshot().Namespace(catalog.TemporarySchema); ok {
		return d, nil
	}
	id := d.id()
	return d, d.add(&catalog.Record{ID: id, Namespace: &catalog.Namespace{ID: id, Name: catalog.TemporarySchema}})
}

// placed returns a copy of a new relation. As in PostgreSQL, a view that reads a temporary relation becomes temporary itself, and a
// materialized view that reads one is refused.
func (s *Changer) placed(c *plan.CreateRelation) (*catalog.Relation, error) {
	rel := clone(c.Relation)
	if rel.Schema == catalog.TemporarySchema || !slices.ContainsFunc(rel.DependsOn, catalog.IsTemporary) {
		return rel, nil
	}
	if rel.Kind == catalog.MaterializedView {
		return nil, errs.SQL(codes.FeatureNotSupported, "materialized views must not use temporary tables or views")
	}
	s.notice(codes.SuccessfulCompletion, "view %q will be a temporary view", rel.Name)
	rel.Schema = catalog.TemporarySchema
	return rel, nil
}

// refersToItsKind fails when a foreign key leads from a permanent to a temporary table, or back.
func refersToItsKind(rel *catalog.Relation) error {
	for _, fk := range rel.ForeignKeys {
		if fk.Table == 0 || catalog.IsTemporary(fk.Table) == (rel.Schema == catalog.TemporarySchema) {
			continue
		}
		kind := "permanent"
		if rel.Schema == catalog.TemporarySchema {
			kind = "temporary"
		}
		return errs.SQL(codes.InvalidTableDefinition, "constraints on %s tables may reference only %s tables", kind, kind)
	}
	return nil
}

// DropTemporary drops all temporary relations of the session as a part of its transaction.
func (s *Changer) DropTemporary(ctx context.Context) error {
	d := &definer{s: s, ctx: ctx, temporary: true}
	for _, rel := range s.snapshot().Relations() {
		if rel.Temporary() {
			if err := d.dropRelation(ctx, rel); err != nil {
				return err
			}
		}
	}
	own := slices.DeleteFunc(s.snapshot().Routines(), func(r *catalog.Routine) bool { return !catalog.IsTemporary(r.ID) })
	return cmp.Or(d.dropRoutines(ctx, own, true), ctx.Err())
}

// refuseOptionsOfTopics refuses the options of a temporary table. All of them concern the topic that it does not have.
func refuseOptionsOfTopics(r *catalog.Record) error {
	if rel := r.Relation; rel != nil && rel.Kind == catalog.Table && catalog.IsTemporary(r.ID) && len(rel.Options) > 0 {
		return errs.SQL(codes.InvalidParameterValue, "parameter %q does not apply to a temporary table, which has no topic", slices.Min(slices.Collect(maps.Keys(rel.Options))))
	}
	return nil
}
