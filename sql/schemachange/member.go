package schemachange

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/log/schemas"
	"github.com/miracledb/miracledb/views/catalog"
)

// A member (catalog.Member) is one relation of a publication, with its destination. A published plain view has one member for each stream
// that it reads. The publisher stores its progress under the member's id, and Since is zero until the member is committed.

// setMembers makes relations the members of a publication. Existing members keep their position, unless restart is set.
func (d *definer) setMembers(ctx context.Context, p *catalog.Publication, relations []*catalog.Relation, restart bool) error {
	kept := map[delta.RelationID]bool{}
	var leaving []*catalog.Member
	for _, m := range d.s.snapshot().MembersOf(p) {
		if !restart && slices.ContainsFunc(relations, func(r *catalog.Relation) bool { return r.ID == m.Published() }) {
			kept[m.Published()] = true
		} else {
			leaving = append(leaving, m)
		}
	}
	if err := d.dropMembers(wanted, leaving...); err != nil {
		return err
	}
	for _, r := range relations {
		if kept[r.ID] {
			continue
		}
		several := len(relations) > 1 && !sendsOnlyJSONEvents(p, relations...)
		if err := d.addMembers(p, r, p.Is("copy_data"), several); err != nil {
			return err
		}
	}
	for _, m := range d.s.snapshot().MembersOf(p) {
		check := d.openTopic
		if kept[m.Published()] {
			check = d.checkMember
		}
		if err := check(p, m); err != nil {
			return err
		}
		if !kept[m.Published()] {
			d.warnOfOldTimes(p, m)
		}
	}
	return ctx.Err()
}

// sendsEvents reports whether a publication gets only inserts from a relation.
func sendsEvents(r *catalog.Relation) bool { return r.OnlyAdds() || r.Kind == catalog.View }

// sendsOnlyJSONEvents reports whether a publication gets only inserts from the relations and has the format json. They may then share a topic.
func sendsOnlyJSONEvents(p *catalog.Publication, relations ...*catalog.Relation) bool {
	sendsChanges := func(r *catalog.Relation) bool { return !sendsEvents(r) }
	return !slices.ContainsFunc(relations, sendsChanges) && p.Option("format") == "json"
}

// sendCommitted waits a limited time until members have sent all committed changes, while the old definitions still apply. Whatever is left
// is sent under the definitions of the open transaction.
func (d *definer) sendCommitted(ctx context.Context, members []*catalog.Member) {
	if i := slices.IndexFunc(members, func(m *catalog.Member) bool { return m.Topic != "" && !m.Since.IsZero() }); i >= 0 {
		d.s.db.o.Publisher.Drain(ctx, members[i]) // the members of a publication advance together
	}
}

// checkMember fails when a publication cannot send the changes of a member. Its key is left to the commit (checkKeys).
func (d *definer) checkMember(p *catalog.Publication, m *catalog.Member) error {
	plan, err := planUnchecked(d.s.snapshot(), p, m)
	if err != nil {
		return err
	}
	if err := d.s.checkPublishedSettings(plan); err != nil {
		return err
	}
	if column := plan.findNullableKeyColumn(); column != nil {
		d.s.warn(codes.Warning, "the key column %q of %q may be NULL, and the publication fails while two rows have the same key: declare it NOT NULL, or add the primary key to key",
			column.Name, plan.Relation.Name)
	}
	return nil
}

// checkKeys fails if a member that the transaction has added or changed lacks the key that its records need. A table may get its key from
// a later statement, so this waits for the commit.
func (d *definer) checkKeys() error {
	committed, err := d.s.refreshedBase()
	if err != nil {
		return err
	}
	snap := d.s.snapshot()
	for _, m := range snap.Members(func(m *catalog.Member) bool { return m.Topic != "" }) {
		p := snap.PublicationByID(m.Publication)
		isAltered := snap.Version(p.ID) != committed.Version(p.ID)
		isRedefined := d.s.migrates && Redefined(committed, snap, m.Published()) && worked(committed, m)
		if !m.Since.IsZero() && !isAltered && !isRedefined {
			continue
		}
		plan, err := planUnchecked(snap, p, m)
		if err != nil { // It was failing before, or a statement would have been refused.
			continue
		}
		isReplacedView := m.Continues != 0 && plan.Source.Kind == catalog.MaterializedView
		if err := plan.checkKey(); err != nil && (isReplacedView || !m.Since.IsZero() && !isAltered) {
			return cannotSend(p, plan.Relation, err)
		} else if err != nil && (m.Since.IsZero() || worked(committed, m)) {
			return err
		}
		compacted := m.Routes() && p.Is("compact")
		if rel := d.topicRelation(m.Topic); rel != nil {
			_, compacted = (&log.Topic{Config: d.s.topicOf(rel).Config}).Cleanup()
		}
		if compacted && !plan.HasKey() && m.Since.IsZero() {
			return errs.SQL(codes.ObjectNotInPrerequisiteState, "%q needs a key to be published to the compacted topic %q", plan.Relation.Name, m.Topic).
				WithHint("Name its columns with the option key.")
		}
	}
	return nil
}

// addMembers adds a relation. several says that the publication has other relations whose records must be told apart.
func (d *definer) addMembers(p *catalog.Publication, r *catalog.Relation, copyData, several bool) error {
	m := catalog.Member{Publication: p.ID, Relation: r.ID, Copy: copyData}
	sources := []*catalog.Relation{r}
	if r.Kind == catalog.View {
		_, read, err := publishedQuery(d.s.snapshot(), r)
		if err != nil {
			return err
		}
		if err := MayPublishView(d.s.snapshot(), d.s.who(), r); err != nil {
			return err
		}
		m.View, sources = r.ID, read
	}
	if p.Exports() {
		if _, err := PlanRecords(d.s.snapshot(), p, &m); err != nil {
			return err
		}
		m.ID, m.Copy = d.id(), copyData && r.Kind != catalog.Stream
		if err := d.aimExport(p, &m, r); err != nil {
			return err
		}
		return d.add(&catalog.Record{ID: m.ID, Member: &m})
	}
	if err := d.aim(p, &m, r, several); err != nil {
		return err
	}
	for _, source := range sources {
		if err := d.addMember(p, m, source); err != nil {
			return err
		}
	}
	return nil
}

// topicOfRelation returns Member.Topic for a relation's present name.
func topicOfRelation(p *catalog.Publication, r *catalog.Relation) string {
	return strings.NewReplacer("{schema}", TopicName("public", r.Schema), "{table}", TopicName("public", r.Name)).Replace(p.Option("topic"))
}

// aim gives a new member the topic and the tag that follow from its relation's name.
func (d *definer) aim(p *catalog.Publication, m *catalog.Member, r *catalog.Relation, several bool) error {
	m.Topic, m.Tag = topicOfRelation(p, r), ""
	isOneTopicForAll := (several || p.AllTables) && !strings.Contains(p.Option("topic"), "{table}")
	if m.Topic == "" || !d.sharesTopic(p, m, r) && !isOneTopicForAll {
		return nil
	}
	if p.Option("format") != "debezium" {
		return errs.SQL(codes.InvalidParameterValue, "several relations in topic %q need format = 'debezium'", m.Topic).
			WithHint("Or give each relation a topic: topic = 'name.{schema}.{table}'.")
	}
	m.Tag = r.Schema + "." + r.Name
	return nil
}

// sharesTopic reports whether a new member's topic gets the records of another relation, which could replace its own. Events replace nothing.
func (d *definer) sharesTopic(p *catalog.Publication, m *catalog.Member, r *catalog.Relation) bool {
	snap := d.s.snapshot()
	return len(snap.Members(func(o *catalog.Member) bool {
		if o.Topic != m.Topic || m.Routes() && o.Publication != p.ID {
			return false
		}
		other, ok := snap.ByID(o.Published())
		return !ok || !sendsOnlyJSONEvents(p, r) || !sendsOnlyJSONEvents(snap.PublicationByID(o.Publication), other)
	})) > 0
}

// addMember adds a member like m for a source. Its topic may be made as late as the commit, because the relation may get another name first.
func (d *definer) addMember(p *catalog.Publication, m catalog.Member, source *catalog.Relation) error {
	m.ID, m.Relation, m.Since = d.id(), source.ID, log.Position{}
	if err := d.checkMember(p, &m); err != nil {
		return err
	}
	if m.Topic != "" && !m.Routes() {
		if err := checkLoop(d.s.snapshot(), &m); err != nil {
			return err
		}
	}
	return d.add(&catalog.Record{ID: m.ID, Member: &m})
}

// openTopic fails unless a new member may write to its topic, and makes the topic if it is missing.
func (d *definer) openTopic(p *catalog.Publication, m *catalog.Member) error {
	switch {
	case m.Topic == "":
		return nil
	case m.Routes():
		return d.checkTopicName(strings.Replace(m.Topic, catalog.TopicPlaceholder, "x", 1))
	}
	plan, err := planUnchecked(d.s.snapshot(), p, m)
	if err == nil {
		_, err = d.targetTopic(p, wantedTopic(p, m.Topic, plan))
	}
	return err
}

// warnOfOldTimes warns if a new member copies records with the time of their rows into an existing topic with a retention.
func (d *definer) warnOfOldTimes(p *catalog.Publication, m *catalog.Member) {
	if m.Topic == "" || m.Routes() || !m.Copy {
		return
	}
	plan, err := planUnchecked(d.s.snapshot(), p, m)
	raw := d.topicRelation(m.Topic)
	if err == nil && plan.datesRecords() && raw.Kind == catalog.Raw && !raw.Since.IsZero() && d.s.topicOf(raw).Config[retentionMS] != "-1" {
		d.s.warn(codes.Warning, "the records of %q have the time of their rows, so the retention of topic %q may remove old rows at once", plan.Relation.Name, m.Topic)
	}
}

// checkLoop fails when a member's changes would come back to it.
func checkLoop(snap *catalog.Snapshot, m *catalog.Member) error {
	if !feeds(snap, m.Topic, m.Relation, false, map[delta.RelationID]bool{}) {
		return nil
	}
	r, _ := snap.ByID(m.Relation)
	return errs.SQL(codes.InvalidObjectDefinition, "%q would get its rows from topic %q and publish its changes there", r.Name, m.Topic)
}

// closesNoLoop is checkLoop for all members, after a view has got a new query.
func closesNoLoop(snap *catalog.Snapshot) error {
	for _, m := range snap.Members(func(m *catalog.Member) bool { return m.Topic != "" }) {
		if err := checkLoop(snap, m); err != nil {
			return err
		}
	}
	return nil
}

// feeds reports whether the records of a topic reach a relation, through views and publications too. With routed, a publication
// whose topics come from a column counts as writing to every topic that it could name.
func feeds(snap *catalog.Snapshot, topic string, id delta.RelationID, routed bool, seen map[delta.RelationID]bool) bool {
	r, ok := snap.ByID(id)
	if !ok || seen[id] {
		return false
	}
	seen[id] = true
	sources := slices.Clone(r.DependsOn)
	for _, m := range snap.Members(func(m *catalog.Member) bool { return m.MayWrite(r.TopicName) && (routed || !m.Routes()) }) {
		sources = append(sources, m.Relation)
	}
	return r.TopicName == topic || slices.ContainsFunc(sources, func(id delta.RelationID) bool { return feeds(snap, topic, id, routed, seen) })
}

// publicationTopics makes the topics that a publication needs whatever its members are.
func (d *definer) publicationTopics(p *catalog.Publication) error {
	name, dead := p.Option("topic"), p.Option("dead_letter_topic")
	if !p.Active() {
		return nil
	}
	if d.topicRelation(catalog.ProgressTopic) == nil {
		progress := log.Topic{Name: catalog.ProgressTopic, Partitions: 1, Config: map[string]string{cleanupPolicy: "compact", "segment.bytes": "4194304"}}
		if err := d.addRawTopic(progress, catalog.FirstRole); err != nil {
			return err
		}
	}
	if format := p.Option("format"); (format == "avro" || format == "protobuf") && d.topicRelation(log.SchemasTopic) == nil {
		if err := d.addRawTopic(log.Topic{Name: log.SchemasTopic, Partitions: 1, Config: schemas.TopicConfig}, catalog.FirstRole); err != nil {
			return err
		}
	}
	if p.Endpoint == "" {
		return nil
	}
	if p.Option("format") != "debezium" || strings.Contains(name, "{") || name == dead {
		return errs.SQL(codes.InvalidParameterValue, "a webhook needs format = 'debezium', one topic for all relations, and another for dead letters")
	}
	t, err := d.targetTopic(p, wantedTopic(p, name, nil))
	if err != nil {
		return err
	}
	if t.Partitions > 1 {
		return errs.SQL(codes.InvalidParameterValue, "a webhook keeps the order of changes, so topic %q must have one partition", name)
	}
	_, err = d.targetTopic(p, log.Topic{Name: dead, Partitions: 1, Config: map[string]string{"retention.ms": "-1"}})
	return err
}

// defaultRetention is that of a topic without the setting.
const defaultRetention = 7 * 24 * time.Hour

// wantedTopic returns a topic with the settings that a publication's options ask for. records may be nil. Retention goes by the records' timestamps,
// so a topic whose records have the time of their rows keeps them for as long as the source does.
func wantedTopic(p *catalog.Publication, name string, records *Records) log.Topic {
	partitions, _ := strconv.ParseInt(p.Option("partitions"), 10, 32) // the planner has checked it
	t := log.Topic{Name: name, Partitions: int32(partitions)}
	switch {
	case p.Is("compact"):
		t.Config = map[string]string{cleanupPolicy: "compact"}
	case records == nil || !records.datesRecords():
	case records.Lifetime == 0:
		t.Config = map[string]string{retentionMS: "-1"}
	case records.Lifetime > defaultRetention:
		t.Config = map[string]string{retentionMS: strconv.FormatInt(records.Lifetime.Milliseconds(), 10)}
	}
	return t
}

// checkTopicName refuses a name that no topic of a publication can have.
func (d *definer) checkTopicName(name string) error {
	isIllegal := func(r rune) bool { return !inTopicName(r) }
	isMalformed := len(name) > maxTopicName || strings.Trim(name, ".") == "" || strings.ContainsFunc(name, isIllegal)
	isInternal := strings.HasPrefix(name, "__") || name == log.SchemasTopic
	if isMalformed || isInternal || d.reserved(name) {
		return errs.SQL(codes.InvalidParameterValue, "%.300q cannot be the topic of a publication", name).
			WithHint("Use up to %d letters, digits, '.', '_' and '-', and {schema} and {table}. Names that begin with __ are the server's.", maxTopicName)
	}
	return nil
}

// targetTopic returns a topic that a publication may write to. A missing one is made as wanted and belongs to the publication's owner.
func (d *definer) targetTopic(p *catalog.Publication, wanted log.Topic) (log.Topic, error) {
	name := wanted.Name
	if err := d.checkTopicName(name); err != nil {
		return wanted, err
	}
	rel := d.topicRelation(name)
	switch {
	case rel == nil:
		if err := d.mayTakeOver(name); err != nil {
			return wanted, err
		}
		return wanted, d.addRawTopic(wanted, p.OwnerID())
	case rel.AsTable().Kind == catalog.Table:
		return wanted, errs.SQL(codes.DuplicateRelation, "topic %q belongs to table %q", name, rel.Name).WithHint("Name another topic.")
	case rel.OwnerID() != p.OwnerID():
		if err := d.s.db.o.Guard.May(d.s.roles().Name(p.OwnerID()), access.Write, name); err != nil {
			return wanted, err
		}
	}
	// A stored publication into this topic must stay alterable, because a start redefines its relations. It fails when it writes.
	if stored := d.s.db.o.Catalog.Current().PublicationInto(name); stored == nil || stored.ID != p.ID {
		if err := CheckTriggers(p, rel); err != nil {
			return wanted, err
		}
	}
	t := d.s.topicOf(rel)
	return log.Topic{Name: name, Partitions: t.Partitions, Config: t.Config}, nil
}

// topicRelation finds the relation of a topic, also of one that this transaction makes; nil: there is no such topic.
func (d *definer) topicRelation(name string) *catalog.Relation {
	t, _ := d.s.db.o.Log.Topic(name)
	for _, r := range d.s.session.Tx().Records() {
		if r.Relation != nil && r.Relation.TopicName == name {
			t.ID = r.Relation.Topic
		}
	}
	rel, _ := d.s.snapshot().ByTopic(t.ID)
	return rel
}

// joinPublications adds a new table to the publications FOR ALL TABLES. It refuses a table or keyed stream over the topic of a publication,
// whose records would pass by the relation's locks.
func (d *definer) joinPublications(r *catalog.Relation) error {
	if !inAllTables(r) && r.Events == nil {
		return nil
	}
	if p := d.s.snapshot().PublicationInto(r.TopicName); p != nil {
		return errs.SQL(codes.DuplicateRelation, "publication %q writes to topic %q", p.Name, r.TopicName).
			WithHint("Name another topic, or query this one by its name. A stream, WITH (append_only), can read it too, but rejects its deletes.")
	}
	for _, p := range d.s.snapshot().Publications() {
		if !p.AllTables || !inAllTables(r) {
			continue
		}
		const copyData, several = true, true
		if err := d.addMembers(p, r, copyData, several); err != nil {
			return err
		}
	}
	return nil
}

// leavePublications removes a relation that is dropped or replaced from its publications. A successor, unless it is nil, takes its place. The
// caller has locked the relation.
func (d *definer) leavePublications(ctx context.Context, old, successor *catalog.Relation) error {
	snap := d.s.snapshot()
	if p := snap.PublicationInto(old.TopicName); old.TopicName != "" && p != nil {
		keepsTopic, err := d.keepsTopic(ctx, old)
		if err != nil {
			return err
		}
		if successor != nil || !keepsTopic {
			return errs.SQL(codes.DependentObjectsStillExist, "cannot drop topic %s because publication %s writes to it", old.TopicName, p.Name).
				WithHint("Drop the publication first. Or keep the topic of a stream, with ALTER TABLE ... SET (keep_topic).")
		}
	}
	for _, m := range snap.Members(func(m *catalog.Member) bool { return m.Relation == old.ID || m.View == old.ID }) {
		p, err := d.passSelection(m, old, successor)
		switch {
		case err != nil:
		case successor == nil && isSending(m) && d.s.session.Tx().Changed(old.ID):
			err = errs.SQL(codes.ObjectNotInPrerequisiteState, "publication %q has yet to send this transaction's changes of %q", p.Name, old.Name).
				WithHint("Commit them first.")
		case successor == nil:
			if err = d.drainSlots(m); err == nil {
				err = d.dropMembers(owed, m)
			}
		case m.Table != "":
			err = d.passExport(p, m, old, successor)
		default:
			err = d.succeedMember(p, m, successor)
		}
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// passSelection updates and returns the publication of a member whose relation or view ends. The successor gets the row filter and the column
// list. Without a successor the publication remembers the loss, which is an alarm until its owner acts.
func (d *definer) passSelection(m *catalog.Member, old, successor *catalog.Relation) (*catalog.Publication, error) {
	p := d.s.snapshot().PublicationByID(m.Publication)
	named, ok := d.s.snapshot().ByID(m.Published())
	if !ok {
		return p, nil
	}
	next, selection, name := *p, p.Selections[named.ID], named.Schema+"."+named.Name
	next.Selections = maps.Clone(p.Selections)
	delete(next.Selections, named.ID)
	switch {
	case successor == nil && !p.AllTables && !slices.Contains(p.Lost, name):
		next.Lost = append(slices.Clip(p.Lost), name)
		d.s.warn(codes.Warning, "publication %q loses %q, and is failing until ALTER PUBLICATION adds a relation or sets its tables", p.Name, named.Name)
	case successor != nil && selection != nil && named.ID == old.ID:
		next.Selections[successor.ID] = selection
	default:
		return p, nil
	}
	return &next, d.add(&catalog.Record{ID: p.ID, Publication: &next})
}

// succeedMember replaces a member by one that sends the relation r to the same topic. The commit decides how that begins (beginMember).
func (d *definer) succeedMember(p *catalog.Publication, m *catalog.Member, r *catalog.Relation) error {
	next := successorOf(m)
	next.ID, next.Relation = d.id(), r.ID
	if !m.Since.IsZero() {
		next.Copy = r.Kind != catalog.Stream
	}
	// The changes of a view may be combined, so the difference from its new rows includes those that are unsent.
	due := forgiven
	if r.Kind != catalog.MaterializedView {
		due = owed
	}
	if err := d.dropMembers(due, m); err != nil {
		return err
	}
	// A view is complete only at the end of the statement, where followPublications checks it.
	if m.View == 0 && r.Kind != catalog.MaterializedView {
		if err := d.checkMember(p, &next); err != nil {
			return err
		}
	}
	return d.add(&catalog.Record{ID: next.ID, Member: &next})
}

// successorOf returns a member that continues m, without an id.
func successorOf(m *catalog.Member) catalog.Member {
	next := catalog.Member{Publication: m.Publication, Relation: m.Relation, View: m.View, Topic: m.Topic, Tag: m.Tag, Copy: m.Copy, Continues: m.Continues}
	if !m.Since.IsZero() {
		next.Continues = m.ID
	}
	return next
}
