package schemachange

import (
	"context"
	"maps"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
)

// noteSpace tells the transaction what a record does to the disk. That decides whether it can commit while the disk is full, whichever
// statement has made the record.
func (d *definer) noteSpace(r *catalog.Record) {
	old, _ := d.s.snapshot().ByID(r.ID)
	switch tx := d.s.session.Tx(); {
	case r.Dropped:
		tx.UseReserve()
	case r.Relation != nil && fillsStore(old, r.Relation) && !d.emptying:
		tx.NeedSpace()
	case r.Topic != nil && d.changesTopic(r.Topic), r.Relation != nil && old != nil && keepsLess(old, r.Relation):
		tx.UseReserve()
	}
}

// changesTopic reports whether a record drops a topic, or gives it other settings. Many of them decide what the topic keeps.
func (d *definer) changesTopic(next *log.TopicRecord) bool {
	id, _ := catalog.ParseTopicID(next.ID) // no topic has the zero id
	old, exists := d.s.db.o.Log.TopicByID(id)
	return next.Dropped || exists && !maps.Equal(old.Config, next.Config)
}

// fillsStore reports whether a definition takes disk space at once: it computes a view, builds an index, or reads the existing records of a
// topic. old is nil for a new relation.
func fillsStore(old, next *catalog.Relation) bool {
	if old == nil {
		return next.Kind == catalog.MaterializedView || next.Kind != catalog.Raw && next.Starts != nil
	}
	return next.Kind == catalog.MaterializedView && !next.SameRows(old) || HasOtherIndex(next, old)
}

// keepsLess reports whether a definition has a shorter retention, gives up its topic, or lacks an index or a column.
func keepsLess(old, next *catalog.Relation) bool {
	if next.Options[catalog.KeepTopic] == "false" && old.Options[catalog.KeepTopic] != "false" {
		return true
	}
	if next.Retention > 0 && (old.Retention == 0 || next.Retention < old.Retention) {
		return true
	}
	for i := range min(len(old.Columns), len(next.Columns)) {
		if next.Columns[i].Dropped && !old.Columns[i].Dropped {
			return true
		}
	}
	return HasOtherIndex(old, next)
}

// HasOtherIndex reports whether a definition has an index that another lacks.
func HasOtherIndex(rel, other *catalog.Relation) bool {
	return slices.ContainsFunc(rel.Indexes, func(x catalog.Index) bool {
		return !slices.ContainsFunc(other.Indexes, func(y catalog.Index) bool { return x.ID == y.ID })
	})
}

// ReplaceByEmpty is TRUNCATE that writes no records: each table gets an empty successor over a new topic of the same name, so its space is freed as
// by DROP TABLE.
func (s *Changer) ReplaceByEmpty(ctx context.Context, tables []*catalog.Relation) error {
	d, err := s.defineShared(ctx)
	if err != nil {
		return err
	}
	d.emptying = true
	for _, rel := range tables {
		if err := d.freeze(rel.ID); err != nil {
			return err
		}
	}
	for i, rel := range tables {
		if slices.Contains(tables[:i], rel) {
			continue
		}
		old, ok := s.snapshot().ByID(rel.ID) // its references may have moved to an earlier table's successor
		if !ok {
			return errs.SQL(codes.SerializationFailure, "relation %q was changed concurrently", rel.Name).WithHint("Retry the statement.")
		}
		if err := d.emptySuccessor(ctx, old); err != nil {
			return err
		}
		s.warn(codes.Warning, "the disk has no room to delete the rows of %q one by one: its topic %q begins again at offset 0, without deletes", old.Name, old.TopicName)
	}
	return nil
}

// emptySuccessor replaces a table, its topic and its t__rejected by empty ones with new ids.
func (d *definer) emptySuccessor(ctx context.Context, old *catalog.Relation) error {
	if err := d.keepsSubscriptions(old); err != nil {
		return err
	}
	next := clone(old)
	next.Topic, next.Starts, next.Rekeyed, next.Replaces = newTopicID(), nil, nil, old.ID
	next.CreatedTopic = true
	d.renumber(old, next)
	dropped, created := d.s.topicOf(old), d.s.topicOf(old)
	dropped.Dropped, created.ID = true, next.Topic.String()
	records := []*catalog.Record{{ID: d.id(), Topic: dropped}, {ID: next.ID, Relation: next, Topic: created}}
	if rejected, ok := d.s.snapshot().RejectedOf(old.ID); ok { // its rows name offsets of the old topic
		empty := clone(rejected)
		empty.ID, empty.Of = d.id(), next.ID
		records = append(records, &catalog.Record{ID: rejected.ID, Dropped: true}, &catalog.Record{ID: empty.ID, Relation: empty})
		for _, v := range d.s.snapshot().Dependents(rejected.ID) {
			reader := clone(v)
			reader.DependsOn = slices.Clone(v.DependsOn)
			reader.DependsOn[slices.Index(reader.DependsOn, rejected.ID)] = empty.ID
			records = append(records, &catalog.Record{ID: v.ID, Relation: reader})
		}
	}
	if err := d.add(records...); err != nil {
		return err
	}
	if err := d.leavePublications(ctx, old, next); err != nil {
		return err
	}
	return d.succeed(old, next)
}
