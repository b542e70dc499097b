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
	d.drain(ctx, p, leaving...)
	if err := d.dropMembers(leaving...); err != nil {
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
		if kept[m.Published()] {
			if err := d.checkMember(p, m); err != nil {
				return err
			}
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

func (d *definer) dropMembers(members ...*catalog.Member) error {
	for _, m := range members {
		if err := d.add(&catalog.Record{ID: m.ID, Member: m, Dropped: true}); err != nil {
			return err
		}
	}
	return nil
}

// checkMember fails when a publication cannot send the changes of a member.
func (d *definer) checkMember(p *catalog.Publication, m *catalog.Member) error {
	plan, err := PlanRecords(d.s.snapshot(), p, m)
	if err != nil {
		return err
	}
	compacted := m.Routes() && p.Is("compact")
	if rel := d.topicRelation(m.Topic); m.Topic != "" && rel != nil {
		_, compacted = (&log.Topic{Config: d.s.topicOf(rel).Config}).Cleanup()
	}
	if compacted && !plan.HasKey() && m.Since.IsZero() {
		return errs.SQL(codes.ObjectNotInPrerequisiteState, "%q needs a key to be published to the compacted topic %q", plan.Relation.Name, m.Topic).
			WithHint("Name its columns with the option key.")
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

// addMembers adds a relation and makes its topic. several says that the publication has other relations whose records must be told apart.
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
	if pattern := p.Option("topic"); pattern != "" {
		m.Topic = strings.NewReplacer("{schema}", TopicName("public", r.Schema), "{table}", TopicName("public", r.Name)).Replace(pattern)
		isOneTopicForAll := (several || p.AllTables) && !strings.Contains(pattern, "{table}")
		if d.sharesTopic(p, &m, r) || isOneTopicForAll {
			if p.Option("format") != "debezium" {
				return errs.SQL(codes.InvalidParameterValue, "several relations in topic %q need format = 'debezium'", m.Topic).
					WithHint("Or give each relation a topic: topic = 'name.{schema}.{table}'.")
			}
			m.Tag = r.Schema + "." + r.Name
		}
	}
	for _, source := range sources {
		if err := d.addMember(p, m, source); err != nil {
			return err
		}
	}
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

// addMember adds a member like m for a source.
func (d *definer) addMember(p *catalog.Publication, m catalog.Member, source *catalog.Relation) error {
	m.ID, m.Relation, m.Since = d.id(), source.ID, log.Position{}
	if m.Routes() {
		if err := d.checkTopicName(strings.Replace(m.Topic, catalog.TopicPlaceholder, "x", 1)); err != nil {
			return err
		}
	} else if m.Topic != "" {
		plan, err := PlanRecords(d.s.snapshot(), p, &m)
		if err != nil {
			return err
		}
		if err := checkLoop(d.s.snapshot(), &m); err != nil {
			return err
		}
		t, err := d.targetTopic(p, wantedTopic(p, m.Topic, plan))
		if err != nil {
			return err
		}
		raw := d.topicRelation(m.Topic)
		copiesOldTimes := m.Copy && plan.datesRecords()
		copiesToExistingTopic := copiesOldTimes && raw.Kind == catalog.Raw && !raw.Since.IsZero()
		if copiesToExistingTopic && t.Config[retentionMS] != "-1" {
			d.s.warn(codes.Warning, "the records of %q have the time of their rows, so the retention of topic %q may remove old rows at once", plan.Relation.Name, m.Topic)
		}
	}
	if err := d.checkMember(p, &m); err != nil {
		return err
	}
	return d.add(&catalog.Record{ID: m.ID, Member: &m})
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

// leavePublications removes a relation that is dropped or replaced from its publications, after they have had time to send its changes. A
// successor, unless it is nil, takes its place and is sent whole. The caller has locked the relation.
func (d *definer) leavePublications(ctx context.Context, old, successor *catalog.Relation) error {
	return d.passPublications(ctx, old, successor, false)
}

// passPublications is leavePublications. rewritten says that the transaction has all rows of the successor, so that only those are sent which differ.
func (d *definer) passPublications(ctx context.Context, old, successor *catalog.Relation, rewritten bool) error {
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
		if err != nil {
			return err
		}
		if m.Table != "" {
			if err := d.passExport(ctx, p, m, old, successor); err != nil {
				return err
			}
			continue
		}
		// continues is the committed table whose rows are all in the topic, or 0. The commit then sends only the difference.
		var continues delta.RelationID
		if drained := d.drain(ctx, p, m); rewritten && drained {
			continues = old.ID
		} else if rewritten && m.Since.IsZero() {
			continues = m.Continues
		}
		if m.Topic != "" && continues == 0 && d.s.session.Tx().Changed(old.ID) {
			d.s.warn(codes.Warning, "publication %q does not send this transaction's earlier changes of %q, such as deletes: commit them first", p.Name, old.Name)
		}
		err = d.dropMembers(m)
		if err == nil && successor != nil {
			err = d.succeedMember(p, m, successor, continues)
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

// succeedMember gives a rewritten relation the topic of its former member.
func (d *definer) succeedMember(p *catalog.Publication, m *catalog.Member, r *catalog.Relation, continues delta.RelationID) error {
	next := &catalog.Member{ID: d.id(), Publication: p.ID, Relation: r.ID, View: m.View, Topic: m.Topic, Tag: m.Tag, Continues: continues,
		Copy: r.Kind != catalog.Stream && continues == 0 && resends(p)}
	// A view is complete only at the end of the statement, where followPublications checks it.
	if m.View == 0 && r.Kind != catalog.MaterializedView {
		if err := d.checkMember(p, next); err != nil {
			return err
		}
	}
	return d.add(&catalog.Record{ID: next.ID, Member: next})
}

// unpublished refuses to replace a published view by one with other columns or another key: nothing would delete its old rows from the topic.
func unpublished(snap *catalog.Snapshot, view *catalog.Relation) error {
	members := snap.Members(func(m *catalog.Member) bool { return m.Relation == view.ID })
	if len(members) == 0 {
		return nil
	}
	return errs.SQL(codes.DependentObjectsStillExist, "cannot change the columns or key of %s %q because publication %q sends it", view.Kind, view.Name, snap.PublicationByID(members[0].Publication).Name).
		WithHint("Drop it from the publication first, and add it again afterwards.")
}
