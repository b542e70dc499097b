package schemachange

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// Records says how the changes of one member of a publication become records. Definitions are checked by making one, and the publisher follows
// it, so what a statement accepts is what can be sent. It is immutable.
type Records struct {
	Publication *catalog.Publication
	Member      *catalog.Member
	// Source has the changes. Relation is the one that the publication names: Source, or the plain view whose query is Query.
	Source, Relation *catalog.Relation
	Query            plan.Node
	// Filter is the row filter over Relation's columns, or nil.
	Filter expr.Expr

	// Value lists the columns of the record's value, and Key those of its key. Like the following, they are indexes in Relation.Columns.
	Value, Key []int
	// NamedKey is set when Key is the option's, and not the relation's own.
	NamedKey bool
	// These are the columns that the options name, or -1. Bare is the column that is sent as the whole value, without a format.
	Partition, Timestamp, Headers, Topic, Bare int

	// InputKey writes the key of Source's row when Key is empty, or is nil. InputTime is the column of Source that dates the record when Timestamp
	// does not; -1: none.
	InputKey  *ingest.Metadata
	InputTime int

	// Lifetime is how long after its event time Source may still have a row. It is 0 if there is no bound.
	Lifetime time.Duration
}

// lifetimeOf returns Records.Lifetime for a relation. An append-only view counts its retention from when it has added a row, which it may
// do for as long as its streams have the event.
func lifetimeOf(snap *catalog.Snapshot, rel *catalog.Relation) time.Duration {
	if !rel.AppendOnly || rel.Retention == 0 {
		return rel.Retention
	}
	var longest time.Duration
	for _, in := range snap.WithSources(rel) {
		if in.Kind != catalog.Stream {
			continue
		}
		if in.Retention == 0 {
			return 0
		}
		longest = max(longest, in.Retention)
	}
	return max(0, longest+rel.Retention) // A sum that overflows is negative.
}

// HasKey reports whether the records have keys.
func (r *Records) HasKey() bool { return len(r.Key) > 0 || r.InputKey != nil }

// datesRecords reports whether the records' timestamps come from the rows.
func (r *Records) datesRecords() bool { return r.Timestamp >= 0 || r.InputTime >= 0 }

// Retracts reports whether the publication sends updates or deletes of the relation.
func (r *Records) Retracts() bool {
	return !sendsEvents(r.Relation) && (r.Publication.Publishes("update") || r.Publication.Publishes("delete"))
}

// PlanRecords resolves the options, the row filter and the column list of a member against a catalog.
func PlanRecords(snap *catalog.Snapshot, p *catalog.Publication, m *catalog.Member) (*Records, error) {
	r, err := planUnchecked(snap, p, m)
	if err != nil {
		return nil, err
	}
	return r, r.checkKey()
}

// PlanRows resolves only the query, the row filter and the column list of a member, for a subscriber that gets rows instead of records.
func PlanRows(snap *catalog.Snapshot, p *catalog.Publication, m *catalog.Member) (*Records, error) {
	plain := *p
	plain.Options = nil
	return planUnchecked(snap, &plain, m)
}

// planUnchecked is PlanRecords for a relation that may still lack its key.
func planUnchecked(snap *catalog.Snapshot, p *catalog.Publication, m *catalog.Member) (_ *Records, err error) {
	r := &Records{Publication: p, Member: m, InputTime: -1}
	r.Source, _ = snap.ByID(m.Relation)
	if r.Relation, _ = snap.ByID(m.Published()); r.Source == nil || r.Relation == nil {
		return nil, errs.SQL(codes.ObjectNotInPrerequisiteState, "a relation of publication %q was dropped", p.Name)
	}
	r.Lifetime = lifetimeOf(snap, r.Source)
	if p.Exports() && (m.View != 0 || p.Selections[m.Relation] != nil) {
		return nil, errs.SQL(codes.FeatureNotSupported, "an export to Iceberg cannot have plain views, row filters or column lists").WithHint("Export a materialized view.")
	}
	if m.View != 0 {
		if r.Query, _, err = publishedQuery(snap, r.Relation); err != nil {
			return nil, err
		}
	}
	if err := r.resolveOptions(); err != nil {
		return nil, err
	}
	if err := r.resolveSelection(snap, p.Selections[r.Relation.ID]); err != nil {
		return nil, err
	}
	if p.Semantics >= catalog.StreamSemantics && r.Source.OnlyAdds() {
		r.inherit()
	}
	return r, nil
}

// column finds a column that an option names. A renamed column is found by its former name too.
func (r *Records) column(option, name string) (int, error) {
	columns := r.Relation.Columns
	i := slices.IndexFunc(columns, func(c catalog.Column) bool { return !c.Hidden && c.Name == name })
	if i < 0 {
		i = slices.IndexFunc(columns, func(c catalog.Column) bool { return !c.Hidden && slices.Contains(c.Former, name) })
	}
	if i < 0 {
		return -1, errs.SQL(codes.UndefinedColumn, "column %q named in %s does not exist in %q", name, option, r.Relation.Name)
	}
	return i, nil
}

func (r *Records) resolveOptions() (err error) {
	anyType := func(row.Type) bool { return true }
	for _, o := range []struct {
		name, needs string
		column      *int
		fits        func(row.Type) bool
	}{
		{catalog.PartitionColumn, "an integer", &r.Partition, mapping.Source{Part: mapping.Partition}.Fits},
		{catalog.TimestampColumn, "a timestamp, or a bigint of milliseconds", &r.Timestamp, mapping.Source{Part: mapping.Timestamp}.Fits},
		{catalog.HeadersColumn, "json or jsonb", &r.Headers, mapping.Source{Part: mapping.Headers}.Fits},
		{catalog.TopicColumn, "", &r.Topic, anyType},
		{catalog.ValueColumn, "", &r.Bare, anyType},
	} {
		name := r.Publication.Options[o.name]
		*o.column = -1
		if name == "" {
			continue
		}
		if *o.column, err = r.column(o.name, name); err != nil {
			return err
		}
		if t := r.Relation.Columns[*o.column].Type; !o.fits(t) {
			return errs.SQL(codes.DatatypeMismatch, "column %q named in %s has type %s, and must be %s", name, o.name, t, o.needs)
		}
	}
	if r.Bare >= 0 && r.Publication.Option("batch_size") != "1" {
		if c := r.Relation.Columns[r.Bare]; c.Type.OID != row.JSON && c.Type.OID != row.JSONB {
			return errs.SQL(codes.DatatypeMismatch, "column %q named in %s has type %s, and must be json or jsonb for a batch_size above 1", c.Name, catalog.ValueColumn, c.Type)
		}
	}
	names := r.Publication.Options[catalog.KeyOption]
	r.NamedKey = names != ""
	if !r.NamedKey {
		if r.Relation.HasVisibleKey() {
			r.Key = r.Relation.Key
		}
		return nil
	}
	for name := range strings.SplitSeq(names, ",") {
		i, err := r.column(catalog.KeyOption, strings.TrimSpace(name))
		if err != nil {
			return err
		}
		if slices.Contains(r.Key, i) {
			return errs.SQL(codes.DuplicateColumn, "column %q is named twice in %s", r.Relation.Columns[i].Name, catalog.KeyOption)
		}
		r.Key = append(r.Key, i)
	}
	return nil
}

// resolveSelection sets Filter and Value. s may be nil. Without a column list, the value leaves out the columns that only address the record.
func (r *Records) resolveSelection(snap *catalog.Snapshot, s *catalog.Selection) (err error) {
	rel := r.Relation
	for i, c := range rel.Columns {
		if !c.Hidden && i != r.Partition && i != r.Headers && i != r.Topic {
			r.Value = append(r.Value, i)
		}
	}
	if s == nil {
		return nil
	}
	if !sendsEvents(rel) {
		return errs.SQL(codes.FeatureNotSupported, "row filters and column lists are not supported for %s %q, whose rows change", rel.Kind.Word(), rel.Name).
			WithHint("Publish a materialized view with these rows and columns.")
	}
	if s.Columns != nil {
		r.Value = s.Columns
		if slices.ContainsFunc(s.Columns, func(i int) bool { return i >= len(rel.Columns) || rel.Columns[i].Hidden }) {
			return errs.SQL(codes.UndefinedColumn, "a column in the column list of %q does not exist", rel.Name)
		}
	}
	if s.Where == "" {
		return nil
	}
	scope := s.Scope(rel)
	scope.Enums = snap.Enums() // The relation is bound only to the types that its own definition names.
	if r.Filter, err = bind.AnalyzeExpr(s.Where, scope); err != nil {
		return err
	}
	if reason := notImmutable(&plan.Filter{Input: &plan.Values{}, Cond: r.Filter}); reason != "" {
		return errs.SQL(codes.FeatureNotSupported, "invalid publication WHERE expression: %s", reason)
	}
	return nil
}

// inherit gives the records the key and the time of a stream's rows, where no option names others.
func (r *Records) inherit() {
	metadata := ingest.MetadataOf(r.Source)
	if len(r.Key) == 0 && metadata.HasKey() {
		r.InputKey = metadata
	}
	if r.Timestamp >= 0 || r.Publication.Endpoint != "" { // a webhook's queue must not expire by the age of its events
		return
	}
	switch times, column := r.Source.EventTimes, metadata.First(mapping.Timestamp); {
	case r.Source.EventTime() >= 0:
		r.InputTime = r.Source.EventTime()
	case len(times) > 0 && !r.Source.Columns[times[len(times)-1]].Hidden: // of a window's bounds, its end
		r.InputTime = times[len(times)-1]
	case column != nil:
		r.InputTime = column.Index
	}
}

// reliesOnKey reports whether only the key of a record says which row an update or a deletion concerns.
func (r *Records) reliesOnKey() bool {
	return r.Publication.Option("topic") != "" && r.Publication.Option("format") != "debezium" && r.Retracts()
}

// HasUniqueKey reports whether a record replaces the earlier records of its key.
func (r *Records) HasUniqueKey() bool { return len(r.Key) > 0 && (r.Retracts() || r.includesOwnKey()) }

// includesOwnKey reports whether the records' key has all columns of the relation's key.
func (r *Records) includesOwnKey() bool {
	return r.Relation.HasVisibleKey() && holdsKey(&catalog.Relation{Key: r.Key}, r.Relation.Key)
}

// checkKey fails when records of the publication's format cannot express the changes of the relation.
func (r *Records) checkKey() error {
	p, rel := r.Publication, r.Relation
	if !r.reliesOnKey() {
		return nil
	}
	if len(r.Key) == 0 {
		return errs.SQL(codes.ObjectNotInPrerequisiteState, "publication %q cannot send updates and deletes of %q as %s because it has no key", p.Name, rel.Name, p.Option("format")).
			WithHint("Name the columns that identify a row with the option key, or use format = 'debezium' or publish = 'insert'.")
	}
	_, _, unique := rel.UniqueKey(r.Key)
	if rel.Kind == catalog.Table && rel.HasVisibleKey() && !unique && !r.includesOwnKey() {
		return errs.SQL(codes.ObjectNotInPrerequisiteState, "publication %q cannot send updates and deletes of %q as %s because its key is not unique", p.Name, rel.Name, p.Option("format")).
			WithHint("Use format = 'debezium' or publish = 'insert'.")
	}
	return nil
}

// findNullableKeyColumn returns a column of a table's named key whose NULLs keep the records from identifying their rows, or nil. A unique
// index admits any number of rows with NULL, and the deletion of a row with a null key has no record.
func (r *Records) findNullableKeyColumn() *catalog.Column {
	rel := r.Relation
	if !r.reliesOnKey() || rel.Kind != catalog.Table || r.includesOwnKey() {
		return nil
	}
	for _, i := range r.Key {
		if !rel.Columns[i].NotNull {
			return &rel.Columns[i]
		}
	}
	return nil
}

// maxRoutedTopics bounds the topics that the values of one column create: a column of ids would otherwise create one for each row.
const maxRoutedTopics = 1000

// RouteTopic checks that a member may write to a topic that one of its rows names. A missing topic is created for the publication's owner, in a
// commit of its own. The session must be the server's.
func (s *Changer) RouteTopic(ctx context.Context, r *Records, name string) error {
	d, p := &definer{s: s, ctx: ctx}, r.Publication
	if err := d.checkTopicName(name); err != nil {
		return err
	}
	snap := s.db.o.Catalog.Current()
	if feeds(snap, name, r.Source.ID, true, map[delta.RelationID]bool{}) {
		return errs.SQL(codes.InvalidObjectDefinition, "%q may get its rows from topic %q, so its changes cannot go there", r.Relation.Name, name).
			WithHint("Give each publication's topics a prefix of their own: topic = 'prefix.%s'.", catalog.TopicPlaceholder)
	}
	t, exists := s.db.o.Log.Topic(name)
	if rel, ok := snap.ByTopic(t.ID); exists && ok && rel.AsTable().Kind == catalog.Table {
		return errs.SQL(codes.DuplicateRelation, "topic %q belongs to table %q", name, rel.Name)
	} else if exists {
		return nil
	}
	owner := s.roles().Name(p.OwnerID())
	database, _ := snap.DatabaseByID(max(p.Database, catalog.DatabaseID))
	// CREATE PUBLICATION creates a topic with the same privilege.
	if who := s.roles().Subject(p.OwnerID(), database); who == nil || !who.May(&database.Access, catalog.ClassDatabase, catalog.Create) {
		if err := s.db.o.Guard.May(owner, access.Create, name); err != nil {
			return err
		}
	}
	routed := slices.DeleteFunc(snap.Relations(), func(rel *catalog.Relation) bool {
		return rel.Kind != catalog.Raw || rel.OwnerID() != p.OwnerID() || !r.Member.MayWrite(rel.TopicName)
	})
	if len(routed) >= maxRoutedTopics {
		return errs.SQL(codes.ProgramLimitExceeded, "topic %q is not created, because %d topics match %q already", name, len(routed), r.Member.Topic)
	}
	_, err := s.createTopic(ctx, name, func(d *definer) error {
		if err := d.mayTakeOver(name); err != nil {
			return err
		}
		if s.db.shared() && !slices.Contains(d.vacant, name) { // another program's topic in the Kafka cluster would become the owner's
			for _, op := range []access.Operation{access.Read, access.Write, access.Delete} {
				if err := s.db.o.Guard.May(owner, op, name); err != nil {
					return err
				}
			}
		}
		return d.addRawTopic(wantedTopic(p, name, r), p.OwnerID())
	})
	if _, exists = s.db.o.Log.Topic(name); err != nil && exists { // created meanwhile, perhaps as a table's
		return s.RouteTopic(ctx, r, name)
	}
	return err
}
