package routine

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/plpgsql"
)

// This file assigns to variables, and to their elements and fields. A variable is named by its slot, which is its index in frame.vars and in
// frame.ctx.Params. Values are normally immutable, so changing an element would copy the whole array. To keep loops linear, an array that
// nothing else refers to (variable.elements) is changed in place.

const arraySubscriptError codes.Code = "2202E"

func (f *frame) assignExpression(t plpgsql.Target, q *plpgsql.SQL) error {
	c, err := f.compile(q)
	if err != nil {
		return err
	}
	if len(t.Path) == 0 && c.integer != nil && f.takesInteger(t.Slot, c.typ.OID) {
		if n, ok := c.integer(f.ctx.Params); ok {
			f.ctx.Params[t.Slot] = row.NewInt(n)
			return nil
		}
	}
	appendsToTarget := c.appended != nil && c.appendsTo == t.Slot && len(t.Path) == 0
	// A call without a session is limited in steps, and that limit decides which records are rejected. Such a call therefore always copies
	// the array, and counts the steps of the copy.
	countsSteps := f.stack.MaxSteps != 0
	if appendsToTarget && !countsSteps && f.growsInPlace(t.Slot) {
		if done, err := f.appendInPlace(c); done || err != nil {
			return err
		}
	}
	v, from, err := f.compute(c)
	if err != nil {
		return err
	}
	return f.assign(t, v, from)
}

// takesInteger reports whether a variable can store the result of an integerFunc of a type without a conversion or a domain's check.
func (f *frame) takesInteger(slot int, from row.OID) bool {
	v := &f.vars[slot]
	return v.Check == nil && v.OID != row.Bool && widens(from, v.OID)
}

// compileAppend recognizes a || x, array_append(a, x) and array_cat(a, x) without side effects, where a is an array variable. It returns the
// compiled x and the slot of a, or nil for any other expression.
func compileAppend(e expr.Expr) (element expr.Evaluator, slot int) {
	call, ok := e.(*expr.Call)
	if !ok || call.Func.Routine != nil || len(call.Args) != 2 {
		return nil, 0
	}
	appends := slices.Contains([]string{"||", "array_append", "array_cat"}, call.Func.Name)
	if !appends || plan.HasEffects(e) {
		return nil, 0
	}
	array, ok := call.Args[0].(*expr.Param)
	if !ok || !row.IsArray(array.Typ.OID) || array.Typ.Element().OID == row.Record {
		return nil, 0
	}
	if added := call.Args[1].Type().OID; added != array.Typ.OID && added != array.Typ.Element().OID {
		return nil, 0
	}
	element, _ = expr.Compile(call.Args[1]) // Compiling the whole expression reports the error.
	return element, array.N - 1
}

// growsInPlace reports whether a variable is an array of at most one dimension that no domain checks as a whole.
func (f *frame) growsInPlace(slot int) bool {
	v := &f.vars[slot]
	if v.elements != nil { // The variable is being changed in place already.
		return true
	}
	return row.IsArray(v.OID) && v.Check == nil && !nested(f.ctx.Params[slot])
}

// appendInPlace runs a := a || x without a copy of the array. done is false if x is an array and the result depends on the dimensions of
// both, which the caller leaves to the operator ||.
func (f *frame) appendInPlace(c *compiled) (done bool, _ error) {
	value, err := c.appended(&f.ctx, nil)
	if err != nil {
		return false, err
	}
	added, n := []row.Value{value}, len(f.ctx.Params[c.appendsTo].List())
	if c.appendsArray {
		if n == 0 || nested(value) {
			return false, nil
		}
		added = value.List()
	}
	for i := 0; i < len(added) && err == nil; i++ {
		err = f.storeElement(c.appendsTo, n+i, added[i], c.element)
	}
	return true, err
}

// assign assigns a value of any type to a variable or a part of it.
func (f *frame) assign(t plpgsql.Target, value row.Value, from row.Type) error {
	if len(t.Path) == 0 {
		return f.set(t.Slot, value, from)
	}
	v, whole := &f.vars[t.Slot], f.ctx.Params[t.Slot]
	if len(t.Path) == 1 && t.Path[0].Index != nil && f.growsInPlace(t.Slot) {
		return f.setElement(t.Slot, t.Path[0].Index, value, from)
	}
	whole, err := assignment{f, f.program.Vars[t.Slot].Name, value, from}.into(whole, v.Type.Type, t.Path)
	if err != nil {
		return err
	}
	return f.set(t.Slot, whole, v.Type.Type)
}

// assignRow assigns a row to one record, or its values to a list of targets. A nil row has only NULLs.
func (f *frame) assignRow(targets []plpgsql.Target, r row.Row, t row.Type) (err error) {
	fields, _ := t.Fields()
	if r == nil {
		r = make(row.Row, len(fields))
	}
	if first := targets[0]; len(targets) == 1 && first.Path == nil && f.vars[first.Slot].OID == row.Record {
		return f.set(first.Slot, row.NewRecord(slices.Clone(r)), t)
	}
	err = f.checkWidth(len(fields), len(targets))
	for i := 0; i < len(targets) && err == nil; i++ {
		if i < len(fields) {
			err = f.assign(targets[i], r[i], fields[i].Type)
		} else {
			err = f.assign(targets[i], row.Null, row.T(row.Text))
		}
	}
	return err
}

// nested reports whether an array has several dimensions.
func nested(array row.Value) bool {
	return len(array.List()) > 0 && array.List()[0].Kind() == row.KindList
}

// index evaluates a subscript of an array of n elements, and returns it as an index that counts from 0.
func (f *frame) index(q *plpgsql.SQL, n int) (int, error) {
	i, err := f.evaluateAs(q, row.Int4)
	if err != nil {
		return 0, err
	}
	return expr.AssignedIndex(&f.ctx, i, n)
}

// setElement assigns to an element of an array of one dimension, in place if nothing else refers to the array.
func (f *frame) setElement(slot int, subscript *plpgsql.SQL, value row.Value, from row.Type) error {
	i, err := f.index(subscript, len(f.ctx.Params[slot].List()))
	if err != nil {
		return err
	}
	return f.storeElement(slot, i, value, from)
}

func (f *frame) storeElement(slot, i int, value row.Value, from row.Type) (err error) {
	v, list := &f.vars[slot], f.ctx.Params[slot].List()
	if value, err = f.convert(value, from, v.Element()); err != nil {
		return err
	}
	added := max(0, i+1-len(list))
	size := v.bytes + sizeOf(value) + int64(added)*row.ValueBytes
	if added == 0 {
		size -= sizeOf(list[i])
	}
	if err := f.resize(v, size); err != nil {
		return err
	}
	if v.elements == nil {
		v.elements = slices.Clone(list)
		f.stack.steps += size / stepBytes
	}
	if len(v.elements)+added > cap(v.elements) { // append would grow a long array by a quarter at a time.
		v.elements = slices.Grow(v.elements, len(v.elements)+added)
	}
	v.elements = append(v.elements, make([]row.Value, added)...)
	v.elements[i] = value
	f.ctx.Params[slot] = row.NewList(slices.Clip(v.elements))
	return nil
}

// assignment is a value on its way into a part of a variable.
type assignment struct {
	*frame
	variable string
	value    row.Value
	from     row.Type
}

// into returns a copy of whole, of type t, with the value at the end of a path.
func (a assignment) into(whole row.Value, t row.Type, path []plpgsql.Step) (row.Value, error) {
	switch {
	case len(path) == 0:
		return a.convert(a.value, a.from, t)
	case path[0].Index == nil:
		i, part, err := Field(a.variable, t, path[0].Field)
		if err != nil {
			return row.Null, err
		}
		fields, _ := t.Fields()
		values := make([]row.Value, len(fields))
		copy(values, whole.List())
		values[i], err = a.into(values[i], part, path[1:])
		return row.NewRecord(values), err
	case t.OID == row.JSONB:
		return a.intoJSON(whole, path)
	case !row.IsArray(t.OID):
		return row.Null, errs.SQL(codes.DatatypeMismatch, "cannot subscript type %s because it does not support subscripting", t)
	}
	list := slices.Clone(whole.List())
	i, err := a.index(path[0].Index, len(list))
	if err != nil {
		return row.Null, err
	}
	deeper := len(path) > 1 && path[1].Index != nil
	if len(list) > 0 && deeper != nested(whole) {
		return row.Null, errs.SQL(arraySubscriptError, "wrong number of array subscripts")
	}
	if !deeper {
		t = t.Element()
	}
	list = append(list, make([]row.Value, max(0, i+1-len(list)))...)
	before := len(list[i].List())
	if list[i], err = a.into(list[i], t, path[1:]); err == nil && nested(whole) && len(list[i].List()) != before {
		err = errs.SQL(arraySubscriptError, "array subscript out of range")
	}
	return row.NewList(list), err
}

// intoJSON returns a copy of the jsonb value whole, with the assigned value at a path of subscripts.
func (a assignment) intoJSON(whole row.Value, path []plpgsql.Step) (row.Value, error) {
	if a.stack.MaxSteps > 0 { // Earlier releases rejected the records that came here, and a replay must reject them too.
		return row.Null, errs.SQL(codes.FeatureNotSupported, "assignment to a subscript of jsonb is not supported").WithHint("Use jsonb_set.")
	}
	subscripts := make([]row.Value, len(path))
	for i, step := range path {
		if step.Index == nil {
			return row.Null, errs.SQL(codes.DatatypeMismatch, "cannot assign to field %q of column %q because its type jsonb is not a composite type", step.Field, a.variable)
		}
		v, t, err := a.evaluate(step.Index)
		switch {
		case err != nil:
		case t.OID != row.Unknown && expr.CanCast(t.OID, row.Int4, expr.Implicit):
			subscripts[i] = v
		case expr.CanCast(t.OID, row.Text, expr.Implicit):
			subscripts[i], err = a.convert(v, t, row.T(row.Text))
		default:
			err = errs.SQL(codes.DatatypeMismatch, "subscript type %s is not supported", expr.BaseName(t))
		}
		if err != nil {
			return row.Null, err
		}
	}
	value, err := a.convert(a.value, a.from, row.T(row.JSONB))
	if err != nil {
		return row.Null, err
	}
	return expr.AssignJSON(&a.ctx, whole, subscripts, value)
}
