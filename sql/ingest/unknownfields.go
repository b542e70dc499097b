package ingest

import (
	"errors"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views/catalog"
)

// FieldChecker finds the records that say more than a relation's rows. It is not for concurrent use.
type FieldChecker struct{ codec *Codec }

// NewFieldChecker returns a checker for the records of a table or stream.
func NewFieldChecker(rel *catalog.Relation, compile func(*catalog.Relation) (*Codec, error)) (FieldChecker, error) {
	newer := *rel
	newer.Mapping = max(rel.Mapping, catalog.RecordSemantics)
	codec, err := compile(&newer)
	if err != nil {
		return FieldChecker{}, err
	}
	codec.decoder.values.Strict = true
	codec.decoder.begin(Place{})
	return FieldChecker{codec}, nil
}

// HasUnknownField reports whether a record's value has a field for which the relation has no column, or only a less precise one.
func (c FieldChecker) HasUnknownField(r record.Record) (bool, error) {
	_, err := c.codec.decoder.mapValue(&r, true)
	return errors.Is(err, mapping.ErrUnknownField) || errors.Is(err, mapping.ErrRounded), c.codec.takeRegistryErr()
}

// SetAdded says for each column whether it was added after the next records, and so lacks the values of their fields.
func (c FieldChecker) SetAdded(isAdded []bool) { c.codec.decoder.values.Unwanted = isAdded }

// Excess is a part of a record's value that no column shows. The zero value says that there is none.
type Excess struct {
	// What names the part, without its content.
	What string
	// MayBeFormer says that a row which SQL wrote under an earlier definition may look like this.
	MayBeFormer bool
}

// FindExcess returns the first part of a record's value that its row does not have.
func (c FieldChecker) FindExcess(r record.Record) (Excess, error) {
	if r.Value == nil {
		return Excess{}, nil
	}
	value, err := c.codec.decoder.mapValue(&r, true)
	isRow := !hasHeader(r, retriedHeader) // The copy of a rejected record is as its producer sent it.
	rel := c.codec.Relation
	switch registryErr := c.codec.takeRegistryErr(); {
	case rel.Options["format"] == "csv" && slices.ContainsFunc(rel.Columns, func(c catalog.Column) bool { return c.Dropped }):
		return Excess{What: "the field of a dropped column"}, nil
	case registryErr == nil && err == nil && !value.Delete && c.isReplaced(value.Row):
		return Excess{"a field that a generated column replaces", isRow}, nil
	case registryErr != nil || err == nil || strings.HasPrefix(err.Error(), mapping.TruncateEvent):
		return Excess{}, registryErr
	case errors.Is(err, mapping.ErrUnknownField):
		return Excess{"a field without a column", isRow}, nil
	case errors.Is(err, mapping.ErrRounded):
		return Excess{"a value that its column rounds", isRow}, nil
	}
	return Excess{"a value that is not a row", isRow}, nil
}

// isReplaced reports whether the fields of a record give a generated column another value than its expression does.
func (c FieldChecker) isReplaced(fields row.Row) bool {
	return slices.ContainsFunc(c.codec.rules.Generated, func(g Generated) bool {
		if fields[g.Column].IsNull() {
			return false
		}
		v, err := g.Value(fields)
		return err != nil || v.IsNull() || row.CompareTyped(c.codec.schema.Columns[g.Column].Type, v, fields[g.Column]) != 0
	})
}
