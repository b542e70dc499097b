package physical

import (
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// term is what a conjunct says about one column or indexed expression, in a form that can bound an index.
type term struct {
	of    expr.Expr // the conjunct
	place int       // a column number, or a negative number for an indexed expression
	kind  termKind
	// column is the output column of the subquery of an IN.
	column int
	Bound
}

type termKind uint8

const (
	equals termKind = iota // with a nil Value: IS NULL
	among                  // Value is an array or the subquery of an IN.
	above                  // a lower bound
	below                  // an upper bound; with a nil Value: IS NOT NULL
)

var mirrored = map[string]string{"=": "=", "<": ">", "<=": ">=", ">": "<", ">=": "<="}

func collectTerms(rel *catalog.Relation, conjuncts []expr.Expr) (terms []term) {
	for _, c := range conjuncts {
		for _, t := range deriveTerms(rel, c) {
			t.of = c
			terms = append(terms, t)
		}
	}
	return terms
}

// deriveTerms returns the terms of one conjunct, or nil if it cannot bound an index.
func deriveTerms(rel *catalog.Relation, cond expr.Expr) []term {
	on := func(e expr.Expr, kind termKind, value expr.Expr, typ row.Type) []term {
		if place, ok := findPlace(rel, e); ok && plan.SameOrder(rel.TypeOf(place), typ) {
			return []term{{place: place, kind: kind, Bound: Bound{Value: value, Exclusive: kind == below}}}
		}
		return nil
	}
	is := func(e expr.Expr, v row.Value) []term {
		return on(e, equals, &expr.Const{Value: v, Typ: row.T(row.Bool)}, row.T(row.Bool))
	}
	switch e := cond.(type) {
	case *expr.Column:
		return is(e, row.NewBool(true))
	case *expr.Not:
		return is(e.Arg, row.NewBool(false))
	case *expr.BoolTest:
		if !e.Negated && !e.Value.IsNull() {
			return is(e.Arg, e.Value)
		}
	case *expr.IsNull:
		if e.Negated && !e.Fields {
			return on(e.Arg, below, nil, e.Arg.Type())
		} else if !e.Fields {
			return on(e.Arg, equals, nil, e.Arg.Type())
		}
	case *expr.AnyAll:
		if elem := e.Array.Type().Element().WithoutMod(); !e.All && e.Op.Name == "=" && isFixed(e.Array) {
			return on(e.Left, among, e.Array, elem)
		}
	case *expr.Subquery:
		var terms []term
		for i := 0; e.Kind == expr.AnyOf && !e.Correlated && i < len(e.Left) && e.Ops[i].Hashable(); i++ {
			for _, t := range on(e.Left[i], among, e, e.Plan.OutputTypes()[i]) {
				t.column, t.Loose = i, len(e.Left) > 1
				terms = append(terms, t)
			}
		}
		return terms
	case *expr.Call:
		return deriveCallTerms(rel, e)
	}
	return nil
}

func deriveCallTerms(rel *catalog.Relation, call *expr.Call) []term {
	if len(call.Args) != 2 {
		return nil
	}
	for side, op := range []string{call.Func.Name, mirrored[call.Func.Name]} {
		place, ok := findPlace(rel, call.Args[side])
		value := call.Args[1-side]
		if !ok || !isFixed(value) {
			continue
		}
		typ := rel.TypeOf(place)
		if converted := expr.ComparedAs(value, typ.OID); converted != nil && value.Type().OID != typ.OID {
			value = converted
		}
		switch {
		case op == "~~" && plan.PlainText(typ):
			return derivePrefixTerms(place, value, findLikePrefix)
		case op == "~" && plan.PlainText(typ):
			return derivePrefixTerms(place, value, findRegexpPrefix)
		case (op == "starts_with" || op == "^@") && plan.PlainText(typ):
			return derivePrefixTerms(place, value, func(s string) string { return s })
		case mirrored[op] == "":
		case !plan.SameOrder(typ, value.Type()):
			return deriveTimeTerms(place, typ, op, value)
		case op == "=":
			return []term{{place: place, kind: equals, Bound: Bound{Value: value}}}
		case row.KeysInOrder(typ):
			return []term{{place: place, kind: map[byte]termKind{'>': above, '<': below}[op[0]], Bound: Bound{Value: value, Exclusive: len(op) == 1}}}
		}
	}
	return nil
}

// derivePrefixTerms bound the texts that begin with a prefix. No text has the byte 0xff.
func derivePrefixTerms(place int, pattern expr.Expr, prefix func(string) string) []term {
	if c, ok := pattern.(*expr.Const); ok && prefix(c.Value.Str()) == "" {
		return nil
	}
	bound := func(kind termKind, suffix string) term {
		return term{place: place, kind: kind, Bound: Bound{Value: pattern, Loose: true, Derive: func(v row.Value) row.Value { return row.NewText(prefix(v.Str()) + suffix) }}}
	}
	return []term{bound(above, ""), bound(below, "\xff")}
}

// findLikePrefix returns the text before the first wildcard of a LIKE pattern.
func findLikePrefix(pattern string) string {
	var prefix strings.Builder
	for i := 0; i < len(pattern) && pattern[i] != '%' && pattern[i] != '_'; i++ {
		if pattern[i] == '\\' {
			i++
			if i == len(pattern) {
				break
			}
		}
		prefix.WriteByte(pattern[i])
	}
	return prefix.String()
}

// findRegexpPrefix returns text with which every match of a regular expression begins: the letters and digits after the
// pattern's ^, without a last character that a quantifier makes optional.
func findRegexpPrefix(pattern string) string {
	rest, anchored := strings.CutPrefix(pattern, "^")
	if !anchored || strings.Contains(rest, "|") {
		return ""
	}
	end := 0
	for end < len(rest) && strings.IndexByte("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-/:@ ", rest[end]) >= 0 {
		end++
	}
	if end > 0 && end < len(rest) && strings.IndexByte("*?{(", rest[end]) >= 0 { // a comment in parentheses may precede a quantifier
		end--
	}
	return rest[:end]
}

// deriveTimeTerms bound a date or timestamp by a value of a finer type. The bounds may be too wide.
func deriveTimeTerms(place int, column row.Type, op string, value expr.Expr) (terms []term) {
	times := []row.OID{row.Date, row.Timestamp, row.TimestampTZ}
	isLocal := column.OID == row.Date || column.OID == row.Timestamp
	if !isLocal || !slices.Contains(times, value.Type().OID) {
		return nil
	}
	bound := func(kind termKind) term {
		at := value
		if value.Type().OID == row.TimestampTZ {
			at = boundLocalTime(value, kind == above)
		}
		return term{place: place, kind: kind, Bound: Bound{Value: expr.Convert(at, row.T(column.OID)), Loose: true}}
	}
	if op[0] != '<' {
		terms = append(terms, bound(above))
	}
	if op[0] != '>' {
		terms = append(terms, bound(below))
	}
	return terms
}

// boundLocalTime returns the earliest or latest local time of a moment, under the offsets that the session's zone has within two days of it.
func boundLocalTime(moment expr.Expr, earliest bool) expr.Expr {
	local := row.T(row.Timestamp)
	span := &expr.Const{Value: row.NewInterval(0, 0, 48*3600e6), Typ: row.T(row.Interval)}
	shifted := func(there, back string) expr.Expr {
		return expr.Apply(back, expr.Convert(expr.Apply(there, moment, span), local), span)
	}
	return &expr.MinMax{Args: []expr.Expr{expr.Convert(moment, local), shifted("-", "+"), shifted("+", "-")}, Least: earliest, Typ: local}
}

// findPlace says which column or indexed expression of a relation e is.
func findPlace(rel *catalog.Relation, e expr.Expr) (int, bool) {
	if column, ok := findColumn(e); ok {
		return column, true
	}
	if plan.ProgramOf(rel) == nil {
		return 0, false
	}
	place := plan.IndexExprPlace(rel, expr.Unguarded(e))
	return place, place != 0
}

// findColumn returns the column that an expression is, seen through casts and guards that change nothing.
func findColumn(e expr.Expr) (int, bool) {
	if guard, ok := e.(*expr.Call); ok && guard.Func == expr.NotEncrypted {
		e = guard.Args[0]
	}
	c, ok := plan.WithoutRelabeling(e).(*expr.Column)
	if !ok || c.Depth != 0 {
		return 0, false
	}
	return c.Index, true
}

// isFixed reports whether an expression has one value for a whole scan.
func isFixed(e expr.Expr) bool {
	ok := true
	expr.Walk(e, func(e expr.Expr) bool {
		switch e := e.(type) {
		case *expr.Column:
			ok = ok && e.Depth > 0
		case *expr.Call:
			ok = ok && e.Func.Volat != expr.Volatile
		case *expr.Subquery:
			ok = ok && !e.Correlated
		}
		return ok
	})
	return ok
}

// find returns the first term of a kind on a place, or nil.
func find(terms []term, place int, kind termKind) *term {
	for i, t := range terms {
		if t.place == place && t.kind == kind {
			return &terms[i]
		}
	}
	return nil
}

var opposites = map[string]string{"=": "<>", "<>": "=", "<": ">=", "<=": ">", ">": "<=", ">=": "<"}

// negate returns NOT e with the NOT further in, or nil.
func negate(e expr.Expr) expr.Expr {
	each := func(args []expr.Expr) (out []expr.Expr) {
		for _, arg := range args {
			out = append(out, &expr.Not{Arg: arg})
		}
		return out
	}
	switch e := e.(type) {
	case *expr.Not:
		return e.Arg
	case *expr.And:
		return &expr.Or{Args: each(e.Args)}
	case *expr.Or:
		return &expr.And{Args: each(e.Args)}
	case *expr.IsNull:
		if !e.Fields {
			return &expr.IsNull{Arg: e.Arg, Negated: !e.Negated}
		}
	case *expr.Call:
		if name := opposites[e.Func.Name]; name != "" && len(e.Args) == 2 && row.KindOf(e.Args[0].Type().OID) != row.KindRecord {
			if f := expr.Lookup(name, e.Func.Args...); f != nil {
				return &expr.Call{Func: f, Args: e.Args, Typ: e.Typ, Pos: e.Pos}
			}
		}
	}
	return nil
}
