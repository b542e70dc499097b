package vector

import (
	"slices"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/memory"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/sql/expr"
)

// This file has the package's interface, Program, and the data on which it works. Compile turns each expression into a node, which is a
// function that computes a column of values (a vec) for a batch of rows. Eval and Where run the nodes on an Arrow record. They convert each
// input column to a vec when it is first needed, and convert the results back to Arrow.

// form says how a vector represents its values, and thereby which slice of vec holds them.
type form uint8

const (
	values form = iota // any type without a form of its own, held as row.Value
	ints               // int2, int4, int8, oid, date, time, timestamp, timestamptz
	floats
	bools
	texts // text, varchar and name, which are compared byte by byte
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

// vec is a column of values, which are in the slice that the field form selects. The value of row i is at index i&mask. An ordinary column
// has the mask -1. A constant has a single entry and the mask 0, so the same loops work on both.
type vec struct {
	form     form
	mask     int
	ints     []int64
	floats   []float64
	bools    []bool
	texts    []string // The strings may point into the memory of the input record.
	decimals []decimal
	values   []row.Value
	null     []bool // nil if no entry is NULL
}

func (v *vec) isNull(i int) bool { return v.null != nil && v.null[i&v.mask] }

// value returns the value of row i as a row.Value of type t. It does not copy the bytes of a text.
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

// batch is the state of one evaluation over an Arrow record of n rows. cols caches the input columns that have been converted to vectors.
type batch struct {
	rec   arrow.Record
	n     int
	cols  []*vec
	ctx   *expr.Ctx
	row   row.Row
	meter processors.Meter
	// made is the number of bytes of values that were computed row by row, and that have not been charged to the memory meter yet.
	made int
}

// node is a compiled expression, which computes a column of values for a batch of rows. If active is not nil, only the rows i for which
// active[i] is true are computed, and the other entries of the result are undefined.
type node func(b *batch, active []bool) (*vec, error)

// Program computes expressions over records whose columns have the types given to Compile.
type Program struct {
	// Meter points to the memory accounting of the view's current step, which limits the memory of the results. Nil means no limit.
	Meter *processors.Meter

	types   []row.Type
	exprs   []expr.Expr
	nodes   []node
	where   node  // the first expression compiled as a filter; nil until Where needs it
	columns []int // for each expression, its column index if it is a plain column, or -1
	schema  *arrow.Schema
	ctx     expr.Ctx
	fast    bool // the value that the method Fast returns
}

// Compile compiles expressions over input columns of the given types into a Program. names has the name of each result column. It fails with
// errs.Unsupported for an expression that a circuit cannot compute, such as a parameter, a subquery or a set-returning function.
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

// SetSettings sets the settings by which the expressions are computed. It must be called before any other method.
func (p *Program) SetSettings(s expr.Settings) { p.ctx = *s.Ctx() }

// Schema returns the schema of the records that Eval returns. It has one nullable field for each expression.
func (p *Program) Schema() *arrow.Schema { return p.schema }

// Fast does not affect the evaluation. If it returns false, the description of the program's operator in a circuit says "by row". That
// description is part of the plan's hash, which a checkpoint must match, so the result for a given expression must never change between
// releases. An expression that an earlier release computed row by row therefore still reports false, even if it has a specialized loop.
func (p *Program) Fast() bool { return p.fast }

func (p *Program) batch(rec arrow.Record) *batch {
	b := &batch{rec: rec, n: int(rec.NumRows()), cols: make([]*vec, len(p.types)), ctx: &p.ctx}
	if p.Meter != nil {
		b.meter, p.ctx.MaxValue = *p.Meter, p.Meter.MaxValue()
		if p.ctx.Check == nil {
			p.ctx.Check = func() error { return p.Meter.Take(0) } // Take(0) charges nothing, but fails once the work is canceled.
		}
	}
	return b
}

// meterBytes is the number of bytes of values computed row by row that are charged to the memory meter at once, to keep the calls rare.
const meterBytes = 64 << 10

// count adds the size of a value that was computed row by row to a running sum. It charges the sum to the memory meter once the sum reaches
// meterBytes, and fails if the meter refuses.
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
		// The scale is added because the text of a numeric has one byte for each digit after the decimal point.
		size += numericBytes + int(d.scale)
	}
	if v.mask == 0 {
		size *= n
	}
	return size + 8*n
}

// Eval computes the expressions for each row of rec, and returns a record with one column for each expression. The caller must release it.
func (p *Program) Eval(rec arrow.Record) (arrow.Record, error) {
	b := p.batch(rec)
	cols := make([]arrow.Array, 0, len(p.nodes))
	defer func() {
		for _, c := range cols {
			c.Release()
		}
	}()
	for i, n := range p.nodes {
		// An expression that is a plain column shares the input's array, and is not evaluated.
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

// Where computes the program's first expression as the condition of a filter, for each row of rec. The caller must treat a NULL in the result
// as false.
func (p *Program) Where(rec arrow.Record) (*array.Boolean, error) {
	if p.where == nil {
		var err error
		if p.where, err = p.compileCondition(p.exprs[0]); err != nil {
			return nil, err
		}
	}
	b := p.batch(rec)
	// The deferred call sets the meter back to its current count, because the intermediate values are garbage once Where returns.
	defer b.meter.Reset(b.meter.Taken())
	v, err := p.where(b, nil)
	if err != nil {
		return nil, err
	}
	return toArrow(v, b.n, row.T(row.Bool)).(*array.Boolean), nil
}

// toArrow converts a vector to an Arrow array of n rows and the SQL type t.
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

// buffers builds the Arrow buffers of a vector directly, which is faster than using a builder. It handles only the most common types, and
// returns nil for other types, for a constant and for a vector with NULLs.
func (v *vec) buffers(t row.Type) []*memory.Buffer {
	switch {
	// This case is empty, so the function returns nil. In the other cases the first buffer, Arrow's validity bitmap, is nil.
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
	// The form decides here, and not the Arrow type. Enums and the aliases of oid have the same Arrow type as bigint, but are held as
	// row.Values.
	if v.form == values {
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

// fault returns the error of the expression e for row i, on which a specialized loop has failed. The loops construct no errors, so fault
// evaluates that row again with the ordinary row-by-row evaluator.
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

// rowAt returns row i of the batch. It fills in only the columns whose indexes are in cols, or all columns if cols is nil. The next call
// overwrites the row.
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
