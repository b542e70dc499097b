package schema

import (
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// Confluent's registry compares Avro schemas as Java has parsed them. The order of attributes, the spelling of names and namespaces, and whether a
// type is imported or written out make no difference. Docs, defaults, aliases and properties do.

// avroTypes writes a schema in one spelling: full names, and each named type defined where it is first used.
type avroTypes struct {
	imported map[string]importedType
	defined  map[string]bool
}

type importedType struct {
	definition map[string]any
	namespace  string // the enclosing one
}

// avroIdentity returns a text that is equal for the schemas that Confluent's registry treats as the same.
func avroIdentity(s *Schema) (string, error) {
	t := &avroTypes{imported: map[string]importedType{}, defined: map[string]bool{}}
	t.load(s.Imports, map[*Schema]bool{})
	return sorted(t.canonical(s.json, ""))
}

func (t *avroTypes) load(imports []Import, done map[*Schema]bool) {
	for _, im := range imports {
		if !done[im.Schema] {
			done[im.Schema] = true
			t.load(im.Schema.Imports, done)
			t.collect(im.Schema.json, "")
		}
	}
}

// collect notes the named types that v defines.
func (t *avroTypes) collect(v any, namespace string) {
	switch x := v.(type) {
	case []any:
		for _, e := range x {
			t.collect(e, namespace)
		}
	case map[string]any:
		if name, inner, ok := definedName(x, namespace); ok {
			t.imported[name], namespace = importedType{x, namespace}, inner
		}
		for _, k := range []string{"type", "items", "values", "fields"} {
			t.collect(x[k], namespace)
		}
	}
}

// definedName returns the full name and the namespace of the type that m defines.
func definedName(m map[string]any, namespace string) (full, inner string, ok bool) {
	if kind, _ := m["type"].(string); kind != "record" && kind != "error" && kind != "enum" && kind != "fixed" {
		return "", "", false
	}
	if own, has := m["namespace"].(string); has {
		namespace = own
	}
	name, _ := m["name"].(string)
	full = fullName(name, namespace)
	return full, full[:max(0, strings.LastIndexByte(full, '.'))], true
}

func fullName(name, namespace string) string {
	if namespace == "" || strings.Contains(name, ".") {
		return name
	}
	return namespace + "." + name
}

// canonical returns the JSON of a type in that one spelling. namespace is the enclosing namespace.
func (t *avroTypes) canonical(v any, namespace string) any {
	switch x := v.(type) {
	case string:
		for _, name := range []string{fullName(x, namespace), x} {
			if t.defined[name] {
				return name
			}
			if im, ok := t.imported[name]; ok {
				return t.canonical(im.definition, im.namespace)
			}
		}
	case []any:
		out := make([]any, len(x))
		for i, branch := range x {
			out[i] = t.canonical(branch, namespace)
		}
		return out
	case map[string]any:
		return t.object(x, namespace)
	}
	return v
}

func (t *avroTypes) object(m map[string]any, namespace string) any {
	if len(m) == 1 {
		return t.canonical(m["type"], namespace)
	}
	out := attributes(m)
	name, inner, named := definedName(m, namespace)
	switch {
	case named && t.defined[name]:
		return name
	case named:
		t.defined[name] = true
		out["name"], namespace = name, inner
		delete(out, "namespace")
		sortAliases(out, namespace)
	case m["type"] == "array":
		out["items"] = t.canonical(m["items"], namespace)
	case m["type"] == "map":
		out["values"] = t.canonical(m["values"], namespace)
	default:
		out["type"] = t.canonical(m["type"], namespace)
	}
	if fields, ok := m["fields"].([]any); ok && named {
		list := make([]any, len(fields))
		for i, f := range fields {
			field, _ := f.(map[string]any)
			one := attributes(field)
			one["type"] = t.canonical(field["type"], namespace)
			list[i] = one
			sortAliases(one, "")
			if one["order"] == "ascending" {
				delete(one, "order")
			}
		}
		out["fields"] = list
	}
	return out
}

func sortAliases(m map[string]any, namespace string) {
	var names []string
	for _, alias := range texts(list(m, "aliases")) {
		names = append(names, fullName(alias, namespace))
	}
	delete(m, "aliases")
	if len(names) > 0 {
		m["aliases"] = slices.Compact(slices.Sorted(slices.Values(names)))
	}
}

// attributes copies the attributes of a type or field. It omits a "doc" that is null, and gives 1.50 and 15e-1 the same spelling.
func attributes(m map[string]any) map[string]any {
	out := make(map[string]any, len(m))
	maps.Copy(out, m)
	if out["doc"] == nil {
		delete(out, "doc")
	}
	for k, v := range m {
		if n, ok := v.(json.Number); ok && strings.ContainsAny(string(n), ".eE") {
			if f, err := n.Float64(); err == nil {
				out[k] = json.Number(strconv.FormatFloat(f, 'g', -1, 64))
			}
		}
	}
	return out
}
