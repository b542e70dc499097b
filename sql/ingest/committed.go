package ingest

import (
	"regexp"
	"slices"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/jsonrow"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// This file decodes the records that SQL has written, which must give back exactly the committed rows. Their values are JSON. The columns
// whose text is ambiguous, such as enums, whose labels can be renamed, are called header columns. Their values are also in the record header
// valuesHeader, in the binary row encoding.

// Reader turns the batches of one partition into rows. A Codec reads the batches of clients, and a Committed those of SQL.
type Reader interface {
	// Decode returns a keyed relation's changes or an append-only relation's rows.
	Decode(batches []byte, at Place) (*Decoded, error)
	// DecodeColumns appends an append-only relation's rows to b.
	DecodeColumns(b *row.Builder, batches []byte, at Place) ([]Fault, error)
}

// Committed is the inverse of an Encoder: it returns the rows that SQL committed, whatever the relation's format, and applies no
// constraint, default or generation expression to them. Only log.Entry.Txn, which no client can set, says that records are SQL's.
// One goroutine uses it at a time.
type Committed struct {
	Relation *catalog.Relation
	// Codec returns the reader of the records with publishedHeader. If it is nil, they are rejected.
	Codec func() (*Codec, error)
	// published is the result of Codec for the batches that are being read, or nil.
	published *Codec
	// full reads every column from the JSON. withHeader leaves out the header columns, and withEnums only those of them that are no composite
	// values, as in the records of 0.20270105.
	full, withHeader, withEnums valueDecoder
	// composites are the header columns that withEnums reads from the JSON.
	composites []int
	key        *jsonrow.KeyDecoder
	header     row.Row // scratch
	it         record.Iterator
	// placement checks the partition of the raw records that a transaction may write to a sharded stream beside its rows.
	placement placement
	metadata  *Metadata
	system    *systemColumns
}

// valueDecoder reads a record's JSON, in which it accepts anything for the columns carried, such as a label that has been renamed.
type valueDecoder struct {
	*jsonrow.Decoder
	carried []int
}

// carrying returns a decoder that leaves some columns to valuesHeader.
func (d valueDecoder) carrying(columns []int, opts jsonrow.Options) valueDecoder {
	if slices.Equal(columns, d.carried) {
		return d
	}
	beside := &row.Schema{Columns: slices.Clone(d.Schema().Columns)}
	for _, i := range columns {
		beside.Columns[i].Type = row.T(row.JSON)
	}
	return valueDecoder{jsonrow.NewVerbatimDecoder(beside, opts), columns}
}

// NewCommitted compiles the reader of one version of a relation.
func NewCommitted(rel *catalog.Relation) *Committed {
	text := rel.RowSchema()
	// A record lacks columns only when a later definition reads it, as in a repair.
	opts := jsonrow.Options{Defaults: make([]row.Value, len(rel.Columns)), HasDefault: make([]bool, len(rel.Columns)), Format: legacyText}
	for i := range text.Columns {
		text.Columns[i].NotNull, text.Columns[i].Type = false, text.Columns[i].Type.WithoutMod()
		if v, err := rel.Columns[i].Missing(); err == nil && !rel.Columns[i].Dropped {
			opts.Defaults[i], opts.HasDefault[i] = v, true
		}
	}
	c := &Committed{Relation: rel, full: valueDecoder{Decoder: jsonrow.NewVerbatimDecoder(text, opts)}, placement: placementOf(rel),
		metadata: MetadataOf(rel), system: systemColumnsOf(rel)}
	var enums []int
	headerColumns := headerColumnsOf(text)
	for _, i := range headerColumns {
		if text.Columns[i].Type.EnumOID() != 0 {
			enums = append(enums, i)
		} else {
			c.composites = append(c.composites, i)
		}
	}
	c.withEnums = c.full.carrying(enums, opts)
	c.withHeader = c.withEnums.carrying(headerColumns, opts)
	if rel.Keyed() {
		c.key = jsonrow.NewKeyDecoder(text, legacyText)
	}
	return c
}

// Decode implements Reader.
func (c *Committed) Decode(batches []byte, at Place) (*Decoded, error) {
	d := &Decoded{}
	c.published = nil
	return d, c.it.Each(batches, func(index int32, r record.Record) error {
		borrowed, reason, err := c.decode(r, at)
		if reason != "" {
			d.Faults = append(d.Faults, NewFault(index, r, reason))
		} else if borrowed != nil {
			ch := c.newChange(r, borrowed)
			ch.Index = index
			d.Changes = append(d.Changes, ch)
		} else if report, ok := reportOf(&r); ok {
			d.Reports = append(d.Reports, report)
		}
		return err
	})
}

// Change returns what one record of SQL's own does, or the reason why it is rejected.
func (c *Committed) Change(r record.Record) (_ RecordChange, reason string) {
	if isPublished(&r) {
		return RecordChange{}, reasonPublished
	}
	if isForConsumers(&r) {
		return RecordChange{}, ""
	}
	borrowed, reason := c.decodeRow(r, Place{})
	if reason != "" {
		return RecordChange{}, reason
	}
	return c.newChange(r, borrowed), ""
}

func (c *Committed) newChange(r record.Record, borrowed row.Row) RecordChange {
	ch := RecordChange{Relation: c.Relation}
	if table := c.Relation.AsTable(); table.Keyed() {
		ch.Key = rows.Key(nil, table, borrowed)
	}
	if r.Value != nil {
		ch.Row, ch.Encoded = make(row.Row, len(borrowed)), rows.Encode(borrowed)
		for i, v := range borrowed {
			ch.Row[i] = row.Own(v)
		}
	}
	return ch
}

// DecodeColumns implements Reader.
func (c *Committed) DecodeColumns(b *row.Builder, batches []byte, at Place) (faults []Fault, err error) {
	c.published = nil
	err = c.it.Each(batches, func(index int32, r record.Record) error {
		borrowed, reason, err := c.decode(r, at)
		if reason == "" && borrowed != nil {
			reason = c.placement.fault(borrowed, at.Partition)
		}
		if reason != "" {
			faults = append(faults, NewFault(index, r, reason))
		} else if borrowed != nil && r.Value != nil { // the tombstone of an erased event adds no row
			b.AppendRow(borrowed)
		}
		return err
	})
	return faults, err
}

const reasonPublished = "the record is a publication's"

// decode is decodeRow for any record of SQL's transaction. The row is nil if the record has no effect.
func (c *Committed) decode(r record.Record, at Place) (_ row.Row, reason string, _ error) {
	if isForConsumers(&r) {
		return nil, "", nil
	}
	if !isPublished(&r) {
		into, reason := c.decodeRow(r, at)
		return into, reason, nil
	}
	if c.Codec == nil {
		return nil, reasonPublished, nil
	}
	if c.published == nil {
		codec, err := c.Codec()
		if err != nil {
			return nil, err.Error(), nil
		}
		codec.begin(at)
		c.published = codec
	}
	codec := c.published
	into, effect, reason := codec.decode(r, at)
	if err := codec.takeRegistryErr(); err != nil || effect == skipsRecord {
		return nil, "", err
	}
	if reason == "" {
		reason = codec.system.fill(into, &r, at)
	}
	return into, reason, nil
}

// decodeRow reads a record's row, or a tombstone's key columns, into memory that the next call reuses. A record is rejected if its writer has
// marked it so, or if it cannot be read, as may happen to one from a release without valuesHeader.
func (c *Committed) decodeRow(r record.Record, at Place) (into row.Row, reason string) {
	if reason := rejectedByWriter(r); reason != "" {
		return nil, reason
	}
	values, err := c.decodeValuesHeader(r)
	switch {
	case err != nil:
	case r.Value != nil:
		if into, err = c.decodeValue(r, values); err == nil {
			c.metadata.fillPlace(into, at.Partition, r.Offset)
			return into, c.system.fill(into, &r, at)
		}
	case values != nil:
		into = values
	default:
		into, err = c.decodeTombstone(r.Key)
	}
	if err != nil {
		return nil, err.Error()
	}
	return into, ""
}

// decodeValuesHeader decodes a record's valuesHeader, or returns nil if it has none.
func (c *Committed) decodeValuesHeader(r record.Record) (_ row.Row, err error) {
	for _, h := range r.Headers {
		if string(h.Key) == valuesHeader {
			c.header, err = rows.DecodeBorrowed(c.Relation, h.Value, c.header)
			return c.header, err
		}
	}
	return nil, nil
}

// decodeValue decodes a record's JSON. carried is the decoded valuesHeader, or nil. Its values replace those of the header columns.
func (c *Committed) decodeValue(r record.Record, carried row.Row) (row.Row, error) {
	decoder := c.full
	if carried != nil {
		decoder = c.withEnums
		if slices.ContainsFunc(c.composites, func(i int) bool { return !carried[i].IsNull() }) {
			decoder = c.withHeader
		}
	}
	into, err := decoder.Decode(r.Value)
	if err != nil {
		into, err = decoder.Decode(quoteTIDs(r.Value))
	}
	if err != nil {
		return nil, err
	}
	for _, h := range r.Headers {
		if string(h.Key) == jsonNullHeader {
			setJSONNull(c.full.Schema(), into, string(h.Value))
		}
	}
	for _, i := range decoder.carried {
		into[i] = carried[i]
	}
	return into, nil
}

var stringOrTID = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|\(\d+,\d+\)`)

// quoteTIDs repairs the JSON of a record from an earlier release, which wrote a tid without quotes.
func quoteTIDs(value []byte) []byte {
	return stringOrTID.ReplaceAllFunc(value, func(token []byte) []byte {
		if token[0] == '"' {
			return token
		}
		return row.AppendJSONString(nil, string(token))
	})
}

func (c *Committed) decodeTombstone(key []byte) (row.Row, error) {
	if c.key == nil {
		return nil, errs.New(errs.Invalid, "null value in an append-only relation")
	}
	values, err := c.key.Decode(key)
	if err != nil {
		return nil, err
	}
	into := make(row.Row, len(c.Relation.Columns))
	for n, i := range c.Relation.Key {
		into[i] = values[n]
	}
	return into, nil
}

// Rejecting is the Reader of a relation whose rules cannot be compiled: each record is rejected with this reason.
type Rejecting string

// Decode implements Reader.
func (reason Rejecting) Decode(batches []byte, at Place) (*Decoded, error) {
	faults, err := reason.DecodeColumns(nil, batches, at)
	return &Decoded{Faults: faults}, err
}

// DecodeColumns implements Reader.
func (reason Rejecting) DecodeColumns(_ *row.Builder, batches []byte, _ Place) (faults []Fault, err error) {
	err = new(record.Iterator).Each(batches, func(index int32, r record.Record) error {
		faults = append(faults, NewFault(index, r, string(reason)))
		return nil
	})
	return faults, err
}
