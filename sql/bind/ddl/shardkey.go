package ddl

import (
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
)

// shardKey checks the column that the option shard_key names.
func shardKey(r *catalog.Relation) error {
	name := r.Options[catalog.ShardKeyOption]
	i, isStream := r.DeclaredShardKey(), r.Kind == catalog.Stream
	switch {
	case name == "", i < 0 && isStream && name == catalog.SystemPartition: // the stream gets that hidden column
		return nil
	case i < 0:
		return errs.SQL(codes.UndefinedColumn, "column %q named in shard_key does not exist", name)
	case !ingest.CanShard(r.Columns[i].Type):
		return errs.SQL(codes.DatatypeMismatch, "shard_key column %q must be of an integer type, text, character varying or uuid, not type %s", name, expr.BaseName(r.Columns[i].Type))
	case isStream && !r.Columns[i].NotNull && r.Partitioner != catalog.ByPartition:
		return errs.SQL(codes.InvalidTableDefinition, "column %q is the shard key, and cannot be null", name)
	}
	return nil
}
