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

// A member is one relation of a publication. When a new member writes to a topic that has earlier rows, the consumers must get from those
// rows to the new member's. Two places know the earlier rows:
//
//   - The topic, while retention has removed nothing from it. The new member then reconciles: after the commit, the publisher compares the
//     topic with the relation, and sends the difference.
//   - The stores, until the commit, if the former member has sent all its changes. The transaction then writes records itself. It has the
//     new rows of a table too, and so writes the difference. Otherwise it writes a delete of each earlier row.
//
// If neither does, the transaction is refused.

// Succession describes to a Publisher how one member takes the place of another.
type Succession struct {
	// Former is a member of the catalog Before, and Next one of After.
	Former, Next  *catalog.Member
	Before, After *catalog.Snapshot
	// Only says that the transaction has done nothing to the rows but rewrite them.
	Only bool
	// Write adds a record to the transaction.
	Write func(p log.Partition, timestamp int64, key, value []byte, headers ...record.Header) error
}

// Difference writes the records that take a topic from the old rows of a table to the new ones. Each old row goes to Retract, and after them
// each new row to Add. The other argument is the row with the same heap key, or nil.
type Difference interface {
	Retract(before, after row.Row) error
	Add(before, after row.Row) error
}

// BeginMembers comes before the commit of a transaction. It makes the topics of all publications add up to their relations afterwards, or fails.
func (s *Changer) BeginMembers(ctx context.Context) error {
	if s.overlay == nil || len(s.debts) == 0 && len(s.overlay.Members(func(*catalog.Member) bool { return true })) == 0 {
		return nil
	}
	d := &definer{s: s, ctx: ctx}
	for _, step := range []func() error{d.openTopics, d.checkKeys, d.checkUnsent, d.passPlaces, d.replaceOutdated, d.endMembers} {
		if err := step(); err != nil {
			return err
		}
	}
	for _, m := range s.listBegun() {
		if err := d.beginMember(m); err != nil {
			return err
		}
	}
	return nil
}

// openTopics is openTopic for the new members that do not stay in a topic.
func (d *definer) openTopics() error {
	for _, m := range d.s.listBegun() {
		if former := d.s.db.o.Catalog.Current().MemberByID(m.Continues); former != nil && former.Topic == m.Topic {
			continue
		}
		if err := d.openTopic(d.s.snapshot().PublicationByID(m.Publication), m); err != nil {
			return err
		}
	}
	return nil
}

// checkUnsent fails if the transaction has changed the relation of a member that begins after it without a copy, and the relation was being
// sent before. Those changes would be missing from the middle of its records.
func (d *definer) checkUnsent() error {
	s, snap := d.s, d.s.snapshot()
	for _, m := range s.listBegun() {
		rel, _ := snap.ByID(m.Relation)
		if m.Copy || !slices.ContainsFunc(snap.WithSources(rel), func(r *catalog.Relation) bool { return s.session.Tx().Changed(r.ID) }) {
			continue
		}
		p := snap.PublicationByID(m.Publication)
		published, _ := snap.ByID(m.Published())
		earlier := s.db.o.Catalog.Current().Members(func(other *catalog.Member) bool {
			handsOver := other.Publication == p.ID || s.debts[other.ID] != forgiven
			return handsOver && other.Published() == s.committedID(published) && other.Topic != ""
		})
		if len(earlier) > 0 {
			return errs.SQL(codes.FeatureNotSupported, "publication %q would not send this transaction's changes of %q", p.Name, rel.Name).
				WithHint("Change the publication, or its view, in a transaction of its own.")
		}
		s.notice(codes.SuccessfulCompletion, "publication %q has copy_data = false, and sends the changes of %q that follow this transaction", p.Name, rel.Name)
	}
	return nil
}

// topicState says what a topic can tell about the rows that its consumers have.
type topicState struct {
	hasRecords bool
	// isComplete says that retention has removed nothing, and that the publisher's node can read all the rest.
	isComplete bool
}

// inspectTopic returns the state of a member's topic. Nothing is known of the topics that a column names.
func (d *definer) inspectTopic(name string) topicState {
	if (&catalog.Member{Topic: name}).Routes() {
		return topicState{hasRecords: true}
	}
	rel := d.topicRelation(name)
	if rel == nil {
		return topicState{isComplete: true}
	}
	t, _ := d.s.db.o.Log.TopicByID(rel.Topic) // A topic of this transaction has no partitions yet.
	return topicState{slices.ContainsFunc(d.s.stableOffsets(rel), func(end int64) bool { return end > 0 }), IsComplete(d.s.db.o.Log, t) && !d.s.snapshot().Sharded(rel)}
}

// IsComplete reports whether a topic still has the last record of each key, and all records without a key.
func IsComplete(l log.Log, t log.Topic) bool {
	cut, _ := t.Cleanup()
	return !cut || !slices.ContainsFunc(log.Starts(l, t), func(start int64) bool { return start > 0 })
}

// canReconcile reports whether the publisher can compare a member's topic with its relation.
func (d *definer) canReconcile(m *catalog.Member) bool {
	return log.LevelOf(d.s.db.o.Log) >= log.LevelExact && !m.Routes() && !d.s.snapshot().Sharded(cmp.Or(d.topicRelation(m.Topic), &catalog.Relation{}))
}

// beginMember decides how a new member gets its topic from the earlier rows to its own.
func (d *definer) beginMember(m *catalog.Member) error {
	snap := d.s.snapshot()
	is, err := planUnchecked(snap, snap.PublicationByID(m.Publication), m)
	if err != nil || !m.Copy { // A member that was failing before its relation was replaced goes on failing.
		return nil
	}
	continued, topic := d.s.db.o.Catalog.Current().MemberByID(m.Continues), d.inspectTopic(m.Topic)
	stays := continued != nil && continued.Topic == m.Topic && continued.Tag == m.Tag
	if continued != nil && continued.Topic == m.Topic && !stays { // Its old tag names no relation now, or another.
		if err := d.retract(continued, m); err != nil {
			return err
		}
	}
	canReconcile := d.canReconcile(m)
	mayWait := canReconcile && topic.isComplete && is.Retracts()
	if stays && is.Source.Kind == catalog.Table {
		if isSent, err := d.sendDifference(continued, is, mayWait); isSent || err != nil {
			return err
		}
	} else if stays {
		if err := d.checkSchemas(continued, is); err != nil {
			return err
		}
	}
	if !is.Retracts() && !d.takesBack(is) {
		if continued != nil && !stays && topic.hasRecords && !m.Routes() {
			return errs.SQL(codes.DependentObjectsStillExist, "publication %q cannot take back the events that topic %q has, to send those of %q there",
				is.Publication.Name, m.Topic, is.Relation.Name).WithHint("To send only its later events, set copy_data = false first.")
		}
		if !stays {
			return nil
		}
		if err := d.checkOnlyGains(continued, is, canReconcile && topic.isComplete); err != nil {
			return err
		}
	}
	return d.takeOver(is, topic, canReconcile)
}

// takeOver makes a new member that copies its relation remove the earlier rows of its topic.
func (d *definer) takeOver(is *Records, topic topicState, canReconcile bool) error {
	m, p := is.Member, is.Publication
	ended := d.s.listEnded()
	i := slices.IndexFunc(ended, func(old *catalog.Member) bool { return old.Topic == m.Topic && old.Tag == m.Tag })
	isKnown := canReconcile && topic.isComplete
	switch {
	case i < 0 && (!topic.hasRecords || p.AllTables && m.Tag != "" && !d.mayHaveSent(is) && !d.hasAbandoned(m)): // A new table need not read a shared topic.
		return nil
	case isKnown:
	case i >= 0:
		if d.isRetagged(ended[i]) {
			break
		}
		if err := d.retract(ended[i], m); err != nil {
			return err
		}
	case !d.mayHaveOldRows(is):
	case m.Routes():
		return errs.SQL(codes.ObjectNotInPrerequisiteState, "publication %q cannot tell which rows the consumers of the topics %q have", p.Name, m.Topic).
			WithDetail("An earlier publication has written them, such as %q.", d.findRoutedTopic(m)).
			WithHint("Set another topic, or delete these with DROP FOREIGN TABLE. Or leave the earlier rows as they are, with copy_data = false.")
	case topic.isComplete:
		return notUpgraded("publishing to a topic with the rows of an earlier publication")
	default:
		return errs.SQL(codes.ObjectNotInPrerequisiteState, "publication %q cannot tell which rows the consumers of topic %q have", p.Name, m.Topic).
			WithDetail("Retention has removed records of an earlier publication.").
			WithHint("Set another topic, or delete this one with DROP FOREIGN TABLE. Or leave the earlier rows as they are, with copy_data = false.")
	}
	if !canReconcile {
		return nil
	}
	next := *m
	next.Reconciles, next.Complete = true, isKnown
	return d.add(&catalog.Record{ID: next.ID, Member: &next})
}

// isRetagged reports whether an ended member's relation stays in its topic under another tag. beginMember retracts its rows then.
func (d *definer) isRetagged(old *catalog.Member) bool {
	return slices.ContainsFunc(d.s.listBegun(), func(m *catalog.Member) bool { return m.Continues == old.ID && m.Topic == old.Topic && m.Tag != old.Tag })
}

// mayHaveOldRows reports whether the consumers of a new member's topics may have rows that it should remove. A new table of a publication FOR
// ALL TABLES is copied whatever copy_data says, so the option is asked too.
func (d *definer) mayHaveOldRows(r *Records) bool {
	m := r.Member
	if m.Tag == "" && !m.Routes() {
		return d.mayHaveSent(r)
	}
	return r.Publication.Is("copy_data") && d.hasAbandoned(m) && (!m.Routes() || d.findRoutedTopic(m) != "")
}

// hasAbandoned reports whether an earlier transaction has ended a member whose place a new one takes.
func (d *definer) hasAbandoned(m *catalog.Member) bool {
	return slices.ContainsFunc(d.s.db.o.Catalog.Abandoned(), func(a catalog.AbandonedRows) bool {
		return a.Topic == m.Topic && (m.Tag == "" || a.Name == m.Tag)
	})
}

// findRoutedTopic returns a topic with records that a member's column could name, or "".
func (d *definer) findRoutedTopic(m *catalog.Member) string {
	for _, t := range d.s.db.o.Log.Topics() {
		if !m.MayWrite(t.Name) || d.checkTopicName(t.Name) != nil {
			continue
		}
		if rel := d.topicRelation(t.Name); rel != nil && rel.AsTable().Kind != catalog.Table && d.inspectTopic(t.Name).hasRecords {
			return t.Name
		}
	}
	return ""
}

// mayHaveSent reports whether an earlier publication may have sent a relation, or another one of its name, to a new member's topic.
func (d *definer) mayHaveSent(r *Records) bool {
	past := d.s.db.o.Catalog
	return !past.Vacated(r.Relation).IsZero() || slices.ContainsFunc(d.s.snapshot().WithSources(r.Source), func(source *catalog.Relation) bool {
		return slices.Contains(past.SentTo(source), catalog.Copy{Kind: catalog.PublishedTopic, Name: r.Member.Topic})
	})
}

func (d *definer) newSuccession(former, next *catalog.Member) Succession {
	s, tx := d.s, d.s.session.Tx()
	write := func(p log.Partition, timestamp int64, key, value []byte, headers ...record.Header) error {
		if reader, ok := s.snapshot().ByTopic(p.Topic); ok && reader.Kind == catalog.Stream {
			headers = ingest.MarkPublished(headers)
		}
		if err := tx.Write(txn.Change{Relation: ingest.RawRecords, New: ingest.RawRecord(p, timestamp, key, value, headers)}); err != nil {
			return err
		}
		return s.fits()
	}
	return Succession{Former: former, Next: next, Before: s.db.o.Catalog.Current(), After: s.snapshot(), Only: tx.OnlyRewrote(next.Relation), Write: write}
}

// cannotWrite is the refusal of a transaction that would have to write to a publication's topic, and cannot.
func cannotWrite(p *catalog.Publication, m *catalog.Member, why error) error {
	return errs.SQL(codes.ObjectNotInPrerequisiteState, "publication %q cannot send what this transaction changes to topic %q", p.Name, m.Topic).
		WithDetail("%v", why).WithHint("Enable or repair the publication first, or give it another topic.")
}

var errDisabled = errs.New(errs.Conflict, "it is disabled")

// retract adds a delete of each row that a former member has sent to the transaction.
func (d *definer) retract(former, next *catalog.Member) error {
	committed := d.s.db.o.Catalog.Current()
	p := committed.PublicationByID(former.Publication)
	if was, err := PlanRecords(committed, p, former); err != nil || !d.takesBack(was) {
		return nil
	}
	if !p.Is("enabled") {
		return cannotWrite(p, former, errDisabled)
	}
	if err := d.drainForGood(former); err != nil {
		return err
	}
	return d.s.db.o.Publisher.Retract(d.ctx, d.newSuccession(former, next))
}

// checkSchemas refuses to replace a view by one whose columns do not fit the earlier versions of its topic's Avro or Protobuf schemas.
func (d *definer) checkSchemas(former *catalog.Member, is *Records) error {
	if format := is.Publication.Option("format"); format != "avro" && format != "protobuf" {
		return nil
	}
	if _, err := d.s.db.o.Publisher.Difference(d.ctx, d.newSuccession(former, is.Member)); errs.Is(err, errs.Conflict) {
		return cannotSend(is.Publication, is.Relation, err)
	}
	return nil // Any other error makes the publication fail until it is gone.
}

// sendDifference adds the records to the transaction that take a topic from the rows of a former member's table to those of its successor. If
// mayWait is set, the successor could reconcile instead, and isSent is false where that is better or the only way.
func (d *definer) sendDifference(former *catalog.Member, is *Records, mayWait bool) (isSent bool, _ error) {
	s, p, next := d.s, is.Publication, *is.Member
	succession, keepsRows := d.newSuccession(former, is.Member), former.Relation == next.Relation
	if err := d.drainForGood(former); err != nil {
		return false, err
	}
	// A table that keeps its rows need not stand still while they are sent.
	if keepsRows && mayWait {
		return false, nil
	}
	if keepsRows && !s.db.o.Publisher.HasPlace(former) {
		return false, cannotWrite(p, former, errs.New(errs.Conflict, "it has not started yet"))
	}
	if is.Retracts() || !succession.Only {
		difference, err := d.prepareDifference(succession, is)
		switch {
		case err != nil && mayWait:
			return false, nil
		case err != nil:
			return false, cannotWrite(p, former, err)
		case keepsRows:
			err = s.respellRows(d.ctx, succession, difference)
		default:
			err = s.compareRows(d.ctx, succession, difference)
		}
		if err != nil {
			return false, err
		}
	}
	next.Copy = false
	if keepsRows { // The transaction's own changes follow from the former member's place.
		return true, d.passPlace(former, &next)
	}
	return true, d.add(&catalog.Record{ID: next.ID, Member: &next})
}

// prepareDifference returns the Difference of a table, if the publication's owner may read it after the transaction too.
func (d *definer) prepareDifference(succession Succession, is *Records) (Difference, error) {
	if !is.Publication.Is("enabled") {
		return nil, errDisabled
	}
	owner := d.s.roles().Subject(is.Publication.OwnerID(), succession.After.OwnDatabase())
	if err := MayFollow(succession.After, owner, is.Source); err != nil {
		return nil, err
	}
	return d.s.db.o.Publisher.Difference(d.ctx, succession)
}

// respellRows passes each committed row of a table that keeps its rows to a Difference, under its old and its new definition.
func (s *Changer) respellRows(ctx context.Context, c Succession, difference Difference) error {
	old, _ := c.Before.ByID(c.Former.Relation)
	next, _ := c.After.ByID(c.Next.Relation)
	for _, pass := range []func(before, after row.Row) error{difference.Retract, difference.Add} {
		if err := s.session.Writes().EachCommitted(ctx, old, func(_ []byte, before row.Row) error {
			after, err := rows.Decode(next, rows.Encode(before))
			if err != nil {
				return err
			}
			return pass(before, after)
		}); err != nil {
			return err
		}
	}
	return nil
}

// compareRows passes the committed rows of a table, and the rows that the transaction has written into its successor, to a Difference.
func (s *Changer) compareRows(ctx context.Context, c Succession, difference Difference) error {
	tx, writes := s.session.Tx(), s.session.Writes()
	old, _ := c.Before.ByID(c.Former.Relation)
	next, _ := c.After.ByID(c.Next.Relation)
	if err := writes.EachCommitted(ctx, old, func(key []byte, before row.Row) error {
		after, hasKey := tx.Own(next.ID, key)
		if !hasKey {
			if err := s.checkRecognizable(c, next, key); err != nil {
				return err
			}
		}
		return difference.Retract(before, after)
	}); err != nil {
		return err
	}
	return writes.Each(ctx, next, func(after row.Row) error {
		var before row.Row
		encoded, found, err := tx.Newest(ctx, old.ID, rows.Key(nil, next, after))
		if found && err == nil {
			before, err = rows.Decode(old, encoded)
		}
		if err != nil {
			return err
		}
		return difference.Add(before, after)
	})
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
func (s *Changer) checkRecognizable(c Succession, next *catalog.Relation, key []byte) error {
	p, old := c.After.PublicationByID(c.Next.Publication), c.Former.Relation
	if c.Only || !p.Publishes("insert") || p.Publishes("update") || p.Publishes("delete") {
		return nil
	}
	if own, isChanged := s.session.Tx().Own(old, key); isChanged && own == nil || s.wasTruncated[old] {
		return nil
	}
	return errs.SQL(codes.FeatureNotSupported, "publication %q cannot tell new rows of %q from old ones in a transaction that changes their key", p.Name, next.Name).
		WithHint("Change the rows in another transaction.")
}
