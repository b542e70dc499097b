package mapping

import (
	"maps"
	"slices"

	"github.com/miracledb/miracledb/internal/row"
)

// The options that a column or its relation may have, and those of a relation alone.
const (
	EpochUnit        = "epoch_unit"
	BinaryEncoding   = "binary_encoding"
	DecimalEncoding  = "decimal_encoding"
	JSONStrings      = "json_strings"
	JSONUnions       = "json_unions"
	JSONLogicalTypes = "json_logical_types"

	// Metadata names the Part of a record that fills a column of a stream. MetadataDefault does so only where the value leaves the column NULL.
	// Header names one header that fills the column. A relation has none of these options.
	Metadata        = "metadata"
	MetadataDefault = "metadata_default"
	Header          = "header"

	// Delimiter separates the fields of the format csv.
	Delimiter = "delimiter"

	// IgnoredFields lists, with commas, the fields of Debezium's rows that need no column, or has "*" for all. It also lists the columns that need no field.
	IgnoredFields = "ignored_fields"

	Envelope  = "envelope"
	KeyFormat = "key_format"
	// Partitioner says how SQL spreads keys over partitions. It changes nothing in how records are read.
	Partitioner = "partitioner"
)

// These values of KeyFormat read a key as auto does, and differ in the keys that they refuse.
const (
	// ParsedKeys takes no key for a binary one.
	ParsedKeys = "parsed"
	// UndecidedKeys is auto for a table that rejects the keys with two readings.
	UndecidedKeys = "undecided"
)

// ColumnOptions and RelationOptions list the values of each option. A relation's value of a column option counts for the columns that have none.
var (
	ColumnOptions = map[string][]string{
		EpochUnit:        slices.Sorted(maps.Keys(units)),
		BinaryEncoding:   {"text", "base64", "hex"},
		DecimalEncoding:  {"text", "base64"},
		JSONStrings:      {"keep", "parse"},
		JSONUnions:       {"value", "named"},
		JSONLogicalTypes: {"standard", "all"},
	}
	RelationOptions = map[string][]string{
		Envelope:    {"auto", "none", "connect", "debezium"},
		KeyFormat:   {"auto", "none", "string", "binary", "json", ParsedKeys, UndecidedKeys},
		Partitioner: {"murmur2", "crc32", "fnv1a"},
	}
)

// Options describe the relation beyond its row.Schema. The zero value is the default.
type Options struct {
	// Relation and Columns are the options of the relation and of each column, by name. Columns may be shorter than the schema.
	Relation map[string]string
	Columns  []map[string]string
	// Defaults are the values of columns without a field; nil: NULL.
	Defaults row.Row
	// Generated lists the columns that are computed from others. A line of text or CSV has no field for them.
	Generated []int
	// RowID is set when the schema's key is a hidden row id. Such a table, like a stream, has no primary key that a change could name.
	RowID bool
	// Released selects version 1 of the rules, which reads texts with row.Format.Released.
	Released bool
	// Replica selects the rules for a table that must equal Debezium's source: it sets Record.Omitted, and takes a truncate event without row images.
	Replica bool
	// Session has the time zone, the order of dates and the style by which texts are read. The records of the log are read without one.
	Session row.Format
}

// Applies reports whether a column option can have an effect on values of a type.
func Applies(option string, t row.Type) bool {
	if e := t.Element(); e.OID != 0 {
		t = e
	}
	switch kind := row.KindOf(t.OID); option {
	case EpochUnit:
		return isTemporal(kind)
	case BinaryEncoding:
		return kind == row.KindBytes
	case DecimalEncoding:
		return kind == row.KindNumeric
	}
	return t.OID == row.JSON || t.OID == row.JSONB
}

// column is a column, or the element of an array column, with its options.
type column struct {
	typ      row.Type
	kind     row.Kind
	min, max int64
	json     bool
	elem     *column
	fields   []column // of a composite type

	unit                 unit
	binary, jsonStrings  string // "": by the record
	base64Decimal        bool
	namedUnions, logical bool
	// optioned is set when any option applies.
	optioned bool
}

func newColumn(t row.Type, own, relation map[string]string) column {
	c := column{typ: t, kind: row.KindOf(t.OID), json: t.OID == row.JSON || t.OID == row.JSONB}
	if fields, _ := t.Fields(); t.OID == row.Record {
		for _, f := range fields {
			c.fields = append(c.fields, newColumn(f.Type, own, relation))
		}
		c.optioned = slices.ContainsFunc(c.fields, func(f column) bool { return f.optioned })
		return c
	}
	c.min, c.max = row.IntegerRange(t.OID)
	if row.IsEnum(t.OID) {
		c.kind = row.KindNull // only its label is a value
	}
	if e := t.Element(); e.OID != 0 {
		elem := newColumn(e, own, relation)
		c.elem, c.optioned = &elem, elem.optioned
		return c
	}
	option := func(name string) string {
		v := own[name]
		// Sources count dates in days whatever their unit of times is, so a date does not inherit the relation's.
		if v == "" && (name != EpochUnit || c.kind != row.KindDate) {
			v = relation[name]
		}
		if v == "" || !Applies(name, t) {
			return ""
		}
		c.optioned = true
		return v
	}
	c.unit, c.binary, c.jsonStrings = units[option(EpochUnit)], option(BinaryEncoding), option(JSONStrings)
	c.base64Decimal, c.namedUnions, c.logical = option(DecimalEncoding) == "base64", option(JSONUnions) == "named", option(JSONLogicalTypes) == "all"
	return c
}
