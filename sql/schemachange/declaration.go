package schemachange

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file handles the link between a table or stream and its topic: where its records begin, and reading them again in another
// format. A raw relation is how SQL shows a topic without a schema. A relation's Mapping is the version of the rules by which its records
// become rows, and to raise it is to store a definition with newer rules.

// hasRecords reports whether produced records become a relation's rows.
func hasRecords(r *catalog.Relation) bool {
	return r.IsTableOrStream() && !r.Temporary()
}

// raiseBatch bounds the definitions of one append of raiseMappings.
const raiseBatch = 32

// stableOffsets returns, for each partition of a relation's topic, the offset below which all records have taken effect.
func (s *Changer) stableOffsets(rel *catalog.Relation) []int64 {
	topic, _ := s.db.o.Log.TopicByID(rel.Topic)
	var offsets []int64
	for i := range topic.Partitions {
		b, _ := s.db.o.Log.Bounds(log.Partition{Topic: topic.ID, Index: i}) // a partition that does not exist yet has no records
		offsets = append(offsets, b.Stable)
	}
	return offsets
}

// beginAtRekey makes a table that is declared over a topic skip the records from before the last change of the primary key, which identify
// their rows differently. rekeyed has the offset of that change in each partition, or is nil.
func (s *Changer) beginAtRekey(rel *catalog.Relation, rekeyed []int64) {
	rel.Rekeyed = rekeyed
	if rel.Kind != catalog.Table {
		return
	}
	skipped := int64(0)
	for i := range min(len(rekeyed), len(rel.Starts)) {
		skipped += max(rekeyed[i]-rel.Starts[i], 0)
		rel.Starts[i] = max(rel.Starts[i], rekeyed[i])
	}
	if skipped > 0 {
		s.notice(codes.SuccessfulCompletion, "table %q begins where ALTER TABLE wrote all rows again, after %d earlier records", rel.Name, skipped)
	}
}

// unread refuses to take a topic's raw relation away from the views that read it.
func (d *definer) unread(raw *catalog.Relation) error {
	if views := d.s.snapshot().Dependents(raw.ID); len(views) > 0 {
		return errs.New(errs.Denied, "view %q reads topic %q: drop the view first", views[0].Name, raw.TopicName)
	}
	return nil
}

func formatOf(r *catalog.Relation) string { return cmp.Or(r.Options["format"], "json") }

// redeclare puts next, which has another format, in the place of old, and has it read the topic from its beginning. Rows of old could
// come out differently under today's defaults and constraints, so it must have none. Nor may a record bring back a row that was removed.
func (d *definer) redeclare(ctx context.Context, old, next *catalog.Relation) error {
	s := d.s
	if err := d.lockTable(old, txn.AccessExclusive); err != nil {
		return err
	}
	if err := d.freeze(old.ID); err != nil {
		return err
	}
	empty, err := d.empty(ctx, old)
	if err != nil {
		return err
	}
	if empty && old.Replaces == 0 && s.isCommitted(old) {
		if empty, err = s.hasOnlyRejected(ctx, old); err != nil {
			return err
		}
	}
	if !empty || old.Replaces != 0 {
		return errs.SQL(codes.FeatureNotSupported, "parameter \"format\" of %q cannot be changed once it has had rows", old.Name).
			WithHint("Create another table. To read all records again, removed ones too: SET (keep_topic), drop the table, and declare it over its topic.")
	}
	d.renumber(old, next)
	if next.CreatedTopic, err = s.createdTopic(ctx, old); err != nil { // Starts is about to hide the answer.
		return err
	}
	if t, ok := s.db.o.Log.TopicByID(old.Topic); ok {
		if err := s.equalOnMembers(next, t); err != nil {
			return err
		}
		next.Starts = log.Starts(s.db.o.Log, t)
		s.beginAtRekey(next, old.Rekeyed)
	}
	if err := d.add(&catalog.Record{ID: next.ID, Relation: next, Topic: s.topicOf(old)}); err != nil {
		return err
	}
	if rejected, ok := s.snapshot().RejectedOf(old.ID); ok { // its records are judged again
		fresh := clone(rejected)
		fresh.ID, fresh.Of = d.id(), next.ID
		if err := d.add(&catalog.Record{ID: fresh.ID, Relation: fresh}); err != nil {
			return err
		}
		if err := d.leavePublications(ctx, rejected, fresh); err != nil {
			return err
		}
		if err := d.succeed(rejected, fresh); err != nil {
			return err
		}
	}
	if err := d.leavePublications(ctx, old, next); err != nil {
		return err
	}
	return d.succeed(old, next)
}

// empty reports whether a table or stream has no rows, also in this transaction.
func (d *definer) empty(ctx context.Context, rel *catalog.Relation) (bool, error) {
	if d.s.session.Tx().Changed(rel.ID) {
		return false, nil
	}
	held, err := d.s.db.o.Versions.AcquireFor(ctx, views.Need{At: d.s.db.o.Log.End()})
	if err != nil {
		return false, err
	}
	stored, err := held.Value.Columns(ctx, rel.ID)
	if err != nil {
		return false, errors.Join(err, held.Release())
	}
	return stored == nil || stored.Rows == 0, held.Release()
}

// hasOnlyRejected reports whether each record in the topic of a table or stream is rejected, and no TRUNCATE or erasure has come after it.
func (s *Changer) hasOnlyRejected(ctx context.Context, rel *catalog.Relation) (_ bool, err error) {
	rejected, ok := s.snapshot().RejectedOf(rel.ID)
	if !ok {
		return true, nil
	}
	isEmptied := rejected.Truncated != 0 || slices.ContainsFunc(s.db.o.Catalog.Erasures(), func(e *catalog.Erasure) bool { return e.Topic == rel.Topic })
	ends := s.stableOffsets(rel)
	held, err := s.db.o.Versions.AcquireFor(ctx, views.Need{At: s.db.o.Log.End()})
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, held.Release()) }()
	if err := held.Value.Tables.Await(ctx, rejected.ID); err != nil {
		return false, err
	}
	var it record.Iterator
	for i, end := range ends {
		if end == 0 {
			continue
		}
		reader, err := record.ReadCommitted(s.db.o.Log, log.Partition{Topic: rel.Topic, Index: int32(i)})
		if err != nil {
			return false, err
		}
		reader.Until(end)
		for reader.Next(ctx) {
			if err := it.Reset(reader.Batch()); err != nil {
				return false, err
			}
			for it.Next() {
				if offset := it.Record().Offset; reader.Within(offset) {
					if _, found, err := held.Value.Tables.Get(rejected.ID, ingest.KeyOfRejected(rejected, int32(i), offset)); isEmptied || !found {
						return false, err
					}
				}
			}
			if err := it.Err(); err != nil {
				return false, err
			}
		}
		if err := reader.Err(); err != nil {
			return false, err
		}
	}
	return true, nil
}

// chooseMapping returns the Mapping for a new definition of a table or stream.
func (d *Database) chooseMapping() catalog.Semantics {
	if log.LevelOf(d.o.Log) >= log.LevelExact {
		return catalog.ExactSemantics
	}
	return catalog.WatermarkSemantics
}

func refersToOwnIndex(rel *catalog.Relation) bool {
	return slices.ContainsFunc(rel.ForeignKeys, func(k catalog.ForeignKey) bool { return k.Table == rel.ID && k.Index != 0 })
}

// lacksRules reports whether a table or stream would behave differently under the Mapping of a new definition.
func (d *Database) lacksRules(rel *catalog.Relation) bool {
	hasExpression := func(c catalog.Column) bool { return c.Generated != "" || c.Default != "" || c.Domain != nil }
	computes := len(rel.Checks) > 0 || len(rel.Exprs) > 0 || slices.ContainsFunc(rel.Columns, hasExpression)
	concerned := rel.Mapping < catalog.LocaleSemantics || refersToOwnIndex(rel) || rel.Options["watermark"] != "" || computes
	return rel.Mapping < d.chooseMapping() && (concerned || len(bind.ComparedBytes(rel)) > 0)
}

// RaiseMappings gives the relations of an earlier release a definition with the current mapping. Their earlier records keep their meaning.
func (s *Changer) RaiseMappings(ctx context.Context) error {
	old := slices.DeleteFunc(s.db.o.Catalog.Current().Relations(), func(r *catalog.Relation) bool {
		return !hasRecords(r) || !s.db.lacksRules(r) && r.CanonicalKeys == 0
	})
	for some := range slices.Chunk(old, raiseBatch) {
		def, err := s.defineAlone(ctx)
		if err == nil {
			err = def.commitRaised(ctx, some)
		}
		if err != nil {
			return fmt.Errorf("upgrading the definitions of tables: %w", err)
		}
	}
	return nil
}

// indexesReleasedHash reports whether an index of a table may hold hashes from before catalog.ExactSemantics.
func indexesReleasedHash(rel *catalog.Relation) bool {
	p := plan.ProgramOf(rel)
	return rel.Mapping < catalog.ExactSemantics && p != nil && slices.ContainsFunc(p.Exprs, expr.CallsHash)
}

// awaitsRaise reports whether a new version of a table must keep its Mapping, because only definer.raised fills its indexes again.
func (d *definer) awaitsRaise(r *catalog.Record) bool {
	old, exists := d.s.snapshot().ByID(r.ID)
	return exists && r.Relation.Mapping == old.Mapping && indexesReleasedHash(old)
}

// RaiseWatermarks is RaiseMappings for the streams with a watermark and the tables with an index on a hash, while other sessions run.
func (s *Changer) RaiseWatermarks(ctx context.Context) error {
	findOld := func() []*catalog.Relation {
		return slices.DeleteFunc(s.db.o.Catalog.Current().Relations(), func(r *catalog.Relation) bool {
			hasWatermark := r.Kind == catalog.Stream && r.Options["watermark"] != ""
			return !hasRecords(r) || !hasWatermark && !indexesReleasedHash(r) || !s.db.lacksRules(r)
		})
	}
	for len(findOld()) > 0 {
		def, err := s.defineAlone(ctx)
		if err != nil {
			return err
		}
		old := findOld() // They may have changed before the lock was granted.
		if err := def.commitRaised(ctx, old[:min(len(old), raiseBatch)]); err != nil {
			return err
		}
	}
	return nil
}

// commitRaised commits definitions of some relations with the current mapping.
func (d *definer) commitRaised(ctx context.Context, old []*catalog.Relation) error {
	for _, rel := range old {
		next, err := d.raised(ctx, rel)
		if err != nil {
			return err
		}
		next.CanonicalKeys = 0
		if err := d.add(&catalog.Record{ID: next.ID, Relation: next, Topic: d.s.topicOf(rel)}); err != nil {
			return err
		}
	}
	return d.s.session.Commit(ctx)
}
