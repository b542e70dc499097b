package expr

import (
	"math"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// CastFunc converts a value that is not NULL.
type CastFunc = func(ctx *Ctx, v row.Value) (row.Value, error)

func compileCast(e *Cast) (Evaluator, error) {
	cast, err := NewCast(e.Arg.Type(), e.To, e.Context)
	if err != nil {
		return nil, err
	}
	if c, ok := e.Arg.(*Const); ok {
		return castConst(c.Value, e, cast), nil
	}
	arg, err := Compile(e.Arg)
	if err != nil || cast == nil {
		return arg, err
	}
	return func(ctx *Ctx, r row.Row) (row.Value, error) {
		v, err := arg(ctx, r)
		if err != nil || v.IsNull() {
			return row.Null, err
		}
		return cast(ctx, v)
	}, nil
}

// castOnce is the cached result of a constant's cast, with the settings and the transaction time under which it was computed.
type castOnce struct {
	location *time.Location
	dates    row.DateOrder
	style    row.Style
	now      int64
	value    row.Value
}

// castConst casts a constant. What depends on the session's time zone or transaction time (timestamptz literals, 'now')
// is remembered for the last of them, so that a condition over many rows parses it once.
func castConst(v row.Value, e *Cast, cast CastFunc) Evaluator {
	if v.IsNull() || cast == nil {
		return func(*Ctx, row.Row) (row.Value, error) { return v, nil }
	}
	switch e.To.OID {
	case row.RegClass, row.RegProc, row.RegType, row.RegNamespace, row.RegRole, row.RegOper, row.RegOperator, RegProcedure:
		return func(ctx *Ctx, _ row.Row) (row.Value, error) { return cast(ctx, v) }
	}
	var last atomic.Pointer[castOnce]
	return func(ctx *Ctx, _ row.Row) (row.Value, error) {
		f := ctx.format()
		if l := last.Load(); l != nil && l.location == f.Location && l.dates == f.Dates && l.style == f.Style && l.now == f.Now {
			return l.value, nil
		}
		out, err := cast(ctx, v)
		if err != nil {
			return row.Null, err
		}
		last.Store(&castOnce{f.Location, f.Dates, f.Style, f.Now, out})
		return out, nil
	}
}

// NewCast returns the conversion from one type to another with its modifier; nil: the value is taken as it is. Errors:
// 42846 when there is no such cast.
func NewCast(from, to row.Type, context CastContext) (CastFunc, error) {
	base, err := baseCast(from, to)
	if err != nil {
		return nil, err
	}
	if to.OID == row.JSONB && base != nil && row.KindOf(from.OID) == row.KindText {
		base = sizedParse(base)
	}
	if to.Mod == 0 || from == to {
		return base, nil
	}
	explicit := context == Explicit
	return func(ctx *Ctx, v row.Value) (row.Value, error) {
		if base != nil {
			var err error
			if v, err = base(ctx, v); err != nil || v.IsNull() {
				return row.Null, err
			}
		}
		return row.ApplyTypmod(to, v, explicit)
	}, nil
}

// pure makes a CastFunc of a function that needs no session.
func pure(f unaryFunc) CastFunc { return func(_ *Ctx, v row.Value) (row.Value, error) { return f(v) } }

func baseCast(from, to row.Type) (CastFunc, error) {
	if from.OID == to.OID && !from.SameFields(to) {
		if from.OID == row.Record {
			return recordCast(from, to)
		}
		return arrayCast(from.Element(), to.Element())
	}
	if from.OID == to.OID || to.OID == AnyOID || to.OID == row.Unknown || to.OID == row.AnyArray {
		return nil, nil
	}
	if from.OID == row.Unknown && to.OID == row.Interval { // The modifier is kept, because it gives the unit in INTERVAL '1' DAY.
		return fromString(from.OID, to), nil
	}
	if isString(from.OID) || from.OID == row.PgNodeTree {
		return fromString(from.OID, to.WithoutMod()), nil
	}
	if f, ok := scalarCasts[castPair{from.OID, to.OID}]; ok {
		return f, nil
	}
	if from.OID == row.Bit || to.OID == row.Bit {
		if f := bitCast(from, to); f != nil {
			return f, nil
		}
	}
	if f, ok := extendedCast(from.OID, to.OID); ok {
		return f, nil
	}
	if isOIDLike(from.OID) && isOIDLike(to.OID) {
		return nil, nil
	}
	if fe, te := from.Element(), to.Element(); fe.OID != 0 && te.OID != 0 {
		if te.OID == row.Bit { // The modifier is kept, because the length decides which bits of an integer are taken.
			return arrayCast(fe, te)
		}
		return arrayCast(fe.WithoutMod(), te.WithoutMod())
	}
	if category(to.OID) == stringCategory || to.OID == row.Char {
		return toString(from.WithoutMod(), to.OID), nil
	}
	if isInteger(from.OID) && isOIDLike(to.OID) {
		if from.OID == row.Int8 {
			return pure(bigintToOID), nil
		}
		return pure(func(v row.Value) (row.Value, error) { return row.NewInt(int64(uint32(v.Int()))), nil }), nil
	}
	if isOIDLike(from.OID) && to.OID == row.Int8 {
		return nil, nil
	}
	if isOIDLike(from.OID) && to.OID == row.Int4 {
		return pure(func(v row.Value) (row.Value, error) { return row.NewInt(int64(int32(v.Int()))), nil }), nil
	}
	return nil, errs.SQL(codes.CannotCoerce, "cannot cast type %s to %s", BaseName(from), BaseName(to))
}

// extendedCast finds a cast of pg_cast from a type of row.KindExtended. As in PostgreSQL, it is the function that has the target's name.
func extendedCast(from, to row.OID) (CastFunc, bool) {
	if row.KindOf(from) != row.KindExtended {
		return nil, false
	}
	if _, listed := castByPair[castPair{from, to}]; !listed {
		return nil, false
	}
	if category(to) == stringCategory {
		to = row.Text
	}
	for _, f := range byName[row.Describe(to).Info.Name] {
		if f.eval1 != nil && row.SameLayout(f.Args[0], from) {
			return pure(f.eval1), true
		}
	}
	return nil, row.SameLayout(from, to)
}

func isInteger(oid row.OID) bool { return oid == row.Int2 || oid == row.Int4 || oid == row.Int8 }

func isOIDLike(oid row.OID) bool {
	switch oid {
	case row.Oid, row.XID, row.RegClass, row.RegProc, row.RegType, row.RegNamespace, row.RegRole, row.RegOper, row.RegOperator, RegProcedure:
		return true
	}
	return false
}

func bigintToOID(v row.Value) (row.Value, error) {
	if n := v.Int(); n < 0 || n > math.MaxUint32 {
		return row.Null, errs.SQL(codes.NumericValueOutOfRange, "OID out of range")
	}
	return v, nil
}

func arrayCast(from, to row.Type) (CastFunc, error) {
	elem, err := baseCast(from, to)
	if err != nil || elem == nil {
		return nil, err
	}
	var list func(ctx *Ctx, v row.Value) (row.Value, error)
	list = func(ctx *Ctx, v row.Value) (row.Value, error) {
		out := make([]row.Value, len(v.List()))
		for i, x := range v.List() {
			var err error
			switch {
			case x.IsNull():
			case x.Kind() == row.KindList:
				out[i], err = list(ctx, x)
			default:
				out[i], err = elem(ctx, x)
			}
			if err != nil {
				return row.Null, err
			}
		}
		return row.NewList(out), nil
	}
	return list, nil
}

// OutputText is v's text form as ::text gives it: booleans as true and false, reg* types by name.
func OutputText(ctx *Ctx, t row.Type, v row.Value) (string, error) {
	switch t.OID {
	case row.Bool:
		return strconv.FormatBool(v.Bool()), nil
	case row.BPChar:
		return strings.TrimRight(v.Str(), " "), nil
	}
	if cast, ok := extendedCast(t.OID, row.Text); ok {
		text, err := cast(ctx, v)
		return text.Str(), err
	}
	return wireText(ctx, t, v)
}

// CastByText converts a value through its text form.
func CastByText(from, to row.Type) (CastFunc, error) {
	read, err := NewCast(row.T(row.Text), to, Assignment)
	return func(ctx *Ctx, v row.Value) (row.Value, error) {
		text, err := wireText(ctx, from, v)
		if err != nil || read == nil {
			return row.NewText(text), err
		}
		return read(ctx, row.NewText(text))
	}, err
}

// wireText is v's text form as a client sees it.
func wireText(ctx *Ctx, t row.Type, v row.Value) (string, error) {
	if v.Kind() == row.KindText && t.OID != row.Char {
		return v.Str(), nil
	}
	if isOIDLike(t.OID) && t.OID != row.Oid && t.OID != row.XID {
		return regOut(ctx, t.OID, v)
	}
	return string(ctx.format().AppendText(nil, t, v)), nil
}

func toString(from row.Type, to row.OID) CastFunc {
	return func(ctx *Ctx, v row.Value) (row.Value, error) {
		text := OutputText
		if to == row.Name { // A cast to name uses the type's output function, so true becomes t.
			text = wireText
		}
		s, err := text(ctx, from, v)
		if err != nil {
			return row.Null, err
		}
		return stringAs(to, s), nil
	}
}

// stringAs truncates a string for the type name, to 63 bytes at a character boundary, or for "char", to one byte.
func stringAs(to row.OID, s string) row.Value {
	switch {
	case to == row.Name && len(s) > 63:
		n := 63
		for n > 0 && s[n]&0xC0 == 0x80 {
			n--
		}
		s = s[:n]
	case to == row.Char && len(s) > 1:
		s = s[:1]
	}
	return row.NewText(s)
}

func fromString(from row.OID, t row.Type) CastFunc {
	to := t.OID
	switch {
	case category(to) == stringCategory || to == row.Char || to == row.PgNodeTree:
		if from == row.BPChar && to != row.BPChar {
			return pure(func(v row.Value) (row.Value, error) { return stringAs(to, strings.TrimRight(v.Str(), " ")), nil })
		}
		if to == row.Char {
			return func(_ *Ctx, v row.Value) (row.Value, error) { return row.Format{}.ParseText(row.T(to), v.Str()) }
		}
		if to == row.Name {
			return pure(func(v row.Value) (row.Value, error) { return stringAs(to, v.Str()), nil })
		}
		return nil
	case isOIDLike(to) && to != row.Oid && to != row.XID:
		return func(ctx *Ctx, v row.Value) (row.Value, error) { return regIn(ctx, to, v.Str()) }
	case to == row.AclItem:
		return aclItemIn
	}
	if e := row.ElementOf(to); isOIDLike(e) && e != row.Oid || e == row.AclItem {
		return func(ctx *Ctx, v row.Value) (row.Value, error) {
			list, err := ctx.format().ParseText(row.T(row.ArrayOf(row.Text)), v.Str())
			if err != nil {
				return row.Null, err
			}
			cast, err := arrayCast(row.T(row.Text), row.T(e))
			if err != nil {
				return row.Null, err
			}
			return cast(ctx, list)
		}
	}
	parse := func(ctx *Ctx, v row.Value) (row.Value, error) { return ctx.format().ParseText(t, v.Str()) }
	if row.ScalarOf(to) == row.TimeTZ {
		return withPresentOffset(parse)
	}
	return parse
}

// aclItemIn reads an aclitem. Only a session knows the roles, so a stored definition takes the text as it is.
func aclItemIn(ctx *Ctx, v row.Value) (row.Value, error) {
	if ctx == nil || ctx.Env == nil {
		return v, nil
	}
	return described("aclitemin")(ctx, []row.Value{v})
}

// regIn reads a reg* value: a number, or a name that the session's catalog knows.
func regIn(ctx *Ctx, t row.OID, s string) (row.Value, error) {
	if s == "-" {
		return row.NewInt(0), nil
	}
	if n, err := strconv.ParseUint(s, 10, 32); err == nil {
		return row.NewInt(int64(n)), nil
	}
	if v, ok, err := regLookup(ctx, t, s); ok || err != nil {
		return v, err
	}
	switch t {
	case row.RegClass:
		return row.Null, errs.SQL(codes.UndefinedTable, "relation \"%s\" does not exist", s)
	case row.RegNamespace:
		return row.Null, errs.SQL(codes.InvalidSchemaName, "schema \"%s\" does not exist", s)
	case row.RegRole:
		return row.Null, errs.SQL(codes.UndefinedObject, "role \"%s\" does not exist", s)
	case row.RegType:
		return row.Null, errs.SQL(codes.UndefinedObject, "type \"%s\" does not exist", s)
	}
	return row.Null, errs.SQL(codes.UndefinedFunction, "function \"%s\" does not exist", s)
}

// regLookup finds the object that s names: types and functions here, the rest by Env.
func regLookup(ctx *Ctx, t row.OID, s string) (row.Value, bool, error) {
	switch t {
	case row.RegType:
		if typ, ok := row.TypeByName(strings.TrimPrefix(s, "pg_catalog.")); ok {
			return row.NewInt(int64(typ.OID)), true, nil
		}
	case row.RegProc:
		if list := byName[strings.TrimPrefix(s, "pg_catalog.")]; len(list) > 1 {
			return row.Null, false, errs.SQL(codes.AmbiguousFunction, "more than one function named \"%s\"", s)
		} else if len(list) == 1 {
			return row.NewInt(int64(list[0].OID)), true, nil
		}
	}
	if ctx == nil || ctx.Env == nil {
		return row.Null, false, nil
	}
	return ctx.Env.Describe(regTypeName(t)+"in", []row.Value{row.NewText(s)})
}

func regTypeName(t row.OID) string {
	info, _ := row.Info(t)
	return info.Name
}

// RegName is the text of a value of a reg* type: its object's name, or its number when there is none.
func RegName(ctx *Ctx, t row.OID, n int64) string {
	s, err := regOut(ctx, t, row.NewInt(n))
	if err != nil {
		return strconv.FormatInt(n, 10)
	}
	return s
}

// RegValue reads the text of a value of a reg* type. Errors: 42P01, 42704, 42883, 3F000, as PostgreSQL's.
func RegValue(ctx *Ctx, t row.OID, name string) (int64, error) {
	v, err := regIn(ctx, t, name)
	return v.Int(), err
}

// regOut is a reg* value's name, or its number when there is no such object.
func regOut(ctx *Ctx, t row.OID, v row.Value) (string, error) {
	if v.Int() == 0 {
		return "-", nil
	}
	switch t {
	case row.RegType:
		if _, ok := row.Info(row.OID(v.Int())); ok && v.Int() < firstUserType {
			return TypeName(row.OID(v.Int())), nil
		}
		if err := checkTypeIsNamed(ctx, v.Int()); err != nil {
			return "", err
		}
	case row.RegProc:
		for _, f := range functions {
			if f.OID == row.OID(v.Int()) && !f.IsOperator() {
				return f.Name, nil
			}
		}
	}
	if ctx != nil && ctx.Env != nil {
		out, ok, err := ctx.Env.Describe(regTypeName(t)+"out", []row.Value{v})
		if err != nil || ok {
			return out.Str(), err
		}
	}
	return strconv.FormatInt(v.Int(), 10), nil
}
