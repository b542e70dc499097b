package op

import (
	"encoding/binary"
	"math"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/memory"

	"github.com/miracledb/miracledb/processors/state"
)

// This file has the accumulators of an Aggregate that compare values. appendOnlyExtreme is min or max of fixed-width values without
// retractions. extreme is min or max in general: it keeps a group's values in order, so that the next value is known when the extreme is
// retracted. fold keeps the values likewise for a call of kind Fold, whose result a function of the caller computes from them.

// orderedForm converts a column's values to and from uint64s or bytes that sort as the values do.
type orderedForm struct {
	width  int // bytes of a fixed value, 0 for strings
	signed bool
	float  bool
}

func newOrderedForm(t arrow.DataType) (orderedForm, bool) {
	switch t.(type) {
	case *arrow.Int16Type:
		return orderedForm{width: 2, signed: true}, true
	case *arrow.Int32Type, *arrow.Date32Type:
		return orderedForm{width: 4, signed: true}, true
	case *arrow.Int64Type, *arrow.TimestampType, *arrow.Time64Type:
		return orderedForm{width: 8, signed: true}, true
	case *arrow.Float32Type:
		return orderedForm{width: 4, float: true}, true
	case *arrow.Float64Type:
		return orderedForm{width: 8, float: true}, true
	case *arrow.StringType, *arrow.BinaryType:
		return orderedForm{}, true
	}
	return orderedForm{}, false
}

// word returns value i of a fixed-width column as a uint64 whose order is that of the values. NaN is greatest, and -0 equals 0.
func (o orderedForm) word(src []byte, i int) uint64 {
	var raw uint64
	switch o.width {
	case 2:
		raw = uint64(int64(int16(binary.LittleEndian.Uint16(src[i*2:]))))
	case 4:
		if o.float {
			raw = math.Float64bits(float64(math.Float32frombits(binary.LittleEndian.Uint32(src[i*4:]))))
		} else {
			raw = uint64(int64(int32(binary.LittleEndian.Uint32(src[i*4:]))))
		}
	default:
		raw = binary.LittleEndian.Uint64(src[i*8:])
	}
	// Flipping the sign bit puts negative numbers first. The bits of a negative float grow with its magnitude, so all are flipped.
	if !o.float {
		return raw ^ 1<<63
	}
	switch f := math.Float64frombits(raw); {
	case f != f:
		return math.MaxUint64
	case f == 0:
		return 1 << 63
	case raw>>63 != 0:
		return ^raw
	}
	return raw | 1<<63
}

// put is the inverse of word: it writes the value to dst.
func (o orderedForm) put(dst []byte, word uint64) {
	raw := word ^ 1<<63
	if o.float {
		switch {
		case word == math.MaxUint64:
			raw = math.Float64bits(math.NaN())
		case word>>63 == 0:
			raw = ^word
		}
		if o.width == 4 {
			raw = uint64(math.Float32bits(float32(math.Float64frombits(raw))))
		}
	}
	switch o.width {
	case 2:
		binary.LittleEndian.PutUint16(dst, uint16(raw))
	case 4:
		binary.LittleEndian.PutUint32(dst, uint32(raw))
	default:
		binary.LittleEndian.PutUint64(dst, raw)
	}
}

// newExtreme returns the accumulator of a Min or Max call, or nil if it cannot compare values of type t.
func newExtreme(c *Call, t arrow.DataType) accumulator {
	o, ok := newOrderedForm(t)
	switch {
	case !ok:
		return nil
	case c.AppendOnly && o.width > 0:
		return &appendOnlyExtreme{orderedForm: o, typ: t, max: c.Kind == Max}
	}
	return &extreme{orderedForm: o, typ: t, max: c.Kind == Max, appendOnly: c.AppendOnly}
}

// appendOnlyExtreme is min or max of fixed-width values without retractions. Its state for a group is two integers: the extreme, as orderedForm.word
// encodes it, and 1 if there is a value.
type appendOnlyExtreme struct {
	orderedForm
	typ arrow.DataType
	max bool
}

func (*appendOnlyExtreme) words() int { return 2 }

func (p *appendOnlyExtreme) add(s *accumulatorState, groups []uint32, col arrow.Array, from int, weights []int64) error {
	src := bytesOf(col.Data(), valuesBuffer)
	from += col.Data().Offset()
	for i, g := range groups {
		if weights != nil && weights[i] <= 0 {
			continue
		}
		v, words := p.word(src, from+i), s.ofGroup(g)[:2]
		current, isFirst := uint64(words[0]), words[1] == 0
		if isFirst || p.max && v > current || !p.max && v < current {
			words[0], words[1] = int64(v), 1
		}
	}
	return nil
}

func (p *appendOnlyExtreme) result(s *accumulatorState, groups []uint32) (arrow.Array, error) {
	return p.build(p.typ, len(groups), func(i int) (uint64, bool) {
		w := s.ofGroup(groups[i])
		return uint64(w[0]), w[1] != 0
	}), nil
}

// build makes a fixed-width column from n values that orderedForm.word has encoded. A value for which word returns false is null.
func (o orderedForm) build(t arrow.DataType, n int, word func(i int) (uint64, bool)) arrow.Array {
	data := make([]byte, n*o.width)
	valid := make([]byte, (n+7)/8)
	nulls := 0
	for i := range n {
		w, ok := word(i)
		if !ok {
			nulls++
			continue
		}
		valid[i/8] |= 1 << (i % 8)
		o.put(data[i*o.width:], w)
	}
	d := array.NewData(t, n, []*memory.Buffer{memory.NewBufferBytes(valid), memory.NewBufferBytes(data)}, nil, nulls, 0)
	defer d.Release()
	return array.MakeFromData(d)
}

// extreme is min or max. It keeps all values of a group in an ordered multiset, or only the extreme if there are no retractions. A group's
// state is the root node of its multiset.
type extreme struct {
	orderedForm
	typ             arrow.DataType
	max, appendOnly bool
	values          state.Ordered
	scratch         []byte
}

func (*extreme) words() int { return 1 }

func (e *extreme) drop(words []int64)    { e.values.Clear(uint32(words[0])) }
func (e *extreme) set() *state.Ordered   { return &e.values }
func (e *extreme) root(w []int64) uint32 { return uint32(w[0]) }

func (e *extreme) add(s *accumulatorState, groups []uint32, col arrow.Array, from int, weights []int64) error {
	var src []byte
	at := from
	if e.width > 0 {
		src, at = bytesOf(col.Data(), valuesBuffer), from+col.Data().Offset()
	}
	var buf [8]byte
	for i, g := range groups {
		w := int64(1)
		if weights != nil {
			w = weights[i]
		}
		if w == 0 {
			continue
		}
		var key []byte
		if e.width > 0 {
			binary.BigEndian.PutUint64(buf[:], e.word(src, at+i))
			key = buf[:]
		} else {
			key = stringAt(col, from+i)
		}
		words := s.ofGroup(g)
		if e.appendOnly {
			words[0] = int64(e.replace(e.root(words), key))
			continue
		}
		words[0] = int64(e.values.Add(e.root(words), key, w))
	}
	return nil
}

// replace makes key the multiset's only value if key is a new extreme, and returns the root.
func (e *extreme) replace(root uint32, key []byte) uint32 {
	old, ok := e.values.First(root, e.scratch[:0])
	e.scratch = old
	if ok {
		isGreater := string(key) > string(old)
		if isGreater != e.max || string(key) == string(old) {
			return root
		}
	}
	e.values.Clear(root)
	return e.values.Add(0, key, 1)
}

func stringAt(col arrow.Array, i int) []byte {
	ends := arrow.Int32Traits.CastFromBytes(bytesOf(col.Data(), offsetsBuffer))[col.Data().Offset()+i:]
	return bytesOf(col.Data(), bytesBuffer)[ends[0]:ends[1]]
}

func (e *extreme) result(s *accumulatorState, groups []uint32) (arrow.Array, error) {
	end := func(i int) (key []byte, ok bool) {
		e.scratch = e.scratch[:0]
		if e.max {
			return e.values.Last(e.root(s.ofGroup(groups[i])), e.scratch)
		}
		return e.values.First(e.root(s.ofGroup(groups[i])), e.scratch)
	}
	if e.width > 0 {
		return e.build(e.typ, len(groups), func(i int) (uint64, bool) {
			key, ok := end(i)
			if !ok {
				return 0, false
			}
			return binary.BigEndian.Uint64(key), true
		}), nil
	}
	b := array.NewBuilder(memory.DefaultAllocator, e.typ)
	defer b.Release()
	for i := range groups {
		key, ok := end(i)
		switch b := b.(type) {
		case *array.StringBuilder:
			if ok {
				b.BinaryBuilder.Append(key)
			} else {
				b.AppendNull()
			}
		case *array.BinaryBuilder:
			if ok {
				b.Append(key)
			} else {
				b.AppendNull()
			}
		}
	}
	return b.NewArray(), nil
}

// fold keeps all values of a group in an ordered multiset, and computes the result by passing them to f. A group's state is the root node
// of its multiset.
type fold struct {
	f        FoldFunc
	elements func(col arrow.Array, i int, add func([]byte, int64)) error
	typ      arrow.DataType
	values   state.Ordered
}

func (*fold) words() int            { return 1 }
func (f *fold) drop(words []int64)  { f.values.Clear(uint32(words[0])) }
func (f *fold) set() *state.Ordered { return &f.values }

func (f *fold) add(s *accumulatorState, groups []uint32, col arrow.Array, from int, weights []int64) (err error) {
	var words []int64
	w := int64(1)
	add := func(element []byte, count int64) { words[0] = int64(f.values.Add(uint32(words[0]), element, w*count)) }
	for i := 0; i < len(groups) && err == nil; i++ {
		words = s.ofGroup(groups[i])
		if weights != nil {
			w = weights[i]
		}
		switch {
		case w == 0:
		case f.elements != nil:
			err = f.elements(col, from+i, add)
		default:
			add(stringAt(col, from+i), 1)
		}
	}
	return err
}

func (f *fold) result(s *accumulatorState, groups []uint32) (arrow.Array, error) {
	b := array.NewBuilder(memory.DefaultAllocator, f.typ)
	defer b.Release()
	for _, g := range groups {
		if err := f.f(b, f.values.Scan(uint32(s.ofGroup(g)[0]), nil)); err != nil {
			return nil, err
		}
	}
	return b.NewArray(), nil
}
