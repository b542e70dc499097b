package session

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
)

// A new column is not filled from the records before it, unless a stream reads them again. Their fields of its name are in no row.

// columnStarts has, for each column of one version of a relation, the Position from which records fill it.
type columnStarts struct {
	relation *catalog.Relation
	from     []log.Position
}

// findColumnStarts reads the definitions of a table or stream from the catalog's topic, once for each version.
func (d *Database) findColumnStarts(ctx context.Context, rel *catalog.Relation) ([]log.Position, error) {
	if known, ok := d.columnStarts.Load(rel.Topic); ok && known.(columnStarts).relation == rel {
		return known.(columnStarts).from, nil
	}
	var from []log.Position
	var last *catalog.Record
	reader, topic := catalog.ReadTopic(d.o.Log, 0), rel.Topic.String()
	for reader.Next(ctx) {
		for _, r := range reader.Records {
			if r.Topic == nil || r.Topic.ID != topic || !r.Relation.IsTableOrStream() {
				continue
			}
			at, _ := reader.Position() // A record whose Position is forgotten is older than all others.
			if isDeclared := last == nil || r.ID != last.ID && r.Relation.Replaces == 0; isDeclared {
				from = make([]log.Position, len(r.Relation.Columns))
			}
			for i := 0; last != nil && i < min(len(from), len(last.Relation.Columns), len(r.Relation.Columns)); i++ {
				if last.Relation.Columns[i].Generated != "" && r.Relation.Columns[i].Generated == "" {
					from[i] = at
				}
			}
			for len(from) < len(r.Relation.Columns) {
				from = append(from, at)
			}
			if r.Restatement != nil {
				for _, column := range r.Restatement.Reread {
					from[column] = log.Position{}
				}
			}
			last = r
		}
	}
	if err := reader.Err(); err != nil {
		return nil, err
	}
	d.columnStarts.Store(rel.Topic, columnStarts{rel, from})
	return from, nil
}

// listAddedColumns says for each of n columns whether it was added after a record. It returns nil if none was ever added.
func (d *Database) listAddedColumns(starts []log.Position, n int, p log.Partition, offset int64) []bool {
	if !slices.ContainsFunc(starts, func(from log.Position) bool { return !from.IsZero() }) {
		return nil
	}
	at, _ := d.o.Log.PositionOf(p, offset) // as above
	isAdded := make([]bool, n)
	for i := range min(n, len(starts)) {
		isAdded[i] = at.Less(starts[i])
	}
	return isAdded
}
