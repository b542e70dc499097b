package bind

import (
	"slices"
	"strconv"
	"strings"

	pg "github.com/pganalyze/pg_query_go/v6"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/bind/textedit"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plpgsql"
	"github.com/miracledb/miracledb/views/catalog"
)

// ResolveBody resolves the names and reads the literals of a RETURN or BEGIN ATOMIC body when the routine is created, as for the query of a
// view. It rewrites r.Body in its canonical form, with one statement on each line, and fills r.Uses.
func ResolveBody(r *catalog.Routine, o Options) error {
	text, err := textedit.New(r.Body)
	if err != nil {
		return err
	}
	err = traceBody(r, o, func(a *analyzer) {
		a.canonicalEdits(text, a.st.Tree)
		a.noteUses(&r.Uses)
	})
	r.Body = text.Apply(0, len(r.Body))
	return err
}

// StandardForm writes the statements of such a body as BEGIN ATOMIC, or its only SELECT as RETURN.
func StandardForm(body string, atomic bool) string {
	if atomic {
		return "BEGIN ATOMIC\n" + body + "END"
	}
	return "RETURN" + strings.TrimSuffix(strings.TrimPrefix(body, " SELECT"), ";\n")
}

// editedBody returns such a body after the edits of each statement. It returns r.Body if that does not bind.
func editedBody(r *catalog.Routine, in *catalog.Snapshot, edit func(*analyzer, *textedit.Editor)) string {
	text, err := textedit.New(r.Body)
	if err != nil || traceStoredBody(r, in, func(a *analyzer) { edit(a, text) }) != nil {
		return r.Body
	}
	return text.Apply(0, len(r.Body))
}

// numberedBody returns such a body with the ids of users' types and collations in the place of their names.
func numberedBody(r *catalog.Routine, in *catalog.Snapshot) string {
	return editedBody(r, in, func(a *analyzer, t *textedit.Editor) {
		for _, u := range a.trace.types {
			if u.named != nil {
				t.Name(u.nameAt(t), strconv.FormatUint(uint64(u.named.ID), 10))
			}
		}
	})
}

func traceStoredBody(r *catalog.Routine, in *catalog.Snapshot, visit func(*analyzer)) error {
	o := sealedOptions(in, r)
	o.Stored = true
	return traceBody(r, o, visit)
}

// traceBody binds each statement of a body with a trace.
func traceBody(r *catalog.Routine, o Options, visit func(*analyzer)) error {
	p, err := plpgsql.Parse(r)
	if err != nil {
		return err
	}
	fn, err := (&overload{Routine: r, in: o.Catalog}).function(nil)
	if err != nil {
		return err
	}
	for _, q := range p.SQL {
		a := newAnalyzer(q.Statement, Options{Context: o.Context, Catalog: o.Catalog, SearchPath: o.SearchPath, As: o.As, Stored: o.Stored, Variables: fn.Variables(p, q)})
		a.variables, a.trace, a.keepsCalls = a.o.Variables, newTrace(), true
		if o.Literals != nil {
			a.o.Literals, a.spelled, a.inBody = o.Literals, map[int32]string{}, true
		}
		if _, err := a.statement(q.Statement.Tree); err != nil {
			return parse.WithoutPosition(err)
		}
		visit(a)
	}
	return nil
}

// noteUses adds what a traced statement depends on.
func (a *analyzer) noteUses(uses *catalog.BodyUses) {
	for _, id := range a.dependencies(a.st.Tree) {
		r, ok := a.o.Catalog.ByID(id)
		if !ok || r.Kind == catalog.System {
			continue
		}
		if uses.Of(r) == nil {
			uses.Relations = append(uses.Relations, catalog.RelationUse{Schema: r.Schema, Name: r.Name})
		}
		of := uses.Of(r)
		of.Key = of.Key || slices.Contains(a.trace.keys, id)
		for _, u := range a.trace.uses {
			if u.of(r) {
				of.Columns = withName(of.Columns, r.Columns[u.place()].Name)
			}
		}
	}
	for _, u := range a.trace.types {
		if u.named != nil {
			uses.Types = appendID(uses.Types, u.named.ID)
			continue
		}
		// The literal of a composite type spells the labels of its fields too.
		for _, spelled := range u.literal.Typ.AppendEnums([]row.Type{u.literal.Typ}) {
			if t := a.o.Catalog.UserTypeOf(spelled.CatalogOID()); t != nil {
				uses.Types = appendID(uses.Types, t.ID)
			}
		}
	}
	parse.Walk(a.st.Tree.ProtoReflect(), func(m protoreflect.Message) {
		switch n := m.Interface().(type) {
		case *pg.ColumnRef:
			if name := n.Fields[0].GetString_(); name != nil && len(n.Fields) == 1 {
				uses.BareNames = withName(uses.BareNames, name.Sval)
			}
		case *pg.InsertStmt:
			a.noteWritten(uses, n.Relation, slices.Concat(n.Cols, n.OnConflictClause.GetTargetList()), len(n.Cols) == 0)
		case *pg.UpdateStmt:
			a.noteWritten(uses, n.Relation, n.TargetList, false)
		case *pg.MergeStmt:
			for _, when := range n.MergeWhenClauses {
				c := when.GetMergeWhenClause()
				a.noteWritten(uses, n.Relation, c.TargetList, len(c.Values) > len(c.TargetList))
			}
		}
	})
}

// noteWritten adds the assigned columns of a relation. An INSERT without a column list depends on all of them.
func (a *analyzer) noteWritten(uses *catalog.BodyUses, name *pg.RangeVar, targets []*pg.Node, all bool) {
	r := a.lookup(name.Schemaname, name.Relname)
	if r == nil || uses.Of(r) == nil {
		return
	}
	of := uses.Of(r)
	for _, c := range r.Shown() {
		if all || slices.ContainsFunc(targets, func(t *pg.Node) bool { return t.GetResTarget().Name == c.Name }) {
			of.Columns = withName(of.Columns, c.Name)
		}
	}
}

func withName(names []string, name string) []string {
	if slices.Contains(names, name) {
		return names
	}
	return append(names, name)
}
