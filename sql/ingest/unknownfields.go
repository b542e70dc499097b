package ingest

import (
	"errors"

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

// HasUnknownField reports whether a record's value has a field for which the relation has no column.
func (c FieldChecker) HasUnknownField(r record.Record) (bool, error) {
	_, err := c.codec.decoder.mapValue(&r, true)
	return errors.Is(err, mapping.ErrUnknownField), c.codec.takeRegistryErr()
}
