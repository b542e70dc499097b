package vector

import (
	"slices"
	"time"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/memory"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/sql/expr"
)

// form is how a vector's values are held.
type form uint8

const (
	values form = iota // row.Value
	ints               // int2, int4, int8, oid, date, time, timestamp, timestamptz
	floats
	bools
	texts // text, varchar, name: equal and ordered by bytes
	numerics
)

func formOf(t row.Type) form {
	switch t.OID {
	case row.Bool:
		return bools
	case row.Float4, row.Float8:
		return floats
	case row.Numeric:
		return numerics
	case row.Text, row.VarChar, row.Name:
		return texts
	case row.Int2, row.Int4, row.Int8, row.Oid, row.Date, row.Time, row.Timestamp, row.TimestampTZ:
		return ints
	}
	return values
}

// vec is a column of values, in the slice that form selects. Entry i is at index i&mask. A full column has mask -1, and a constant has one
// entry and mask 0.
type vec struct {
	form     form
	mask     int
	ints     []int64
	floats   []float64
	bools    []bool
	texts    []string // they refer to the batch's memory
	decimals []decimal
	values   []row.Value
	null     []bool // nil if no entry is NULL
}

func (v *vec) isNull(i int) bool { return v.null != nil && v.null[i&v.mask] }

// value is entry i as a Value of type t; text is not copied.
func (v *vec) value(i int, t row.Type) row.Value {
	if v.isNull(i) {
		return row.Null
	}
	i &= v.mask
	switch v.form {
	case ints:
		return intValue(v.ints[i], t)
	case floats:
		return row.NewFloat(v.floats[i])
	case bools:
		return row.NewBool(v.bools[i])
	case texts:
		return row.NewText(v.texts[i])
	case numerics:
		return v.numeric(i)
	}
	return v.values[i]
}

func intValue(n int64, t row.Type) row.Value {
	switch row.KindOf(t.OID) {
	case row.KindDate:
		return row.NewDate(n)
	case row.KindTime:
		return row.NewTime(n)
	case row.KindTimestamp:
		return row.NewTimestamp(n)
	}
	return row.NewInt(n)
}

// batch is the record that is being evaluated. cols caches the vectors of its columns.
type batch struct {
	rec   arrow.Record
	n     int
	cols  []*vec
	ctx   *expr.Ctx
	row   row.Row
	meter processors.Meter
	// made is the size of the values that were computed row by row, and that the meter has not counted yet.
	made int
}

// node computes the vector of an expression. If active is not nil, only the rows that are true in it are computed, and the other entries are
// undefined.
type node func(b *batch, active []bool) (*vec, error)

// Program computes expressions over records whose columns have the types given to Compile.
type Program struct {
	// Meter points to the meter of the running step, which bounds the memory of the results. Nil means no bound.
	Meter *processors.Meter

	types   []row.Type
	exprs   []expr.Expr
	nodes   []node
	where   node  // the first expression as a condition; nil until Where needs it
	columns []int // for each expression, its column index if it is a plain column, or -1
	schema  *arrow.Schema
	ctx     expr.Ctx
	fast    bool // the result of Fast
}

// Compile makes a Program of expressions over input columns of the given types; names are those of the result's columns.
// An expression that cannot be computed in a circuit (a parameter, a subquery, a set) is errs.Unsupported.
func Compile(exprs []expr.Expr, names []string, types []row.Type) (*Program, error) {
	p := &Program{types: types, exprs: exprs, fast: true}
	fields := make([]arrow.Field, len(exprs))
	for i, e := range exprs {
		n, err := p.compile(e)
		if err != nil {
			return nil, err
		}
		p.nodes = append(p.nodes, n)
		col := -1
		if c, ok := e.(*expr.Column); ok {
			col = c.Index
		}
		p.columns = append(p.columns, col)
		fields[i] = row.ArrowField(row.Column{Name: names[i], Type: e.Type()})
	}
	p.schema = arrow.NewSchema(fields, nil)
	return p, nil
}

// InZone sets the time zone of the expressions. Nil means UTC.
func (p *Program) InZone(zone *time.Location) { p.ctx.Location = zone }

// Schema is the result's columns: all nullable, of row.ArrowField.
func (p *Program) Schema() *arrow.Schema { return p.schema }

// Fast decides only a label: if it is false, the description of the program's operator in a circuit says "by row". That description is part
// of the plan's hash, which a checkpoint must match, so Fast must never change for an expression. One that has a specialized loop therefore
// still sets fast to false if an earlier release computed it row by row.
func (p *Program) Fast() bool { return p.fast }

func (p *Program) batch(rec arrow.Record) *batch {
	b := &batch{rec: rec, n: int(rec.NumRows()), cols: make([]*vec, len(p.types)), ctx: &p.ctx}
	if p.Meter != nil {
		b.meter, p.ctx.MaxValue = *p.Meter, p.Meter.MaxValue()
		if p.ctx.Check == nil {
			p.ctx.Check = func() error { return p.Meter.Take(0) } // Take fails once the step is canceled.
		}
	}
	return b
}

// meterBytes is how much is computed row by row between two calls of the meter.
const meterBytes = 64 << 10

// count adds the size of a value that was computed row by row, and charges the sum to the meter once it reaches meterBytes.
func (b *batch) count(x row.Value) error {
	if b.made += sizeOf(x); b.made < meterBytes {
		return nil
	}
	made := b.made
	b.made = 0
	return b.meter.Take(made)
}

func sizeOf(x row.Value) int {
	switch x.Kind() {
	case row.KindText, row.KindBytes, row.KindNumeric, row.KindExtended:
		return 16 + len(x.Str())
	case row.KindList, row.KindRecord:
		return int(row.Row(x.List()).Bytes())
	}
	return 8
}

// bytes estimates the size of the vector as an Arrow column of n entries, in which a constant is repeated n times.
func (v *vec) bytes(n int) (size int) {
	for _, text := range v.texts {
		size += len(text)
	}
	for _, x := range v.values {
		size += sizeOf(x)
	}
	for _, d := range v.decimals {
		size += numericBytes + int(d.scale)
	}
	if v.mask == 0 {
		size *= n
	}
	return size + 8*n
}

// Eval computes the expressions; the caller owns the result.
func (p *Program) Eval(rec arrow.Record) (arrow.Record, error) {
	b := p.batch(rec)
	cols := make([]arrow.Array, 0, len(p.nodes))
	defer func() {
		for _, c := range cols {
			c.Release()
		}
	}()
	for i, n := range p.nodes {
		if c := p.columns[i]; c >= 0 {
			rec.Column(c).Retain()
			cols = append(cols, rec.Column(c))
			continue
		}
		taken := b.meter.Taken()
		v, err := n(b, nil)
		if err != nil {
			return nil, err
		}
		size := v.bytes(b.n)
		if err := b.meter.Take(size); err != nil {
			return nil, err
		}
		b.meter.Reset(taken + size) // Only the result stays counted, not the intermediate values.
		cols = append(cols, toArrow(v, b.n, p.exprs[i].Type()))
	}
	return array.NewRecord(p.schema, cols, int64(b.n)), nil
}

// Where computes the first expression, a condition.
func (p *Program) Where(rec arrow.Record) (*array.Boolean, error) {
	if p.where == nil {
		var err error
		if p.where, err = p.compileCondition(p.exprs[0]); err != nil {
			return nil, err
		}
	}
	b := p.batch(rec)
	defer b.meter.Reset(b.meter.Taken())
	v, err := p.where(b, nil)
	if err != nil {
		return nil, err
	}
	return toArrow(v, b.n, row.T(row.Bool)).(*array.Boolean), nil
}

// toArrow makes a column of n entries.
func toArrow(v *vec, n int, t row.Type) arrow.Array {
	if buffers := v.buffers(t); buffers != nil {
		data := array.NewData(row.ArrowType(t), n, buffers, nil, 0, 0)
		defer data.Release()
		return array.MakeFromData(data)
	}
	b := array.NewBuilder(memory.DefaultAllocator, row.ArrowType(t))
	defer b.Release()
	b.Reserve(n)
	if v.form == values || v.form == numerics {
		for i := range n {
			row.Append(b, t, v.value(i, t))
		}
		return b.NewArray()
	}
	switch b := b.(type) {
	case *array.Int64Builder:
		appendAll(b, v, n, func(i int) { b.UnsafeAppend(v.ints[i]) })
	case *array.Int32Builder:
		appendAll(b, v, n, func(i int) { b.UnsafeAppend(int32(v.ints[i])) })
	case *array.Int16Builder:
		appendAll(b, v, n, func(i int) { b.UnsafeAppend(int16(v.ints[i])) })
	case *array.Date32Builder:
		appendAll(b, v, n, func(i int) { b.UnsafeAppend(arrow.Date32(v.ints[i])) })
	case *array.Time64Builder:
		appendAll(b, v, n, func(i int) { b.UnsafeAppend(arrow.Time64(v.ints[i])) })
	case *array.TimestampBuilder:
		appendAll(b, v, n, func(i int) { b.UnsafeAppend(arrow.Timestamp(v.ints[i])) })
	case *array.Float64Builder:
		appendAll(b, v, n, func(i int) { b.UnsafeAppend(v.floats[i]) })
	case *array.Float32Builder:
		appendAll(b, v, n, func(i int) { b.UnsafeAppend(float32(v.floats[i])) })
	case *array.BooleanBuilder:
		appendAll(b, v, n, func(i int) { b.UnsafeAppend(v.bools[i]) })
	case *array.StringBuilder:
		appendAll(b, v, n, func(i int) { b.Append(v.texts[i]) })
	}
	return b.NewArray()
}

// buffers returns the Arrow buffers of the most common vectors without NULLs, which is faster than a builder. It returns nil for others.
func (v *vec) buffers(t row.Type) []*memory.Buffer {
	switch {
	case v.mask == 0 || slices.Contains(v.null, true):
	case v.form == ints && (t.OID == row.Int8 || t.OID == row.Timestamp || t.OID == row.TimestampTZ):
		return []*memory.Buffer{nil, memory.NewBufferBytes(arrow.Int64Traits.CastToBytes(v.ints))}
	case v.form == bools:
		bits := make([]byte, (len(v.bools)+7)/8)
		for i, set := range v.bools {
			bits[i>>3] |= bit(set) << (i & 7)
		}
		return []*memory.Buffer{nil, memory.NewBufferBytes(bits)}
	case v.form == numerics && row.ArrowType(t).ID() == arrow.STRING:
		return v.numericTexts()
	case v.form == texts:
		ends, size := make([]int32, len(v.texts)+1), 0
		for i, text := range v.texts {
			size += len(text)
			ends[i+1] = int32(size)
		}
		data := make([]byte, 0, size)
		for _, text := range v.texts {
			data = append(data, text...)
		}
		return []*memory.Buffer{nil, memory.NewBufferBytes(arrow.Int32Traits.CastToBytes(ends)), memory.NewBufferBytes(data)}
	}
	return nil
}

func appendAll(b array.Builder, v *vec, n int, one func(i int)) {
	for i := range n {
		if v.null != nil && v.null[i&v.mask] {
			b.AppendNull()
			continue
		}
		one(i & v.mask)
	}
}

// column returns the vector of column i, which it converts from Arrow at the first call.
func (b *batch) column(i int, t row.Type) *vec {
	if b.cols[i] == nil {
		b.cols[i] = fromArrow(b.rec.Column(i), b.n, t)
	}
	return b.cols[i]
}

func fromArrow(a arrow.Array, n int, t row.Type) *vec {
	v := &vec{form: formOf(t), mask: -1}
	if v.form == numerics {
		return numericsFromArrow(a, n, t)
	}
	if v.form == values { // also enums and the aliases of oid, whose Arrow type is that of bigint
		v.peek(a, n, t)
		return v
	}
	if a.NullN() > 0 {
		v.null = make([]bool, n)
		for i := range v.null {
			v.null[i] = a.IsNull(i)
		}
	}
	switch a := a.(type) {
	case *array.Int64:
		v.ints = a.Int64Values()
	case *array.Int32:
		v.ints = widen(a.Int32Values())
	case *array.Int16:
		v.ints = widen(a.Int16Values())
	case *array.Date32:
		v.ints = widen(a.Date32Values())
	case *array.Time64:
		v.ints = widen(a.Time64Values())
	case *array.Timestamp:
		v.ints = arrow.Int64Traits.CastFromBytes(arrow.TimestampTraits.CastToBytes(a.TimestampValues()))
	case *array.Float64:
		v.floats = a.Float64Values()
	case *array.Float32:
		v.floats = make([]float64, n)
		for i, f := range a.Float32Values() {
			v.floats[i] = float64(f)
		}
	case *array.Boolean:
		v.bools = make([]bool, n)
		for i := range n {
			v.bools[i] = a.Value(i)
		}
	case *array.String:
		v.texts = make([]string, n)
		for i := range n {
			v.texts[i] = a.Value(i)
		}
	}
	return v
}

// peek fills v with the values of an Arrow column, as row.Values.
func (v *vec) peek(a arrow.Array, n int, t row.Type) {
	v.values = make([]row.Value, n)
	for i := range n {
		v.values[i] = row.FromArrow(a, i, t)
	}
	v.nullsOfValues()
}

func (v *vec) nullsOfValues() {
	for i := range v.values {
		if v.values[i].IsNull() {
			if v.null == nil {
				v.null = make([]bool, len(v.values))
			}
			v.null[i] = true
		}
	}
}

func widen[T ~int16 | ~int32 | ~int64](s []T) []int64 {
	out := make([]int64, len(s))
	for i, x := range s {
		out[i] = int64(x)
	}
	return out
}

// fault returns the error of e for row i, on which a loop has failed. It gets the error by evaluating that row with the row executor's code.
func (b *batch) fault(e expr.Expr, types []row.Type, i int) error {
	slow, err := expr.Compile(e)
	if err != nil {
		return err
	}
	if _, err = slow(b.ctx, b.rowAt(types, nil, i)); err == nil {
		return errs.New(errs.Internal, "a column's and a row's evaluation of an expression differ")
	}
	return err
}

// rowAt returns row i with the columns cols set, or all columns if cols is nil. The next call overwrites the row.
func (b *batch) rowAt(types []row.Type, cols []int, i int) row.Row {
	if b.row == nil {
		b.row = make(row.Row, len(types))
	}
	if cols == nil {
		for c, t := range types {
			b.row[c] = row.FromArrow(b.rec.Column(c), i, t)
		}
		return b.row
	}
	for _, c := range cols {
		b.row[c] = row.FromArrow(b.rec.Column(c), i, types[c])
	}
	return b.row
}
