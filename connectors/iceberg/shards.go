package iceberg

import (
	"context"
	"encoding/json"
	"errors"

	ice "github.com/apache/iceberg-go"
	"github.com/apache/iceberg-go/codec"
	"github.com/google/uuid"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/version"
)

// Shards has one replica of each shard answer a request with Upload, at the version that is exported. With an error it returns
// the answers that have arrived.
type Shards func(ctx context.Context, request []byte) (answers [][]byte, err error)

// uploadRequest asks a shard for data files with its rows of a stream. The answer is a list of their encoded manifest entries.
type uploadRequest struct {
	Member      delta.RelationID
	Nulls       bool
	PartitionBy string
	After       log.Position
	// Table, Schema and Fields are those of the commit that the files are for. See fieldsProperty for Fields.
	Table  uuid.UUID
	Schema *ice.Schema
	Fields json.RawMessage
}

// addFromShards adds the rows that all shards got after a Position.
func (c *commit) addFromShards(ctx context.Context, after log.Position) (rows int64, err error) {
	request, err := json.Marshal(uploadRequest{Member: c.target.Member.ID, Nulls: c.target.Nulls, PartitionBy: c.target.PartitionBy, After: after,
		Table: c.table.Metadata().TableUUID(), Schema: c.layout.schema(0), Fields: json.RawMessage(c.layout.ids())})
	if err != nil {
		return 0, err
	}
	c.timeout.Stop() // each shard has its own
	answers, err := c.shards(ctx, request)
	c.alive()
	spec, _ := c.spec()
	for _, answer := range answers {
		var entries [][]byte
		if len(answer) > 0 {
			err = errors.Join(err, json.Unmarshal(answer, &entries))
		}
		for _, entry := range entries {
			f, invalid := codec.DecodeDataFile(entry, spec, c.layout.fileSchema(), formatVersion)
			if invalid != nil {
				return 0, invalid
			}
			c.added, c.uploads = append(c.added, f), append(c.uploads, &upload{path: f.FilePath(), closed: true})
			rows += f.Count()
		}
	}
	return rows, err
}

// Upload answers a request of an Exporter with this node's rows at a version. It writes data files and commits nothing, so it may be repeated.
func Upload(ctx context.Context, config Config, changes *feed.Feed, v *version.Version, request []byte) (answer []byte, err error) {
	var r uploadRequest
	var ids map[int]int
	if err := errors.Join(json.Unmarshal(request, &r), json.Unmarshal(r.Fields, &ids)); err != nil {
		return nil, err
	}
	e := &Exporter{lake: &Lake{Config: config}, feed: changes, target: Target{Member: v.Catalog.MemberByID(r.Member), Nulls: r.Nulls, PartitionBy: r.PartitionBy}}
	if e.target.Member != nil {
		e.rel, _ = v.Catalog.ByID(e.target.Member.Relation)
	}
	if e.rel == nil {
		return nil, errs.New(errs.Internal, "member %d of a publication does not exist at position %v", r.Member, v.At)
	}
	if err := changes.StreamRows(ctx, v, e.rel, r.After, e.target.Member.Since, func(row.Row) error { return errChanged }); !errors.Is(err, errChanged) {
		return nil, err
	}
	defer e.lake.Close()
	err = e.withCommit(ctx, func(ctx context.Context, c *commit) error {
		if err := c.load(ctx, false); err != nil {
			return err
		}
		if c.table.Metadata().TableUUID() != r.Table {
			return errs.New(errs.Conflict, "this node's catalog has another table %s than the writer's: give all nodes the same --iceberg-catalog", c.target.Member.Table)
		}
		c.layout = layoutOf(c.rel, c.table.Properties(), r.Schema, ids, 0)
		c.alive()
		if _, err := c.addStored(ctx, v, r.After); err != nil {
			return err
		}
		spec, _ := c.spec()
		entries := make([][]byte, len(c.added))
		for i, f := range c.added {
			if entries[i], err = codec.EncodeDataFile(f, spec, c.layout.fileSchema(), formatVersion); err != nil {
				return err
			}
		}
		answer, err = json.Marshal(entries)
		c.proposed = err == nil && ctx.Err() == nil
		return errors.Join(err, ctx.Err())
	})
	return answer, err
}
