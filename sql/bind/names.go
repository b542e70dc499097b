package bind

import (
	"slices"

	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/views/catalog"
)

// lookup finds a relation along the search path, nil for none.
func (a *analyzer) lookup(schema, name string) *catalog.Relation {
	for _, s := range a.schemas(schema) {
		if r, ok := a.o.Catalog.Lookup(s, name); ok {
			return r
		}
	}
	return nil
}

// schemas are those where a name is looked for: pg_catalog stands first unless the path names it.
func (a *analyzer) schemas(schema string) []string {
	if schema != "" {
		return []string{schema}
	}
	path := a.usable(a.o.SearchPath)
	if !slices.Contains(path, "pg_catalog") {
		path = append([]string{"pg_catalog"}, path...)
	}
	if _, has := a.o.Catalog.Namespace(catalog.TemporarySchema); has && !slices.Contains(path, catalog.TemporarySchema) {
		path = append([]string{catalog.TemporarySchema}, path...)
	}
	return path
}

// usable is a search path without the schemas that the role may not look into.
func (a *analyzer) usable(path []string) []string {
	if a.o.As == nil || a.o.As.Super {
		return path
	}
	isDenied := func(schema string) bool { return a.schemaAllows(schema, catalog.Usage) != nil }
	if !slices.ContainsFunc(path, isDenied) {
		return path
	}
	return slices.DeleteFunc(slices.Clone(path), isDenied)
}

// describe names a relation: "view v", with its schema where the search path does not lead to it.
func (a *analyzer) describe(r *catalog.Relation) string {
	name := parse.QuoteName(r.Name)
	if a.lookup("", r.Name) != r {
		name = parse.QuoteName(r.Schema) + "." + name
	}
	return r.Kind.Word() + " " + name
}
