package runner

import (
	"context"
	"encoding/binary"
	"reflect"
	"slices"
	"sync"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
)

// Compaction tells the log's cleaner which row each record of a table's topic changes. A record must be decoded with the definition that
// its table had when the record took effect, so Compaction keeps every past definition, which it reads from the catalog's topic. A log.Rows
// that it returns belongs to the calling goroutine.
//
// While a table has UNIQUE or FOREIGN KEY constraints, or another table refers to it, the acceptance of a record depends on other rows.
// Removing a record could then change the outcome of the records that remain. So no record of such a period is compacted, and no record
// from before the period is replaced by a record from after it.
type Compaction struct {
	log   log.Log
	codec func(*catalog.Relation) (*ingest.Codec, error)

	mu struct {
		sync.Mutex
		read   int64 // the offset up to which the catalog's topic has been read
		tables map[delta.RelationID]*compactedTable
		topics map[log.TopicID]*compactedTable
		types  *catalog.Snapshot // the types, functions and schemas of the catalog, without its relations
	}
}

// compactedTable is a table and its definitions, the oldest first.
type compactedTable struct {
	rel          *catalog.Relation
	definitions  []definitionAt
	referencedBy map[delta.RelationID]bool // the tables whose foreign keys refer to this table
}

// definitionAt is one definition of a table. It decodes the records that take effect at or after the Position from, until the next definition.
// constrained says that the table has UNIQUE or FOREIGN KEY constraints, or that another table refers to it.
type definitionAt struct {
	from        log.Position
	rel         *catalog.Relation
	constrained bool
	era         uint32 // grows when the key changes or constraints come or go; records replace each other only within an era
}

// NewCompaction returns a Compaction, which reads the catalog's topic on first use. The function codec must return a record codec for the
// given version of a table, and must not share that codec with another caller.
func NewCompaction(l log.Log, codec func(*catalog.Relation) (*ingest.Codec, error)) *Compaction {
	c := &Compaction{log: l, codec: codec}
	c.mu.tables, c.mu.topics = map[delta.RelationID]*compactedTable{}, map[log.TopicID]*compactedTable{}
	c.mu.types = catalog.New().Current()
	return c
}

// Rows returns how a topic is compacted, or nil if the topic is neither a table's nor the catalog's. ok is false if the catalog's topic
// cannot be read at present.
func (c *Compaction) Rows(ctx context.Context, t log.Topic) (rows log.Rows, ok bool) {
	if t.Internal && t.ID != log.CatalogTopicID {
		return nil, true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.advanceLocked(ctx); err != nil {
		return nil, false
	}
	// The catalog's topic must be read before the cleaner compacts it, because the cleaner may remove the records that drop tables.
	if t.ID == log.CatalogTopicID {
		return catalogRows{catalog.Pruned{}}, true
	}
	table := c.mu.topics[t.ID]
	if table == nil {
		return nil, true
	}
	_, registry := c.log.Topic(log.SchemasTopic)
	return &tableRows{definitions: slices.Clone(table.definitions), readers: map[readerKey]ingest.Reader{},
		topic: t, codec: c.codec, registry: registry}, true
}

// advanceLocked reads the records that have been added to the catalog's topic since the last call.
func (c *Compaction) advanceLocked(ctx context.Context) error {
	r := catalog.FollowTopic(ctx, c.log, c.mu.read)
	for r.Next(ctx) {
		at, err := r.Position()
		if err != nil {
			return err
		}
		for _, one := range r.Records {
			if err := c.applyLocked(one, at); err != nil {
				return err
			}
		}
		b := r.Batch()
		c.mu.read = b.LastOffset() + 1
	}
	return r.Err()
}

// applyLocked updates the tables' definitions from one record of the catalog, which took effect at the Position at. It ignores a version of a
// table that it has applied before.
func (c *Compaction) applyLocked(r *catalog.Record, at log.Position) error {
	table := c.mu.tables[r.ID]
	switch {
	case r.Routine != nil, r.Namespace != nil, r.Prune != nil: // Functions are tracked, because checks and generated columns may call them.
		var err error
		c.mu.types, err = c.mu.types.With(r)
		return err
	case r.Type != nil:
		return c.applyTypeLocked(r, at)
	case table != nil && r.Dropped:
		c.updateReferencesLocked(table.rel, nil, at)
		delete(c.mu.tables, r.ID)
		if c.mu.topics[table.rel.Topic] == table {
			delete(c.mu.topics, table.rel.Topic)
		}
	// The record defines a table, or a new version of one.
	case !r.Dropped && r.Relation != nil && r.Relation.Kind == catalog.Table && r.Topic != nil:
		if table == nil {
			table = &compactedTable{referencedBy: map[delta.RelationID]bool{}}
		} else if r.Version <= table.rel.Version {
			return nil
		}
		id, err := catalog.ParseTopicID(r.Topic.ID)
		if err != nil {
			return err
		}
		before := table.rel
		table.rel = r.Relation
		c.mu.types.Enums().BindRelation(table.rel)
		table.rel.Topic, table.rel.Version, table.rel.Since = id, r.Version, at
		c.mu.tables[r.ID], c.mu.topics[id] = table, table
		c.updateReferencesLocked(before, table.rel, at)
		table.define(at)
	}
	return nil
}

// applyTypeLocked applies a catalog record that changes a type. It starts a new definition of each table that uses the changed enum, because
// an enum label in a record must be decoded by the enum as it was when the record took effect.
func (c *Compaction) applyTypeLocked(r *catalog.Record, at log.Position) error {
	types, err := c.mu.types.With(r)
	// With returns the same snapshot if it has this version of the type already.
	if err != nil || types == c.mu.types {
		return err
	}
	c.mu.types = types
	for _, table := range c.mu.tables {
		if next := types.Enums().Rebound(table.rel, r.Type.OID()); next != nil {
			table.rel = next
			table.define(at)
		}
	}
	return nil
}

// updateReferencesLocked updates referencedBy in each table that a foreign key refers to, when the definition of the referencing table changes
// from before to after. before is nil for a new table, and after is nil for a dropped table.
func (c *Compaction) updateReferencesLocked(before, after *catalog.Relation, at log.Position) {
	if before != nil {
		for _, k := range before.ForeignKeys {
			if to := c.mu.tables[k.Table]; to != nil {
				delete(to.referencedBy, before.ID)
				to.define(at)
			}
		}
	}
	if after != nil {
		for _, k := range after.ForeignKeys {
			if to := c.mu.tables[k.Table]; to != nil {
				to.referencedBy[after.ID] = true
				to.define(at)
			}
		}
	}
}

// define adds the table's current definition to t.definitions, in force from the Position at. It adds nothing if the previous definition
// decodes and compacts records in the same way.
func (t *compactedTable) define(at log.Position) {
	d := definitionAt{from: at, rel: t.rel, constrained: len(t.referencedBy) > 0 || t.rel.Constrained()}
	if n := len(t.definitions); n > 0 {
		last := &t.definitions[n-1]
		d.era = last.era
		if d.constrained != last.constrained || !reflect.DeepEqual(keyTypes(d.rel), keyTypes(last.rel)) {
			d.era++
		} else if d.rel.ReadsAlike(last.rel) {
			return
		}
		if last.from == at { // One append may update a table several times, and only the last update counts.
			t.definitions = t.definitions[:n-1]
		}
	}
	t.definitions = append(t.definitions, d)
}

// keyTypes returns the names and types of the columns of a table's primary key.
func keyTypes(rel *catalog.Relation) (columns []catalog.Column) {
	for _, i := range rel.Key {
		// The labels of an enum are left out. A key stores an enum value as a number, which no version of the enum changes.
		t := rel.Columns[i].Type
		columns = append(columns, catalog.Column{Name: rel.Columns[i].Name, Type: row.Type{OID: t.OID, Mod: t.Mod}})
	}
	return columns
}

// tableRows implements log.Rows for the topic of one table: it tells the log's cleaner which row each record changes. It serves one pass of
// the cleaner.
type tableRows struct {
	definitions []definitionAt
	readers     map[readerKey]ingest.Reader // created on demand
	topic       log.Topic
	codec       func(*catalog.Relation) (*ingest.Codec, error)
	// registry is set if the schema registry's topic exists. A schema that a record names counts only if it was registered before the
	// record took effect.
	registry bool
}

type readerKey struct {
	definition int
	bySQL      bool
}

// findDefinition returns the index of the definition that decodes a record which took effect at p. If the topic had records before the table
// was created over it, the table's first definition decodes those records.
func (r *tableRows) findDefinition(p log.Position) int {
	i := len(r.definitions) - 1
	for i > 0 && p.Less(r.definitions[i].from) {
		i--
	}
	return i
}

// isBeforeDeclaration reports whether a record that took effect at a Position was already in the topic when the table was created over that
// topic. Such a record is decoded like a Kafka producer's record, even if SQL wrote it.
func (r *tableRows) isBeforeDeclaration(at log.Position) bool {
	first := &r.definitions[0]
	// Starts is set if the table was created over existing records. Replaces is set if it has instead taken over the topic of a rewritten table.
	return first.rel.Starts != nil && first.rel.Replaces == 0 && at.Less(first.from)
}

// reader returns the decoder for r.definitions[i]. It decodes the records of SQL commits if bySQL is set, and otherwise those of producers.
func (r *tableRows) reader(i int, bySQL bool) (_ ingest.Reader, err error) {
	key := readerKey{i, bySQL}
	if reader := r.readers[key]; reader != nil {
		return reader, nil
	}
	var reader ingest.Reader
	if rel := r.definitions[i].rel; bySQL {
		reader = ingest.NewCommitted(rel)
	} else if reader, err = r.codec(rel); err != nil {
		return nil, err
	}
	r.readers[key] = reader
	return reader, nil
}

// Names implements log.Rows. A record's name identifies the row that it changes, and is nil if the record must not be compacted.
func (r *tableRows) Names(p log.Partition, batch []byte, at log.Position, bySQL bool) ([][]byte, error) {
	header, err := record.ParseHeader(batch)
	if err != nil {
		return nil, err
	}
	names := make([][]byte, header.Count)
	i := r.findDefinition(at)
	d := &r.definitions[i]
	if d.constrained {
		return names, nil
	}
	reader, err := r.reader(i, bySQL && !r.isBeforeDeclaration(at))
	if err != nil {
		return nil, err
	}
	decoded, err := reader.Decode(batch, ingest.Place{Topic: p.Topic, Partition: p.Index, Position: at})
	if err != nil {
		return nil, err
	}
	// A name is the era followed by the row's primary key. A rejected record changes no row, so its name stays nil.
	for i := range decoded.Changes {
		ch := &decoded.Changes[i]
		names[ch.Index] = append(binary.BigEndian.AppendUint32(nil, d.era), ch.Key...)
	}
	return names, nil
}

// Alike implements log.Rows: it reports whether a record has the same name whether it took effect at a or at b.
func (r *tableRows) Alike(a, b log.Position) bool {
	if r.registry && a != b { // The registry's schemas may have changed between the two.
		return false
	}
	return r.findDefinition(a) == r.findDefinition(b) && r.isBeforeDeclaration(a) == r.isBeforeDeclaration(b)
}

// Forgets implements log.Rows: it reports whether the cleaner may remove a tombstone that took effect at a Position. The topic must have a
// single partition, because another partition could still have an older record of the deleted row. The table's key must never have changed,
// and it must never have gained or lost its constraints (era is 0). A tombstone from before the table's creation also stays: the topic may
// then have been compacted by record key, which does not identify the deleted row.
func (r *tableRows) Forgets(at log.Position) bool {
	all := r.definitions
	return r.topic.Partitions == 1 && all[len(all)-1].era == 0 && !at.Less(all[0].from)
}
