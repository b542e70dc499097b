package expr

import (
	"bytes"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
)

// No executor knows collations. The binder writes what depends on one with the functions of this file, which have the collation's name as
// their last argument. DuckDB and indexes do not know these functions, so they never answer in the order of bytes instead.

// mapCase is upper, lower or initcap in a collation. Register sets it from the feature that provides the collations.
var mapCase func(function, text, collation string) string

// byteOrders are the collations that order texts by their bytes, and whether they know only the letters of ASCII.
var byteOrders = map[string]bool{"": false, "default": false, "C.UTF-8": false, "C.utf8": false, "C": true, "POSIX": true, "ucs_basic": true}

// OrdersBytes reports whether a collation, "" for the default, orders texts by their bytes.
func OrdersBytes(collation string) bool {
	_, is := byteOrders[collation]
	return is
}

// Collatable reports whether values of a type have a collation: texts and their arrays.
func Collatable(t row.Type) bool {
	if elem := t.Element(); elem.OID != 0 {
		t = elem
	}
	info, ok := row.Info(t.OID)
	return ok && info.Collation != 0
}

// Reorders reports whether values of a type have another order in a collation than row.CompareTyped gives. A record follows the
// collations of its fields.
func Reorders(t row.Type, collation string) bool {
	if !t.HasCollatedField() {
		return !OrdersBytes(collation) && Collatable(t)
	}
	fields, _ := t.Fields()
	for _, f := range fields {
		if Reorders(f.Type, f.Collation) {
			return true
		}
	}
	return false
}

var (
	orderKey  = internal("order_key(any,text) bytea", 0, binder(bindOrderKey))
	orderKeys = internal("order_keys(anyarray,text) _bytea", 0, binder(bindOrderKeys))
	extremes  = map[string]*Func{
		"greatest": internal("collated_greatest(variadic any) anyelement", nullable, bindCollatedMinMax(1)),
		"least":    internal("collated_least(variadic any) anyelement", nullable, bindCollatedMinMax(-1)),
		"max":      internal("collated_array_max(anyarray,text) anyarray", 0, newCollatedExtreme(1)),
		"min":      internal("collated_array_min(anyarray,text) anyarray", 0, newCollatedExtreme(-1)),
	}
	lowerEach   = internal("collated_lower_each(_text,text) _text", 0, collatedLowerEach)
	caseMappers = map[string]*Func{
		"upper":   internal("collated_upper(text,text) text", 0, collatedCase("upper")),
		"lower":   internal("collated_lower(text,text) text", 0, collatedCase("lower")),
		"initcap": internal("collated_initcap(text,text) text", 0, collatedCase("initcap")),
	}
)

// internal makes a function that SQL cannot name.
func internal(signature string, t traits, eval any) *Func { return (&def{signature, t, eval}).parse() }

func collationName(collation string) Expr {
	return &Const{Value: row.NewText(collation), Typ: row.T(row.Text)}
}

// OrderKey returns bytes that order as e does in a collation.
func OrderKey(e Expr, collation string) Expr {
	if row.KindOf(e.Type().OID) == row.KindText {
		return Apply("collation_key", Convert(e, row.T(row.Text)), collationName(collation))
	}
	return &Call{Func: orderKey, Args: []Expr{e, collationName(collation)}, Typ: row.T(row.Bytea)}
}

// OrderKeys returns the OrderKey of each element of an array.
func OrderKeys(array Expr, collation string) Expr {
	return &Call{Func: orderKeys, Args: []Expr{array, collationName(collation)}, Typ: row.T(row.Bytea).Array()}
}

// OrderedValue is the inverse of OrderKey; it returns other expressions unchanged.
func OrderedValue(e Expr) Expr {
	c := CallOf(e, "collation_key", orderKey.Name)
	if c == nil {
		return e
	}
	return c.Args[0]
}

// CollatedMinMax is GREATEST or LEAST in a collation.
func CollatedMinMax(e *MinMax, collation string) Expr {
	f := extremes["greatest"]
	if e.Least {
		f = extremes["least"]
	}
	return &Call{Func: f, Args: append(e.Args[:len(e.Args):len(e.Args)], collationName(collation)), Typ: e.Typ}
}

// Uncollated is the inverse of CollatedMinMax and CollatedCase; it returns other expressions unchanged.
func Uncollated(e Expr) Expr {
	c, ok := e.(*Call)
	if !ok {
		return e
	}
	switch name := strings.TrimPrefix(c.Func.Name, "collated_"); c.Func {
	case extremes["greatest"], extremes["least"]:
		return &MinMax{Args: c.Args[:len(c.Args)-1], Least: name == "least", Typ: c.Typ}
	case caseMappers[name]:
		return Apply(name, c.Args[0])
	}
	return e
}

// CollatedExtreme returns the aggregate that computes min or max, by that name, of e in a collation, with its arguments and type.
func CollatedExtreme(name string, e Expr, collation string) (*Func, []Expr, row.Type) {
	if row.IsArray(e.Type().OID) {
		return extremes[name], []Expr{e, collationName(collation)}, e.Type().WithoutMod()
	}
	text := row.T(row.Text)
	return Lookup("collated_"+name, row.Text, row.Text), []Expr{Convert(e, text), collationName(collation)}, text
}

// MapsCaseDifferently reports whether upper, lower and initcap differ in a collation from the default.
func MapsCaseDifferently(collation string) bool {
	return byteOrders[collation] || !OrdersBytes(collation)
}

// CollatedCase is upper, lower or initcap, by that name, of a text in a collation.
func CollatedCase(name string, e Expr, collation string) Expr {
	return &Call{Func: caseMappers[name], Args: []Expr{e, collationName(collation)}, Typ: row.T(row.Text)}
}

// CollatedLowerEach is lower of each element of an array.
func CollatedLowerEach(array Expr, collation string) Expr {
	return &Call{Func: lowerEach, Args: []Expr{array, collationName(collation)}, Typ: row.T(row.Text).Array()}
}

func collatedLowerEach(array, collation row.Value) (row.Value, error) {
	out, lower := slices.Clone(Elements(array)), collatedCase("lower")
	for i, v := range out {
		if !v.IsNull() {
			out[i], _ = lower(v, collation) // it cannot fail
		}
	}
	return row.NewList(out), nil
}

func collatedCase(name string) func(a, b row.Value) (row.Value, error) {
	return func(text, collation row.Value) (row.Value, error) {
		if !OrdersBytes(collation.Str()) {
			return row.NewText(mapCase(name, text.Str(), collation.Str())), nil
		}
		out, inWord := []byte(text.Str()), false
		for i, c := range out {
			letter := 'a' <= c|0x20 && c|0x20 <= 'z'
			switch {
			case !letter:
			case name == "upper" || name == "initcap" && !inWord:
				out[i] &^= 0x20
			default:
				out[i] |= 0x20
			}
			inWord = letter || '0' <= c && c <= '9'
		}
		return row.NewText(string(out)), nil
	}
}

// withTextKeys returns v with collation keys in place of its texts. The keys are of row.KindBytes, so they are compared byte by byte.
func withTextKeys(ctx *Ctx, t row.Type, v row.Value, collation string) (_ row.Value, err error) {
	if v.IsNull() || !Reorders(t, collation) {
		return v, nil
	}
	if v.Kind() == row.KindText {
		if t.OID == row.BPChar {
			v = row.NewText(strings.TrimRight(v.Str(), " "))
		}
		return byName["collation_key"][0].Eval(ctx, []row.Value{v, row.NewText(collation)})
	}
	out := make([]row.Value, len(v.List()))
	if v.Kind() == row.KindRecord {
		for i, f := range row.FieldsOf(t, v) {
			if out[i], err = withTextKeys(ctx, f.Type, v.List()[i], f.Collation); err != nil {
				return row.Null, err
			}
		}
		return row.NewRecord(out), nil
	}
	for i, x := range v.List() {
		of := t.Element()
		if x.Kind() == row.KindList {
			of = t
		}
		if out[i], err = withTextKeys(ctx, of, x, collation); err != nil {
			return row.Null, err
		}
	}
	return row.NewList(out), nil
}

// orderKeyOf is what OrderKey computes; v is not NULL.
func orderKeyOf(ctx *Ctx, t row.Type, v row.Value, collation string) ([]byte, error) {
	keyed, err := withTextKeys(ctx, t, v, collation)
	if v.Kind() == row.KindText {
		return []byte(keyed.Str()), err
	}
	return row.AppendKey(nil, t, keyed, false), err
}

func bindOrderKey(types []row.Type, _ row.Type) evalFunc {
	return func(ctx *Ctx, args []row.Value) (row.Value, error) {
		key, err := orderKeyOf(ctx, types[0], args[0], args[1].Str())
		return row.NewBytes(key), err
	}
}

func bindOrderKeys(types []row.Type, _ row.Type) evalFunc {
	return func(ctx *Ctx, args []row.Value) (row.Value, error) {
		elements := Elements(args[0])
		out := make([]row.Value, len(elements))
		for i, v := range elements {
			if v.IsNull() {
				continue
			}
			key, err := orderKeyOf(ctx, types[0].Element(), v, args[1].Str())
			if err != nil {
				return row.Null, err
			}
			out[i] = row.NewBytes(key)
		}
		return row.NewList(out), nil
	}
}

// collatedExtreme keeps the least (sign -1) or greatest value. Its arguments are the value and the collation.
type collatedExtreme struct {
	t    row.Type
	sign int
	best row.Value
	key  []byte
}

func (e *collatedExtreme) Add(ctx *Ctx, args []row.Value) error {
	if args[0].IsNull() {
		return nil
	}
	key, err := orderKeyOf(ctx, e.t, args[0], args[1].Str())
	if err == nil && (e.best.IsNull() || bytes.Compare(key, e.key) == e.sign) {
		e.best, e.key = args[0], key
	}
	return err
}

func (e *collatedExtreme) Result(*Ctx) (row.Value, error) { return e.best, nil }
func (e *collatedExtreme) Bytes() int64                   { return e.best.ContentBytes() + int64(len(e.key)) }

func newCollatedExtreme(sign int) aggregate {
	return func(types []row.Type, _ row.Type) Accumulator { return &collatedExtreme{t: types[0], sign: sign} }
}

func bindCollatedMinMax(sign int) binder {
	return func(_ []row.Type, result row.Type) evalFunc {
		return func(ctx *Ctx, args []row.Value) (row.Value, error) {
			e, last := collatedExtreme{t: result, sign: sign}, len(args)-1
			for _, v := range args[:last] {
				if err := e.Add(ctx, []row.Value{v, args[last]}); err != nil {
					return row.Null, err
				}
			}
			return e.best, nil
		}
	}
}
