package bind

import (
	"slices"
	"strings"

	pg "github.com/pganalyze/pg_query_go/v6"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miracledb/miracledb/sql/bind/outputname"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// PrintedQuery returns a query that creates the view again. It differs from the stored one where a column list or a rename has given the
// view's columns other names than the query has.
func PrintedQuery(view *catalog.Relation, in *catalog.Snapshot) string {
	view = withExactCalls(view, in)
	var names []string
	for _, c := range view.Shown() {
		names = append(names, c.Name)
	}
	sts, err := parse.Parse(view.Query)
	if err != nil || len(sts) != 1 || slices.EqualFunc(firstTargets(sts[0].Tree.GetSelectStmt()), names, hasName) {
		return view.Query
	}
	text := Text{SQL: &view.Query, Of: view}
	b, err := text.Bind(in)
	if err != nil || slices.EqualFunc(b.query.Columns(), names, func(c plan.Column, name string) bool { return c.Name == name }) {
		return view.Query
	}
	if sql := b.withOutputNames(names); sql != "" && b.MeansThe(text.with(sql, view), in) == nil {
		return sql
	}
	// The names cannot be changed in place, so an outer query renames the columns.
	for i := range names {
		names[i] = parse.QuoteName(names[i])
	}
	list := strings.Join(names, ", ")
	return "SELECT " + list + " FROM (" + view.Query + "\n) " + parse.QuoteName(view.Name) + "(" + list + ")"
}

// firstTargets is the select list that names the columns of a query.
func firstTargets(sel *pg.SelectStmt) []*pg.Node {
	for sel.GetLarg() != nil {
		sel = sel.Larg
	}
	return sel.GetTargetList()
}

func hasName(target *pg.Node, name string) bool {
	t := target.GetResTarget()
	return t.Name == name || t.Name == "" && outputname.Of(t.Val) == name
}

// withOutputNames changes the tree of a query to have other output names, and returns its text; "" if it cannot.
func (b *Bound) withOutputNames(names []string) string {
	sel := b.a.st.Tree.GetSelectStmt()
	targets := firstTargets(sel)
	isSortedSetOperation := sel.GetLarg() != nil && len(sel.SortClause) > 0
	if len(targets) != len(names) || parse.HasRecognize(b.a.st.Tree) || isSortedSetOperation {
		return ""
	}
	for i, n := range targets {
		if !hasName(n, names[i]) {
			n.GetResTarget().Name = names[i]
		}
	}
	b.walk(func(m protoreflect.Message) {
		if n, ok := m.Interface().(*pg.Node); ok && n.GetColumnRef() != nil {
			if position, ok := b.a.trace.outputs[n.GetColumnRef().Location]; ok {
				n.Node = pg.MakeAConstIntNode(int64(position), -1).Node
			}
		}
	})
	sql, err := pg.Deparse(&pg.ParseResult{Version: parse.TreeVersion, Stmts: []*pg.RawStmt{{Stmt: b.a.st.Tree}}})
	if err != nil {
		return ""
	}
	return sql
}
