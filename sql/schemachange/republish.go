package schemachange

import (
	"cmp"
	"context"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// Rewrite describes a rewritten table to a Publisher.
type Rewrite struct {
	Publication *catalog.Publication
	Member      *catalog.Member
	Old, New    *catalog.Relation
	// Before is the catalog with Old, and After the one with New.
	Before, After *catalog.Snapshot
	// Only says that the transaction has done nothing else to the rows.
	Only bool
	// Write adds a record to the transaction.
	Write func(p log.Partition, timestamp int64, key, value []byte, headers ...record.Header)
}

// Difference writes the records that take a topic from the old rows of a table to the new ones. Each old row goes to Retract, and after them
// each new row to Add. The other argument is the row with the same heap key, or nil.
type Difference interface {
	Retract(before, after row.Row) error
	Add(before, after row.Row) error
}

// BeginMembers comes before the commit of a transaction. It starts the members that the transaction has added, and ends those that it has
// dropped. A member is one relation of a publication.
//
// A new member sends only the changes after the commit, unless it first copies all rows. It would miss the transaction's own changes, so
// those cause a warning or an error. For a table that ALTER TABLE has rewritten, the transaction itself writes the difference between the
// old and the new rows to the topics.
func (s *Changer) BeginMembers(ctx context.Context) error {
	if s.overlay == nil {
		return nil
	}
	for _, m := range s.snapshot().Members(func(m *catalog.Member) bool { return m.Since.IsZero() }) {
		var err error
		if m.Continues != 0 {
			err = s.publishRewrite(ctx, m)
		} else if !m.Copy && m.Topic != "" {
			err = s.checkUnsent(m)
		}
		if err != nil {
			return err
		}
	}
	return s.endMembers(ctx)
}

// checkUnsent warns if the transaction has changed the relation of a member that begins after it. It fails if the publication was sending
// the same table or view before, because the changes would then be missing from the middle of its records.
func (s *Changer) checkUnsent(m *catalog.Member) error {
	snap := s.snapshot()
	rel, _ := snap.ByID(m.Relation)
	isSuccessor := rel.Replaces != 0 && !s.isCommitted(rel) // passPublications has warned of it.
	if isSuccessor || !slices.ContainsFunc(snap.WithSources(rel), func(r *catalog.Relation) bool { return s.session.Tx().Changed(r.ID) }) {
		return nil
	}
	p := snap.PublicationByID(m.Publication)
	earlier := s.db.o.Catalog.Current().Members(func(other *catalog.Member) bool {
		return other.Publication == p.ID && other.Published() == m.Published() && other.Topic != ""
	})
	if len(earlier) > 0 {
		return errs.SQL(codes.FeatureNotSupported, "publication %q would not send this transaction's changes of %q", p.Name, rel.Name).
			WithHint("Change the publication, or its view, in a transaction of its own.")
	}
	s.warn(codes.Warning, "publication %q begins after this transaction, and does not send its changes of %q", p.Name, rel.Name)
	return nil
}

// prepareDifference returns the Difference of a rewrite, if the publication's owner may read the table after the transaction too.
func (s *Changer) prepareDifference(ctx context.Context, r Rewrite) (Difference, error) {
	owner := s.roles().Subject(r.Publication.OwnerID(), r.After.OwnDatabase())
	if err := MayFollow(r.After, owner, r.New); err != nil {
		return nil, err
	}
	return s.db.o.Publisher.Difference(ctx, r)
}

// noteTruncation comes before the rewrite of a table.
func (s *Changer) noteTruncation(table delta.RelationID) {
	if s.wasTruncated == nil {
		s.wasTruncated = map[delta.RelationID]bool{}
	}
	s.wasTruncated[table] = s.session.Tx().Truncated(table)
}

// checkRecognizable fails for an old row whose key the rewritten table never had, unless the transaction has deleted the row. A publication
// of inserts alone finds the transaction's new rows by their keys, and would send that row a second time.
func (s *Changer) checkRecognizable(r Rewrite, key []byte) error {
	p := r.Publication
	if r.Only || !p.Publishes("insert") || p.Publishes("update") || p.Publishes("delete") {
		return nil
	}
	if own, isChanged := s.session.Tx().Own(r.Old.ID, key); isChanged && own == nil || s.wasTruncated[r.Old.ID] {
		return nil
	}
	return errs.SQL(codes.FeatureNotSupported, "publication %q cannot tell new rows of %q from old ones in a transaction that changes their key", p.Name, r.New.Name).
		WithHint("Change the rows in another transaction.")
}

// publishRewrite adds the records to the transaction that take a member's topic from the rows of the old table to those of its successor.
func (s *Changer) publishRewrite(ctx context.Context, m *catalog.Member) (failed error) {
	tx, writes := s.session.Tx(), s.session.Writes()
	r := Rewrite{Publication: s.snapshot().PublicationByID(m.Publication), Member: m, Only: tx.OnlyRewrote(m.Relation)}
	r.Before, r.After = s.db.o.Catalog.Current(), s.snapshot()
	r.Old, _ = r.Before.ByID(m.Continues)
	r.New, _ = s.snapshot().ByID(m.Relation)
	r.Write = func(p log.Partition, timestamp int64, key, value []byte, headers ...record.Header) {
		if reader, ok := s.snapshot().ByTopic(p.Topic); ok && reader.Kind == catalog.Stream {
			headers = ingest.MarkPublished(headers)
		}
		if failed == nil {
			failed = tx.Write(txn.Change{Relation: ingest.RawRecords, New: ingest.RawRecord(p, timestamp, key, value, headers)})
		}
		if failed == nil {
			failed = s.fits()
		}
	}
	difference, err := s.prepareDifference(ctx, r)
	if err != nil { // A publication must not hold up its table.
		s.warn(codes.Warning, "publication %q cannot send what this transaction changes in %q, such as deletes, and begins again: %v", r.Publication.Name, r.New.Name, err)
		d := &definer{s: s, ctx: ctx}
		whole := *m
		whole.ID, whole.Continues, whole.Copy = d.id(), 0, resends(r.Publication)
		return d.add(&catalog.Record{ID: m.ID, Member: m, Dropped: true}, &catalog.Record{ID: whole.ID, Member: &whole})
	}
	if err := writes.EachCommitted(ctx, r.Old, func(key []byte, before row.Row) (err error) {
		after, hasKey := tx.Own(r.New.ID, key)
		if !hasKey {
			if err := s.checkRecognizable(r, key); err != nil {
				return err
			}
		}
		err = difference.Retract(before, after)
		return cmp.Or(err, failed)
	}); err != nil {
		return err
	}
	return writes.Each(ctx, r.New, func(after row.Row) error {
		var before row.Row
		encoded, found, err := tx.Newest(ctx, r.Old.ID, rows.Key(nil, r.New, after))
		if found && err == nil {
			before, err = rows.Decode(r.Old, encoded)
		}
		if err != nil {
			return err
		}
		err = difference.Add(before, after)
		return cmp.Or(err, failed)
	})
}

// resends reports whether a publication sends all rows of a relation again when it cannot send the difference.
func resends(p *catalog.Publication) bool { return p.Is("copy_data") || p.Publishes("update") }
