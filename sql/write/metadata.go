package write

import (
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
)

// metadataRules returns the rules for rows that SQL writes to a stream with metadata columns (ingest.Metadata), whose record does not exist
// yet. They run before the generated columns. A NULL timestamp becomes the current time. The partition and the offset stay NULL until the
// commit, so nothing may be computed from them.
func metadataRules(rel *catalog.Relation) (rules []ingest.Generated, _ error) {
	metadata := ingest.MetadataOf(rel)
	if metadata == nil {
		return nil, nil
	}
	used, err := computedFrom(rel)
	for _, c := range metadata.Columns {
		var missing func() (row.Value, error)
		switch {
		case c.Part == mapping.Timestamp:
			missing = func() (row.Value, error) { return ingest.TimestampValue(c.Type, time.Now().UnixMilli()), nil }
		case used[c.Index] && (c.Part == mapping.Partition || c.Part == mapping.Offset):
			missing = func() (row.Value, error) {
				return row.Null, errs.SQL(codes.FeatureNotSupported, "column %q is not known before the commit, and a constraint or generated column of %q needs it", c.Name, rel.Name).
					WithHint("Give the column a value, or produce the record with a Kafka client.")
			}
		default:
			continue
		}
		rules = append(rules, ingest.Generated{Column: c.Index, Value: func(r row.Row) (row.Value, error) {
			if r[c.Index].IsNull() {
				return missing()
			}
			return r[c.Index], nil
		}})
	}
	return rules, err
}

// computedFrom returns the columns that the constraints and generated columns of a stream read.
func computedFrom(rel *catalog.Relation) (map[int]bool, error) {
	used := map[int]bool{}
	note := func(e expr.Expr, err error) error {
		if err == nil {
			expr.Walk(e, func(e expr.Expr) bool {
				if c, ok := e.(*expr.Column); ok {
					used[c.Index] = true
				}
				return true
			})
		}
		return err
	}
	for i, c := range rel.Columns {
		used[i] = used[i] || c.NotNull || c.Domain != nil
		if c.Generated != "" {
			if err := note(bind.Generated(rel, i)); err != nil {
				return nil, err
			}
		}
	}
	for _, check := range rel.Checks {
		if err := note(bind.AnalyzeExpr(check.Expr, rel)); err != nil {
			return nil, err
		}
	}
	return used, nil
}
