package schemachange

import (
	"context"
	"encoding/hex"
	"maps"
	"slices"
	"strconv"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// CreateRelation is CREATE TABLE, VIEW and MATERIALIZED VIEW; made is false when it was there already.
func (s *Changer) CreateRelation(ctx context.Context, c *plan.CreateRelation) (rel *catalog.Relation, made bool, err error) {
	if !c.Replace {
		return s.createRelation(ctx, c)
	}
	err = s.followed(ctx, true, func() (err error) {
		rel, made, err = s.createRelation(ctx, c)
		return err
	})
	return rel, made, err
}

func (s *Changer) createRelation(ctx context.Context, c *plan.CreateRelation) (rel *catalog.Relation, made bool, err error) {
	if rel, err = s.placed(c); err != nil {
		return nil, false, err
	}
	d, err := s.define(ctx, c)
	if err != nil {
		return nil, false, err
	}
	if err := refersToItsKind(rel); err != nil {
		return nil, false, err
	}
	if err := d.lockParents(rel); err != nil {
		return nil, false, err
	}
	if rel.Kind == catalog.MaterializedView {
		if err := followable(s.snapshot(), rel); err != nil {
			return nil, false, err
		}
		s.keepRepeatedQuery(rel)
		rel.Semantics = s.chooseSemantics(rel)
		if err := d.distribute(ctx, rel, c.Query); err != nil {
			return nil, false, err
		}
	}
	old, exists := s.snapshot().Lookup(rel.Schema, rel.Name)
	switch {
	case exists && c.IfNotExists:
		s.notice(codes.DuplicateRelation, "relation %q already exists, skipping", rel.Name)
		return old, false, nil
	case exists && c.Replace && old.Kind == rel.Kind:
		d.replaced, d.discardsExpired = old.ID, c.DiscardsExpired
		if err := d.replaceView(ctx, old, rel); err != nil {
			return nil, false, err
		}
	case exists && old.Kind != catalog.Raw:
		return nil, false, errs.SQL(codes.DuplicateRelation, "relation %q already exists", rel.Name)
	default:
		if _, ok := s.snapshot().Namespace(rel.Schema); !ok {
			return nil, false, errs.SQL(codes.InvalidSchemaName, "schema %q does not exist", rel.Schema)
		}
	}
	if rel.ID == 0 {
		rel.ID = d.id()
	}
	for i := range rel.ForeignKeys {
		if fk := &rel.ForeignKeys[i]; fk.Table == 0 { // to itself, which had no id
			fk.Table = rel.ID
		}
	}
	d.number(rel)
	if err := d.addSequences(rel, c.Sequences); err != nil {
		return nil, false, err
	}
	if rel.Kind == catalog.MaterializedView {
		return rel, true, d.addView(ctx, rel)
	}
	if rel.Kind != catalog.Table && rel.Kind != catalog.Stream || d.temporary {
		return rel, true, d.add(&catalog.Record{ID: rel.ID, Relation: rel})
	}
	if err := d.completeStream(rel); err != nil {
		return nil, false, err
	}
	if err := d.addWithTopic(rel); err != nil {
		return nil, false, err
	}
	if c.Fill && rel.Options["topic"] == "" && d.beginsWithRecords(rel) {
		return nil, false, errs.SQL(codes.DuplicateRelation, "topic %q already exists, and its records would become rows of %q", rel.TopicName, rel.Name).
			WithHint("Choose another name, or ask for these records with WITH (topic = '%s').", rel.TopicName)
	}
	return rel, true, d.joinPublications(rel)
}

// beginsWithRecords reports whether a new relation has taken over a topic that has records, or another program's topic in a Kafka cluster.
func (d *definer) beginsWithRecords(rel *catalog.Relation) bool {
	t, _ := d.s.db.o.Log.TopicByID(rel.Topic)
	for i := range t.Partitions {
		if b, err := d.s.db.o.Log.Bounds(log.Partition{Topic: t.ID, Index: i}); err == nil && b.End > b.Start {
			return true
		}
	}
	return rel.OverExternalTopic && !slices.Contains(d.vacant, rel.TopicName)
}

// keepRepeatedQuery gives a view the text of the one that it replaces, if the statement only repeats that query in another format or as the
// catalog prints it. Deployment tools do so, and another text would make every member and replay compute the view without its expired input.
func (s *Changer) keepRepeatedQuery(view *catalog.Relation) {
	old, replaces := s.snapshot().Lookup(view.Schema, view.Name)
	if !replaces || old.Kind != view.Kind || !old.Canonical {
		return
	}
	if hasSameColumns := len(old.Columns) == len(view.Columns) && extendsColumns(old, view); !hasSameColumns {
		return
	}
	query := parse.Fingerprint(view.Query)
	if query == parse.Fingerprint(old.Query) || query == parse.Fingerprint(bind.PrintedQuery(old, s.snapshot())) {
		view.Query = old.Query
	}
}

// chooseSemantics returns the version of the rules for a new definition of a materialized view. A replacement with the same query
// keeps its version from StreamSemantics on, because under newer rules it would count as another query.
func (s *Changer) chooseSemantics(view *catalog.Relation) catalog.Semantics {
	old, replaces := s.snapshot().Lookup(view.Schema, view.Name)
	if replaces && old.Semantics >= catalog.StreamSemantics && old.Query == view.Query {
		return old.Semantics
	}
	return s.db.chooseMapping()
}

// number gives ids to a relation's constraints and indexes that have none.
func (d *definer) number(rel *catalog.Relation) {
	if rel.Keyed() && rel.KeyID == 0 && rel.Kind != catalog.MaterializedView {
		rel.KeyID = d.id()
	}
	for i := range rel.Indexes {
		if rel.Indexes[i].ID == 0 {
			rel.Indexes[i].ID = d.id()
		}
	}
	for i := range rel.Checks {
		if rel.Checks[i].ID == 0 {
			rel.Checks[i].ID = d.id()
		}
	}
	for i := range rel.ForeignKeys {
		fk := &rel.ForeignKeys[i]
		if fk.ID == 0 {
			fk.ID = d.id()
		}
		if fk.Table == rel.ID && fk.Index == 0 {
			fk.Index, _, _ = rel.UniqueKey(fk.Referred)
		}
	}
}

// addWithTopic creates a table or stream with its topic and its t__rejected. If the topic exists without a schema (a raw topic), the
// relation takes it over with all its records.
func (d *definer) addWithTopic(rel *catalog.Relation) error {
	s := d.s
	name, t, takesOver, err := d.topicFor(rel)
	if err != nil {
		return err
	}
	partitions := int32(1)
	if v := rel.Options["partitions"]; v != "" {
		n, err := strconv.ParseInt(v, 10, 32)
		if err != nil || n < 1 || n > 10000 {
			return errs.SQL(codes.InvalidParameterValue, "invalid value for partitions: %q", v).WithHint("Give a number from 1 to 10000.")
		}
		partitions = int32(n)
	}
	topic := &log.TopicRecord{Name: name, Partitions: partitions, Vacant: slices.Contains(d.vacant, name)}
	if takesOver {
		if err := s.equalOnMembers(rel, t); err != nil {
			return err
		}
		owner, has := s.snapshot().ByTopic(t.ID)
		topic.ID, topic.Partitions, topic.Config = t.ID.String(), max(t.Partitions, partitions), t.Config
		rel.Topic, rel.Starts, rel.CreatedTopic = t.ID, log.Starts(s.db.o.Log, t), false
		s.inheritErasures(rel, name)
		if has {
			s.beginAtRekey(rel, owner.Rekeyed)
			inheritFormerNames(rel, owner)
			// The raw relation gives way; its topic stays.
			for _, v := range s.snapshot().Dependents(owner.ID) {
				s.warn(codes.Warning, "view %q reads the records of topic %q, and fails once the topic has a schema", v.Name, name)
			}
			if err := d.add(&catalog.Record{ID: owner.ID, Dropped: true}); err != nil {
				return err
			}
		}
	} else {
		rel.Topic, rel.CreatedTopic = newTopicID(), true
		topic.ID = hex.EncodeToString(rel.Topic[:])
	}
	rel.TopicName = name
	if err := d.followExisting(rel, topic); err != nil {
		return err
	}
	var before *log.Topic
	if takesOver {
		before = &t
	}
	if err := d.shardTopic(rel, topic, before); err != nil {
		return err
	}
	if rel.Kind == catalog.Table {
		// Its records are the rows, so neither age nor size removes any.
		topic.Config = maps.Clone(topic.Config)
		if topic.Config == nil {
			topic.Config = map[string]string{}
		}
		topic.Config[cleanupPolicy] = ""
	}
	rejected := &catalog.Relation{ID: d.id(), Schema: rel.Schema, Name: rel.Name + catalog.RejectedSuffix,
		Kind: catalog.Rejected, Columns: catalog.RejectedColumns, Key: catalog.RejectedKey, Of: rel.ID, Mapping: catalog.CurrentMapping}
	if _, taken := s.snapshot().Lookup(rejected.Schema, rejected.Name); taken {
		return errs.SQL(codes.DuplicateRelation, "relation %q already exists", rejected.Name).
			WithDetail("It holds the records that %q has rejected.", rel.Name)
	}
	return d.add(&catalog.Record{ID: rel.ID, Relation: rel, Topic: topic},
		&catalog.Record{ID: rejected.ID, Relation: rejected})
}

// followable fails if a materialized view would read a raw topic, a system catalog or a sequence, whose changes no circuit receives.
func followable(snap *catalog.Snapshot, view *catalog.Relation) error {
	for _, id := range view.DependsOn {
		rel, ok := snap.ByID(id)
		if !ok {
			return errs.New(errs.Internal, "view %q reads relation %d, which does not exist", view.Name, id)
		}
		switch rel.Kind {
		case catalog.Raw:
			return errs.SQL(codes.FeatureNotSupported, "materialized view %q cannot read raw topic %q", view.Name, rel.Name).
				WithHint("Declare its schema first: CREATE TABLE ... WITH (append_only, topic = '%s').", rel.TopicName)
		case catalog.System:
			return errs.SQL(codes.FeatureNotSupported, "materialized view %q cannot read system catalog %q", view.Name, rel.Name)
		case catalog.Sequence:
			return errs.SQL(codes.FeatureNotSupported, "materialized view %q cannot read sequence %q", view.Name, rel.Name)
		}
	}
	return nil
}

// checkReplaced applies PostgreSQL's rule for CREATE OR REPLACE VIEW: columns may only be added at the end.
func checkReplaced(old, rel *catalog.Relation) error {
	if len(rel.Shown()) < len(old.Shown()) {
		return errs.SQL(codes.InvalidTableDefinition, "cannot drop columns from view")
	}
	for i, c := range old.Shown() {
		if rel.Columns[i].Name != c.Name {
			return errs.SQL(codes.InvalidTableDefinition, "cannot change name of view column %q to %q", c.Name, rel.Columns[i].Name)
		}
		if err := checkSameType(c, rel.Columns[i]); err != nil {
			return err
		}
	}
	return nil
}

func checkSameType(was, is catalog.Column) error {
	// The fields of whole rows follow their relation.
	areAlikeRows := is.Type.HoldsRecords() && is.Type.OID == was.Type.OID && is.Type.Composite() == was.Type.Composite()
	if is.Type != was.Type && !areAlikeRows {
		return errs.SQL(codes.InvalidTableDefinition, "cannot change data type of view column %q from %s to %s", was.Name, was.Type, is.Type)
	}
	if was.Collation != "" && is.Collation != was.Collation { // views of earlier releases store none
		return errs.SQL(codes.InvalidTableDefinition, "cannot change collation of view column %q", was.Name)
	}
	return nil
}

// lockIndexed takes the first table lock of CREATE INDEX.
func (d *definer) lockIndexed(st *plan.CreateIndex) error {
	if st.Concurrently {
		return d.awaitWriters(st.Table)
	}
	return d.lockTable(st.Table, txn.Share)
}

func (s *Changer) createIndex(ctx context.Context, st *plan.CreateIndex) error {
	if st.Concurrently && s.session.InExplicitBlock() {
		return errs.SQL(codes.ActiveSQLTransaction, "CREATE INDEX CONCURRENTLY cannot run inside a transaction block")
	}
	d, err := s.define(ctx, st)
	if err != nil {
		return err
	}
	if err := d.lockIndexed(st); err != nil {
		return err
	}
	rel, ok := s.snapshot().ByID(st.Table.ID)
	if !ok {
		return errs.SQL(codes.UndefinedTable, "relation %q does not exist", st.Table.Name)
	}
	for _, r := range s.snapshot().Relations() {
		for _, x := range r.Indexes {
			if x.Name != st.Index.Name || r.Schema != rel.Schema {
				continue
			}
			if st.IfNotExists {
				s.notice(codes.DuplicateRelation, "relation %q already exists, skipping", x.Name)
				return nil
			}
			return errs.SQL(codes.DuplicateRelation, "relation %q already exists", x.Name)
		}
	}
	if err := s.snapshot().RefuseSharded(rel, "a unique index"); err != nil && st.Index.Unique { // whatever rows it has
		return err
	}
	view := rel.Kind == catalog.MaterializedView
	next := clone(rel)
	x := st.Index
	x.ID = d.id()
	next.Indexes = append(next.Indexes, x)
	// A negative place stands for an expression instead of a column.
	computed := x.Where < 0 || slices.ContainsFunc(x.Columns, func(place int) bool { return place < 0 })
	if computed {
		next.Exprs, next.Program = st.Exprs, nil
		next.LazyIndexes = true
		if err := s.snapshot().Prepare(next); err != nil {
			return err
		}
	}
	if !view {
		err = d.buildIndex(st, next, &x, computed)
	} else if err = d.excludeWriters(st); err == nil {
		err = s.checkViewIndex(ctx, next, &x)
	}
	if err != nil {
		return err
	}
	hasTerms := func(place int) bool { return rows.HasTerms(next.TypeOf(place)) }
	hasEntries := x.Stored() || x.Inverted && slices.ContainsFunc(x.Columns, hasTerms)
	if !hasEntries {
		s.notice(codes.SuccessfulCompletion, "index %q is a definition only: queries read the table", x.Name)
	}
	return d.add(&catalog.Record{ID: rel.ID, Relation: next, Topic: s.topicOf(rel)})
}
