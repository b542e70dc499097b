package columnar

import (
	"slices"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/row"
)

// relaxNotNull returns the schema for a segment that a flush writes from sources. It is the given schema, except that a NOT NULL column is
// nullable if any source may have a NULL in it. Rows that are older than a NOT NULL constraint can still be live, and the store must be able
// to flush them.
func relaxNotNull(schema *arrow.Schema, sources []flushInput) *arrow.Schema {
	fields, changed := schema.Fields(), false
	for i, f := range fields {
		if !f.Nullable && slices.ContainsFunc(sources, func(c flushInput) bool { return c.mayHaveNull(i, f) }) {
			fields[i].Nullable, changed = true, true
		}
	}
	if !changed {
		return schema
	}
	metadata := schema.Metadata()
	return arrow.NewSchema(fields, &metadata)
}

// mayHaveNull reports whether the input may have a NULL in a column. Rows that were stored before the column was added count as NULL, unless
// the column was added with a default (row.BeforeKey).
func (c *flushInput) mayHaveNull(column int, f arrow.Field) bool {
	_, filled := f.Metadata.GetValue(row.BeforeKey)
	if c.tail != nil {
		return slices.ContainsFunc(c.tail.sealed, func(rec arrow.Record) bool {
			if column >= int(rec.NumCols()) {
				return !filled
			}
			return rec.Column(column).NullN() > 0
		})
	}
	if column >= c.segment.schema.NumFields() {
		return !filled
	}
	return c.segment.schema.Field(column).Nullable
}
