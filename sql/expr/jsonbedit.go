package expr

import (
	"strconv"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// jsonbConcat is ||.
func jsonbConcat(a, b row.Value) (row.Value, error) {
	ka, kb := jsonbKind(a.Str()), jsonbKind(b.Str())
	if ka == "object" && kb == "object" {
		return jsonb(joinMembers(append(jsonMembers(a.Str()), jsonMembers(b.Str())...), true))
	}
	list := func(s, kind string) []jsonMember {
		if kind == "array" {
			return jsonMembers(s)
		}
		return []jsonMember{{value: s}}
	}
	return row.NewText(joinMembers(append(list(a.Str(), ka), list(b.Str(), kb)...), false)), nil
}

func jsonbWithout(s string, drop func(m jsonMember) bool) row.Value {
	var kept []jsonMember
	for _, m := range jsonMembers(s) {
		if !drop(m) {
			kept = append(kept, m)
		}
	}
	return row.NewText(joinMembers(kept, jsonbKind(s) == "object"))
}

func jsonbDeleteKey(a, b row.Value) (row.Value, error) {
	return jsonbDeleteKeys(a, row.NewList([]row.Value{b}))
}

func jsonbDeleteKeys(a, b row.Value) (row.Value, error) {
	if err := oneDimensional(b); err != nil {
		return row.Null, err
	}
	kind := jsonbKind(a.Str())
	if kind != "object" && kind != "array" {
		return row.Null, errs.SQL(codes.InvalidParameterValue, "cannot delete from scalar")
	}
	return jsonbWithout(a.Str(), func(m jsonMember) bool {
		for _, k := range b.List() {
			if k.IsNull() {
				continue
			}
			if kind == "object" && m.key == k.Str() {
				return true
			}
			isStringElement := kind == "array" && m.value[0] == '"'
			if isStringElement && jsonUnquote(m.value) == k.Str() {
				return true
			}
		}
		return false
	}), nil
}

func jsonbDeleteIndex(a, b row.Value) (row.Value, error) {
	switch jsonbKind(a.Str()) {
	case "array":
	case "object":
		return row.Null, errs.SQL(codes.InvalidParameterValue, "cannot delete from object using integer index")
	default:
		return row.Null, errs.SQL(codes.InvalidParameterValue, "cannot delete from scalar")
	}
	list := jsonMembers(a.Str())
	n := b.Int()
	if n < 0 {
		n += int64(len(list))
	}
	if n < 0 || n >= int64(len(list)) {
		return a, nil
	}
	return row.NewText(joinMembers(append(list[:n:n], list[n+1:]...), false)), nil
}

func jsonbDeletePath(a, b row.Value) (row.Value, error) {
	if err := checkEdit(a, b, "delete"); err != nil {
		return row.Null, err
	}
	s, err := jsonbEdit(a.Str(), b.List(), func(string, bool) (string, editAction) { return "", editDelete }, false, 1)
	return row.NewText(s), err
}

func checkEdit(doc, path row.Value, verb string) error {
	if kind := jsonbKind(doc.Str()); oneDimensional(path) == nil && kind != "object" && kind != "array" {
		return errs.SQL(codes.InvalidParameterValue, "cannot %s path in scalar", verb)
	}
	return oneDimensional(path)
}

type editAction uint8

const (
	editKeep editAction = iota
	editReplace
	editDelete
	editBefore
	editAfter
)

// In jsonbEdit, these stand for the index of a missing member, and say where a new one belongs.
const atEnd, atStart = -1, -2

// jsonbEdit returns the document s with the member at path changed. edit gets the member's text and whether it exists, and returns the new
// text and what to do with it. An empty document is changed only if create is set. depth is the position of path[0] in the whole path, from 1.
func jsonbEdit(s string, path []row.Value, edit func(old string, exists bool) (string, editAction), create bool, depth int) (string, error) {
	isEmptyDocument := depth == 1 && (s == "[]" || s == "{}")
	if len(path) == 0 || isEmptyDocument && !create {
		return s, nil
	}
	step := path[0]
	if step.IsNull() {
		return "", errs.SQL(codes.NullValueNotAllowed, "path element at position %d is null", depth)
	}
	kind := jsonbKind(s)
	if kind != "object" && kind != "array" {
		return s, nil
	}
	list := jsonMembers(s)
	at, fresh := atEnd, jsonMember{}
	if kind == "object" {
		fresh.key = step.Str()
		for i, m := range list {
			if m.key == step.Str() {
				at = i
			}
		}
	} else {
		n, err := strconv.ParseInt(strings.TrimLeft(step.Str(), blanks), 10, 32)
		if err != nil {
			return "", errs.SQL(codes.InvalidTextRepresentation, "path element at position %d is not an integer: \"%s\"", depth, step.Str())
		}
		if n < 0 {
			n += int64(len(list))
		}
		switch {
		case n >= 0 && n < int64(len(list)):
			at = int(n)
		case n < 0:
			at = atStart
		}
	}
	if len(path) > 1 {
		if at < 0 {
			return s, nil
		}
		inner, err := jsonbEdit(list[at].value, path[1:], edit, create, depth+1)
		if err != nil {
			return "", err
		}
		list[at].value = inner
		return joinMembers(list, kind == "object"), nil
	}
	old := ""
	if at >= 0 {
		old = list[at].value
	}
	value, action := edit(old, at >= 0)
	m := jsonMember{fresh.key, value}
	insert := func(i int) {
		list = append(list, jsonMember{})
		copy(list[i+1:], list[i:])
		list[i] = m
	}
	switch {
	case action == editKeep:
	case at >= 0 && action == editDelete:
		list = append(list[:at], list[at+1:]...)
	case at >= 0 && action == editReplace:
		list[at].value = value
	case at >= 0 && action == editBefore:
		insert(at)
	case at >= 0:
		insert(at + 1)
	case action == editDelete:
	case at == atStart:
		insert(0)
	default:
		list = append(list, m)
	}
	if kind == "object" {
		return row.NormalizeJSONB(joinMembers(list, true))
	}
	return joinMembers(list, false), nil
}

func jsonbSet(args []row.Value) (row.Value, error) {
	create := len(args) < 4 || args[3].Bool()
	if err := checkEdit(args[0], args[1], "set"); err != nil {
		return row.Null, err
	}
	s, err := jsonbEdit(args[0].Str(), args[1].List(), func(_ string, exists bool) (string, editAction) {
		if !exists && !create {
			return "", editKeep
		}
		return args[2].Str(), editReplace
	}, create, 1)
	return row.NewText(s), err
}

func jsonbInsert(args []row.Value) (row.Value, error) {
	after := len(args) > 3 && args[3].Bool()
	if err := checkEdit(args[0], args[1], "set"); err != nil {
		return row.Null, err
	}
	found := false
	s, err := jsonbEdit(args[0].Str(), args[1].List(), func(old string, exists bool) (string, editAction) {
		found = exists
		if after {
			return args[2].Str(), editAfter
		}
		return args[2].Str(), editBefore
	}, true, 1)
	if err == nil && found { // An existing element of an array is fine, but an existing key of an object is an error.
		parent, _ := jsonWalk(args[0].Str(), args[1].List()[:len(args[1].List())-1], false)
		if jsonbKind(parent.Str()) == "object" {
			return row.Null, errs.SQL(codes.InvalidParameterValue, "cannot replace existing key").
				WithHint("Try using the function jsonb_set to replace key value.")
		}
	}
	return row.NewText(s), err
}

// stripNulls drops object members that are null, at every depth.
func stripNulls(s string) string {
	kind := jsonbKind(s)
	if kind != "object" && kind != "array" {
		return strings.Trim(s, " \t\r\n")
	}
	var kept []jsonMember
	for _, m := range jsonMembers(s) {
		if kind == "object" && m.value == "null" {
			continue
		}
		kept = append(kept, jsonMember{m.key, stripNulls(m.value)})
	}
	return joinMembers(kept, kind == "object")
}
