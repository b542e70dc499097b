package catalog

import (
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
	Table  Kind = "table"  // upsert by primary key; heap and columnar
	Stream Kind = "stream" // append-only; columnar
	// MaterializedView is a circuit over relations; heap and columnar.
	MaterializedView Kind = "materialized view"
	// View is a stored query without data.
	View Kind = "view"
	// Raw is a topic without a schema: its records as _key, _value, _headers, _partition, _offset, _timestamp.
	Raw Kind = "raw"
	// Rejected is t__rejected: what could not enter a table or stream.
	Rejected Kind = "rejected"
	// System is a relation of pg_catalog or information_schema; it has no data of its own.
	System Kind = "system"
	// Sequence gives numbers; read as a relation, it has one row with its state.
	Sequence Kind = "sequence"
)

// Column is one column of a relation.
type Column struct {
	Name    string   `json:"name"`
	Type    row.Type `json:"type"`
	NotNull bool     `json:"not_null,omitempty"`
	// Default is the SQL text of the default expression, "" for none. Const is its value in text form when it is a
	// constant: what a produced record without the field gets.
	Default string  `json:"default,omitempty"`
	Const   *string `json:"const,omitempty"`
	// Generated is the SQL text, over the relation's columns, that the column is always computed by; "" for none.
	Generated string `json:"generated,omitempty"`
	// Before is what the rows have that were written before the column was added: its default of that time, in text form;
	// nil: NULL.
	Before *string `json:"before,omitempty"`
	// Hidden columns (_rowid) are left out of SELECT * and of \d.
	Hidden bool `json:"hidden,omitempty"`
	// Dropped columns keep their place in the rows, so that those written before need no change. They are hidden, under a name that
	// nobody can type, and no record has them.
	Dropped bool `json:"dropped,omitempty"`
	// Former are the names that the column had before it was renamed: who produces records with them need not change at once.
	Former  []string `json:"former,omitempty"`
	Comment string   `json:"comment,omitempty"`
	// Options say how records fill the column: see internal/row/mapping.
	Options map[string]string `json:"options,omitempty"`
	// Collation orders a text column's values; "" is the default, the order of their bytes.
	Collation string `json:"collation,omitempty"`
	// Identity is "a" for GENERATED ALWAYS AS IDENTITY, "d" for BY DEFAULT; its sequence is the first of Owns.
	Identity string `json:"identity,omitempty"`
	// Domain is set when the column was declared with one. Its rules are copied: a row is checked by the relation's definition alone.
	Domain *ColumnDomain `json:"domain,omitempty"`
	// Owns are the sequences that are dropped with the column.
	Owns []delta.RelationID `json:"owns,omitempty"`
	// ACL are the grants on the column alone.
	ACL ACL `json:"acl,omitzero"`
	// Partial is set for a downsampled column of a materialized view.
	Partial *Partial `json:"partial,omitempty"`
}

// Index is a secondary index; the primary key's is not listed.
type Index struct {
	ID   delta.RelationID `json:"id"`
	Name string           `json:"name"`
	// Columns are the places of its keys in the relation's rows; a negative one is an expression: see Relation.Exprs.
	Columns []int `json:"columns"`
	Unique  bool  `json:"unique,omitempty"`
	// NullsEqual is NULLS NOT DISTINCT: a unique index treats NULL as one more value.
	NullsEqual bool `json:"nulls_equal,omitempty"`
	// Where is the expression (a negative place, too) that is true of the rows in the index; 0: all are.
	Where int `json:"where,omitempty"`
	// Include are columns that PostgreSQL keeps beside the keys. Here an index leads to the whole row: they stand in the definition only.
	Include []int `json:"include,omitempty"`
	// Order has PostgreSQL's indoption of each key (1: DESC, 2: NULLS FIRST), Classes the operator classes that were named. An index is
	// read both ways and decides no answer: they, too, are part of the definition only.
	Order   []int16  `json:"order,omitempty"`
	Classes []string `json:"classes,omitempty"`
	// Collations has the COLLATE of each key, as Column.Collation spells it, where it differs from the column's. Entries are in the order of bytes.
	Collations []string `json:"collations,omitempty"`
	// Method is the access method that was asked for; "": btree.
	Method string `json:"method,omitempty"`
	// Inverted is set for a gin index that has entries, one for each term of a value (rows.Match). Those of earlier releases have none until
	// a start replaces them.
	Inverted bool `json:"inverted,omitempty"`
	// Constraint is set when the index belongs to a UNIQUE constraint.
	Constraint bool `json:"constraint,omitempty"`
	// Deferrable makes a UNIQUE constraint hold at a statement's end, Deferred at the transaction's unless SET CONSTRAINTS says otherwise.
	Deferrable bool `json:"deferrable,omitempty"`
	Deferred   bool `json:"deferred,omitempty"`
	// Foreign is set of a foreign key's own index, which SQL does not name.
	Foreign bool `json:"-"`
}

// Stored reports whether the heap keeps an entry for each row, in the order of the index's keys. An index that is neither that nor Inverted is
// a definition only.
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
	// Value is expression i of a row; NULL where it fails, which no row that was let in does.
	Value(i int, r row.Row) row.Value
}

// Check is a CHECK constraint; Expr is its SQL text over the relation's columns.
type Check struct {
	ID   delta.RelationID `json:"id"`
	Name string           `json:"name"`
	Expr string           `json:"expr"`
	// NotValid is set until the rows from before the constraint have been held against it.
	NotValid bool `json:"not_valid,omitempty"`
}

// Action says what becomes of the rows that refer to one that goes, or that gets another key.
type Action string

// The actions. NoAction refuses the change unless the key is there again in the end, Restrict at once.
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
	// Key has Columns in the order of the primary key that they refer to. The heap keeps an index of them under ID: it finds the rows
	// that refer to one by that one's key. Empty in definitions from before 21 December 2026, which have no such index.
	Key []int `json:"key,omitempty"`
	// NotValid: see Check.
	NotValid bool `json:"not_valid,omitempty"`
	// Index is the parent's unique index that the foreign key refers to; 0: its primary key.
	Index    delta.RelationID `json:"index,omitempty"`
	OnDelete Action           `json:"on_delete,omitempty"`
	OnUpdate Action           `json:"on_update,omitempty"`
	// Cleared are the columns that a deletion sets to NULL or their defaults; nil: all.
	Cleared []int `json:"cleared,omitempty"`
	// Deferrable and Deferred: see Index. Of the actions only NoAction can wait.
	Deferrable bool `json:"deferrable,omitempty"`
	Deferred   bool `json:"deferred,omitempty"`
}

// Relation is one version of a relation's definition. It is immutable once published.
type Relation struct {
	ID delta.RelationID `json:"id"`
	// Version counts the definitions of this id, from 1.
	Version uint64 `json:"version"`
	// Since is where this definition stands in the log; zero in a transaction that has not committed it yet.
	Since log.Position `json:"-"`
	// RowsSince is the append that a store must have for its rows to fit this definition. It is Since, unless the append only added an index.
	RowsSince log.Position `json:"-"`
	// Database is the one that it is in; 0: DatabaseName.
	Database delta.RelationID `json:"database,omitempty"`
	Schema   string           `json:"schema"` // namespace: public, pg_catalog...
	Name     string           `json:"name"`
	Kind     Kind             `json:"kind"`
	Columns  []Column         `json:"columns"`
	// Key holds the indexes of the primary key's columns in key order. Streams and raw topics have none; a table
	// without one in its DDL has the hidden column _rowid. A materialized view has one when its query implies it (the
	// group columns), else all rows count.
	Key     []int            `json:"key,omitempty"`
	KeyName string           `json:"key_name,omitempty"` // the primary key constraint, t_pkey
	KeyID   delta.RelationID `json:"key_id,omitempty"`   // its index's OID
	// KeyEra counts the declarations and rewrites after which a key may name another row. Erasures of different eras never match.
	KeyEra uint32 `json:"key_era,omitempty"`
	// KeyInclude is Index.Include of the primary key.
	KeyInclude []int   `json:"key_include,omitempty"`
	Indexes    []Index `json:"indexes,omitempty"`
	// Exprs are what indexes have instead of columns: -1 is the first of them. None is ever taken away, since later ones are counted.
	Exprs []Expr `json:"exprs,omitempty"`
	// LazyIndexes says that a produced record need only have values for the expressions of the indexes that it is in. Earlier releases computed all Exprs.
	LazyIndexes bool `json:"lazy_indexes,omitempty"`
	// Program computes them. A Catalog sets it.
	Program     Program           `json:"-"`
	Checks      []Check           `json:"checks,omitempty"`
	ForeignKeys []ForeignKey      `json:"foreign_keys,omitempty"`
	Options     map[string]string `json:"options,omitempty"` // WITH (...)
	Comment     string            `json:"comment,omitempty"`
	// Triggers are in the order of their names, in which they fire.
	Triggers []TriggerDef `json:"triggers,omitempty"`
	// ActionsDisabled is set by DISABLE TRIGGER ALL: SQL's changes of this table do not run the actions of foreign keys.
	ActionsDisabled bool `json:"actions_disabled,omitempty"`
	// Comments are those on its indexes and constraints, by "index NAME" and "constraint NAME".
	Comments map[string]string `json:"comments,omitempty"`
	// Topic is the relation's topic (zero for views and system relations).
	Topic     log.TopicID `json:"-"`
	TopicName string      `json:"topic_name,omitempty"`
	// Partitions is how many the topic has as of this definition.
	Partitions int32 `json:"-"`
	// CanonicalKeys, when not 0, makes a record of a table a fault whose key is not the canonical one, or that does not stand where
	// Kafka's clients put that key in a topic of so many partitions. Only definitions of earlier releases have it, and a start replaces them.
	CanonicalKeys int32 `json:"canonical_keys,omitempty"`
	// Mapping is the version of the rules by which produced records become rows of a table or stream. A replay reads each record by the
	// definition in force at its Position, so a version changes no stored row. A Rejected relation with Mapping 0 may hold rows that SQL committed.
	Mapping Semantics `json:"mapping,omitempty"`
	// Query is the SQL text of a view; DependsOn the relations it reads.
	Query     string             `json:"query,omitempty"`
	DependsOn []delta.RelationID `json:"depends_on,omitempty"`
	// Respelled is the version whose Query had the same meaning before a type or a label in it was renamed; 0: none.
	Respelled uint64 `json:"respelled,omitempty"`
	// Canonical says that Query means the same under every search path. Earlier releases did not set it.
	Canonical bool `json:"canonical,omitempty"`
	// GuardsOrder is set if a materialized view checks that the bytes that it sorts by are not encrypted. The check is part of its plan, to
	// which its state belongs, so views of earlier releases run without it.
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
	// TimeZone is the zone in which a materialized view computes; "": UTC.
	TimeZone string `json:"time_zone,omitempty"`
	// Generation counts repairs, and changes elsewhere that gave the same Query other rows, such as a renamed label that it shows as text.
	Generation uint64 `json:"generation,omitempty"`
	// Enums are those that its types are bound to, and that its expressions name.
	Enums Enums `json:"-"`
	// Temporal is set for a materialized view that joins events with a table as it was when they arrived, or that reads late rows.
	Temporal bool `json:"temporal,omitempty"`
	// Partitioner is Placement.Partitioner of a sharded stream. Earlier releases stored the option partitioner, and ignored it.
	Partitioner string `json:"partitioner,omitempty"`
	// Spread is set for a materialized view of which each shard stores a part.
	Spread *Spread `json:"spread,omitempty"`
	// Stage is set for a materialized view that merges the results of the shards, and for its parts. PartOf leads from a part to that view.
	Stage  *Stage           `json:"stage,omitempty"`
	PartOf delta.RelationID `json:"part_of,omitempty"`
	// SharedTime says that the watermarks of a view over sharded streams move only when the writer announces them.
	SharedTime bool `json:"shared_time,omitempty"`
	// Replaces is the relation whose place this one has taken because its rows had to be written anew (another key, another type). The
	// records that the topic has from before are those of that relation.
	Replaces delta.RelationID `json:"replaces,omitempty"`
	// Starts are the first offsets of the topic's partitions when the relation was declared over records: its rows begin there.
	Starts []int64 `json:"starts,omitempty"`
	// Rekeyed are the offsets of the topic's partitions at which ALTER TABLE last wrote all rows again under another primary key. Earlier
	// records name their rows in another way, so a table that is declared over the topic begins here.
	Rekeyed []int64 `json:"rekeyed,omitempty"`
	// Unlogged is what CREATE UNLOGGED TABLE said. It changes nothing: every table's rows are in the log.
	Unlogged bool `json:"unlogged,omitempty"`
	// OnCommit is a temporary table's.
	OnCommit OnCommit `json:"on_commit,omitempty"`
	// Of is the relation whose rejected records a Rejected relation holds.
	Of delta.RelationID `json:"of,omitempty"`
	// Repaired are the records of a Rejected relation whose rows SQL has committed again.
	Repaired OffsetRanges `json:"repaired,omitempty"`
	// Truncated is the sequence of the log's last append before the table of a Rejected relation was truncated. It supersedes the records up to there.
	Truncated uint64 `json:"truncated,omitempty"`
	// Events is set for a keyed stream. Stream is set in the result of its AsTable, and leads back to it.
	Events *Events   `json:"events,omitempty"`
	Stream *Relation `json:"-"`
	// Sequence is set of a Sequence.
	Sequence *SequenceInfo `json:"sequence,omitempty"`
	Access
	Security
	Timing
}

// Class is what its rights are called after.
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

// Value is what a row has at a place: in a column, or by an expression.
func (r *Relation) Value(place int, of row.Row) row.Value {
	if place >= 0 {
		return of[place]
	}
	return r.Program.Value(-1-place, of)
}

// TypeOf is the type of what stands at a place.
func (r *Relation) TypeOf(place int) row.Type {
	if place >= 0 {
		return r.Columns[place].Type
	}
	return r.Exprs[-1-place].Type
}

// NameOf names what stands at a place.
func (r *Relation) NameOf(place int) string {
	if place >= 0 {
		return r.Columns[place].Name
	}
	return r.Exprs[-1-place].Text
}

// In reports whether a row is in an index.
func (r *Relation) In(x *Index, of row.Row) bool {
	if x.Where == 0 {
		return true
	}
	v := r.Value(x.Where, of)
	return !v.IsNull() && v.Bool()
}

// OnlyAdds reports whether the relation is a stream or an append-only materialized view: its rows are never updated or retracted, though they may expire.
func (r *Relation) OnlyAdds() bool { return r.Kind == Stream || r.AppendOnly }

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

// Constrained tells whether the relation has constraints beside its primary key by which a row stands or falls with others:
// UNIQUE and FOREIGN KEY.
func (r *Relation) Constrained() bool {
	return len(r.ForeignKeys) > 0 || slices.ContainsFunc(r.Indexes, func(x Index) bool { return x.Unique })
}

// Columns of a topic's records as they are queryable without a schema. Keys and values are text: bytes
// that are no UTF-8 stand there in bytea's hex form.
var (
	RawColumns = []Column{
		{Name: "_key", Type: row.T(row.Text)},
		{Name: "_value", Type: row.T(row.Text)},
		{Name: "_headers", Type: row.T(row.JSONB)},
		{Name: "_partition", Type: row.T(row.Int4), NotNull: true},
		{Name: "_offset", Type: row.T(row.Int8), NotNull: true},
		{Name: "_timestamp", Type: row.T(row.TimestampTZ), NotNull: true},
	}
	// RejectedColumns are those of t__rejected, whose key is the record's place: RejectedKey.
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

// Expression is the SQL text that gives the column its value when nobody else does: its default, or what generates it; "" for none.
func (c *Column) Expression() string {
	if c.Generated != "" {
		return c.Generated
	}
	return c.Default
}

// Missing is the value of a row that was written before the column was added.
func (c *Column) Missing() (row.Value, error) {
	if c.Before == nil {
		return row.Null, nil
	}
	return row.ParseStored(c.Type, *c.Before)
}
