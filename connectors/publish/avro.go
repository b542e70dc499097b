package publish

import (
	"context"
	"encoding/binary"
	"fmt"
	"math"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/connectors/nested"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/jsonrow"
	"github.com/miracledb/miracledb/internal/schema"
	"github.com/miracledb/miracledb/views/catalog"
)

// The branches of a field's union. Only a field with fieldType.orText has the last.
const (
	nullBranch = iota
	valueBranch
	textBranch
)

// avroEncoder writes keys and values in Confluent's wire format.
type avroEncoder struct {
	keyColumns   []int
	keys, values registered
	text         []byte
}

// lackingError says that a column has a value which its field cannot hold. A schema with a textBranch for that column can.
//
// Such a branch is added only when a value needs it, because Flink, Spark and Kafka Connect have no plain type for a union of two.
type lackingError struct{ column, what string }

func (e lackingError) Error() string { return fmt.Sprintf("column %q has %s", e.column, e.what) }

// newAvro registers the schemas of a topic. lacking are the columns whose fields need a textBranch.
func newAvro(ctx context.Context, t *target, topic string, lacking ...string) (*avroEncoder, error) {
	ofValues := avroLanguage
	if t.publication.Semantics < catalog.ExactSemantics {
		ofValues = flatAvroLanguage
	}
	keys, values, err := t.registerSchemas(ctx, subject{language: flatAvroLanguage, topic: topic}, subject{language: ofValues, topic: topic, lacking: lacking})
	return &avroEncoder{keyColumns: t.keySchema.Key, keys: keys, values: values}, err
}

// listTextBranches returns the columns whose fields have a textBranch.
func (e *avroEncoder) listTextBranches() (columns []string) {
	for _, f := range e.values.fields {
		if f.orText {
			columns = append(columns, f.column)
		}
	}
	return columns
}

func (e *avroEncoder) key(dst []byte, r row.Row) ([]byte, error) {
	dst = schema.AppendFrame(dst, e.keys.id)
	for n, i := range e.keyColumns {
		t := e.keys.fields[n].logical
		dst = e.appendOptional(dst, t, jsonrow.Canonical(t.SQL, r[i]))
	}
	return dst, nil
}

func (e *avroEncoder) value(dst []byte, c *feed.Change, _ int64) ([]byte, error) {
	if c.After == nil {
		return nil, nil
	}
	dst = schema.AppendFrame(dst, e.values.id)
	for i, v := range c.After {
		f, what := &e.values.fields[i], ""
		if mayLack(f.logical) {
			what = f.logical.Lacks(v)
		}
		switch {
		case what == "":
			dst = e.appendOptional(dst, f.logical, v)
		case f.logical.Kind == nested.Decimal && !v.IsNaN():
			return nil, errs.SQL(codes.NumericValueOutOfRange, "column %q has %s", f.column, what)
		case !f.orText:
			return nil, lackingError{f.column, what}
		case f.logical.Kind == nested.Decimal:
			dst = append(binary.AppendVarint(dst, textBranch), 0) // the only symbol
		default:
			dst = e.appendText(binary.AppendVarint(dst, textBranch), f.logical.SQL, v)
		}
	}
	return dst, nil
}

// appendOptional appends the branch of the union and the value (Avro specification, "Binary encoding").
func (e *avroEncoder) appendOptional(dst []byte, t *nested.Type, v row.Value) []byte {
	if v.IsNull() {
		return binary.AppendVarint(dst, nullBranch)
	}
	dst = binary.AppendVarint(dst, valueBranch)
	switch t.Kind {
	case nested.Bool:
		return append(dst, byte(v.Int()))
	case nested.Int32, nested.Int64, nested.Date, nested.Time, nested.Timestamp, nested.TimestampTZ:
		return binary.AppendVarint(dst, v.Int())
	case nested.Float32:
		return binary.LittleEndian.AppendUint32(dst, math.Float32bits(float32(v.Float())))
	case nested.Float64:
		if v.Kind() == row.KindInt { // The field has kept a wider type.
			v = row.NewFloat(float64(v.Int()))
		}
		return binary.LittleEndian.AppendUint64(dst, math.Float64bits(v.Float()))
	case nested.Binary:
		return append(binary.AppendVarint(dst, int64(len(v.Str()))), v.Str()...)
	case nested.Decimal:
		return e.appendDecimal(dst, t, v)
	case nested.List:
		if elements := v.List(); len(elements) > 0 {
			dst = binary.AppendVarint(dst, int64(len(elements)))
			for _, element := range elements {
				dst = e.appendOptional(dst, t.Element, element)
			}
		}
		return append(dst, 0)
	case nested.Struct:
		for i, f := range t.Fields {
			dst = e.appendOptional(dst, f.Type, nested.Attribute(v, i))
		}
		return dst
	}
	return e.appendText(dst, t.SQL, v)
}

func (e *avroEncoder) appendText(dst []byte, t row.Type, v row.Value) []byte {
	e.text = row.AppendText(e.text[:0], t, v)
	return append(binary.AppendVarint(dst, int64(len(e.text))), e.text...)
}

// appendDecimal writes the fewest bytes that keep the sign.
func (e *avroEncoder) appendDecimal(dst []byte, t *nested.Type, v row.Value) []byte {
	high, low := t.Unscaled(v)
	e.text = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(e.text[:0], uint64(high)), low)
	b := e.text
	for len(b) > 1 && int8(b[0]) == int8(b[1])>>7 {
		b = b[1:]
	}
	return append(binary.AppendVarint(dst, int64(len(b))), b...)
}
