package expr

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
)

// KnownValue is the value of an expression of constants; ok is false for NULL and for any other expression.
func KnownValue(e Expr) (v row.Value, ok bool) {
	if c, ok := Fold(e).(*Const); ok {
		return c.Value, !c.Value.IsNull()
	}
	return row.Null, false
}

// FoldedValue is the value of e when the planner knows it, else NULL.
func FoldedValue(e Expr) row.Value {
	v, _ := KnownValue(e)
	return v
}

// Apply calls the scalar function that takes exactly these arguments.
func Apply(name string, args ...Expr) Expr {
	oids := make([]row.OID, len(args))
	for i, e := range args {
		oids[i] = e.Type().OID
	}
	f := Lookup(name, oids...)
	return &Call{Func: f, Args: args, Typ: row.T(f.Ret)}
}

// Convert casts e unless it has the type.
func Convert(e Expr, to row.Type) Expr {
	if e.Type().OID == to.OID {
		return e
	}
	return &Cast{Arg: e, To: to, Context: Explicit}
}

// Bigint returns a constant of type bigint.
func Bigint(n int64) Expr { return &Const{Value: row.NewInt(n), Typ: row.T(row.Int8)} }

// IsNotNull returns the test e IS NOT NULL.
func IsNotNull(e Expr) Expr { return &IsNull{Arg: e, Negated: true} }

// OnlyIf is e where cond holds, else NULL.
func OnlyIf(cond, e Expr) Expr {
	return &Case{Whens: []When{{Cond: cond, Then: e}}, Typ: e.Type()}
}

// CallOf returns e if it calls one of the named functions, else nil.
func CallOf(e Expr, names ...string) *Call {
	if c, ok := e.(*Call); ok && slices.Contains(names, c.Func.Name) {
		return c
	}
	return nil
}

// Conjunction is the condition that all of a list hold; nil for none.
func Conjunction(list []Expr) Expr {
	switch len(list) {
	case 0:
		return nil
	case 1:
		return list[0]
	}
	return &And{Args: list}
}

// SetCallOf returns the set-returning call that e is, if any.
func SetCallOf(e Expr) *Call {
	if c, ok := e.(*Call); ok && c.Func.Kind == SetFunc {
		return c
	}
	return nil
}

// HasSet reports whether e calls a set-returning function.
func HasSet(e Expr) bool {
	found := false
	Walk(e, func(e Expr) bool {
		found = found || SetCallOf(e) != nil
		return !found
	})
	return found
}

// HasSubquery reports whether e contains a subquery.
func HasSubquery(e Expr) bool {
	found := false
	Walk(e, func(e Expr) bool {
		_, ok := e.(*Subquery)
		found = found || ok
		return !found
	})
	return found
}

// Ordered reports whether a type has "<".
func Ordered(t row.Type) bool {
	if elem := row.ElementOf(t.OID); elem != 0 && t.OID != row.OidVector {
		return Ordered(row.T(elem))
	}
	_, _, _, err := ResolveOperator("<", t, t)
	return err == nil
}

// SplitName splits a qualified name (22023).
func SplitName(s string) (path []string, err error) {
	v, err := Lookup("parse_ident", row.Text, row.Bool).Eval(&Ctx{}, []row.Value{row.NewText(s), row.NewBool(true)})
	for _, part := range v.List() {
		path = append(path, part.Str())
	}
	return path, err
}
