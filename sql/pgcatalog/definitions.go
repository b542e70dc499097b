package pgcatalog

import (
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/views/catalog"
)

// definitionFunctions give objects' definitions as SQL.
var definitionFunctions = map[string]function{
	"pg_get_viewdef":         viewDefinition,
	"pg_get_indexdef":        indexDefinition,
	"pg_get_constraintdef":   constraintDefinition,
	"pg_get_serial_sequence": serialSequence,
	"pg_get_expr": func(_ *describer, args []row.Value) (row.Value, error) {
		if args[0].IsNull() {
			return row.Null, nil
		}
		return text(printedOf(args[0].Str()).form(pretty(args, 2))), nil
	},
	"pg_index_column_has_property": func(d *describer, args []row.Value) (row.Value, error) {
		x, ok := d.index(id(args[0]))
		if !ok || args[1].Int() < 1 || args[1].Int() > int64(len(x.columns)) {
			return row.Null, nil
		}
		option := int16(0)
		if n := int(args[1].Int()); n <= len(x.more.Order) {
			option = x.more.Order[n-1]
		}
		// In indoption, bit 0 means DESC and bit 1 NULLS FIRST.
		directions, nulls := [2]string{"asc", "desc"}, [2]string{"nulls_last", "nulls_first"}
		return property(args[2], directions[option&1], nulls[option>>1&1], "orderable", "returnable", "search_array", "search_nulls")(
			"asc", "desc", "nulls_first", "nulls_last", "distance_orderable"), nil
	},
	"pg_index_has_property": func(d *describer, args []row.Value) (row.Value, error) {
		if _, ok := d.index(id(args[0])); !ok {
			return row.Null, nil
		}
		return property(args[1], "index_scan", "backward_scan")("clusterable", "bitmap_scan"), nil
	},
	"pg_indexam_has_property": func(_ *describer, args []row.Value) (row.Value, error) {
		if args[0].Int() != btreeOID {
			return row.Null, nil
		}
		return property(args[1], "can_order", "can_unique", "can_multi_col")("can_exclude", "can_include"), nil
	},
}

// property(name, holds...)(not...) is true if name is among holds, false if it is among not, and otherwise NULL.
func property(name row.Value, holds ...string) func(not ...string) row.Value {
	return func(not ...string) row.Value {
		low := strings.ToLower(name.Str())
		for _, p := range holds {
			if p == low {
				return boolean(true)
			}
		}
		for _, p := range not {
			if p == low {
				return boolean(false)
			}
		}
		return row.Null
	}
}

// pretty reads the last argument of a ...def function.
func pretty(args []row.Value, i int) bool {
	return len(args) > i && args[i].Kind() == row.KindBool && args[i].Bool()
}

func viewDefinition(d *describer, args []row.Value) (row.Value, error) {
	oid := args[0]
	if oid.Kind() == row.KindText {
		var err error
		if oid, err = relationIn(d, args[:1]); err != nil {
			return row.Null, err
		}
		if oid.IsNull() {
			return row.Null, errs.SQL(codes.UndefinedTable, "relation \"%s\" does not exist", args[0].Str())
		}
	}
	r := d.relation(oid)
	if r == nil {
		return row.Null, nil
	}
	return some(d.definition(r)), nil
}

// definition is a view's query as its owner wrote it, in the form of pg_get_viewdef; "" for what is no view.
func (d *describer) definition(r *catalog.Relation) string {
	if r.Query == "" {
		return ""
	}
	query := bind.QualifyBuiltins(bind.PrintedQuery(r, d.snapshot), d.snapshot, d.path())
	return " " + strings.TrimRight(strings.TrimSpace(d.snapshot.WithRoutineNames(query, qualifiedRoutine)), "; \n\t") + ";"
}

func indexDefinition(d *describer, args []row.Value) (row.Value, error) {
	x, ok := d.index(id(args[0]))
	if !ok {
		return row.Null, nil
	}
	if len(args) > 1 && args[1].Int() != 0 {
		if n := args[1].Int(); n >= 1 && n <= int64(len(x.columns)) {
			return text(d.keyText(x, int(n-1), pretty(args, 2))), nil
		}
		return text(""), nil
	}
	table := quote(x.rel.Schema) + "." + quote(x.rel.Name)
	if pretty(args, 2) {
		table = d.name(x.rel.Schema, x.rel.Name)
	}
	return text(d.indexStatement(x, table, pretty(args, 2))), nil
}

// collateClause is "" for no collation, and for one that has been dropped: it never ordered the index.
func (d *describer) collateClause(collation string) string {
	if own, ok := d.snapshot.CollationOf(collation); ok {
		return " COLLATE " + d.name(own.Schema, own.Name)
	}
	if collation == "" || catalog.CollationID(collation) != 0 {
		return ""
	}
	return " COLLATE " + quote(collation)
}

// indexStatement is the statement that makes an index.
func (d *describer) indexStatement(x index, table string, pretty bool) string {
	unique := ""
	if x.unique {
		unique = "UNIQUE "
	}
	method := x.more.Method
	if method == "" {
		method = "btree"
	}
	keys := make([]string, len(x.columns))
	for i := range keys {
		keys[i] = d.keyText(x, i, pretty)
		if i < len(x.more.Collations) {
			keys[i] += d.collateClause(x.more.Collations[i])
		}
		if i < len(x.more.Classes) && x.more.Classes[i] != "" {
			keys[i] += " " + x.more.Classes[i]
		}
		// In Order, bit 0 means DESC and bit 1 NULLS FIRST. The default order of NULLs is not printed.
		if i < len(x.more.Order) {
			keys[i] += [...]string{"", " DESC NULLS LAST", " NULLS FIRST", " DESC"}[x.more.Order[i]&3]
		}
	}
	out := "CREATE " + unique + "INDEX " + quote(x.name) + " ON " + table + " USING " + method + " (" + strings.Join(keys, ", ") + ")"
	out += x.includeClause()
	if x.more.NullsEqual {
		out += " NULLS NOT DISTINCT"
	}
	if x.more.Where != 0 {
		out += " WHERE " + d.place(x.rel, x.more.Where).form(pretty)
	}
	return out
}

func quoted(names []string) string {
	out := make([]string, len(names))
	for i, n := range names {
		out[i] = quote(n)
	}
	return strings.Join(out, ", ")
}

func constraintDefinition(d *describer, args []row.Value) (row.Value, error) {
	oid := id(args[0])
	r, ok := objectsOf(d.snapshot).constraints[oid]
	if u, x := d.domainConstraint(oid); x != nil {
		return text("CHECK (" + d.domainExpression(x.Expr, u, row.Type{}).form(pretty(args, 1)) + ")"), nil
	}
	if !ok {
		return row.Null, nil
	}
	return some(d.constraintOf(r, oid, pretty(args, 1)) + notValid(r, oid)), nil
}

// notValid returns " NOT VALID" for a constraint against which the existing rows have not been checked, and otherwise "".
func notValid(r *catalog.Relation, oid delta.RelationID) string {
	if slices.ContainsFunc(r.Checks, func(c catalog.Check) bool { return c.ID == oid && c.NotValid }) ||
		slices.ContainsFunc(r.ForeignKeys, func(k catalog.ForeignKey) bool { return k.ID == oid && k.NotValid }) {
		return " NOT VALID"
	}
	return ""
}

func (d *describer) constraintOf(r *catalog.Relation, oid delta.RelationID, pretty bool) string {
	for _, x := range indexesOf(r) {
		switch {
		case x.constraintID() != oid || !x.constraint:
		case x.primary:
			return "PRIMARY KEY (" + quoted(columnNames(r, x.columns)) + ")" + x.includeClause()
		case x.more.NullsEqual:
			return "UNIQUE NULLS NOT DISTINCT (" + quoted(columnNames(r, x.columns)) + ")" + x.includeClause() + deferral(x.deferrable, x.deferred)
		default:
			return "UNIQUE (" + quoted(columnNames(r, x.columns)) + ")" + x.includeClause() + deferral(x.deferrable, x.deferred)
		}
	}
	for _, x := range r.Checks {
		if x.ID == oid {
			return "CHECK (" + d.expression(x.Expr, r, row.Type{}).form(pretty) + ")"
		}
	}
	for _, x := range r.ForeignKeys {
		if t, ok := d.snapshot.ByID(x.Table); ok && x.ID == oid {
			return "FOREIGN KEY (" + quoted(columnNames(r, x.Columns)) + ") REFERENCES " + d.name(t.Schema, t.Name) +
				"(" + quoted(columnNames(t, x.Referred)) + ")" + foreignActions(r, &x) + deferral(x.Deferrable, x.Deferred)
		}
	}
	return ""
}

// foreignActions are the clauses ON UPDATE and ON DELETE of a foreign key.
func foreignActions(r *catalog.Relation, fk *catalog.ForeignKey) (s string) {
	if fk.OnUpdate != catalog.NoAction {
		s += " ON UPDATE " + actionRule(fk.OnUpdate)
	}
	if fk.OnDelete != catalog.NoAction {
		s += " ON DELETE " + actionRule(fk.OnDelete)
	}
	if fk.Cleared != nil {
		s += " (" + quoted(columnNames(r, fk.Cleared)) + ")"
	}
	return s
}

// deferral says when a constraint is judged, if not at each statement's end.
func deferral(deferrable, deferred bool) string {
	switch {
	case deferred:
		return " DEFERRABLE INITIALLY DEFERRED"
	case deferrable:
		return " DEFERRABLE"
	}
	return ""
}

// includeClause is an index's INCLUDE with a space before it, or "".
func (x index) includeClause() string {
	if len(x.more.Include) == 0 {
		return ""
	}
	return " INCLUDE (" + quoted(columnNames(x.rel, x.more.Include)) + ")"
}
