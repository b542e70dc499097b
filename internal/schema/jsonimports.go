package schema

import (
	"fmt"
	"maps"
	"net/url"
	"strings"

	"github.com/miracledb/miracledb/internal/errs"
)

// jsonImports resolves the $ref of a JSON schema among the schemas that were registered as its references. It never loads a URL.
type jsonImports struct {
	// byName has each import under its name, and under the URL to which that name resolves in the importing schema.
	byName map[string]*jsonImport
	// released selects the rule of earlier releases, by which an import is found only by its name.
	released bool
}

type jsonImport struct {
	name, base string
	value      any
}

func (m *jsonImports) add(imports []Import, base string) error {
	for _, im := range imports {
		if im.Schema.Type != JSON {
			return errs.New(errs.Invalid, "reference %q is not a JSON schema", im.Name)
		}
		address := resolveURL(base, im.Name)
		one := m.byName[im.Name]
		if one == nil {
			one = &jsonImport{im.Name, baseOf(im.Schema.json, address), im.Schema.json}
			m.byName[im.Name] = one
			if err := m.add(im.Schema.Imports, one.base); err != nil {
				return err
			}
		}
		if m.byName[address] == nil {
			m.byName[address] = one
		}
	}
	return nil
}

// baseOf is the URL against which the references of a schema at an address are resolved.
func baseOf(schema any, address string) string {
	m, _ := schema.(map[string]any)
	for _, keyword := range []string{"$id", "id"} {
		if id, ok := m[keyword].(string); ok {
			return resolveURL(address, id)
		}
	}
	return address
}

// resolveURL returns a reference as an absolute URL without a fragment.
func resolveURL(base, ref string) string {
	ref, _, _ = strings.Cut(ref, "#")
	from, err := url.Parse(base)
	if err == nil {
		from, err = from.Parse(ref)
	}
	if err != nil {
		return ref
	}
	return from.String()
}

func (m *jsonImports) find(address string) *jsonImport {
	for _, name := range []string{address, strings.TrimPrefix(address, jsonURL)} {
		if one := m.byName[name]; one != nil && (!m.released || one.name == name) {
			return one
		}
	}
	if m.released {
		return nil
	}
	// A subschema with an $id of its own resolves the name against another base, so each suffix of the URL is tried as a name.
	for rest, more := address, true; more; {
		_, rest, more = strings.Cut(rest, "/")
		if m.byName[rest] != nil {
			return m.byName[rest]
		}
	}
	return nil
}

// Load implements jsonschema.URLLoader.
func (m *jsonImports) Load(address string) (any, error) {
	if one := m.find(address); one != nil {
		return one.value, nil
	}
	return nil, fmt.Errorf("%q is not a reference of the schema", address)
}

// importsKeyword is where a bundle has the schemas that it refers to, by their names.
const importsKeyword = "$imports"

// bundle returns a copy of a schema that contains its imports and refers to them locally, so that a comparison follows those references too.
func (m *jsonImports) bundle(schema any, base string) any {
	if _, ok := schema.(map[string]any); !ok || len(m.byName) == 0 {
		return schema
	}
	root, imported := m.localized(schema, base, "#").(map[string]any), map[string]any{}
	for one := range maps.Values(m.byName) {
		if imported[one.name] == nil {
			imported[one.name] = m.localized(one.value, one.base, one.pointer())
		}
	}
	root[importsKeyword] = imported
	return root
}

func (i *jsonImport) pointer() string {
	return "#/" + importsKeyword + "/" + strings.NewReplacer("~", "~0", "/", "~1").Replace(i.name)
}

// localized copies v, a part of a schema, and rewrites each $ref to point into the bundle. base is that schema's URL, and at is the JSON
// pointer to its root in the bundle.
func (m *jsonImports) localized(v any, base, at string) any {
	switch x := v.(type) {
	case []any:
		out := make([]any, len(x))
		for i, e := range x {
			out[i] = m.localized(e, base, at)
		}
		return out
	case map[string]any:
		out := make(map[string]any, len(x))
		for k, e := range x {
			out[k] = m.localized(e, base, at)
		}
		if ref, ok := x["$ref"].(string); ok {
			if address, fragment, _ := strings.Cut(ref, "#"); address == "" {
				out["$ref"] = at + fragment
			} else if one := m.find(resolveURL(base, address)); one != nil {
				out["$ref"] = one.pointer() + fragment
			}
		}
		return out
	}
	return v
}
