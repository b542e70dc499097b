package pgcatalog

import (
	"maps"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
)

// Describe evaluates a function that reads the catalog, such as pg_get_viewdef. ok is false if the object that it asks about does not
// exist, or if this package has no function of that name.
func Describe(s Session, function string, args []row.Value) (v row.Value, ok bool, err error) {
	f, known := functions[function]
	if !known {
		return row.Null, false, nil
	}
	v, err = f(&describer{session: s, snapshot: s.Snapshot()}, args)
	return v, err == nil && !v.IsNull(), err
}

// describer answers one call; NULL means that there is no such object.
type describer struct {
	session  Session
	snapshot *catalog.Snapshot
}

type function = func(d *describer, args []row.Value) (row.Value, error)

// functions by PostgreSQL's name. Those that end in "in" and "out" read and write the reg* types.
var functions = func() map[string]function {
	all := map[string]function{}
	for _, m := range []map[string]function{definitionFunctions, nameFunctions, visibleFunctions, sizeFunctions, procFunctions, grantFunctions, publicationFunctions} {
		maps.Copy(all, m)
	}
	for name, own := range routineFunctions {
		all[name] = orElse(own, all[name])
	}
	return all
}()

// relation finds a relation that is not an index; nil: there is none.
func (d *describer) relation(v row.Value) *catalog.Relation {
	r, _ := d.snapshot.ByOID(id(v))
	return r
}

// index finds an index by its OID.
func (d *describer) index(oid delta.RelationID) (index, bool) {
	x, ok := objectsOf(d.snapshot).indexes[oid]
	return x, ok
}

// visible reports whether a relation is found by its bare name: its schema is in the search path, and no relation of
// that name stands in an earlier one.
func (d *describer) visible(schema, name string) bool {
	for _, s := range d.path() {
		if s == schema {
			return true
		}
		if _, ok := d.named(s, name); ok {
			return false
		}
	}
	return false
}

// path is the search path with pg_temp and pg_catalog, which are searched first unless they are named.
func (d *describer) path() []string {
	path := slices.DeleteFunc(slices.Clone(d.session.SearchPath()), func(s string) bool { return !d.mayUse(s) })
	for _, s := range []string{"pg_catalog", catalog.TemporarySchema} {
		if _, has := d.snapshot.Namespace(s); has && !slices.Contains(path, s) {
			path = append([]string{s}, path...)
		}
	}
	return path
}

// mayUse reports whether the role may look into a schema.
func (d *describer) mayUse(schema string) bool {
	who := d.session.Subject()
	if who.Super || schema == catalog.TemporarySchema {
		return true
	}
	ns, ok := d.snapshot.Namespace(schema)
	return !ok || who.May(&ns.Access, catalog.ClassSchema, catalog.Usage)
}

// named finds a relation or an index.
func (d *describer) named(schema, name string) (delta.RelationID, bool) {
	if r, ok := d.snapshot.Lookup(schema, name); ok {
		return r.OID(), true
	}
	oid, ok := objectsOf(d.snapshot).indexNamed[[2]string{schema, name}]
	return oid, ok
}

// name is a relation's name as it can be typed: qualified when its bare name finds nothing or another.
func (d *describer) name(schema, name string) string {
	if d.visible(schema, name) {
		return quote(name)
	}
	return quote(schema) + "." + quote(name)
}
