package row

import (
	"math/bits"
)

// VectorRows is the number of values in a Vector. A set of its rows is thus a uint64, with bit i for row i.
const VectorRows = 64

// Vector holds one column of a few rows, for a decoder that works on one column at a time. Exactly one of its arrays is set, by the column's
// type. The entry of a NULL is undefined.
type Vector struct {
	// Numbers has Value.Int of booleans, integers, dates and timestamps, and the bits of a float64 for floats.
	Numbers *[VectorRows]int64
	// Texts has the values of text and varchar.
	Texts  *[VectorRows]string
	Values *[VectorRows]Value
	// Nulls is the set of the rows that are NULL.
	Nulls uint64

	kind Kind
}

// NewVector returns a vector for values of a type.
func NewVector(t Type) Vector {
	switch t.OID {
	case Bool, Int2, Int4, Int8, Float4, Float8, Date, Timestamp, TimestampTZ:
		return Vector{Numbers: new([VectorRows]int64), kind: KindOf(t.OID)}
	case Text, VarChar:
		return Vector{Texts: new([VectorRows]string)}
	}
	return Vector{Values: new([VectorRows]Value)}
}

// Set stores the value of row i. It does not copy the bytes that the value borrows.
func (v *Vector) Set(i int, x *Value) {
	v.Nulls &^= 1 << uint(i)
	switch {
	case x.kind == KindNull:
		v.Nulls |= 1 << uint(i)
	case v.Numbers != nil:
		v.Numbers[i] = x.n
	case v.Texts != nil:
		v.Texts[i] = x.s
	default:
		v.Values[i] = *x
	}
}

// Get reads the value of row i.
func (v *Vector) Get(i int, into *Value) {
	switch {
	case v.Nulls>>uint(i)&1 != 0:
		*into = Value{}
	case v.Numbers != nil:
		into.SetNumber(v.kind, v.Numbers[i])
	case v.Texts != nil:
		into.SetText(v.Texts[i])
	default:
		*into = v.Values[i]
	}
}

// AppendVectors appends the rows [from, to) of one vector for each column. The values are copied.
func (b *Builder) AppendVectors(vectors []Vector, from, to int) {
	if from == to {
		return
	}
	b.begin()
	for i := range b.columns {
		b.columns[i].addVector(b.rows, &vectors[i], from, to)
	}
	b.rows += to - from
}

// addVector is add for the rows [from, to) of a vector, the first of which becomes the given row of the array.
func (c *columnBuilder) addVector(row int, v *Vector, from, to int) {
	if v.Values != nil || c.layout == byArrow {
		var x Value
		for i := from; i < to; i++ {
			v.Get(i, &x)
			c.add(row+i-from, &x)
		}
		return
	}
	n := to - from
	for nulls := v.Nulls >> uint(from) & (1<<uint(n) - 1); nulls != 0; nulls &= nulls - 1 {
		i := bits.TrailingZeros64(nulls)
		c.nulls.push(int32(row + i))
		if v.Texts != nil {
			v.Texts[from+i] = ""
		} else {
			v.Numbers[from+i] = 0
		}
	}
	switch c.layout {
	case texts:
		c.addTexts(v.Texts[from:to])
	case ints32:
		narrow := c.narrow.extend(n)
		for i, x := range v.Numbers[from:to] {
			narrow[i] = int32(x)
		}
	default:
		copy(c.wide.extend(n), v.Numbers[from:to])
	}
}

func (c *columnBuilder) addTexts(all []string) {
	ends, first := c.narrow.extend(len(all)), len(c.text.values)
	end := first
	for i, s := range all {
		end += len(s)
		ends[i] = int32(end)
	}
	room := c.text.extend(end - first)
	for _, s := range all {
		room = room[copy(room, s):]
	}
}
