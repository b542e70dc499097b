package mapping

import (
	"cmp"
	"encoding/binary"
	"math"

	"github.com/hamba/avro/v2"
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/schema"
)

// avroType is the encoding of a shape (Avro 1.12 specification, "Binary encoding").
type avroType uint8

const (
	avroNull avroType = iota
	avroBoolean
	avroInt
	avroLong
	avroFloat
	avroDouble
	avroString
	avroBytes
	avroFixed
	avroEnum
	avroRecord
	avroArray
	avroMap
	avroUnion
)

var avroTypes = map[avro.Type]shape{
	avro.Null: {kind: kindNull}, avro.Boolean: {kind: kindScalar, avro: avroBoolean, oid: row.Bool},
	avro.Int: {kind: kindScalar, avro: avroInt, oid: row.Int4}, avro.Long: {kind: kindScalar, avro: avroLong, oid: row.Int8},
	avro.Float: {kind: kindScalar, avro: avroFloat, oid: row.Float4}, avro.Double: {kind: kindScalar, avro: avroDouble, oid: row.Float8},
	avro.String: {kind: kindScalar, avro: avroString, oid: row.Text}, avro.Enum: {kind: kindScalar, avro: avroEnum, oid: row.Text},
	avro.Bytes: {kind: kindScalar, avro: avroBytes, oid: row.Bytea}, avro.Fixed: {kind: kindScalar, avro: avroFixed, oid: row.Bytea},
	avro.Record: {kind: kindRecord, avro: avroRecord}, avro.Array: {kind: kindList, avro: avroArray}, avro.Map: {kind: kindMap, avro: avroMap},
	avro.Union: {kind: kindUnion, avro: avroUnion},
}

// avroLogicals are Avro's logical types, by the type that carries them and their name.
var avroLogicals = map[string]logical{
	"int date":                    {meaning: moment, as: row.Date, unit: days, standard: true},
	"int time-millis":             {meaning: moment, as: row.Time, unit: milliseconds, standard: true},
	"long time-micros":            {meaning: moment, as: row.Time, unit: microseconds, standard: true},
	"long time-nanos":             {meaning: moment, as: row.Time, unit: nanoseconds},
	"long timestamp-millis":       {meaning: moment, as: row.TimestampTZ, unit: milliseconds, standard: true},
	"long timestamp-micros":       {meaning: moment, as: row.TimestampTZ, unit: microseconds, standard: true},
	"long timestamp-nanos":        {meaning: moment, as: row.TimestampTZ, unit: nanoseconds},
	"long local-timestamp-millis": {meaning: moment, as: row.Timestamp, unit: milliseconds, standard: true},
	"long local-timestamp-micros": {meaning: moment, as: row.Timestamp, unit: microseconds, standard: true},
	"long local-timestamp-nanos":  {meaning: moment, as: row.Timestamp, unit: nanoseconds},
	"bytes big-decimal":           {meaning: bigDecimal, as: row.Numeric, standard: true},
	"fixed duration":              {meaning: avroDuration, as: row.Interval, standard: true},
	"fixed uuid":                  {meaning: fixedUUID, as: row.UUID},
	"string uuid":                 {as: row.UUID},
}

// Avro compiles a reader of one schema. versions are the other versions of its subject, whose aliases say which fields were renamed.
func (m *Mapper) Avro(writer avro.Schema, versions []avro.Schema) *Writer {
	c := avroCompiler{renames: renames{}}
	for _, v := range append([]avro.Schema{writer}, versions...) {
		c.records = map[*avro.RecordSchema]*shape{}
		c.compile(v)
	}
	c.records, c.applies = map[*avro.RecordSchema]*shape{}, true
	return &Writer{m: m, format: formatAvro, top: c.compile(writer)}
}

// avroCompiler passes over all versions to collect renames, and then applies them to the writer's.
type avroCompiler struct {
	records map[*avro.RecordSchema]*shape
	renames renames
	applies bool // set for the last pass, which applies the renames
}

func (c *avroCompiler) compile(x avro.Schema) *shape {
	if ref, ok := x.(*avro.RefSchema); ok {
		x = ref.Schema()
	}
	if r, ok := x.(*avro.RecordSchema); ok && c.records[r] != nil {
		return c.records[r]
	}
	s := new(shape)
	*s = avroTypes[x.Type()]
	s.name, s.logical = string(x.Type()), avroLogical(x)
	if named, ok := x.(avro.NamedSchema); ok {
		s.name = named.FullName()
	}
	switch x := x.(type) {
	case *avro.RecordSchema:
		c.records[x] = s
		for _, f := range x.Fields() {
			attribute, _ := f.Prop(schema.AvroAttributeProperty).(string)
			s.fields = append(s.fields, field{name: cmp.Or(attribute, f.Name()), shape: c.compile(f.Type())})
			for i := 0; i < len(f.Aliases()) && !c.applies; i++ {
				c.renames.add(x.Name(), f.Name(), f.Aliases()[i])
			}
		}
		if c.applies {
			c.renames.apply(x.Name(), s)
		}
	case *avro.EnumSchema:
		s.symbols = map[int64]string{}
		for i, name := range x.Symbols() {
			s.symbols[int64(i)] = name
		}
	case *avro.FixedSchema:
		s.size = x.Size()
	case *avro.ArraySchema:
		s.items = c.compile(x.Items())
	case *avro.MapSchema:
		s.items = c.compile(x.Values())
	case *avro.UnionSchema:
		values := 0
		for _, b := range x.Types() {
			s.branches = append(s.branches, c.compile(b))
			if b.Type() != avro.Null {
				values++
			}
		}
		s.several = values > 1
	}
	return s
}

func avroLogical(x avro.Schema) logical {
	var name, connect string
	parameters := map[string]string{}
	if p, ok := x.(avro.PropertySchema); ok { // the library leaves the logical types that it does not know here
		if x.Type() == avro.String && p.Prop(schema.AvroNestedJSONProperty) == true {
			return logical{meaning: jsonText, as: row.JSONB, standard: true}
		}
		name, _ = p.Prop("logicalType").(string)
		connect, _ = p.Prop("connect.name").(string)
		given, _ := p.Prop("connect.parameters").(map[string]any)
		for k, v := range given {
			parameters[k], _ = v.(string)
		}
	}
	if l, ok := x.(avro.LogicalTypeSchema); ok && l.Logical() != nil {
		if d, ok := l.Logical().(*avro.DecimalLogicalSchema); ok {
			return logical{meaning: decimal, as: row.Numeric, precision: int32(min(d.Precision(), math.MaxInt32)), scale: int32(min(d.Scale(), math.MaxInt32)), standard: true}
		}
		name = string(l.Logical().Type())
	}
	if l, ok := avroLogicals[string(x.Type())+" "+name]; ok {
		return l
	}
	if r, ok := x.(*avro.RecordSchema); ok && connect == "" {
		connect = r.FullName()
	}
	l := connectLogical(connect, parameters)
	l.standard = l.meaning == decimal
	return l
}

// maxEmpty is how many values that take no bytes, such as nulls, a record may have whatever its size.
const maxEmpty = 1 << 16

// avroBudget bounds the values that are visited in a record. Nulls and empty records take no bytes, and a schema can multiply them. A value is
// visited once for each level above it.
func avroBudget(size int) int { return size*limit.JSONDepth + maxEmpty }

var errEmptyValues = errs.SQL(codes.ProgramLimitExceeded, "the record has too many values that take no bytes")

// avroReader reads a payload. After its first error it returns zeros.
type avroReader struct {
	b   []byte
	err error
}

func (r *avroReader) fail(err error) {
	r.b = nil
	if r.err == nil {
		r.err = err
	}
}

var errCut = malformed("the record ends before its value does")

func (r *avroReader) long() int64 {
	v, n := binary.Varint(r.b)
	if n <= 0 {
		r.fail(errCut)
		return 0
	}
	r.b = r.b[n:]
	return v
}

func (r *avroReader) take(n int64) []byte {
	if n < 0 || n > int64(len(r.b)) {
		r.fail(errCut)
		return nil
	}
	b := r.b[:n:n]
	r.b = r.b[n:]
	return b
}

// branch reads which type of a union follows.
func (r *avroReader) branch(s *shape) *shape {
	i := r.long()
	if r.err != nil || i < 0 || i >= int64(len(s.branches)) {
		r.fail(malformed("invalid branch %d of a union with %d branches", i, len(s.branches)))
		return &shape{kind: kindNull}
	}
	return s.branches[i]
}

// avroTop opens a whole payload. The end of a record is checked when its fields are read.
func (m *Mapper) avroTop(s *shape, payload []byte) (d datum, err error) {
	r := avroReader{b: payload}
	branch := s.several
	if s.avro == avroUnion {
		s = r.branch(s)
	}
	if s.avro == avroRecord {
		return datum{kind: kindRecord, format: formatAvro, branch: branch, raw: r.b, shape: s}, r.err
	}
	m.avroValue(&r, s, &d)
	d.branch = branch
	return d, r.end()
}

func (r *avroReader) end() error {
	if r.err == nil && len(r.b) > 0 {
		return malformed("the record has %d bytes after its value", len(r.b))
	}
	return r.err
}

// avroValue reads one value into d.
func (m *Mapper) avroValue(r *avroReader, s *shape, d *datum) {
	m.budget--
	if m.budget < 0 {
		r.fail(errEmptyValues)
	}
	branch := s.several
	if s.avro == avroUnion {
		s = r.branch(s)
	}
	*d = datum{kind: s.kind, format: formatAvro, branch: branch, oid: s.oid, shape: s}
	switch s.avro {
	case avroBoolean:
		b := r.take(1)
		d.value = row.NewBool(b != nil && b[0] != 0)
	case avroInt, avroLong:
		n := r.long()
		d.value = row.NewInt(n)
		if s.avro == avroInt && n != int64(int32(n)) {
			r.fail(malformed("the Avro int %d has more than 32 bits", n))
		}
	case avroFloat:
		if b := r.take(4); r.err == nil {
			d.value = row.NewFloat(float64(math.Float32frombits(binary.LittleEndian.Uint32(b))))
		}
	case avroDouble:
		if b := r.take(8); r.err == nil {
			d.value = row.NewFloat(math.Float64frombits(binary.LittleEndian.Uint64(b)))
		}
	case avroString:
		d.value = row.NewText(view(r.take(r.long())))
	case avroBytes:
		d.value = row.NewBytes(r.take(r.long()))
	case avroFixed:
		d.value = row.NewBytes(r.take(int64(s.size)))
	case avroEnum:
		n := r.long()
		name, ok := s.symbols[n]
		d.value = row.NewText(name)
		if !ok {
			r.fail(malformed("invalid symbol %d of an enum with %d symbols", n, len(s.symbols)))
		}
	case avroRecord, avroArray, avroMap:
		from := r.b
		if err := m.enter(); err != nil {
			r.fail(err)
		}
		m.avroStructure(r, s, nil)
		m.depth--
		d.raw = from[:len(from)-len(r.b)]
	}
}

func (m *Mapper) avroMembers(d *datum, fn visit) error {
	r := avroReader{b: d.raw}
	m.avroStructure(&r, d.shape, fn)
	return r.end()
}

// avroStructure reads a record, array or map. Without fn it only finds the end.
func (m *Mapper) avroStructure(r *avroReader, s *shape, fn visit) {
	var d datum
	member := func(f *field, name string, s *shape) {
		m.avroValue(r, s, &d)
		if r.err == nil && fn != nil {
			if err := fn(f, name, d); err != nil {
				r.fail(err)
			}
		}
	}
	if s.avro == avroRecord {
		for i := 0; i < len(s.fields) && r.err == nil; i++ {
			member(&s.fields[i], s.fields[i].name, s.fields[i].shape)
		}
		return
	}
	for count := r.long(); count != 0; count = r.long() {
		if count < 0 {
			r.long() // the block's size in bytes
			if count = -count; count < 0 {
				r.fail(errCut)
			}
		}
		for ; count > 0 && r.err == nil; count-- {
			name := ""
			if s.avro == avroMap {
				name = view(r.take(r.long()))
			}
			member(nil, name, s.items)
		}
	}
}
