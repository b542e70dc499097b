package expr

import (
	"slices"
	"strconv"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// Assigned returns a copy of an array or of a jsonb value in which the element at some subscripts is value (PostgreSQL 8.15.4 and 8.14.5).
func Assigned(whole Expr, subscripts []Expr, value Expr) Expr {
	assign := assignElement
	if whole.Type().OID == row.JSONB {
		assign = AssignJSON
	}
	f := &Func{Name: "assign_element", Ret: whole.Type().OID, Volat: Immutable, Eval: func(ctx *Ctx, args []row.Value) (row.Value, error) {
		return assign(ctx, args[0], args[2:], args[1])
	}}
	args := append([]Expr{whole, value}, subscripts...)
	for _, arg := range args {
		f.Args = append(f.Args, arg.Type().OID)
	}
	return &Call{Func: f, Args: args, Typ: whole.Type()}
}

// AssignedIndex returns the index from 0 that a subscript assigns to in an array of n elements, which may have to grow.
func AssignedIndex(ctx *Ctx, subscript row.Value, n int) (int, error) {
	if subscript.IsNull() {
		return 0, errs.SQL(codes.NullValueNotAllowed, "array subscript in assignment cannot be null")
	}
	i := subscript.Int()
	if i < 1 || n == 0 && i > 1 {
		return 0, errs.SQL(codes.FeatureNotSupported, "arrays with a lower bound other than 1 are not supported").WithHint("Assign to element 1 first.")
	}
	return int(i) - 1, ctx.Fits(max(0, i-int64(n)) * row.ValueBytes)
}

// assignElement extends an array of one dimension with NULLs. One of several dimensions must have the element, unless it is empty.
func assignElement(ctx *Ctx, array row.Value, subscripts []row.Value, value row.Value) (row.Value, error) {
	dimensions := 0
	for v := array; len(v.List()) > 0 && v.Kind() == row.KindList; v = v.List()[0] {
		dimensions++
	}
	if dimensions > 0 && dimensions != len(subscripts) || len(subscripts) > maxSubscripts {
		return row.Null, errSubscripts
	}
	return assignWithin(ctx, array, subscripts, value, dimensions <= 1)
}

// maxSubscripts is the most dimensions that an array has.
const maxSubscripts = 6

func assignWithin(ctx *Ctx, array row.Value, subscripts []row.Value, value row.Value, grows bool) (row.Value, error) {
	if len(subscripts) == 0 {
		return value, nil
	}
	list := slices.Clone(array.List())
	if at := subscripts[0]; !grows && !at.IsNull() {
		if at.Int() < 1 || at.Int() > int64(len(list)) {
			return row.Null, errs.SQL(codes.ArraySubscript, "array subscript out of range")
		}
	}
	if subscripts[0].Int() > int64(max(maxElements, len(list))) {
		return row.Null, errArraySize
	}
	i, err := AssignedIndex(ctx, subscripts[0], len(list))
	if err != nil {
		return row.Null, err
	}
	list = append(list, make([]row.Value, max(0, i+1-len(list)))...)
	list[i], err = assignWithin(ctx, list[i], subscripts[1:], value, grows)
	return row.NewList(list), err
}

// AssignJSON assigns to the part of a jsonb value at some subscripts, which are integers or texts. It creates the objects and arrays
// that are missing on the way.
func AssignJSON(ctx *Ctx, whole row.Value, subscripts []row.Value, value row.Value) (row.Value, error) {
	path := make([]string, len(subscripts))
	for i, s := range subscripts {
		if s.IsNull() {
			return row.Null, errs.SQL(codes.NullValueNotAllowed, "jsonb subscript in assignment must not be null")
		}
		path[i] = s.Str()
		if s.Kind() == row.KindInt {
			path[i] = strconv.FormatInt(s.Int(), 10)
		}
	}
	doc, leaf := whole.Str(), value.Str()
	if whole.IsNull() {
		doc = emptyContainer(subscripts[0].Kind() == row.KindInt)
	}
	if value.IsNull() {
		leaf = "null"
	}
	doc, err := jsonAssignment{ctx, path, leaf}.into(doc, 0, false)
	if err != nil {
		return row.Null, err
	}
	return jsonb(doc)
}

func emptyContainer(array bool) string {
	if array {
		return "[]"
	}
	return "{}"
}

// jsonAssignment assigns value, which is JSON text, to the part of a document at path.
type jsonAssignment struct {
	ctx   *Ctx
	path  []string
	value string
}

// into returns doc with the value at the steps of the path from depth on. If missing is set, doc does not exist yet.
func (a jsonAssignment) into(doc string, depth int, missing bool) (string, error) {
	if depth == len(a.path) {
		return a.value, nil
	}
	step := a.path[depth]
	index, invalid := strconv.ParseInt(strings.TrimLeft(step, " \t\n\r"), 10, 32)
	if missing { // A step that is an integer creates an array, and any other an object.
		doc, index = emptyContainer(invalid == nil), max(index, 0)
	}
	members, object := jsonMembers(doc), doc[0] == '{'
	at := int(index)
	switch {
	case object:
		if at = slices.IndexFunc(members, func(m jsonMember) bool { return m.key == step }); at < 0 {
			at = len(members)
		}
	case doc[0] != '[':
		return "", errs.SQL(codes.InvalidParameterValue, "cannot replace existing key").
			WithDetail("The path assumes key is a composite object, but it is a scalar value.")
	case invalid != nil:
		return "", errs.SQL(codes.InvalidTextRepresentation, "path element at position %d is not an integer: \"%s\"", depth+1, step)
	case at < -len(members):
		return "", errs.SQL(codes.InvalidParameterValue, "path element at position %d is out of range: %d", depth+1, at)
	case at < 0:
		at += len(members)
	}
	added := max(0, at+1-len(members))
	if err := a.ctx.Fits(int64(added) * pieceBytes); err != nil {
		return "", err
	}
	members = append(members, slices.Repeat([]jsonMember{{key: step, value: "null"}}, added)...)
	var err error
	members[at].value, err = a.into(members[at].value, depth+1, added > 0)
	return joinMembers(members, object), err
}
