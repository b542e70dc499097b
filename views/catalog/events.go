package catalog

import (
	"slices"
	"sync/atomic"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
)

// A keyed stream is an event store: it numbers the events of each key with consecutive revisions, recognizes a repeated event by its id,
// and finds events by their tags. This file has the part of a definition that describes such a stream, and the hidden columns of all
// streams.

// The options of a keyed stream. Each names a column, as does KeyOption.
const (
	EventIDOption = "event_id"
	TagsOption    = "tags"
)

// The hidden columns of a stream. Only a keyed stream has SystemRevision.
const (
	SystemRevision  = "_revision"
	SystemPartition = "_partition"
	SystemOffset    = "_offset"
	SystemTimestamp = "_timestamp"
	SystemPosition  = "_position"
)

// PlaceColumns are the hidden columns that say where an event is in the log.
var PlaceColumns = []Column{
	{Name: SystemPartition, Type: row.T(row.Int4), Hidden: true},
	{Name: SystemOffset, Type: row.T(row.Int8), Hidden: true},
	{Name: SystemTimestamp, Type: row.T(row.TimestampTZ), Hidden: true},
	{Name: SystemPosition, Type: row.T(row.Int8), Hidden: true},
}

// MissingPlaceColumns returns the PlaceColumns whose names no column of a stream has.
func (r *Relation) MissingPlaceColumns() []Column {
	return slices.DeleteFunc(slices.Clone(PlaceColumns), func(c Column) bool { return r.Kind != Stream || r.ColumnIndex(c.Name) >= 0 })
}

// IsShadowable reports whether a hidden column gives way to a user's column or alias of the same name. Streams without a key had no hidden
// columns in earlier releases, so applications may already use those names.
func (r *Relation) IsShadowable(column int) bool {
	return r.Kind == Stream && r.Events == nil && r.Columns[column].Hidden
}

// Events describes a keyed stream. Views and subscribers read it like any stream, from the column store. The heap of tables has a second
// copy of its events, by key and revision: see Relation.AsTable.
type Events struct {
	// Key, ID, Tags, Revision and Position are column numbers. ID and Tags are -1 if the stream has no such column.
	Key      int `json:"key"`
	ID       int `json:"id"`
	Tags     int `json:"tags"`
	Revision int `json:"revision"`
	Position int `json:"position"`
	// These are indexes in the heap. Heads has the last revision of each key. IDs is a unique index of the event ids, and Terms
	// a gin index of the tags. Arrivals has the events of each tag in the order of their positions.
	Heads    delta.RelationID `json:"heads"`
	IDs      delta.RelationID `json:"ids"`
	Terms    delta.RelationID `json:"terms"`
	Arrivals delta.RelationID `json:"arrivals"`
}

// IndexIDs returns the ids of all the stream's indexes.
func (e *Events) IndexIDs() []delta.RelationID {
	return []delta.RelationID{e.Heads, e.IDs, e.Terms, e.Arrivals}
}

// eventTables caches the results of AsTable by relation id, modulo its size. A collision only replaces an entry.
var eventTables [1021]atomic.Pointer[Relation]

// AsTable returns a keyed stream as the heap stores it: as a table with the same id, whose primary key is the key and the revision.
// Transactions and index scans use that definition, so they need no rules of their own for events. Any other relation returns itself.
func (r *Relation) AsTable() *Relation {
	if r.Events == nil || r.Stream != nil {
		return r
	}
	slot := &eventTables[uint32(r.ID)%uint32(len(eventTables))]
	if t := slot.Load(); t != nil && t.Stream == r {
		return t
	}
	t, e := *r, r.Events
	t.Stream, t.Kind, t.Key, t.KeyName = r, Table, []int{e.Key, e.Revision}, r.Name+"_revision_key"
	if e.ID >= 0 {
		t.Indexes = append(t.Indexes, Index{ID: e.IDs, Name: r.Name + "_event_id_key", Columns: []int{e.ID}, Unique: true})
	}
	if e.Tags >= 0 {
		t.Indexes = append(t.Indexes, Index{ID: e.Terms, Name: r.Name + "_tags_idx", Columns: []int{e.Tags}, Method: "gin", Inverted: true})
	}
	slot.Store(&t)
	return &t
}

// SystemColumns returns the numbers of a stream's hidden columns.
func (r *Relation) SystemColumns() (places []int) {
	for i := range r.Columns {
		if c := &r.Columns[i]; r.Kind == Stream && c.Hidden && !c.Dropped {
			places = append(places, i)
		}
	}
	return places
}

// SystemColumn returns the number of a stream's hidden column, or -1.
func (r *Relation) SystemColumn(name string) int {
	if i := r.ColumnIndex(name); r.Kind == Stream && i >= 0 && r.Columns[i].Hidden {
		return i
	}
	return -1
}
