package expr

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/row"
)

// accessor returns a sink that applies an accessor or a method to each item, and emits the results.
func (r *pathRun) accessor(n *row.PathNode, scope pathScope, emit pathSink) pathSink {
	counted := func(item pathItem) error {
		if err := r.visit(); err != nil {
			return err
		}
		return emit(item)
	}
	switch n.Op {
	case "[*]", "[]", "size()":
		return func(item pathItem) error { return r.accessArray(n, scope, item, counted) }
	case "**":
		return func(item pathItem) error {
			defer func(before bool) { r.lenient = before }(r.lenient)
			r.lenient = true
			return r.emitLevels(item, 0, pathLevel(n.Texts[0]), pathLevel(n.Texts[1]), counted)
		}
	case "type()":
		return func(item pathItem) error { return emit(pathItem{json: jsonQuote(item.kind())}) }
	}
	return r.unwrapping(func(item pathItem) error { return r.accessItem(n, scope, item, counted) })
}

// mismatch is the error for an item of the wrong structure, or nil if the item only yields nothing.
func (r *pathRun) mismatch(code codes.Code, format string, args ...any) error {
	if r.lenient {
		return nil
	}
	return pathErrorf(code, format, args...)
}

func (it pathItem) member(key string) (pathItem, bool) {
	values, keys := it.children()
	if i := slices.Index(keys, key); i >= 0 {
		return values[i], true
	}
	return pathItem{}, false
}

// accessItem applies the accessors before which lax mode unwraps an array.
func (r *pathRun) accessItem(n *row.PathNode, scope pathScope, item pathItem, emit pathSink) error {
	switch isObject := item.kind() == "object"; n.Op {
	case "member":
		if !isObject {
			return r.mismatch(memberNotFound, "jsonpath member accessor can only be applied to an object")
		}
		if value, ok := item.member(n.Texts[0]); ok {
			return emit(value)
		}
		return r.mismatch(memberNotFound, "JSON object does not contain key \"%s\"", n.Texts[0])
	case "*":
		if !isObject {
			return r.mismatch(objectNotFound, "jsonpath wildcard member accessor can only be applied to an object")
		}
		return emit.childrenOf(item)
	case "keyvalue()":
		if !isObject {
			return pathErrorf(objectNotFound, "jsonpath item method .keyvalue() can only be applied to an object")
		}
		values, keys := item.children()
		for i, value := range values {
			r.made++
			values[i] = pathItem{json: fmt.Sprintf(`{"id": %d, "key": %s, "value": %s}`, item.id, jsonQuote(keys[i]), value.json), id: (r.made + 1) * pathIDRange}
		}
		return emit.each(values)
	case "?":
		scope.current = item
		if truth, err := r.test(n.Args[0], scope); err != nil || truth != pathTrue {
			return err
		}
		return emit(item)
	case "datetime()":
		return emitDatetime(item, n.Texts, emit)
	case "double()":
		return emitDouble(item, emit)
	}
	v, err := item.number()
	if err != nil {
		return pathErrorf(nonNumericItem, "jsonpath item method .%s can only be applied to a numeric value", n.Op)
	}
	return emit.number(pathNumberMethods[n.Op](v))
}

var pathNumberMethods = map[string]func(row.Value) (row.Value, error){"abs()": numericAbs, "floor()": numericFloor, "ceiling()": numericCeil}

// emitDouble converts a string to a number. Of a number it only checks the range.
func emitDouble(item pathItem, emit pathSink) error {
	text, isString := item.json, item.kind() == "string"
	if isString {
		text = jsonUnquote(text)
	}
	v, err := row.ParseText(row.T(row.Float8), text)
	switch {
	case err != nil || !finite(v):
		return pathErrorf(nonNumericItem, "argument of jsonpath item method .double() is not a finite double precision number")
	case isString:
		return emit.number(pathItem{json: strconv.FormatFloat(v.Float(), 'g', 15, 64)}.number())
	}
	return emit(item)
}

// accessArray applies the accessors before which lax mode wraps any other item in an array.
func (r *pathRun) accessArray(n *row.PathNode, scope pathScope, item pathItem, emit pathSink) error {
	elements := []pathItem{item}
	if item.kind() == "array" {
		elements, _ = item.children()
	} else if r.Strict {
		return r.mismatch(arrayNotFound, "jsonpath accessor %s can only be applied to an array", n.Op)
	}
	switch n.Op {
	case "[*]":
		return emit.each(elements)
	case "size()":
		return emit(pathItem{json: strconv.Itoa(len(elements))})
	}
	scope.last = len(elements) - 1
	for bounds := range slices.Chunk(n.Args, 2) {
		from, err := r.subscript(bounds[0], scope)
		to := from
		if err == nil && bounds[1] != bounds[0] {
			to, err = r.subscript(bounds[1], scope)
		}
		if err == nil && (from < 0 || from > to || to > scope.last) {
			err = r.mismatch(invalidSubscript, "jsonpath array subscript is out of bounds")
		}
		if from, to = max(from, 0), min(to, scope.last); err == nil && from <= to {
			err = emit.each(elements[from : to+1])
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *pathRun) subscript(n *row.PathNode, scope pathScope) (int, error) {
	items, err := r.collect(n, scope, false)
	if err != nil {
		return 0, err
	}
	if len(items) != 1 || items[0].kind() != "number" {
		return 0, pathErrorf(invalidSubscript, "jsonpath array subscript is not a single numeric value")
	}
	whole, _, _ := strings.Cut(items[0].json, ".")
	index, err := strconv.ParseInt(whole, 10, 32)
	if err != nil {
		return 0, pathErrorf(invalidSubscript, "jsonpath array subscript is out of integer range")
	}
	return int(index), nil
}

// lastLevel is the level "last" of .**. As both bounds, it selects the scalars at every depth.
const lastLevel = math.MaxInt

func pathLevel(text string) int {
	if level, err := strconv.Atoi(text); err == nil {
		return level
	}
	return lastLevel
}

// emitLevels emits an item and its descendants, parents first, as far as their depth is between first and last.
func (r *pathRun) emitLevels(item pathItem, depth, first, last int, emit pathSink) error {
	wantsLeaves := min(first, last) == lastLevel
	isWantedLeaf := wantsLeaves && depth > 0 && !item.isContainer()
	if depth >= first || isWantedLeaf {
		err := emit(item)
		_, suppressible := err.(pathError)
		isSuppressed := suppressible && (r.silent || r.conditions > 0)
		// As in PostgreSQL, a suppressed error at the top does not keep the descendants from being tried.
		goesOn := isSuppressed && depth == 0 && item.isContainer()
		if err != nil && !goesOn {
			return err
		}
	}
	if depth == last || !item.isContainer() {
		return nil
	}
	return pathSink(func(child pathItem) error { return r.emitLevels(child, depth+1, first, last, emit) }).childrenOf(item)
}
