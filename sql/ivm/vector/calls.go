package vector

import (
	"math"
	"regexp"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

// This file speeds up the calls that are computed row by row. It passes arguments without copying them where that is safe, and caches the
// results of expressions whose input values repeat.

// borrowing lists strict functions that retain neither their slice of arguments nor the texts in it, so a call needs no copies.
var borrowing = map[string]bool{"split_part": true, "replace": true, "length": true, "char_length": true, "lower": true, "upper": true,
	"substr": true, "left": true, "right": true, "strpos": true, "btrim": true, "starts_with": true}

// boundCall is the call of a strict function on the vectors of its arguments.
type boundCall struct {
	nodes  []node
	types  []row.Type
	result form
	eval   func(*expr.Ctx, []row.Value) (row.Value, error)
	values []row.Value // the arguments of one row
}

// bind compiles the arguments of a call, and looks up the row executor's implementation of its function.
func (p *Program) bind(e *expr.Call) (*boundCall, error) {
	c := &boundCall{result: formOf(e.Typ), values: make([]row.Value, len(e.Args))}
	for _, a := range e.Args {
		n, err := p.compile(a)
		if err != nil {
			return nil, err
		}
		c.nodes, c.types = append(c.nodes, n), append(c.types, a.Type())
	}
	c.eval = e.Func.Bind(c.types, e.Typ)
	p.fast = false
	return c, nil
}

// arguments computes the vectors of the arguments. It also returns the vector for the result, in which only the NULLs are set.
func (c *boundCall) arguments(b *batch, active []bool) (args []*vec, result *vec, err error) {
	args, result = make([]*vec, len(c.nodes)), newVec(c.result, b.n)
	for k, n := range c.nodes {
		if args[k], err = n(b, active); err != nil {
			return nil, nil, err
		}
		result.null = bothNulls(result, args[k], b.n)
	}
	return args, result, nil
}

// row calls the function for row i.
func (c *boundCall) row(b *batch, args []*vec, result *vec, i int) error {
	for k, v := range args {
		c.values[k] = v.value(i, c.types[k])
	}
	x, err := c.eval(b.ctx, c.values)
	clear(c.values)
	if err != nil {
		return err
	}
	result.set(i, x)
	return b.count(x)
}

// compileBorrowing compiles a call of a function that retains none of its arguments (see borrowing), so that each row's texts are passed
// without a copy.
func (p *Program) compileBorrowing(e *expr.Call) (node, error) {
	if n, err := p.compileText(e); n != nil || err != nil {
		return n, err
	}
	call, err := p.bind(e)
	if err != nil {
		return nil, err
	}
	return func(b *batch, active []bool) (*vec, error) {
		args, out, err := call.arguments(b, active)
		for i := 0; i < b.n && err == nil; i++ {
			if (active == nil || active[i]) && !out.isNull(i) {
				err = call.row(b, args, out, i)
			}
		}
		return out, err
	}, nil
}

// rowFunc computes an expression for row i of a batch.
type rowFunc func(b *batch, i int) (row.Value, error)

// remembering adds a cache to f, which computes the expression e of the one column col, if values of that column are likely to repeat.
func remembering(f rowFunc, e expr.Expr, col int, t row.Type) rowFunc {
	volatile, matches := false, false
	expr.Walk(e, func(x expr.Expr) bool {
		if c, ok := x.(*expr.Call); ok {
			volatile, matches = volatile || c.Func.Volat == expr.Volatile, matches || matchesRegexp(c)
		}
		return true
	})
	switch {
	case volatile:
	case t.OID == row.Timestamp || t.OID == row.TimestampTZ || t.OID == row.Date:
		return rememberingLast(f, col, t, resolution(e, t))
	case formOf(t) == texts && formOf(e.Type()) != values && matches:
		return rememberingTexts(f, col, t)
	}
	return f
}

func matchesRegexp(c *expr.Call) bool {
	name := c.Func.Name
	switch name {
	case "~", "~*", "!~", "!~*":
		return true
	case "substring": // Its second argument is a pattern or a position.
		return formOf(c.Args[1].Type()) == texts
	}
	return strings.HasPrefix(name, "regexp_")
}

// fractions are to_char's patterns for parts of a second.
var fractions = regexp.MustCompile(`(?i)MS|US|FF`)

// fieldSpans has, for each field of a timestamp, a span in microseconds within which the field does not change.
var fieldSpans = map[string]int64{"minute": truncations["minute"], "hour": truncations["hour"], "day": microsPerDay, "dow": microsPerDay,
	"isodow": microsPerDay, "doy": microsPerDay, "week": microsPerDay, "month": microsPerDay, "quarter": microsPerDay, "year": microsPerDay}

// resolution returns the length of the aligned spans of time within which e has one value: an hour for extract(hour FROM ts). t is the type
// of the one column that e reads. The result is 1 if every value of the column may give another result.
func resolution(e expr.Expr, t row.Type) int64 {
	c, ok := e.(*expr.Call)
	if !ok || len(c.Args) != 2 || t.OID == row.Date {
		return 1
	}
	switch c.Func.Name {
	case "to_char":
		_, plain := c.Args[0].(*expr.Column)
		if template, fixed := constantText(c.Args[1]); plain && fixed && !fractions.MatchString(template) {
			return microsPerSecond
		}
	case "extract", "date_part":
		_, plain := c.Args[1].(*expr.Column)
		field, _ := constantText(c.Args[0])
		if span := fieldSpans[field]; plain && span > 0 && t.OID == row.Timestamp {
			return span
		} else if plain && span > 0 { // a zone's offset is in seconds
			return microsPerSecond
		}
	}
	return 1
}

// rememberingLast caches the last result for its span of time, because the times of a stream arrive nearly in order.
func rememberingLast(f rowFunc, col int, t row.Type, span int64) rowFunc {
	var from, to int64
	var last row.Value
	return func(b *batch, i int) (row.Value, error) {
		v := b.column(col, t)
		x := v.ints[i]
		if v.isNull(i) || x < math.MinInt64+span || x > math.MaxInt64-span {
			return f(b, i)
		}
		if x < from || x >= to {
			result, err := f(b, i)
			if err != nil {
				return result, err
			}
			from = x - (x%span+span)%span
			to, last = from+span, result
		}
		return last, nil
	}
}

// rememberedBytes bound the results that one expression keeps; an entry counts as its texts and entryBytes.
const rememberedBytes, entryBytes = 4 << 20, 128

// rememberingTexts caches results by the input text. URLs and user agents repeat, and a regular expression costs as much as twenty lookups.
func rememberingTexts(f rowFunc, col int, t row.Type) rowFunc {
	results, size := map[string]row.Value{}, 0
	return func(b *batch, i int) (row.Value, error) {
		v := b.column(col, t)
		if v.isNull(i) {
			return f(b, i)
		}
		if result, ok := results[v.texts[i]]; ok {
			return result, nil
		}
		result, err := f(b, i)
		if err != nil {
			return result, err
		}
		results[strings.Clone(v.texts[i])] = row.Own(result)
		if size += len(v.texts[i]) + len(result.Str()) + entryBytes; size > rememberedBytes {
			clear(results)
			size = 0
		}
		return result, nil
	}
}
