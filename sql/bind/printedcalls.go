package bind

import (
	"cmp"
	"strings"

	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/views/catalog"
)

// A stored text calls a routine by its id, and a dump by its name. An overload that was created later may fit the arguments better, so
// the printed text spells the conversions of the arguments.

// noteConverted records in the trace that argument i of a call is implicitly converted to the type to, if the routine has overloads.
func (c *calling) noteConverted(o *overload, i int, to row.Type) {
	if c.a.trace == nil || i >= len(c.fc.Args) || len(o.in.Overloads(o.Schema, o.Name)) < 2 {
		return
	}
	if o.spread && o.Params[o.places[i]].Mode == catalog.Variadic {
		to = to.Element()
	}
	if c.args[i].Type().CatalogOID() != to.CatalogOID() {
		c.a.trace.converted[cmp.Or(c.fc.Args[i].GetNamedArgExpr().GetArg(), c.fc.Args[i])] = to
	}
}

// withConversions adds a cast to each argument that noteConverted has recorded, and returns the statement's new text. It returns "" if
// there is no such argument, or if the tree cannot be written as text.
func (a *analyzer) withConversions() string {
	if len(a.trace.converted) == 0 || parse.HasRecognize(a.st.Tree) {
		return ""
	}
	for n, t := range a.trace.converted {
		name := &pg.TypeName{Typemod: -1}
		if row.IsArray(t.OID) {
			t, name.ArrayBounds = t.Element(), []*pg.Node{pg.MakeIntNode(-1)}
		}
		if u := a.o.Catalog.UserTypeOf(t.CatalogOID()); u != nil {
			name.Names = []*pg.Node{pg.MakeStrNode(u.Schema), pg.MakeStrNode(u.Name)}
		} else if info, ok := t.Info(); ok && t.OID != row.Record {
			name.Names = []*pg.Node{pg.MakeStrNode(info.Name)}
		} else {
			continue
		}
		n.Node = &pg.Node_TypeCast{TypeCast: &pg.TypeCast{Arg: &pg.Node{Node: n.Node}, TypeName: name}}
	}
	text, _ := pg.Deparse(&pg.ParseResult{Version: parse.TreeVersion, Stmts: []*pg.RawStmt{{Stmt: a.st.Tree}}})
	return text
}

// withExactCalls returns a view whose query keeps its meaning when it calls its routines by name.
func withExactCalls(view *catalog.Relation, in *catalog.Snapshot) *catalog.Relation {
	if catalog.CalledIn(view.Query) == nil {
		return view
	}
	exact := *view
	if b, err := (Text{SQL: &view.Query, Of: view}).Bind(in); err == nil {
		exact.Query = cmp.Or(b.a.withConversions(), view.Query)
	}
	return &exact
}

// PrintedBody is withExactCalls for the RETURN or BEGIN ATOMIC body of a routine.
func PrintedBody(r *catalog.Routine, in *catalog.Snapshot) string {
	if catalog.CalledIn(r.StandardBody) == nil {
		return r.StandardBody
	}
	body := ""
	if err := traceStoredBody(r, in, func(a *analyzer) { body += " " + cmp.Or(a.withConversions(), strings.TrimSpace(a.st.Text())) + ";\n" }); err != nil {
		return r.StandardBody
	}
	return StandardForm(body, strings.HasPrefix(r.StandardBody, "BEGIN"))
}
