package schemachange

import (
	"context"
	"maps"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
	"github.com/miracledb/miracledb/views/version"
)

// Rebuild has the repairable parts of a relation built again when the transaction commits, on every member of a cluster. An index gets
// a new id for that, and a table's columns or a view's rows another Generation.
func (s *Changer) Rebuild(ctx context.Context, rel *catalog.Relation, findings []version.Finding) error {
	d, err := s.defineAlone(ctx)
	if err != nil {
		return err
	}
	if now, ok := s.snapshot().ByID(rel.ID); !ok || now.Version != rel.Version {
		return errs.SQL(codes.SerializationFailure, "relation %q was changed concurrently", rel.Name).WithHint("Retry the statement.")
	}
	before, earlier := s.snapshot(), s.records()
	next := clone(rel)
	changed := map[delta.RelationID]*catalog.Relation{rel.ID: next}
	for _, f := range findings {
		switch {
		case !f.Repairable:
		case f.Part == version.PartIndex:
			err = d.renewIndex(ctx, changed, next, f.IndexID)
		case f.Part == version.PartView:
			raiseGeneration(next, rel)
			err = d.recomputable(rel)
		default:
			raiseGeneration(next, rel)
		}
		if err != nil {
			return err
		}
	}
	delete(changed, rel.ID) // The record of rel comes last, when no foreign key refers to its old indexes any more.
	var records []*catalog.Record
	for _, id := range slices.Sorted(maps.Keys(changed)) {
		records = append(records, &catalog.Record{ID: id, Relation: changed[id], Topic: s.topicOf(changed[id])})
	}
	records = append(records, &catalog.Record{ID: next.ID, Relation: next, Topic: s.topicOf(next)})
	if err := d.add(records...); err != nil {
		return err
	}
	if !next.SameRows(rel) {
		s.repaired = append(s.repaired, rel.ID)
		if err := d.holdEvents(next); err != nil {
			return err
		}
	}
	return s.followPublications(ctx, before, earlier)
}

// renewIndex gives an index or foreign key of rel a new id, in the foreign keys that refer to it too. changed has the new definitions.
func (d *definer) renewIndex(ctx context.Context, changed map[delta.RelationID]*catalog.Relation, rel *catalog.Relation, old delta.RelationID) error {
	id := d.id()
	if i := slices.IndexFunc(rel.ForeignKeys, func(fk catalog.ForeignKey) bool { return fk.ID == old }); i >= 0 {
		rel.ForeignKeys[i].ID = id
		return nil
	}
	x := &rel.Indexes[slices.IndexFunc(rel.Indexes, func(x catalog.Index) bool { return x.ID == old })]
	x.ID = id
	for child, fk := range rows.Referring(d.s.snapshot(), rel) {
		if fk.Index != old {
			continue
		}
		if changed[child.ID] == nil {
			changed[child.ID] = clone(child)
		}
		keys := changed[child.ID].ForeignKeys
		keys[slices.IndexFunc(keys, func(other catalog.ForeignKey) bool { return other.Name == fk.Name })].Index = id
	}
	if !x.Unique || rel.Kind != catalog.Table {
		return nil
	}
	if err := d.freeze(rel.ID); err != nil {
		return err
	}
	return d.s.checkUnique(ctx, rel, x)
}
