package expr

import (
	"slices"
	"strconv"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// This file has the functions that build JSON from SQL values or expand it into rows, and the list of all JSON functions. A parameter named
// binary selects jsonb instead of json, and one named text a result of type text, as ->> has.

// maxJSONDepth is the depth up to which jsonb_pretty indents.
const maxJSONDepth = 512

// jsonStyle is the separators with which an array or a record is written as JSON.
type jsonStyle struct{ comma, colon string }

var (
	compactStyle = jsonStyle{",", ":"}
	linesStyle   = jsonStyle{",\n ", ":"} // for the argument pretty; it applies only to the outermost level
)

// appendJSON writes a SQL value as JSON.
func appendJSON(ctx *Ctx, dst []byte, t row.Type, v row.Value, style jsonStyle) ([]byte, error) {
	if v.IsNull() {
		return append(dst, "null"...), nil
	}
	switch t.OID {
	case row.JSON, row.JSONB:
		return append(dst, v.Str()...), nil
	case row.TimestampTZ, row.Timestamp:
		s, err := wireText(ctx, t, v)
		s = isoTime(s, t.OID == row.TimestampTZ)
		return row.AppendJSONString(dst, s), err
	}
	switch v.Kind() {
	case row.KindBool:
		return strconv.AppendBool(dst, v.Bool()), nil
	case row.KindInt:
		if label, ok := row.EnumText(t, v); ok {
			return row.AppendJSONString(dst, label), nil
		}
		if !isOIDLike(t.OID) && t.OID != row.TID && t.OID != row.CID {
			return strconv.AppendInt(dst, v.Int(), 10), nil
		}
	case row.KindFloat, row.KindNumeric:
		s := v.Text(t)
		if v.IsNaN() || v.IsInf() != 0 {
			return row.AppendJSONString(dst, s), nil
		}
		return append(dst, s...), nil
	case row.KindList:
		elem := t.Element().WithoutMod()
		dst = append(dst, '[')
		for i, x := range v.List() {
			if i > 0 {
				dst = append(dst, style.comma...)
			}
			et := elem
			if x.Kind() == row.KindList {
				et = t
			}
			var err error
			if dst, err = appendJSON(ctx, dst, et, x, compactStyle); err != nil {
				return nil, err
			}
		}
		return append(dst, ']'), nil
	case row.KindRecord:
		return appendRecordJSON(ctx, dst, t, v, style)
	}
	s, err := wireText(ctx, t, v)
	return row.AppendJSONString(dst, s), err
}

// isoTime writes a timestamp's text as JSON has it: a T, and minutes in the offset.
func isoTime(s string, zoned bool) string {
	if !strings.Contains(s, ":") {
		return s
	}
	if rest, isBC := strings.CutSuffix(s, " BC"); isBC {
		return isoTime(rest, zoned) + " BC"
	}
	s = strings.Replace(s, " ", "T", 1)
	if zoned {
		if i := strings.LastIndexAny(s, "+-"); i > 0 && len(s)-i == 3 {
			s += ":00"
		}
	}
	return s
}

func appendRecordJSON(ctx *Ctx, dst []byte, t row.Type, v row.Value, style jsonStyle) ([]byte, error) {
	dst = append(dst, '{')
	for i, f := range row.FieldsOf(t, v) {
		if i > 0 {
			dst = append(dst, style.comma...)
		}
		dst = append(row.AppendJSONString(dst, f.Name), style.colon...)
		var err error
		if dst, err = appendJSON(ctx, dst, f.Type, v.List()[i], compactStyle); err != nil {
			return nil, err
		}
	}
	return append(dst, '}'), nil
}

// toJSON is to_json, to_jsonb, row_to_json and array_to_json.
func toJSON(binary bool) binder {
	return func(types []row.Type, _ row.Type) evalFunc {
		return func(ctx *Ctx, args []row.Value) (row.Value, error) {
			style := compactStyle
			if len(args) > 1 && args[1].Bool() {
				style = linesStyle
			}
			out, err := appendJSON(ctx, nil, types[0], args[0], style)
			if err != nil {
				return row.Null, err
			}
			if binary {
				return jsonb(string(out))
			}
			return row.NewText(string(out)), nil
		}
	}
}

func buildArray(binary bool) binder {
	return func(types []row.Type, _ row.Type) evalFunc {
		return func(ctx *Ctx, args []row.Value) (row.Value, error) {
			out := []byte{'['}
			for i, a := range args {
				if i > 0 {
					out = append(out, ", "...)
				}
				var err error
				if out, err = appendJSON(ctx, out, typeAt(types, i), a, compactStyle); err != nil {
					return row.Null, err
				}
			}
			out = append(out, ']')
			if binary {
				return jsonb(string(out))
			}
			return row.NewText(string(out)), nil
		}
	}
}

func buildObject(binary bool) binder {
	return func(types []row.Type, _ row.Type) evalFunc {
		return func(ctx *Ctx, args []row.Value) (row.Value, error) {
			if len(args)%2 != 0 {
				return row.Null, errs.SQL(codes.InvalidParameterValue, "argument list must have even number of elements").
					WithHint("The arguments of %s must consist of alternating keys and values.", map[bool]string{true: "jsonb_build_object()", false: "json_build_object()"}[binary])
			}
			out := []byte{'{'}
			for i := 0; i < len(args); i += 2 {
				if i > 0 {
					out = append(out, ", "...)
				}
				var err error
				if out, err = appendPair(ctx, out, typeAt(types, i), args[i], typeAt(types, i+1), args[i+1], i+1); err != nil {
					return row.Null, err
				}
			}
			out = append(out, '}')
			if binary {
				return jsonb(string(out))
			}
			return row.NewText(string(out)), nil
		}
	}
}

// appendPair appends a member of an object, with the key k and the value v. n is the key's argument number, for an error message.
func appendPair(ctx *Ctx, out []byte, kt row.Type, k row.Value, vt row.Type, v row.Value, n int) ([]byte, error) {
	if k.IsNull() {
		return nil, errs.SQL(codes.InvalidParameterValue, "argument %d cannot be null", n).WithHint("Object keys should be text.")
	}
	if k.Kind() == row.KindList || k.Kind() == row.KindRecord || kt.OID == row.JSON || kt.OID == row.JSONB {
		return nil, errs.SQL(codes.InvalidParameterValue, "key value must be scalar, not array, composite, or json")
	}
	from := len(out)
	out, err := appendJSON(ctx, out, kt, k, compactStyle)
	if err != nil {
		return nil, err
	}
	if out[from] != '"' { // a number or a boolean
		out = append(slices.Insert(out, from, '"'), '"')
	}
	out = append(out, " : "...)
	return appendJSON(ctx, out, vt, v, compactStyle)
}

// jsonObject is json_object of text arrays.
func jsonObject(binary bool) func([]row.Value) (row.Value, error) {
	return func(args []row.Value) (row.Value, error) {
		keys, values := args[0].List(), []row.Value(nil)
		if len(args) > 1 {
			if err := oneDimensional(args[0]); err != nil {
				return row.Null, err
			}
			if err := oneDimensional(args[1]); err != nil {
				return row.Null, err
			}
			if values = args[1].List(); len(values) != len(keys) {
				return row.Null, errs.SQL(codes.ArraySubscript, "mismatched array dimensions")
			}
		} else {
			flat := Elements(args[0])
			if d := dimensions(args[0]); len(d) > 2 || len(d) == 2 && d[1] != 2 {
				return row.Null, errs.SQL(codes.ArraySubscript, "array must have two columns")
			}
			if len(flat)%2 != 0 {
				return row.Null, errs.SQL(codes.ArraySubscript, "array must have even number of elements")
			}
			keys = nil
			for i := 0; i < len(flat); i += 2 {
				keys, values = append(keys, flat[i]), append(values, flat[i+1])
			}
		}
		out := []byte{'{'}
		for i := range keys {
			if keys[i].IsNull() {
				return row.Null, errs.SQL(codes.NullValueNotAllowed, "null value not allowed for object key")
			}
			if i > 0 {
				out = append(out, ", "...)
			}
			out = append(row.AppendJSONString(out, keys[i].Str()), " : "...)
			if values[i].IsNull() {
				out = append(out, "null"...)
			} else {
				out = row.AppendJSONString(out, values[i].Str())
			}
		}
		out = append(out, '}')
		if binary {
			return jsonb(string(out))
		}
		return row.NewText(string(out)), nil
	}
}

// elementsOf lists an array's elements as rows.
func elementsOf(name string, text bool) func(*Ctx, []row.Value) ([]row.Row, error) {
	return func(_ *Ctx, args []row.Value) ([]row.Row, error) {
		switch kind := jsonbKind(args[0].Str()); kind {
		case "array":
		case "object":
			return nil, errs.SQL(codes.InvalidParameterValue, "cannot %s from an object", name)
		default:
			return nil, errs.SQL(codes.InvalidParameterValue, "cannot %s from a scalar", name)
		}
		var out []row.Row
		for _, m := range jsonMembers(args[0].Str()) {
			out = append(out, row.Row{jsonPart(m.value, true, text)})
		}
		return out, nil
	}
}

func eachOf(text bool) func(*Ctx, []row.Value) ([]row.Row, error) {
	return func(_ *Ctx, args []row.Value) ([]row.Row, error) {
		if kind := jsonbKind(args[0].Str()); kind != "object" {
			return nil, errs.SQL(codes.InvalidParameterValue, "cannot deconstruct a scalar or an array")
		}
		var out []row.Row
		for _, m := range jsonMembers(args[0].Str()) {
			out = append(out, row.Row{row.NewText(m.key), jsonPart(m.value, true, text)})
		}
		return out, nil
	}
}

func objectKeys(name string) func(*Ctx, []row.Value) ([]row.Row, error) {
	return func(_ *Ctx, args []row.Value) ([]row.Row, error) {
		switch kind := jsonbKind(args[0].Str()); kind {
		case "object":
		case "array":
			return nil, errs.SQL(codes.InvalidParameterValue, "cannot call %s on an array", name)
		default:
			return nil, errs.SQL(codes.InvalidParameterValue, "cannot call %s on a scalar", name)
		}
		var out []row.Row
		for _, m := range jsonMembers(args[0].Str()) {
			out = append(out, row.Row{row.NewText(m.key)})
		}
		return out, nil
	}
}

func jsonArrayLength(a row.Value) (row.Value, error) {
	switch jsonbKind(a.Str()) {
	case "array":
		return row.NewInt(int64(len(jsonMembers(a.Str())))), nil
	case "object":
		return row.Null, errs.SQL(codes.InvalidParameterValue, "cannot get array length of a non-array")
	}
	return row.Null, errs.SQL(codes.InvalidParameterValue, "cannot get array length of a scalar")
}

func jsonbPretty(a row.Value) (row.Value, error) {
	var out strings.Builder
	prettyJSON(&out, a.Str(), 0)
	return row.NewText(out.String()), nil
}

func prettyJSON(out *strings.Builder, s string, depth int) {
	kind := jsonbKind(s)
	if kind != "object" && kind != "array" || depth > maxJSONDepth {
		out.WriteString(s)
		return
	}
	list := jsonMembers(s)
	open, shut := "[", "]"
	if kind == "object" {
		open, shut = "{", "}"
	}
	out.WriteString(open)
	for i, m := range list {
		if i > 0 {
			out.WriteByte(',')
		}
		out.WriteString("\n" + strings.Repeat("    ", depth+1))
		if kind == "object" {
			out.WriteString(jsonQuote(m.key) + ": ")
		}
		prettyJSON(out, m.value, depth+1)
	}
	out.WriteString("\n" + strings.Repeat("    ", depth) + shut)
}

func hasKey(a, b row.Value) (row.Value, error) {
	return row.NewBool(jsonbHasKey(a.Str(), b.Str())), nil
}

func containsJSON(a, b row.Value) (row.Value, error) {
	return row.NewBool(jsonbContains(a.Str(), b.Str())), nil
}

// jsons holds the JSON functions and operators (PostgreSQL 9.16), jsonpath excepted.
var jsons = withEscapesChecked(jsonDefs())

func jsonDefs() []def {
	var defs []def
	for _, t := range []string{"json", "jsonb"} {
		b := t == "jsonb"
		defs = append(defs, []def{
			{"->(" + t + ",text) " + t, 0, jsonGetField(false)},
			{"->(" + t + ",int4) " + t, 0, jsonGetElement(false, b)},
			{"->>(" + t + ",text) text", 0, jsonGetField(true)},
			{"->>(" + t + ",int4) text", 0, jsonGetElement(true, b)},
			{"#>(" + t + ",_text) " + t, 0, jsonGetPath(false)},
			{"#>>(" + t + ",_text) text", 0, jsonGetPath(true)},
			{t + "_object_field(" + t + ",text) " + t, 0, jsonGetField(false)},
			{t + "_object_field_text(" + t + ",text) text", 0, jsonGetField(true)},
			{t + "_array_element(" + t + ",int4) " + t, 0, jsonGetElement(false, b)},
			{t + "_array_element_text(" + t + ",int4) text", 0, jsonGetElement(true, b)},
			{t + "_extract_path(" + t + ",variadic text) " + t, 0, jsonExtractPath(false)},
			{t + "_extract_path_text(" + t + ",variadic text) text", 0, jsonExtractPath(true)},
			{"to_" + t + "(anyelement) " + t, stable, toJSON(b)},
			{t + "_build_array() " + t, stable | nullable, buildArray(b)},
			{t + "_build_array(variadic any) " + t, stable | nullable, buildArray(b)},
			{t + "_build_object() " + t, stable | nullable, buildObject(b)},
			{t + "_build_object(variadic any) " + t, stable | nullable, buildObject(b)},
			{t + "_object(_text) " + t, 0, jsonObject(b)},
			{t + "_object(_text,_text) " + t, 0, jsonObject(b)},
			{t + "_array_length(" + t + ") int4", 0, jsonArrayLength},
			{t + "_typeof(" + t + ") text", 0, texts(jsonbKind)},
			{t + "_array_elements(" + t + ") " + t, 0, setFunc{columns: "value " + t, set: elementsOf("extract elements", false)}},
			{t + "_array_elements_text(" + t + ") text", 0, setFunc{columns: "value text", set: elementsOf("extract elements", true)}},
			{t + "_each(" + t + ") record", 0, setFunc{columns: "key text, value " + t, set: eachOf(false)}},
			{t + "_each_text(" + t + ") record", 0, setFunc{columns: "key text, value text", set: eachOf(true)}},
			{t + "_object_keys(" + t + ") text", 0, setFunc{set: objectKeys(t + "_object_keys")}},
			{t + "_strip_nulls(" + t + ") " + t, 0, texts(stripNullsAs(b))},
		}...)
	}
	return append(defs, []def{
		{"row_to_json(record) json", stable, toJSON(false)},
		{"row_to_json(record,bool) json", stable, toJSON(false)},
		{"array_to_json(anyarray) json", stable, toJSON(false)},
		{"array_to_json(anyarray,bool) json", stable, toJSON(false)},
		{"@>(jsonb,jsonb) bool", 0, containsJSON},
		{"<@(jsonb,jsonb) bool", 0, flipped(containsJSON)},
		{"?(jsonb,text) bool", 0, hasKey},
		{"?|(jsonb,_text) bool", 0, jsonbHasKeys(false)},
		{"?&(jsonb,_text) bool", 0, jsonbHasKeys(true)},
		{"||(jsonb,jsonb) jsonb", 0, jsonbConcat},
		{"-(jsonb,text) jsonb", 0, jsonbDeleteKey},
		{"-(jsonb,_text) jsonb", 0, jsonbDeleteKeys},
		{"-(jsonb,int4) jsonb", 0, jsonbDeleteIndex},
		{"#-(jsonb,_text) jsonb", 0, jsonbDeletePath},
		{"jsonb_set(jsonb,_text,jsonb) jsonb", defaulted, jsonbSet},
		{"jsonb_set(jsonb,_text,jsonb,bool) jsonb", 0, jsonbSet},
		{"jsonb_insert(jsonb,_text,jsonb) jsonb", defaulted, jsonbInsert},
		{"jsonb_insert(jsonb,_text,jsonb,bool) jsonb", 0, jsonbInsert},
		{"jsonb_pretty(jsonb) text", 0, jsonbPretty},
	}...)
}

// stripNullsAs writes json compactly and jsonb in its normal form.
func stripNullsAs(binary bool) func(string) string {
	return func(s string) string {
		out := stripNulls(s)
		if binary {
			return out
		}
		return compactJSON(out)
	}
}

// compactJSON drops the blanks between tokens.
func compactJSON(s string) string {
	kind := jsonbKind(s)
	if kind == "string" {
		return jsonQuote(jsonUnquote(s))
	}
	if kind != "object" && kind != "array" {
		return s
	}
	var out strings.Builder
	for i, m := range jsonMembers(s) {
		if i > 0 {
			out.WriteByte(',')
		}
		if kind == "object" {
			out.WriteString(jsonQuote(m.key) + ":")
		}
		out.WriteString(compactJSON(m.value))
	}
	if kind == "object" {
		return "{" + out.String() + "}"
	}
	return "[" + out.String() + "]"
}
