package feed

import (
	"context"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
)

// Releases up to 0.20261225 stored a stream's rows without their Positions. For a token or a publication's progress among those rows, and
// only for that, the records are decoded again, each under the definition of its time.

// released calls fn with the rows that the appends in (from, to] brought to a stream.
func (r *reader) released(ctx context.Context, from, to log.Position, fn func(log.Position, row.Row) error) error {
	definitions, err := r.definitions(ctx, to)
	if err != nil {
		return err
	}
	for i, rel := range definitions {
		until := to
		if i+1 < len(definitions) {
			until = definitions[i+1].Since
			until.Sequence--
		}
		if !from.Less(until) {
			continue
		}
		codec, err := r.o.Codec(rel)
		if err != nil {
			return err
		}
		var added row.Row
		for _, c := range r.rel.Columns[min(len(rel.Columns), len(r.rel.Columns)):] {
			v, err := c.Missing()
			if err != nil {
				return err
			}
			added = append(added, v)
		}
		err = ingest.Appended(ctx, r.o.Log, rel, codec, from, until, func(at log.Position, one row.Row) error {
			return fn(at, append(one[:len(one):len(one)], added...))
		})
		if err != nil {
			return err
		}
		from = until
	}
	return nil
}

// definitions reads the versions of the relation up to a Position from the catalog's topic.
func (r *reader) definitions(ctx context.Context, to log.Position) (list []*catalog.Relation, err error) {
	batches := catalog.ReadTopic(r.o.Log, 0)
	for batches.Next(ctx) {
		at, err := batches.Position()
		if err != nil || to.Less(at) {
			return list, err
		}
		for _, d := range batches.Records {
			if d.ID == r.rel.ID && d.Relation != nil && !d.Dropped {
				d.Relation.Since, d.Relation.Topic = at, r.rel.Topic
				list = append(list, d.Relation)
			}
		}
	}
	return list, batches.Err()
}
