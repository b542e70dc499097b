package catalog

import (
	"cmp"
	"iter"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
)

// Kind says what a relation is.
type Kind string

// The kinds.
const (
	Table  Kind = "table"  // upserts by primary key; stored in the heap and the column store
	Stream Kind = "stream" // append-only; stored in the column store
	// MaterializedView is a query whose result a circuit keeps current. It is stored in the heap or the column store.
	MaterializedView Kind = "materialized view"
	// View is a stored query without data.
	View Kind = "view"
	// Raw is a topic without a schema: its records as _key, _value, _headers, _partition, _offset, _timestamp.
	Raw Kind = "raw"
	// Rejected is a relation t__rejected, which lists the records that could not enter the table or stream t.
	Rejected Kind = "rejected"
	// System is a relation of pg_catalog or information_schema; it has no data of its own.
	System Kind = "system"
	// Sequence generates numbers. Read as a relation, it has one row with its state.
	Sequence Kind = "sequence"
)

// Column is one column of a relation.
type Column struct {
	Name    string   `json:"name"`
	Type    row.Type `json:"type"`
	NotNull bool     `json:"not_null,omitempty"`
	// Default is the SQL text of the default expression, or empty. If the default is a constant, Const is its value in text form, which a
	// produced record without the field gets.
	Default string  `json:"default,omitempty"`
	Const   *string `json:"const,omitempty"`
	// Generated is the SQL text of a generated column's expression over the relation's columns, or empty.
	Generated string `json:"generated,omitempty"`
	// Before is the column's value, in text form, in the rows that were written before the column was added. It is the default of that
	// time, and nil means NULL.
	Before *string `json:"before,omitempty"`
	// Hidden columns (_rowid) are left out of SELECT * and of \d.
	Hidden bool `json:"hidden,omitempty"`
	// Dropped columns keep their position in the rows, so that existing rows need no change. They are hidden, under a name that cannot be
	// typed, and no record has them.
	Dropped bool `json:"dropped,omitempty"`
	// Former are the names that the column had before it was renamed. Producers can keep using them, and need not change at once.
	Former  []string `json:"former,omitempty"`
	Comment string   `json:"comment,omitempty"`
	// Options say how records fill the column: see internal/row/mapping.
	Options map[string]string `json:"options,omitempty"`
	// Collation orders a text column's values; "" is the default, the order of their bytes.
	Collation string `json:"collation,omitempty"`
	// Identity is "a" for GENERATED ALWAYS AS IDENTITY, "d" for BY DEFAULT; its sequence is the first of Owns.
	Identity string `json:"identity,omitempty"`
	// Domain is set if the column was declared with a domain. The domain's constraints are copied, so that a row can be checked with the
	// relation's definition alone.
	Domain *ColumnDomain `json:"domain,omitempty"`
	// Owns are the sequences that are dropped with the column.
	Owns []delta.RelationID `json:"owns,omitempty"`
	// ACL are the grants on the column alone.
	ACL ACL `json:"acl,omitzero"`
	// Converted is set for a column of a stream whose stored values differ from the fields of their records, by the choice of ALTER COLUMN.
	Converted bool `json:"converted,omitempty"`
	// Partial is set for a column of a downsampling view whose partial aggregate is stored, so that a coarser view can merge it.
	Partial *Partial `json:"partial,omitempty"`
}

// Index is a secondary index; the primary key's is not listed.
type Index struct {
	ID   delta.RelationID `json:"id"`
	Name string           `json:"name"`
	// Columns are the places of the index's keys. A place is a column number, or a negative number for an expression: see Relation.Exprs.
	Columns []int `json:"columns"`
	Unique  bool  `json:"unique,omitempty"`
	// NullsEqual is NULLS NOT DISTINCT: a unique index treats NULL as one more value.
	NullsEqual bool `json:"nulls_equal,omitempty"`
	// Where is the negative number that refers to a partial index's predicate in Relation.Exprs, or 0 if all rows are in the index.
	Where int `json:"where,omitempty"`
	// Include are the columns of INCLUDE. They are only part of the definition, because here an entry leads to the whole row.
	Include []int `json:"include,omitempty"`
	// Order has PostgreSQL's indoption of each key (1 for DESC, 2 for NULLS FIRST), and Classes has the operator classes that were named.
	// An index is read in both directions and never decides a result, so these too are only part of the definition.
	Order   []int16  `json:"order,omitempty"`
	Classes []string `json:"classes,omitempty"`
	// Collations has the COLLATE of each key, as Column.Collation spells it, where it differs from the column's. The entries are
	// nevertheless sorted by their bytes.
	Collations []string `json:"collations,omitempty"`
	// Method is the access method that was asked for. Empty means btree.
	Method string `json:"method,omitempty"`
	// Inverted is set for a gin index that has entries, one for each array element or jsonb key or scalar of a value (rows.Match). The gin
	// indexes of earlier releases have no entries until a server start replaces them.
	Inverted bool `json:"inverted,omitempty"`
	// Constraint is set when the index belongs to a UNIQUE constraint.
	Constraint bool `json:"constraint,omitempty"`
	// Deferrable allows a UNIQUE constraint to be checked at the end of a statement. With Deferred it is checked at the end of the
	// transaction, unless SET CONSTRAINTS says otherwise.
	Deferrable bool `json:"deferrable,omitempty"`
	Deferred   bool `json:"deferred,omitempty"`
	// Foreign is set for the index that belongs to a foreign key, which SQL cannot name.
	Foreign bool `json:"-"`
}

// Stored reports whether the heap keeps an entry for each row, in the order of the index's keys. An index that is neither Stored nor
// Inverted is only a definition.
func (x *Index) Stored() bool {
	switch x.Method {
	case "", "btree", "hash", "brin":
		return true
	}
	return false
}

// Expr is an expression over a relation's columns that indexes use.
type Expr struct {
	Text string   `json:"text"`
	Type row.Type `json:"type"`
	// Collated is false in the indexes of earlier releases, whose entries were computed with collations only in comparisons of two texts.
	Collated bool `json:"collated,omitempty"`
}

// Program computes a relation's Exprs.
type Program interface {
	// Value returns expression i for a row. It returns NULL if the expression fails, which it does for no row that a table has accepted.
	Value(i int, r row.Row) row.Value
}

// Check is a CHECK constraint; Expr is its SQL text over the relation's columns.
type Check struct {
	ID   delta.RelationID `json:"id"`
	Name string           `json:"name"`
	Expr string           `json:"expr"`
	// TimeZone and Dates are the settings of the defining session, if Expr may read them. Produced records are checked by them.
	TimeZone string        `json:"time_zone,omitempty"`
	Dates    row.DateOrder `json:"dates,omitempty"`
	// NotValid is set until the rows from before the constraint have been validated.
	NotValid bool `json:"not_valid,omitempty"`
}

// Action says what happens to the referencing rows when a referenced row is deleted or its key changes.
type Action string

// These are the actions. Restrict refuses the change at once. NoAction refuses it only if the key is still missing when the constraint is
// checked.
const (
	NoAction   Action = ""
	Restrict   Action = "restrict"
	Cascade    Action = "cascade"
	SetNull    Action = "set null"
	SetDefault Action = "set default"
)

// ForeignKey refers to the primary key, or to another unique key, of a table.
type ForeignKey struct {
	ID       delta.RelationID `json:"id"`
	Name     string           `json:"name"`
	Columns  []int            `json:"columns"`
	Table    delta.RelationID `json:"table"`
	Referred []int            `json:"referred"`
	// Key has Columns in the order of the key that they refer to. The heap keeps an index on them under ID, which finds the referencing
	// rows of a referenced key. Key is empty in definitions from before 21 December 2026, which have no such index.
	Key []int `json:"key,omitempty"`
	// NotValid is as in Check.
	NotValid bool `json:"not_valid,omitempty"`
	// Index is the parent's unique index that the foreign key refers to, or 0 for its primary key.
	Index    delta.RelationID `json:"index,omitempty"`
	OnDelete Action           `json:"on_delete,omitempty"`
	OnUpdate Action           `json:"on_update,omitempty"`
	// Cleared are the columns that a deletion sets to NULL or to their defaults. nil means all of Columns.
	Cleared []int `json:"cleared,omitempty"`
	// Deferrable and Deferred are as in Index. NoAction is the only action that can be deferred.
	Deferrable bool `json:"deferrable,omitempty"`
	Deferred   bool `json:"deferred,omitempty"`
}

// Relation is one version of a relation's definition. It is immutable once published.
type Relation struct {
	ID delta.RelationID `json:"id"`
	// Version counts the definitions of this id, from 1.
	Version uint64 `json:"version"`
	// Since is the Position of this definition in the log. It is zero until the definition's transaction commits.
	Since log.Position `json:"-"`
	// RowsSince is the append that a store must have for its rows to fit this definition. It is Since, unless the append only added an index.
	RowsSince log.Position `json:"-"`
	// Dates say how far back a grant on the relation reaches. A Catalog sets them.
	Dates `json:"-"`
	// Database is the relation's database, or 0 for DatabaseName.
	Database delta.RelationID `json:"database,omitempty"`
	Schema   string           `json:"schema"` // namespace: public, pg_catalog...
	Name     string           `json:"name"`
	Kind     Kind             `json:"kind"`
	Columns  []Column         `json:"columns"`
	// Key holds the indexes of the primary key's columns in key order. Streams and raw topics have none. A table that was created without a
	// primary key has the hidden column _rowid as its key. A materialized view has a key if its query implies one, such as the group
	// columns; otherwise it may have duplicate rows.
	Key     []int            `json:"key,omitempty"`
	KeyName string           `json:"key_name,omitempty"` // the primary key constraint, t_pkey
	KeyID   delta.RelationID `json:"key_id,omitempty"`   // its index's OID
	// KeyEra counts the declarations and rewrites after which a key may name another row. Erasures of different eras never match.
	KeyEra uint32 `json:"key_era,omitempty"`
	// KeyInclude is Index.Include of the primary key.
	KeyInclude []int   `json:"key_include,omitempty"`
	Indexes    []Index `json:"indexes,omitempty"`
	// Exprs are the expressions that indexes use instead of columns. Place -1 is the first of them, -2 the second, and so on. None is ever
	// removed, because that would renumber the later ones.
	Exprs []Expr `json:"exprs,omitempty"`
	// LazyIndexes says that a Kafka producer's record need only have values for the expressions of the indexes that it is in. Earlier
	// releases computed all Exprs.
	LazyIndexes bool `json:"lazy_indexes,omitempty"`
	// Program computes Exprs. A Catalog sets it.
	Program     Program           `json:"-"`
	Checks      []Check           `json:"checks,omitempty"`
	ForeignKeys []ForeignKey      `json:"foreign_keys,omitempty"`
	Options     map[string]string `json:"options,omitempty"` // WITH (...)
	Comment     string            `json:"comment,omitempty"`
	// Triggers are in the order of their names, in which they fire.
	Triggers []TriggerDef `json:"triggers,omitempty"`
	// ActionsDisabled is set by DISABLE TRIGGER ALL: SQL's changes of this table do not run the ON DELETE and ON UPDATE actions of foreign
	// keys.
	ActionsDisabled bool `json:"actions_disabled,omitempty"`
	// Comments are the comments on its indexes and constraints, under the keys "index NAME" and "constraint NAME".
	Comments map[string]string `json:"comments,omitempty"`
	// Topic is the relation's topic (zero for views and system relations).
	Topic     log.TopicID `json:"-"`
	TopicName string      `json:"topic_name,omitempty"`
	// CreatedTopic is set for a table or stream whose topic was created for it, or for a relation that it replaces. Releases up to
	// 0.20270105 do not record it.
	CreatedTopic bool `json:"created_topic,omitempty"`
	// OverExternalTopic is set for a table or stream that was declared over a topic which an external Kafka cluster had already.
	OverExternalTopic bool `json:"over_external_topic,omitempty"`
	// Partitions is the number of the topic's partitions as of this definition.
	Partitions int32 `json:"-"`
	// CanonicalKeys, unless it is 0, is a number of partitions. A table then rejects a record whose key is not the canonical one, or that
	// is not in the partition which Kafka's clients choose for that key among so many. Only definitions of earlier releases have it, and a
	// server start replaces them.
	CanonicalKeys int32 `json:"canonical_keys,omitempty"`
	// Mapping is the version of the rules by which produced records become rows of a table or stream. A replay reads each record by the
	// definition in force at its Position, so a version changes no stored row. A Rejected relation with Mapping 0 may hold rows that SQL committed.
	Mapping Semantics `json:"mapping,omitempty"`
	// Query is the SQL text of a view; DependsOn the relations it reads.
	Query     string             `json:"query,omitempty"`
	DependsOn []delta.RelationID `json:"depends_on,omitempty"`
	// Respelled is the earliest version whose Query is known to have had the same meaning, although names in it may have changed since. It
	// is 0 if there is none.
	Respelled uint64 `json:"respelled,omitempty"`
	// EarlierTypes is set only in a checkpoint. It has the types that Query knows under other names than they have since got.
	EarlierTypes map[delta.RelationID]*UserType `json:"earlier_types,omitempty"`
	// Canonical says that Query means the same under every search path. Earlier releases did not set it.
	Canonical bool `json:"canonical,omitempty"`
	// GuardsOrder is set if a materialized view checks that the bytes by which it sorts are not encrypted. The check is part of the view's
	// plan, and the saved state depends on the plan, so views of earlier releases run without it.
	GuardsOrder bool `json:"guards_order,omitempty"`
	// GuardsComparisons is the same for all bytes that the view compares, groups, joins or sorts by. New views have it instead.
	GuardsComparisons bool `json:"guards_comparisons,omitempty"`
	// Semantics is the version of the rules by which a materialized view is computed and stored. A view keeps its version until it is replaced,
	// because its checkpoint and its final rows depend on it.
	Semantics Semantics `json:"semantics,omitempty"`
	// AppendOnly is set for a materialized view with StreamSemantics whose circuit never retracts a row. Its readers treat it as a stream.
	// Its rows are stored by column, in the order of their arrival, and in the heap only while it has an index.
	AppendOnly bool `json:"append_only,omitempty"`
	// EventTimes are the columns of an AppendOnly view that have a watermark, which its readers can wait for.
	EventTimes []int `json:"event_times,omitempty"`
	// Interleaved is set for an AppendOnly view whose rows may come in another order on each member of a cluster.
	Interleaved bool `json:"interleaved,omitempty"`
	// KeepsRows is set for a materialized view that has kept the stored rows of an earlier query. They cannot be computed again.
	KeepsRows bool `json:"keeps_rows,omitempty"`
	// KeptForReaders says that it has kept them only because they were published or read by other views. Its inputs were whole.
	KeptForReaders bool `json:"kept_for_readers,omitempty"`
	// Unfilled are the columns that a replacement has added while it kept rows. They stay NULL in those rows.
	Unfilled []int `json:"unfilled,omitempty"`
	// Discards counts the replacements WITH (discard_expired). Each accepts what the view has lost until then. DiscardsExpired says that the
	// present query was defined so, and that its kept groups may therefore ignore the rows that they cannot merge.
	Discards        uint64 `json:"discards,omitempty"`
	DiscardsExpired bool   `json:"discards_expired,omitempty"`
	// TimeZone is the zone in which a materialized view computes. Empty means UTC.
	TimeZone string `json:"time_zone,omitempty"`
	// FixesZone and FixesDateOrder say that the query of a materialized view depends on that setting, so a replacement must keep it even
	// if it is the default, for which the view has no option.
	FixesZone      bool `json:"fixes_zone,omitempty"`
	FixesDateOrder bool `json:"fixes_date_order,omitempty"`
	// RefusesGoSyntax is set for a view whose regular expressions must have PostgreSQL's syntax. Releases up to 0.20270105 do not set it.
	RefusesGoSyntax bool `json:"refuses_go_syntax,omitempty"`
	// FormerSources are the topics that earlier definitions of a materialized view have read, each with the Position at which the last of
	// those definitions ended. The view's past has rows of them. A Catalog sets it.
	FormerSources map[log.TopicID]log.Position `json:"-"`
	// Generation counts the events that require the rows to be computed again although Query is the same: repairs, and changes elsewhere,
	// such as the rename of an enum label that the view shows as text.
	Generation uint64 `json:"generation,omitempty"`
	// Reprocessed counts the generations of a materialized view that began without its earlier rows, even if those were history.
	Reprocessed uint64 `json:"reprocessed,omitempty"`
	// Enums are the enums that the relation's types are bound to, and that its expressions name.
	Enums Enums `json:"-"`
	// HasAddedFields says that the type of a column has gained attributes, which stored rows may lack. It is set with Enums.
	HasAddedFields bool `json:"-"`
	// Temporal is set for a materialized view that joins events with a table as it was when they arrived, or that reads late rows.
	Temporal bool `json:"temporal,omitempty"`
	// Partitioner is Placement.Partitioner of a sharded stream. Earlier releases stored the option partitioner, and ignored it.
	Partitioner string `json:"partitioner,omitempty"`
	// Spread is set for a materialized view of which each shard stores some of the rows.
	Spread *Spread `json:"spread,omitempty"`
	// Stage is set for a materialized view that merges the results of the shards, and for its parts, the internal views that compute those
	// results. In a part, PartOf is the id of that view.
	Stage  *Stage           `json:"stage,omitempty"`
	PartOf delta.RelationID `json:"part_of,omitempty"`
	// SharedTime says that the watermarks of a view over sharded streams move only when the node that writes the log announces them.
	SharedTime bool `json:"shared_time,omitempty"`
	// Replaces is the relation whose place this relation has taken because the rows had to be rewritten, for example for another key or
	// type. The topic's earlier records belong to that relation.
	Replaces delta.RelationID `json:"replaces,omitempty"`
	// InheritedOID is the OID of the relation whose place it has taken, or 0: see OID.
	InheritedOID delta.RelationID `json:"oid,omitempty"`
	// Starts are the start offsets of the topic's partitions at the time when the relation was declared over existing records. Its rows
	// begin there.
	Starts []int64 `json:"starts,omitempty"`
	// Rekeyed are the offsets of the topic's partitions at which ALTER TABLE last rewrote all rows under another primary key. Earlier
	// records identify their rows differently, so a table that is declared over the topic begins at these offsets.
	Rekeyed []int64 `json:"rekeyed,omitempty"`
	// FormerNames is set in the raw relation of a kept topic. It has the Former of its last table's columns, by their names.
	FormerNames map[string][]string `json:"former_names,omitempty"`
	// Unfit has the options key_format and partitioner that the records of a table's topic did not follow when it was declared, with their
	// values then. SQL writes no row while one of them has that value.
	Unfit map[string]string `json:"unfit,omitempty"`
	// FullIdentity is REPLICA IDENTITY FULL: subscribers get the whole old row of an update or delete.
	FullIdentity bool `json:"full_identity,omitempty"`
	// Unlogged is set by CREATE UNLOGGED TABLE. It has no effect, because every table's rows are in the log.
	Unlogged bool `json:"unlogged,omitempty"`
	// OnCommit is the ON COMMIT clause of a temporary table.
	OnCommit OnCommit `json:"on_commit,omitempty"`
	// Of is the relation whose rejected records a Rejected relation holds.
	Of delta.RelationID `json:"of,omitempty"`
	// Repaired are the records of a Rejected relation whose rows SQL has committed again.
	Repaired OffsetRanges `json:"repaired,omitempty"`
	// Truncated is, for a Rejected relation, the sequence of the log's last append before its table was truncated. The truncation
	// supersedes the rejected records up to that append. A retry advances it when later records have superseded them all.
	Truncated uint64 `json:"truncated,omitempty"`
	// Events is set for a keyed stream. Stream is set in the result of AsTable, and points back to the keyed stream.
	Events *Events   `json:"events,omitempty"`
	Stream *Relation `json:"-"`
	// Sequence is set if Kind is Sequence.
	Sequence *SequenceInfo `json:"sequence,omitempty"`
	Access
	Security
	Timing
}

// OID is the number by which SQL knows the relation. ID names its stored rows, and so changes when they are rewritten, while the OID stays.
func (r *Relation) OID() delta.RelationID { return cmp.Or(r.InheritedOID, r.ID) }

// Class returns the class of objects whose privileges apply to the relation.
func (r *Relation) Class() Class {
	if r.Kind == Sequence {
		return ClassSequence
	}
	return ClassRelation
}

// RowSchema is the relation's shape for codecs, hidden columns included.
func (r *Relation) RowSchema() *row.Schema {
	s := &row.Schema{Columns: make([]row.Column, len(r.Columns)), Key: r.Key}
	for i, c := range r.Columns {
		s.Columns[i] = row.Column{Name: c.Name, Type: c.Type, NotNull: c.NotNull, Before: c.Before, Dropped: c.Dropped, Former: c.Former}
	}
	return s
}

// Value returns the value of a row at a place. A place is a column number, or a negative number for an expression of Exprs.
func (r *Relation) Value(place int, of row.Row) row.Value {
	if place >= 0 {
		return of[place]
	}
	return r.Program.Value(-1-place, of)
}

// TypeOf returns the type of a column, or of an expression of Exprs if place is negative.
func (r *Relation) TypeOf(place int) row.Type {
	if place >= 0 {
		return r.Columns[place].Type
	}
	return r.Exprs[-1-place].Type
}

// NameOf returns the name of a column, or the text of an expression of Exprs if place is negative.
func (r *Relation) NameOf(place int) string {
	if place >= 0 {
		return r.Columns[place].Name
	}
	return r.Exprs[-1-place].Text
}

// In reports whether a row satisfies the predicate of an index, if it has one.
func (r *Relation) In(x *Index, of row.Row) bool {
	if x.Where == 0 {
		return true
	}
	v := r.Value(x.Where, of)
	return !v.IsNull() && v.Bool()
}

// OnlyAdds reports whether the relation is a stream or an append-only materialized view: its rows are never updated or retracted, though they may expire.
func (r *Relation) OnlyAdds() bool { return r.Kind == Stream || r.AppendOnly }

// IsTableOrStream reports whether the relation's rows are the records of its topic, read by a declared schema. r may be nil.
func (r *Relation) IsTableOrStream() bool { return r != nil && (r.Kind == Table || r.Kind == Stream) }

// InHeap reports whether a heap holds the rows of a table, a Rejected relation or a materialized view.
func (r *Relation) InHeap() bool { return !r.OnlyAdds() || len(r.Indexes) > 0 }

// Keyed reports whether the relation's rows have an identity: writes to it are upserts.
func (r *Relation) Keyed() bool { return len(r.Key) > 0 }

// IndexesWithEntries yields every index that a change of a row must maintain: HeapIndexes and the inverted ones.
func (r *Relation) IndexesWithEntries() iter.Seq[*Index] {
	return func(yield func(*Index) bool) {
		for i := range r.Indexes {
			if r.Indexes[i].Inverted && !yield(&r.Indexes[i]) {
				return
			}
		}
		r.HeapIndexes()(yield)
	}
}

// HeapIndexes yields the ordered indexes that the heap keeps of a table: the Stored ones, and those of its foreign keys.
func (r *Relation) HeapIndexes() iter.Seq[*Index] {
	return func(yield func(*Index) bool) {
		for i := range r.Indexes {
			if r.Indexes[i].Stored() && !yield(&r.Indexes[i]) {
				return
			}
		}
		for i := range r.ForeignKeys {
			if fk := &r.ForeignKeys[i]; len(fk.Key) > 0 && !yield(&Index{ID: fk.ID, Name: fk.Name, Columns: fk.Key, Foreign: true}) {
				return
			}
		}
	}
}

// UniqueKey finds the unique key of exactly these columns: its index's id, 0 for the primary key, and the columns in its order.
func (r *Relation) UniqueKey(columns []int) (index delta.RelationID, key []int, ok bool) {
	same := func(key []int) bool {
		return len(key) == len(columns) && !slices.ContainsFunc(key, func(i int) bool { return !slices.Contains(columns, i) })
	}
	if r.Keyed() && same(r.Key) {
		return 0, r.Key, true
	}
	for i := range r.Indexes {
		if x := &r.Indexes[i]; x.Unique && x.Where == 0 && same(x.Columns) {
			return x.ID, x.Columns, true
		}
	}
	return 0, nil, false
}

// Constrained reports whether the relation has UNIQUE or FOREIGN KEY constraints, under which the validity of a row depends on other rows.
// The primary key does not count.
func (r *Relation) Constrained() bool {
	return len(r.ForeignKeys) > 0 || slices.ContainsFunc(r.Indexes, func(x Index) bool { return x.Unique })
}

// RawColumns are the columns with which the records of a topic without a schema are queried. Keys and values are text; bytes that are not
// valid UTF-8 appear in bytea's hex form.
var (
	RawColumns = []Column{
		{Name: "_key", Type: row.T(row.Text)},
		{Name: "_value", Type: row.T(row.Text)},
		{Name: "_headers", Type: row.T(row.JSONB)},
		{Name: "_partition", Type: row.T(row.Int4), NotNull: true},
		{Name: "_offset", Type: row.T(row.Int8), NotNull: true},
		{Name: "_timestamp", Type: row.T(row.TimestampTZ), NotNull: true},
	}
	// RejectedColumns are the columns of t__rejected. Its key, RejectedKey, is the record's partition and offset.
	RejectedColumns = []Column{
		{Name: "reason", Type: row.T(row.Text), NotNull: true},
		{Name: "_key", Type: row.T(row.Text)},
		{Name: "_value", Type: row.T(row.Text)},
		{Name: "_partition", Type: row.T(row.Int4), NotNull: true},
		{Name: "_offset", Type: row.T(row.Int8), NotNull: true},
		{Name: "_timestamp", Type: row.T(row.TimestampTZ), NotNull: true},
	}
	RejectedKey = []int{3, 4}
)

// Expression returns the SQL text of the column's generation expression or of its default. It is empty if the column has neither.
func (c *Column) Expression() string {
	if c.Generated != "" {
		return c.Generated
	}
	return c.Default
}

// Missing returns the column's value in a row that was written before the column was added.
func (c *Column) Missing() (row.Value, error) {
	if c.Before == nil {
		return row.Null, nil
	}
	return row.ParseStored(c.Type, *c.Before)
}
