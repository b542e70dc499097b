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

// borrowing lists the strict functions that keep no reference to their slice of arguments or to the strings in it. Their arguments can
// therefore point into the Arrow record's memory, and need no copy.
var borrowing = map[string]bool{"split_part": true, "replace": true, "length": true, "char_length": true, "lower": true, "upper": true,
	"substr": true, "left": true, "right": true, "strpos": true, "btrim": true, "starts_with": true}

// boundCall is a compiled call of a strict function, one that returns NULL for any NULL argument. The arguments are computed a column at a
// time, and the function is then called row by row.
type boundCall struct {
	nodes  []node
	types  []row.Type
	result form
	eval   func(*expr.Ctx, []row.Value) (row.Value, error)
	values []row.Value // the arguments of one row
}

// bind compiles the arguments of a call, and looks up the ordinary implementation of its function, which computes one row at a time.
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
	// This flag affects only the hash of the plan, and not the evaluation (see Program.Fast).
	p.fast = false
	return c, nil
}

// arguments computes a column of values for each argument. It also returns a new column for the result, which is already NULL in each row
// that has a NULL argument. The caller fills in the other rows.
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

// row calls the function with the arguments of row i, and stores the value in result.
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

// remembering adds a cache of results to f, which computes the expression e. The expression reads only the column col, of type t. A cache is
// added for a column of dates or timestamps, and for a regular expression over a text column, because those inputs are likely to repeat.
// Otherwise, and if e is volatile, f is returned unchanged.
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
	// A result of the form values, such as an array, is not cached, because rememberingTexts measures a result only by the length of its text.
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
	case "substring": // Its second argument is a regular expression if it is text, and a position otherwise.
		return formOf(c.Args[1].Type()) == texts
	}
	return strings.HasPrefix(name, "regexp_")
}

// fractions matches the patterns of to_char that print fractions of a second.
var fractions = regexp.MustCompile(`(?i)MS|US|FF`)

// fieldSpans maps fields of extract to a length of time in microseconds. The field's value is constant within each aligned interval of that
// length.
var fieldSpans = map[string]int64{"minute": truncations["minute"], "hour": truncations["hour"], "day": microsPerDay, "dow": microsPerDay,
	"isodow": microsPerDay, "doy": microsPerDay, "week": microsPerDay, "month": microsPerDay, "quarter": microsPerDay, "year": microsPerDay}

// resolution returns the length of the aligned intervals of time within which the expression e is constant, such as an hour for extract(hour
// FROM ts). e reads a single column of type t, and the length is in that type's unit. The result is 1 if every value of the column may give
// another result.
func resolution(e expr.Expr, t row.Type) int64 {
	c, ok := e.(*expr.Call)
	if !ok || len(c.Args) != 2 || t.OID == row.Date {
		return 1
	}
	switch c.Func.Name {
	// to_char(column, 'template') is constant within a second, unless the template prints fractions of a second.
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
			// A timestamptz is converted to local time first, and a time zone's offset may be any whole number of seconds.
		} else if plain && span > 0 {
			return microsPerSecond
		}
	}
	return 1
}

// rememberingLast wraps f, which depends only on the time column col, in a cache of its last result. The result is reused for all times in
// the same aligned interval of the length span. One entry is enough, because the times of a stream arrive nearly in order.
func rememberingLast(f rowFunc, col int, t row.Type, span int64) rowFunc {
	var from, to int64
	var last row.Value
	return func(b *batch, i int) (row.Value, error) {
		v := b.column(col, t)
		x := v.ints[i]
		// The cache is bypassed for NULL, and for times such as the infinities, where the bounds of the interval could overflow.
		if v.isNull(i) || x < math.MinInt64+span || x > math.MaxInt64-span {
			return f(b, i)
		}
		if x < from || x >= to {
			result, err := f(b, i)
			if err != nil {
				return result, err
			}
			// This rounds x down to a multiple of span, even if x is negative.
			from = x - (x%span+span)%span
			to, last = from+span, result
		}
		return last, nil
	}
}

// rememberedBytes limits the size of the cached results of one expression. Each entry counts as the length of its input and result texts,
// plus entryBytes.
const rememberedBytes, entryBytes = 4 << 20, 128

// rememberingTexts wraps f, which depends only on the text column col, in a cache of results by input text. Texts such as URLs and user
// agents repeat, and matching a regular expression costs as much as twenty lookups in the cache.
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
