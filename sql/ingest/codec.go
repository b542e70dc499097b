package ingest

import (
	"cmp"
	"encoding/binary"
	"math"
	"unsafe"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/jsonrow"
	"github.com/miracledb/miracledb/internal/schema"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// This file has Codec, which turns the records that clients have produced into rows, and the types of its results. The admission hook in
// sql/txn calls it before an append, and the applier after it. A record that cannot become a row is not an error but a Fault, which ends up
// in the relation's rejected records. The mapping of a record's fields to columns is in mapped.go, or in legacy.go for old definitions.

// Check is one CHECK constraint: Holds is false only when the expression is false (NULL passes).
type Check struct {
	Name  string
	Holds func(row.Row) (bool, error)
	// InSession is Holds under the settings of a session. It is nil if they make no difference.
	InSession func(*expr.Ctx, row.Row) (bool, error)
	// Domain marks a check of a column's domain type. Such checks run before all others, and report a violation as their own error.
	Domain bool
}

// Generated computes a generated column from the others of a row.
type Generated struct {
	Column int
	Value  func(row.Row) (row.Value, error)
}

// Rules are the compiled parts of a relation's definition that concern a single row.
type Rules struct {
	Checks    []Check
	Generated []Generated
}

// Generate fills the generated columns of a row.
func (r *Rules) Generate(to row.Row) error {
	for _, g := range r.Generated {
		v, err := g.Value(to)
		if err != nil {
			return err
		}
		to[g.Column] = v
	}
	return nil
}

// RecordChange is what one record does: the change of one row of a keyed relation, or one row of an append-only one.
type RecordChange struct {
	Relation *catalog.Relation
	// Key is the row's key in the heap, the store of tables. It is nil for append-only relations.
	Key []byte
	// Row is the new row, or nil for a delete. DecodeEncoded leaves it empty.
	Row row.Row
	// Encoded is Row in the heap's encoding, or nil for a delete.
	Encoded []byte
	// Old is the row that the heap has at Key before the change, or nil if it has none. It counts only if OldKnown is set.
	Old []byte
	// Index is the record's place in its batch.
	Index    int32
	OldKnown bool
	// Generated is set when the key was generated from the record's partition and offset.
	Generated bool
}

// Fault is a record that cannot enter its relation, or that has entered it only in part (IsPartial).
type Fault struct {
	// Index is the record's place in its batch; Offset and Timestamp (Unix milliseconds) are the record's own.
	Index     int32
	Offset    int64
	Timestamp int64
	Reason    string
	// Key and Value are the record's bytes; nil is null.
	Key, Value []byte
}

// Decoded is the rows and the rejected records (faults) among the records of one append. It may be attached to the append
// (log.Append.Attachment).
type Decoded struct {
	Changes []RecordChange
	Faults  []Fault
	// Bytes is about the memory that Changes and Faults take. It is set only for produced records.
	Bytes limit.Bytes
	// Columns are rows of Stream, in place of Changes.
	Columns []arrow.Record
	Stream  *catalog.Relation
	// FromSQL is set when SQL has written the records (Encoder). The changes then cover all batches of the append, and were validated before
	// it.
	FromSQL bool
	// Incomplete is set when SQL has also written rejected or raw records. Their effects are known only by decoding the records.
	Incomplete bool
	// Retried are the records that are copies of rejected records (see Retry).
	Retried []Retried
	// Reports are those of the records that SQL has written for cascades (see ReportRecord).
	Reports []Report
	// Keys is what the records show about the key_format of a table that has yet to settle on one.
	Keys KeyEvidence
	// Runs say for which columns Debezium's change events have fields.
	Runs []EventRun
	// provisional is set when a schema that is registered later could change what a record means.
	provisional bool
}

// FirstFault is the fault of the earliest record that is not applied, nil for none.
func (d *Decoded) FirstFault() *Fault {
	for i := range d.Faults {
		if !IsPartial(d.Faults[i].Reason) {
			return &d.Faults[i]
		}
	}
	return nil
}

// Place says where a batch is in the log.
type Place struct {
	Topic     log.TopicID
	Partition int32
	// Position is that of the append with which the records take effect. Only schemas that were registered before it are used. It is zero for
	// an append that has not been submitted yet.
	Position log.Position
}

// Codec decodes the produced records of one version of one relation. It keeps scratch memory, so only one goroutine may use it at a time.
type Codec struct {
	Relation *catalog.Relation
	schema   *row.Schema
	// decoder decodes by the current rules, and legacy by those of Mapping 0. Exactly one is set.
	decoder *mappingDecoder
	legacy  *legacyDecoder
	// format is the type of schema that values are written with, "" for JSON.
	format schema.Type
	rules  *Rules
	// writers find the schemas of records. session is zero unless the codec is a result of InSession.
	writers Writers
	session row.Format
	// nowDefaults are the columns whose default is now(). They get the record's timestamp.
	nowDefaults []nowDefault
	// volatileDefaults are the columns with any other default that is not constant. A replay could not repeat it, so a record without them is
	// rejected.
	volatileDefaults []int
	rowID            int // the index of the hidden column _rowid, or -1
	// generatedRowID says that the row decoded last got its _rowid from the record's partition and offset.
	generatedRowID bool
	// omitted is the mapping.Record.Omitted of the record decoded last.
	omitted string
	// scratchRow is the memory of every decoded row during DecodeEncoded, and otherwise nil.
	scratchRow row.Row
	retried    []Retried
	placement  placement
	system     *systemColumns
	scratchKey []byte // scratch
	it         record.Iterator
}

// New compiles the codec of a relation. rules may be nil. If w is nil, records that need a registered schema are rejected.
func New(rel *catalog.Relation, rules *Rules, w Writers) (*Codec, error) {
	return compile(rel, rules, w, row.Format{})
}

func compile(rel *catalog.Relation, rules *Rules, w Writers, session row.Format) (*Codec, error) {
	if rules == nil {
		rules = &Rules{}
	}
	c := &Codec{Relation: rel, schema: rel.RowSchema(), rules: rules, rowID: rows.RowIDColumn(rel), placement: placementOf(rel), format: formatOf(rel.Options["format"])}
	c.system, c.writers, c.session = systemColumnsOf(rel), w, session
	opts := jsonrow.Options{Defaults: make([]row.Value, len(rel.Columns)), HasDefault: make([]bool, len(rel.Columns)), Format: legacyText}
	for i, col := range rel.Columns {
		switch {
		case i == c.rowID:
		case col.Const != nil:
			v, err := row.ParseStored(col.Type, *col.Const)
			if err != nil {
				return nil, errs.New(errs.Corrupt, "default of %s.%s: %w", rel.Name, col.Name, err)
			}
			opts.Defaults[i], opts.HasDefault[i] = v, true
		case isNow(col.Default):
			if err := c.addNowDefault(i); err != nil {
				return nil, err
			}
			opts.HasDefault[i] = true
		case col.Default != "":
			c.volatileDefaults = append(c.volatileDefaults, i)
			opts.Defaults[i], opts.HasDefault[i] = missingValue, true
		}
	}
	switch rel.Mapping {
	case catalog.ReleasedSemantics:
		c.legacy = newLegacyDecoder(c, opts, w)
	case catalog.RecordSemantics, catalog.TextSemantics, catalog.LocaleSemantics, catalog.ReferenceSemantics, catalog.WatermarkSemantics,
		catalog.ExactSemantics:
		c.decoder = newMappingDecoder(c, opts.Defaults, w)
	default:
		return nil, errs.New(errs.Corrupt, "%s was defined by a newer release: its mapping has version %d", rel.Name, rel.Mapping)
	}
	return c, nil
}

// outcome is the effect of a record that is not rejected.
type outcome uint8

const (
	writesRow outcome = iota
	deletesRow
	skipsRecord
)

// decode reads one record. It returns its row, with only the key columns for a delete, or the reason why it is rejected.
func (c *Codec) decode(r record.Record, at Place) (row.Row, outcome, string) {
	if isRetired(&r) && c.Relation.Mapping >= catalog.ExactSemantics {
		return nil, skipsRecord, ""
	}
	if c.decoder != nil {
		return c.decoder.decode(r, at)
	}
	into, reason := c.legacy.decode(r, at)
	if r.Value == nil {
		return into, deletesRow, reason
	}
	return into, writesRow, reason
}

// missingValue is the placeholder for a column with a volatile default that a record has no field for. NULL cannot serve, because it is an
// ordinary value that SQL may have written. No composite value equals it, because no text has a NUL.
var missingValue = row.NewRecord([]row.Value{row.NewText("\x00")})

func isMissing(v row.Value) bool {
	if v.Kind() != row.KindRecord || len(v.List()) != 1 {
		return false
	}
	field := v.List()[0]
	return field.Kind() == row.KindText && field.Str() == "\x00"
}

// lacks reports whether a decoded value stands for a missing field. Earlier rules took every composite value for one, and a replay must
// reject the same records.
func (c *Codec) lacks(v row.Value) bool {
	return isMissing(v) || v.Kind() == row.KindRecord && c.Relation.Mapping < catalog.ExactSemantics
}

// DependsOnOffset reports whether a record's row depends on the offset or the timestamp that the log assigns. Decoding before the append is then not
// final.
func (c *Codec) DependsOnOffset() bool {
	hasMetadataColumns := c.decoder != nil && c.decoder.metadata != nil
	return c.rowID >= 0 || c.system != nil || len(c.nowDefaults) > 0 || hasMetadataColumns
}

// Final reports whether d, which was decoded before the append, equals the result of decoding after it. It does not if rows depend on their
// offsets or timestamps (DependsOnOffset), or if a schema that is registered in between could change the result.
func (c *Codec) Final(d *Decoded) bool {
	if c.DependsOnOffset() || d.provisional {
		return false
	}
	// A fault may be due to a schema that is not registered yet, unless neither the value nor the key is read with a schema.
	needsNoSchema := c.format == "" && !c.Relation.Keyed()
	return len(d.Faults) == 0 || needsNoSchema
}

// Decode reads the batches of one partition, as a keyed relation's changes or an append-only one's rows. Damaged batches
// are errs.Invalid; faulty records are in Faults.
func (c *Codec) Decode(batches []byte, at Place) (*Decoded, error) {
	return c.DecodeWithin(batches, at, math.MaxInt64)
}

// DecodeWithin is Decode for batches that can still be refused. Errors: also errs.Limit, when the result takes more than maxBytes.
func (c *Codec) DecodeWithin(batches []byte, at Place, maxBytes limit.Bytes) (*Decoded, error) {
	d, size := &Decoded{}, limit.Bytes(0)
	if first, err := record.ParseHeader(batches); err == nil { // the client supplies the count, so it is also bounded by the bytes
		d.Changes = make([]RecordChange, 0, max(0, min(int(first.Count), len(batches)/32)))
	}
	err := c.each(batches, at, nil, func(index int32, r *record.Record) error {
		if size > maxBytes {
			return errs.New(errs.Limit, "the rows of this batch for %q take more than %v of memory", c.Relation.Name, maxBytes).
				WithHint("Send smaller batches, or start the server with a larger --memory.")
		}
		if c.decoder != nil && at.Position.IsZero() {
			c.decoder.noteKey(r)
		}
		row, effect, reason := c.decode(*r, at)
		if effect == skipsRecord {
			return nil
		}
		if reason == "" {
			reason = cmp.Or(c.canonicalKeyFault(row, r.Key, at), c.placement.fault(row, at.Partition), c.system.fill(row, r, at))
		}
		c.noteLacking(d, r, reason == "" && effect == writesRow)
		if listed := cmp.Or(reason, c.partialReason()); listed != "" {
			d.Faults = append(d.Faults, NewFault(index, *r, listed))
			size += changeBytes + limit.Bytes(len(r.Key)+len(r.Value)+len(listed))
		}
		if reason != "" {
			return nil
		}
		ch := RecordChange{Relation: c.Relation, Index: index, Generated: c.generatedRowID}
		if table := c.Relation.AsTable(); table.Keyed() {
			ch.Key = rows.Key(nil, table, row)
		}
		if effect == writesRow {
			ch.Row, ch.Encoded = row, rows.Encode(row)
			if c.scratchRow != nil {
				ch.Row = c.scratchRow[:0:0] // The next record overwrites the values. The row stays non-nil, because nil is a delete.
			}
			size += valueBytes(row) // a replay decodes it
		}
		d.Changes = append(d.Changes, ch)
		size += changeBytes + limit.Bytes(len(ch.Key)+2*len(ch.Encoded))
		return nil
	})
	d.Bytes = size
	d.Retried = c.retried
	d.provisional, d.Keys = c.decoder != nil && c.decoder.provisional, c.KeyEvidence()
	return d, err
}

// DecodeEncoded is DecodeWithin for a caller that needs only the Encoded form of rows, which takes a fraction of their memory.
func (c *Codec) DecodeEncoded(batches []byte, at Place, maxBytes limit.Bytes) (*Decoded, error) {
	c.scratchRow = make(row.Row, len(c.schema.Columns))
	defer func() { c.scratchRow = nil }()
	return c.DecodeWithin(batches, at, maxBytes)
}

// changeBytes is about what a RecordChange or Fault takes beside its contents.
const changeBytes = 128

// valueBytes is the memory of values without their texts.
func valueBytes(values []row.Value) limit.Bytes {
	size := limit.Bytes(len(values)) * limit.Bytes(unsafe.Sizeof(row.Value{}))
	for i := range values {
		if values[i].Kind() == row.KindList {
			size += valueBytes(values[i].List())
		}
	}
	return size
}

// DecodeColumns reads the batches of one partition of an append-only relation straight into b's columns.
func (c *Codec) DecodeColumns(b *row.Builder, batches []byte, at Place) (faults []Fault, err error) {
	direct := len(c.rules.Checks)+len(c.rules.Generated)+len(c.nowDefaults)+len(c.volatileDefaults) == 0
	var columns *row.Builder // is set if a record's value and place are all that decides its row
	if direct && c.decoder != nil && c.decoder.metadata == nil && c.placement.Partitions <= 1 && !c.system.hasRevision() {
		columns = b
	}
	err = c.each(batches, at, columns, func(index int32, r *record.Record) error {
		var row row.Row
		var reason string
		switch {
		case !direct || r.Value == nil || len(r.Headers) > 0:
			row, _, reason = c.decode(*r, at)
		case c.decoder != nil:
			row, reason = c.decoder.decodeFast(r, at)
		default:
			row, reason = c.legacy.decodeFast(r, at)
		}
		if reason == "" && row != nil {
			if reason = c.placement.fault(row, at.Partition); reason == "" {
				reason = c.system.fill(row, r, at)
			}
		}
		if reason != "" {
			faults = append(faults, NewFault(index, *r, reason))
		} else if row != nil {
			b.AppendRow(row)
		}
		return nil
	})
	return faults, err
}

// begin prepares for the records of one append.
func (c *Codec) begin(at Place) {
	c.retried = nil
	if c.decoder != nil {
		c.decoder.begin(at)
	}
}

// takeRegistryErr returns and clears the error of reading the schema registry, if that has kept a record from being decoded.
func (c *Codec) takeRegistryErr() (err error) {
	if m := c.decoder; m != nil {
		if m.valueSchemas.registryErr != nil || m.keySchemas.registryErr != nil { // cmp.Or is slow for each record
			err = cmp.Or(m.valueSchemas.registryErr, m.keySchemas.registryErr)
			m.valueSchemas.registryErr, m.keySchemas.registryErr = nil, nil
		}
		return err
	}
	for _, f := range []*legacySchemaReaders{c.legacy.valueSchemas, c.legacy.keySchemas} {
		if f != nil && f.registryErr != nil {
			err, f.registryErr = f.registryErr, nil
		}
	}
	return err
}

// Generate fills the generated columns of a row.
func (c *Codec) Generate(r row.Row) error { return c.rules.Generate(r) }

// Invalid returns the reason why a row violates a NOT NULL or CHECK constraint, or "".
func (c *Codec) Invalid(r row.Row) string {
	for i, col := range c.schema.Columns {
		if col.NotNull && r[i].IsNull() {
			return "null value in column \"" + col.Name + "\" violates not-null constraint"
		}
	}
	return c.checkViolation(r)
}

func (c *Codec) checkViolation(r row.Row) string {
	for _, check := range c.rules.Checks {
		ok, err := check.Holds(r)
		if err != nil {
			return err.Error()
		}
		if !ok {
			return "violates check constraint \"" + check.Name + "\""
		}
	}
	return ""
}

func (c *Codec) hasNullKey(r row.Row) bool {
	for _, i := range c.Relation.Key {
		if r[i].IsNull() {
			return true
		}
	}
	return false
}

// rowIDFromOffset returns the row id for a record of a table without a primary key, built from its topic, partition and offset, which never change.
// It is a UUID of version 8 (RFC 9562), so it cannot collide with one that SQL has generated.
func rowIDFromOffset(at Place, offset int64) row.Value {
	var id [16]byte
	copy(id[:4], at.Topic[:4])
	binary.BigEndian.PutUint16(id[4:], uint16(at.Partition))
	id[6] = 0x80 // This is the UUID's version.
	binary.BigEndian.PutUint64(id[8:], uint64(offset))
	id[8] = id[8]&0x3f | 0x80 // This is its variant.
	return row.NewUUID(id)
}

// NewFault returns the Fault of the record at index of its batch. It copies the record's bytes.
func NewFault(index int32, r record.Record, reason string) Fault {
	f := Fault{Index: index, Offset: r.Offset, Timestamp: r.Timestamp, Reason: reason}
	if r.Key != nil {
		f.Key = append([]byte{}, r.Key...)
	}
	if r.Value != nil {
		f.Value = append([]byte{}, r.Value...)
	}
	return f
}
