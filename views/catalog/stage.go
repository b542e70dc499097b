package catalog

import (
	"slices"
	"strconv"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
)

// Stage describes a materialized view over sharded streams that is computed in two stages, like a partial and a final aggregate. First each
// shard maintains the view's parts, which are internal views over its own partitions. The node that writes the log copies their rows into
// the tables of partial results. In the second stage every node computes the view from its rows of those tables.
// See sql/dist/DESIGN.md.
type Stage struct {
	Parts []ViewPart `json:"parts"`
	// Unplaced are the relations on whose shard key the division into stages does not rely, because partitions had been added to their
	// topics.
	Unplaced []delta.RelationID `json:"unplaced,omitempty"`
	// Finer are two-stage views with a retention that this view reads. This view's parts read the parts of those views instead.
	Finer []delta.RelationID `json:"finer,omitempty"`
	// Gathers says that some part has a row for each event.
	Gathers bool `json:"gathers,omitempty"`
	// Streams says that the parts are append-only views, and the second stage a final view that waits for their watermarks.
	Streams bool `json:"streams,omitempty"`
	// EventTimes are the columns whose watermarks such a second stage passes on.
	EventTimes []int `json:"event_times,omitempty"`
}

// ViewPart is one piece of a view's query that each shard computes from its own partitions. A Snapshot has it as a materialized view that
// cannot be found by name.
type ViewPart struct {
	ID      delta.RelationID `json:"id"`
	Columns []Column         `json:"columns"`
	Key     []int            `json:"key,omitempty"`
	// EventTimes is Relation.EventTimes, with Stage.Streams.
	EventTimes []int `json:"event_times,omitempty"`
	// Spread is nil for a part that reads no sharded relation.
	Spread *Spread `json:"spread,omitempty"`
	// ShardKey is the column whose value chooses the shard that gets a row. If it is nil, every node gets all rows.
	ShardKey *int `json:"shard_key,omitempty"`
}

// PartsOf returns the definitions of a view's parts, the internal views that the shards compute for it; none for a relation without a
// Stage, which may be nil.
func (s *Snapshot) PartsOf(view *Relation) (parts []*Relation) {
	if !view.Staged() {
		return nil
	}
	inputs := slices.Clip(view.DependsOn)
	for _, id := range view.Stage.Finer {
		if finer, ok := s.ByID(id); ok && finer.Staged() {
			inputs = append(slices.DeleteFunc(slices.Clone(inputs), func(in delta.RelationID) bool { return in == id }), finer.Stage.Parts[0].ID)
		}
	}
	for _, p := range view.Stage.Parts {
		part := *view
		part.ID = p.ID
		part.PartOf, part.InheritedOID = view.ID, 0
		part.Columns = p.Columns
		part.Key = p.Key
		part.Spread = p.Spread
		part.DependsOn = inputs
		part.Indexes, part.Exprs, part.Program, part.Replaces, part.Security = nil, nil, nil, 0, Security{}
		part.AppendOnly, part.Interleaved, part.EventTimes = view.Stage.Streams, view.Stage.Streams, p.EventTimes
		s.Enums().BindRelation(&part)
		parts = append(parts, &part)
	}
	return parts
}

// InShards returns the relations of a view of which a shard has its own rows or state: the view itself if it has a Spread, and its parts.
func (s *Snapshot) InShards(view *Relation) (all []*Relation) {
	if view.Spread != nil {
		all = append(all, view)
	}
	return append(all, s.PartsOf(view)...)
}

// Repartitioned reports whether each shard computes the second stage of a view for its own values of the view's shard key.
func (r *Relation) Repartitioned() bool { return r.Staged() && r.Spread != nil }

// Staged reports whether a relation, which may be nil, is a view that merges partial results which the shards compute: see Stage.
func (r *Relation) Staged() bool { return r != nil && r.Stage != nil && r.PartOf == 0 }

// Exchanged reports whether a view receives partial results, or watermarks that decide its rows, from the node that writes the log. Such a
// view reflects its inputs only after a later commit: see server/runner/exchange.
func (r *Relation) Exchanged() bool {
	needsSharedWatermarks := r.SharedTime && (r.Final || r.Temporal)
	return r.PartOf == 0 && (r.Stage != nil || needsSharedWatermarks)
}

// Internal reports whether a relation is a part of a view or a table of partial results. SQL can neither name nor list them.
func (r *Relation) Internal() bool {
	isPartialsTable := (r.TopicName == PartialsTopic || r.TopicName == ShardedPartialsTopic) && r.Schema == "pg_catalog"
	return r.PartOf != 0 || isPartialsTable
}

// partIDs returns the ids of the parts of some definitions, each once.
func partIDs(views ...*Relation) (ids []delta.RelationID) {
	for _, view := range views {
		for i := 0; view.Staged() && i < len(view.Stage.Parts); i++ {
			if id := view.Stage.Parts[i].ID; !slices.Contains(ids, id) {
				ids = append(ids, id)
			}
		}
	}
	return ids
}

// replaceParts replaces the parts of a view's old definition by those of its new definition. Either definition may be nil.
func (s *Snapshot) replaceParts(before, after *Relation) {
	for _, id := range partIDs(before) {
		s.remove(s.byID.at(id))
		s.versions.set(id, before.Version+1)
	}
	for _, part := range s.PartsOf(after) {
		s.byID.add(part)
		s.editUses(part, func(set *relationSet) { set.add(part) })
		s.versions.set(part.ID, part.Version)
		s.nextID = max(s.nextID, part.ID+1)
	}
}

// The topics of the tables of partial results: see docs/internals/format/external.md.
const (
	PartialsTopic        = "__partials"
	ShardedPartialsTopic = "__partials_by_key"
)

// ViewPartitions is the number of partitions of ShardedPartialsTopic. It is divisible by the usual numbers of shards.
const ViewPartitions = 48

// WatermarksKey is the value of the column "key" in the row that has the watermarks of an append-only part (an internal view that the
// shards compute). It sorts after the part's rows.
const WatermarksKey = "\xff"

// NewPartials returns the definition of the table of partial results, without an id and a topic id.
func NewPartials() *Relation {
	return &Relation{Schema: "pg_catalog", Name: "miracledb_partials", Kind: Table, Key: []int{0, 1}, TopicName: PartialsTopic, Columns: []Column{
		{Name: "part", Type: row.T(row.Int8), NotNull: true},
		{Name: "key", Type: row.T(row.Bytea), NotNull: true},
		{Name: "row", Type: row.T(row.Bytea), NotNull: true},
	}}
}

// NewShardedPartials is NewPartials for the rows of parts with a ShardKey. Each shard stores only its partitions of this table.
func NewShardedPartials() *Relation {
	r := NewPartials()
	r.Name, r.TopicName = "miracledb_partials_by_key", ShardedPartialsTopic
	r.Key = append(r.Key, len(r.Columns))
	r.Columns = append(r.Columns, Column{Name: "partition", Type: row.T(row.Int4), NotNull: true})
	r.Options = map[string]string{ShardKeyOption: "partition", "partitions": strconv.Itoa(ViewPartitions)}
	r.Partitioner = ByPartition
	return r
}

// Partials returns the table of partial results that every node stores. The first Exchanged view creates it.
func (s *Snapshot) Partials() (*Relation, bool) { return s.ByID(s.partials) }

// ShardedPartials returns the sharded table of partial results. The first Repartitioned view creates it.
func (s *Snapshot) ShardedPartials() (*Relation, bool) { return s.ByID(s.shardedPartials) }

// TableOf returns the table that has the exchanged rows of a part; nil before it is created.
func (s *Snapshot) TableOf(part ViewPart) (table *Relation) {
	if part.ShardKey != nil {
		table, _ = s.ShardedPartials()
	} else {
		table, _ = s.Partials()
	}
	return table
}

// PartialsOf returns the tables of partial results that the second stage of a view depends on; none for any other relation.
func (s *Snapshot) PartialsOf(view *Relation) (tables []*Relation) {
	if all, ok := s.Partials(); ok && view.Staged() {
		tables = append(tables, all)
	}
	if sharded, ok := s.ShardedPartials(); ok && view.Repartitioned() {
		tables = append(tables, sharded)
	}
	return tables
}

// WithInternal lists the relations of all databases by id, Internal relations included.
func (s *Snapshot) WithInternal() []*Relation {
	return slices.AppendSeq(make([]*Relation, 0, s.byID.len()), s.byID.all())
}

// ExchangedSources returns the Exchanged views among some relations and among everything that they are computed from.
func (s *Snapshot) ExchangedSources(relations ...*Relation) (views []*Relation) {
	for _, rel := range relations {
		if s.partials == 0 || rel.Kind != MaterializedView {
			continue
		}
		for _, in := range s.WithSources(rel) {
			if in.Exchanged() && !slices.Contains(views, in) {
				views = append(views, in)
			}
		}
	}
	return views
}
