package expr

import (
	"math"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// Fits fails with 53200 when a value of n bytes is larger than the memory budget allows. ctx may be nil.
func (ctx *Ctx) Fits(n int64) error {
	if ctx == nil || ctx.MaxValue == 0 || n <= int64(ctx.MaxValue) {
		return nil
	}
	return errs.SQL(codes.OutOfMemory, "out of memory: one value needs more than %v", ctx.MaxValue).
		WithHint("Start the server with a larger --memory, or compute smaller values.")
}

// resultSize estimates the bytes of a result, for the functions whose result can be much larger than their arguments. A size over the
// function's own limit is reported as 0, so that the function raises its own error.
var resultSize = map[string]func(args []row.Value) int64{
	"repeat": func(args []row.Value) int64 { return upTo(maxText, int64(len(args[0].Str()))*args[1].Int()) },
	"lpad":   paddedSize,
	"rpad":   paddedSize,
	"replace": func(args []row.Value) int64 {
		s, from, to := args[0].Str(), args[1].Str(), args[2].Str()
		if len(to) <= len(from) || from == "" || len(s)*len(to) < largeValue {
			return 0
		}
		return upTo(maxText, int64(len(s)+strings.Count(s, from)*(len(to)-len(from))))
	},
	"array_fill": func(args []row.Value) int64 {
		elements := 1.0
		for _, d := range args[1].List() {
			elements *= float64(d.Int())
		}
		if elements > maxElements || elements < 0 {
			return 0
		}
		return int64(elements) * (row.Row(args[:1]).Bytes() - row.Row(nil).Bytes())
	},
	"string_to_array": splitSize,
}

func upTo(most, n int64) int64 {
	if n > most {
		return 0
	}
	return n
}

func paddedSize(args []row.Value) int64 {
	if len(args) > 2 && args[2].Str() == "" {
		return 0
	}
	return upTo(maxText/4, args[1].Int())
}

func splitSize(args []row.Value) int64 {
	if len(args[0].Str()) < largeValue/row.ValueBytes {
		return 0
	}
	return int64(strings.Count(args[0].Str(), args[1].Str())) * row.ValueBytes
}

// sized makes a function ask the budget before it builds a large result.
func sized(name string, eval evalFunc) evalFunc {
	size := resultSize[name]
	if size == nil || eval == nil {
		return eval
	}
	return func(ctx *Ctx, args []row.Value) (row.Value, error) {
		if err := ctx.Fits(size(args)); err != nil {
			return row.Null, err
		}
		return eval(ctx, args)
	}
}

// pieceBytes estimates the memory for each piece into which a function splits a text, including the piece's value and row.
const pieceBytes = 128

// fitsPieces checks that the memory budget allows s to be split at a separator.
func (ctx *Ctx) fitsPieces(s, separator string) error {
	if len(s) < largeValue/pieceBytes {
		return nil
	}
	return ctx.Fits(int64(strings.Count(s, separator)) * pieceBytes)
}

// sizedParse makes a cast to jsonb, which adds a blank to each comma and colon, ask the budget first.
func sizedParse(cast CastFunc) CastFunc {
	return func(ctx *Ctx, v row.Value) (row.Value, error) {
		if err := ctx.Fits(2 * int64(len(v.Str()))); err != nil {
			return row.Null, err
		}
		return cast(ctx, v)
	}
}

// sizedSet makes a function that cuts a text or a JSON value into rows ask the budget first. Commas stand for a JSON value's members.
func sizedSet(name string, types []row.Type, set func(*Ctx, []row.Value) ([]row.Row, error)) func(*Ctx, []row.Value) ([]row.Row, error) {
	takesJSON := len(types) > 0 && (types[0].OID == row.JSON || types[0].OID == row.JSONB)
	separator := func([]row.Value) string { return "," }
	if name == "string_to_table" {
		separator = func(args []row.Value) string { return args[1].Str() }
	} else if set == nil || !takesJSON {
		return set
	}
	return func(ctx *Ctx, args []row.Value) ([]row.Row, error) {
		if err := ctx.fitsPieces(args[0].Str(), separator(args)); err != nil {
			return nil, err
		}
		return set(ctx, args)
	}
}

// maxRepeated bounds the nodes that one substitution may add by repeating expressions. Without a bound, a chain of subqueries that
// each use a column twice doubles the expression at each level.
const maxRepeated = 10_000

// Substitutable reports whether replacing the columns in readers by their definitions keeps readers reasonably small.
func Substitutable(readers, definitions []Expr) bool {
	sizes, repeated := map[int]int{}, 0
	for _, e := range readers {
		Walk(e, func(x Expr) bool {
			if c, ok := x.(*Column); ok && c.Depth == 0 {
				size, again := sizes[c.Index]
				repeated = min(repeated+size, math.MaxInt32)
				if !again {
					sizes[c.Index] = nodes(definitions[c.Index]) - 1
				}
			}
			return repeated <= maxRepeated
		})
	}
	return repeated <= maxRepeated
}

func nodes(e Expr) (n int) {
	if e == nil {
		return 1
	}
	Walk(e, func(Expr) bool { n++; return true })
	return n
}
