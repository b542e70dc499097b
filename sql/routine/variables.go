package routine

import (
	"slices"
	"strconv"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plpgsql"
)

// variable is what a frame knows of a variable besides its value.
type variable struct {
	Type
	// anyRecord is set for a variable of type record, which takes the type of each value.
	anyRecord bool
	bytes     int64
	// elements are those of an array that nothing else refers to, so that assigning to an element needs no copy.
	elements []row.Value
}

func (v *variable) declare(t Type) { v.Type, v.anyRecord = t, t.Type == row.T(row.Record) }

// Variables are the variables that one statement sees. The variable of slot i is its parameter i+1.
type Variables struct {
	Conflict plpgsql.Conflict
	// Collation is that of the variables of text types. Resolved says that the statement calls routines only by their stored names.
	Collation string
	Resolved  bool
	// Into says that the statement has INTO, which takes its first row and at most asks whether there is a second.
	Into bool
	// Owner is the role that owns the routine.
	Owner uint32
	// RefusesGoSyntax is that of the routine.
	RefusesGoSyntax bool
	// names and declared are nil for dynamic SQL, which has only $1 and so on.
	names    *plpgsql.Names
	declared []*plpgsql.Var
	types    []row.Type
	// tables has the slots of the transition tables.
	tables map[string]int
	// used has the slots of the variables that the statement names.
	used []int
}

// Variables returns what a statement of the body sees of the parameters.
func (fn *Function) Variables(p *plpgsql.Program, q *plpgsql.SQL) *Variables {
	v := &Variables{Conflict: p.Conflict, Collation: fn.Collation, Resolved: fn.Def.StandardBody != "", Owner: fn.Def.OwnerID(), Into: q.Into, names: q.Names, declared: p.Vars}
	v.RefusesGoSyntax = fn.Def.RefusesGoSyntax
	for _, t := range fn.Params {
		v.types = append(v.types, t.Type)
	}
	return v
}

// Lookup returns the variable that a dotted name begins with, or nil, and the names of the fields that follow it.
func (v *Variables) Lookup(path []string) (_ *expr.Param, fields []string) {
	slot, fields, ok := v.names.Lookup(path, func(slot int, fields []string) bool { return len(fields) == 0 || v.types[slot].OID == row.Record })
	if !ok {
		return nil, nil
	}
	return v.param(slot), fields
}

// Positional returns $n, or nil.
func (v *Variables) Positional(n int) *expr.Param {
	if v.declared == nil && n >= 1 && n <= len(v.types)-len(v.tables) {
		return v.param(n - 1)
	}
	p, _ := v.Lookup([]string{"$" + strconv.Itoa(n)})
	return p
}

// Table returns a transition table as an array of records, or nil.
func (v *Variables) Table(name string) *expr.Param {
	if slot, ok := v.tables[name]; ok {
		return &expr.Param{N: slot + 1, Typ: v.types[slot]}
	}
	return nil
}

// ZeroBased reports whether an expression is an array whose first subscript is 0.
func (v *Variables) ZeroBased(e expr.Expr) bool {
	p, ok := e.(*expr.Param)
	return ok && v != nil && p.N <= len(v.declared) && v.declared[p.N-1].ZeroBased
}

// DeclaredCollation returns the name after COLLATE in the declaration of a variable, or of the one whose type it has. It may be nil.
func (v *Variables) DeclaredCollation(p *expr.Param) []*pg.Node {
	if p.N > len(v.declared) {
		return nil
	}
	d := v.declared[p.N-1]
	for d.Collation == nil && d.Like != nil && d.Like.Path == nil {
		d = v.declared[d.Like.Slot]
	}
	return d.Collation
}

func (v *Variables) param(slot int) *expr.Param {
	if !slices.Contains(v.used, slot) {
		v.used = append(v.used, slot)
	}
	return &expr.Param{N: slot + 1, Typ: v.types[slot]}
}

// declare gives a variable its type and its first value.
func (f *frame) declare(slot int) error {
	v := f.program.Vars[slot]
	t, err := f.declaredType(slot)
	if err != nil {
		return err
	}
	f.vars[slot].declare(t)
	switch {
	case v.Cursor != nil:
		return f.set(slot, row.NewText(v.Name), t.Type)
	case v.Default != nil:
		return f.assignExpression(plpgsql.Target{Slot: slot}, v.Default)
	}
	return f.set(slot, row.Null, t.Type)
}

func (f *frame) declaredType(slot int) (t Type, err error) {
	switch v := f.program.Vars[slot]; {
	case v.Like != nil:
		t = f.vars[v.Like.Slot].Type
		for i := 0; i < len(v.Like.Path) && err == nil; i++ {
			t.Check = nil
			_, t.Type, err = Field(f.program.Vars[v.Like.Slot].Name, t.Type, v.Like.Path[i].Field)
		}
	case v.Type == nil:
		t.OID = v.Builtin
	case f.types[slot].Load() != nil:
		t = *f.types[slot].Load()
	default:
		if t, err = f.host.Type(v.Type); err == nil {
			f.types[slot].Store(new(t))
		}
	}
	return t, err
}

// Field finds a field of a variable of type t.
func Field(variable string, t row.Type, name string) (int, row.Type, error) {
	fields, known := t.Fields()
	i := slices.IndexFunc(fields, func(f row.Field) bool { return f.Name == name })
	switch {
	case t.OID != row.Record:
		return 0, t, errs.SQL(codes.DatatypeMismatch, "cannot select field %q of %q because type %s is not a composite type", name, variable, t)
	case !known:
		return 0, t, errs.SQL(codes.ObjectNotInPrerequisiteState, "record %q is not assigned yet", variable)
	case i < 0:
		return 0, t, errs.SQL(codes.UndefinedColumn, "record %q has no field %q", variable, name)
	}
	return i, fields[i].Type, nil
}

// stepBytes is how much of a value can be copied in one step.
const stepBytes = expr.MeteredBytes

func sizeOf(v row.Value) int64 {
	if list := v.List(); list != nil {
		return row.Row(list).Bytes()
	}
	return int64(len(v.Str()))
}

// set assigns a value of any type to a whole variable.
func (f *frame) set(slot int, value row.Value, from row.Type) (err error) {
	v := &f.vars[slot]
	switch {
	case v.anyRecord && from.OID == row.Record:
		v.Type.Type = row.OwnType(from, value)
	case v.anyRecord && !value.IsNull():
		return errs.SQL(codes.DatatypeMismatch, "cannot assign non-composite value to a record variable")
	case from != v.Type.Type:
		if value, err = f.convert(value, from, v.Type.Type); err != nil {
			return err
		}
	}
	if value.IsNull() && f.program.Vars[slot].NotNull {
		return errs.SQL(codes.NullValueNotAllowed, "null value cannot be assigned to variable %q declared NOT NULL", f.program.Vars[slot].Name)
	}
	if v.Check != nil {
		if err := v.Check(&f.ctx, value); err != nil {
			return err
		}
	}
	size := sizeOf(value)
	if err := f.resize(v, size); err != nil {
		return err
	}
	f.ctx.Params[slot], v.elements = value, nil
	f.stack.steps += size / stepBytes
	return nil
}

// resize counts the memory of a variable's next value.
func (f *frame) resize(v *variable, bytes int64) error {
	if bytes == v.bytes {
		return nil
	}
	if err := f.hold(bytes - v.bytes); err != nil {
		_ = f.hold(v.bytes - bytes)
		return err
	}
	v.bytes = bytes
	return nil
}

// convert casts a value as an assignment does, or else through its text. Records are converted field by field.
func (f *frame) convert(v row.Value, from, to row.Type) (_ row.Value, err error) {
	switch {
	case v.IsNull(), from == to, from.WithoutMod() == to, from.OID == row.Int4 && to.OID == row.Int8:
		return v, nil
	case from.OID == row.Record && to.OID == row.Record:
		wanted, known := to.Fields()
		if !known {
			return f.withOwnFields(from, v), nil
		}
		have, values := row.FieldsOf(from, v), make([]row.Value, len(wanted))
		err = f.checkWidth(len(have), len(wanted))
		for i := 0; i < min(len(have), len(wanted)) && err == nil; i++ {
			values[i], err = f.convert(v.List()[i], have[i].Type, wanted[i].Type)
		}
		return row.NewRecord(values), err
	}
	key := [2]row.Type{from, to}
	cast, ok := f.scope.casts.Load(key)
	if !ok {
		if expr.CanCast(from.OID, to.OID, expr.Assignment) {
			cast, err = expr.NewCast(from, to, expr.Assignment)
		} else {
			cast, err = expr.CastByText(from, to)
		}
		if err != nil {
			return row.Null, err
		}
		f.scope.casts.Store(key, cast)
	}
	if cast := cast.(expr.CastFunc); cast != nil {
		return cast(&f.ctx, v)
	}
	return v, nil
}

// maxReturnedTypes bounds Stack.returned.
const maxReturnedTypes = 4096

// withOwnFields returns a record that carries the fields of its type t, for a place that is only declared as record. The value does not keep
// t alive, so the Stack does.
func (f *frame) withOwnFields(t row.Type, v row.Value) row.Value {
	if s := f.stack; s.returned == nil || len(s.returned) > maxReturnedTypes {
		s.returned = map[row.Type]bool{}
	}
	f.stack.returned[t] = true
	return row.WithOwnFields(t, v)
}
