package bind

import (
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// rowColumns are the columns that a whole row consists of.
type rowColumns struct {
	names   []string
	columns []expr.Expr
}

func (a *analyzer) columnsOf(it *item, depth int, loc int32) (whole rowColumns) {
	for i := range it.columns {
		if c := &it.columns[i]; !c.unlisted {
			whole.names, whole.columns = append(whole.names, c.Name), append(whole.columns, a.reference(c, depth, loc))
		}
	}
	return whole
}

// wholeRow is a row of an item as one value.
func (a *analyzer) wholeRow(it *item, depth int, loc int32) expr.Expr {
	whole := a.columnsOf(it, depth, loc)
	if it.scalar {
		return whole.columns[0]
	}
	a.trace.wholeRow(loc, whole.names)
	var fields []row.Field
	for i, c := range it.columns {
		if c.unlisted {
			continue
		}
		if it.relation != nil && len(it.columns) == len(it.relation.Columns) { // an alias does not rename the fields of a relation's row
			c.Name = it.relation.Columns[i].Name
		}
		fields = append(fields, a.fieldFor(c.Name, whole.columns[len(fields)]))
	}
	r := &expr.Record{Fields: whole.columns, Typ: row.RecordOf(fields)}
	if it.relation != nil {
		r.Typ = row.RelationRecordOf(fields)
	}
	e := a.ifPresent(it, depth, loc, r)
	if guard, ok := e.(*expr.Case); ok {
		guard.IsOuterRow = true
	}
	a.wholeRows[e] = whole
	return e
}

// ifPresent is e, or NULL where an outer join has no row of the item.
func (a *analyzer) ifPresent(it *item, depth int, loc int32, e expr.Expr) expr.Expr {
	if it.witness == nil {
		return e
	}
	witness := *it.witness
	witness.Depth = depth
	return expr.OnlyIf(expr.IsNotNull(a.locate(&witness, loc)), e)
}

// starred finds the item of t.*.
func (a *analyzer) starred(s *scope, ref *pg.ColumnRef) (*item, int, error) {
	names := parse.Names(ref.Fields[:len(ref.Fields)-1])
	if len(names) > 3 {
		return nil, 0, errs.SQL(codes.Syntax, "improper qualified name (too many dotted names): %s.*", strings.Join(names, ".")).At(a.pos(ref.Location))
	}
	name, schema := names[len(names)-1], ""
	if len(names) > 1 {
		schema = names[len(names)-2]
	}
	it, depth, err := a.lookupItem(s, schema, name, ref.Location)
	if err == nil && it == nil {
		err = a.missingItem(s, schema, name, ref.Location)
	}
	return it, depth, err
}

// witness gives an item on the nullable side of an outer join a column that is NULL only where the join has no row of it. A table has its
// key. Other items get one more column, but only if the query may use their whole row, because that changes the plan.
func (a *analyzer) witness(src *source, l *queryLevel) {
	it := src.items[len(src.items)-1]
	switch r := it.relation; {
	case r != nil && r.Kind == catalog.Table && r.Keyed():
		it.witness, _ = it.columns[r.Key[0]].expr.(*expr.Column)
	case it.alias != "" && !it.scalar && l.usesWholeRow(it):
		present := &expr.Const{Value: row.NewBool(true), Typ: row.T(row.Bool)}
		p := &plan.Project{Output: plan.WithColumn(src.node, "present", present.Typ), Input: src.node, Exprs: append(plan.Identity(src.node), present)}
		src.node, it.witness = p, &expr.Column{Index: len(p.Exprs) - 1, Typ: present.Typ, Name: it.alias + ".*"}
	}
}

// usesWholeRow reports whether the level's text has the item's name where it may mean the whole row.
func (l *queryLevel) usesWholeRow(it *item) bool {
	if l.references == nil {
		listed := map[*pg.ColumnRef]bool{} // A t.* in a SELECT list expands into columns, and is not a whole row.
		l.references = []*pg.ColumnRef{}
		parse.Walk(l.text.ProtoReflect(), func(m protoreflect.Message) {
			switch n := m.Interface().(type) {
			case *pg.ResTarget:
				listed[n.Val.GetColumnRef()] = n.Indirection == nil && endsInStar(n.Val) && n.Name == ""
			case *pg.ColumnRef:
				if !listed[n] {
					l.references = append(l.references, n)
				}
			}
		})
	}
	column, _ := it.find(it.alias)
	aliasMeansColumn := column != nil && !column.yields
	return slices.ContainsFunc(l.references, func(ref *pg.ColumnRef) bool {
		last := len(ref.Fields) - 1
		if ref.Fields[last].GetAStar() != nil {
			return last > 0 && ref.Fields[last-1].GetString_().GetSval() == it.alias
		}
		return last == 0 && !aliasMeansColumn && ref.Fields[0].GetString_().GetSval() == it.alias
	})
}
