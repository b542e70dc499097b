package pgcatalog

import (
	"cmp"
	"strings"
	"sync"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/views/catalog"
)

// describeObject is pg_describe_object for the objects that pg_depend names.
func describeObject(d *describer, args []row.Value) (row.Value, error) {
	return some(d.object(args[0].Int(), id(args[1]), int(args[2].Int()))), nil
}

func (d *describer) object(class int64, oid delta.RelationID, column int) string {
	switch class {
	case classOID:
		return d.classObject(oid, column)
	case typeOID:
		name := d.anyTypeName(row.OID(oid))
		return onlyIf(name != "???" && oid != 0, "type "+name)
	case procOID:
		if r := d.snapshot.Routine(oid); r != nil {
			return "function " + d.signature(r)
		}
		name, _ := procFunctions["regprocedureout"](d, []row.Value{num(oid)})
		return onlyIf(!name.IsNull(), "function "+name.Str())
	case namespaceOID:
		name, _ := nameFunctions["regnamespaceout"](d, []row.Value{num(oid)})
		return onlyIf(!name.IsNull(), "schema "+name.Str())
	case extensionClassOID:
		if i := int(oid) - extensionOID - 1; i >= 0 && i < len(extensions) {
			return "extension " + extensions[i].name
		}
		return onlyIf(oid == extensionOID, "extension "+catalog.OwnExtension)
	}
	for _, r := range objectsOf(d.snapshot).users {
		if n := int(uint32(oid) - defaultOID(r, 0)); class == attrdefOID && n >= 1 && n <= len(visibleColumns(r)) {
			return "default value for " + d.classObject(r.OID(), n)
		}
		if part := partNamed(r, class, oid); part != "" {
			return part + " on " + d.classObject(r.OID(), 0)
		}
	}
	return ""
}

func (d *describer) classObject(oid delta.RelationID, column int) string {
	if x, ok := d.index(oid); ok {
		return "index " + d.name(x.rel.Schema, x.name)
	}
	r, ok := d.snapshot.ByOID(oid)
	if !ok {
		name, ok := d.typeName(row.CompositeOID(uint32(oid)))
		return onlyIf(ok, "composite type "+name)
	}
	name := bind.KindWord(r) + " " + d.name(r.Schema, r.Name)
	if columns := visibleColumns(r); column >= 1 && column <= len(columns) {
		return "column " + columns[column-1].Name + " of " + name
	}
	return onlyIf(column == 0, name)
}

// partNamed names a rule, trigger, policy or constraint of a relation, or returns "".
func partNamed(r *catalog.Relation, class int64, oid delta.RelationID) string {
	parts := map[delta.RelationID]string{}
	switch class {
	case rewriteOID:
		parts[ruleOID(r)] = "rule _RETURN"
	case triggerOID:
		for _, t := range r.Triggers {
			parts[t.ID] = "trigger " + t.Name
		}
	case policyClassOID:
		for _, p := range r.Policies {
			parts[p.ID] = "policy " + p.Name
		}
	case constraintOID:
		for _, x := range indexesOf(r) {
			parts[x.constraintID()] = "constraint " + x.name
		}
		for _, x := range r.Checks {
			parts[x.ID] = "constraint " + x.Name
		}
		for _, x := range r.ForeignKeys {
			parts[x.ID] = "constraint " + x.Name
		}
	}
	return parts[oid]
}

func operatorSignature(name string, left, right row.OID) string {
	return name + "(" + cmp.Or(onlyIf(left != 0, expr.TypeName(left)), "NONE") + "," + expr.TypeName(right) + ")"
}

// operatorSignatures has the text of each regoperator.
var operatorSignatures = sync.OnceValue(func() map[int64]string {
	out, at := map[int64]string{}, relationNamed("pg_catalog.pg_operator").column
	for _, r := range static()["pg_operator"] {
		out[r[0].Int()] = operatorSignature(r[1].Str(), row.OID(r[at["oprleft"]].Int()), row.OID(r[at["oprright"]].Int()))
	}
	return out
})

func operatorIn(_ *describer, args []row.Value) (row.Value, error) {
	name, types, _ := strings.Cut(strings.TrimSuffix(strings.TrimPrefix(args[0].Str(), "pg_catalog."), ")"), "(")
	first, second, _ := strings.Cut(strings.ToLower(types), ",")
	left, known := builtinType(strings.TrimSpace(first))
	right, _ := builtinType(strings.TrimSpace(second))
	wanted := operatorSignature(strings.TrimSpace(name), left, right)
	for oid, signature := range operatorSignatures() {
		if signature == wanted && (known || strings.TrimSpace(first) == "none") {
			return num(oid), nil
		}
	}
	return row.Null, errs.SQL(codes.UndefinedFunction, "operator does not exist: %s", args[0].Str())
}
