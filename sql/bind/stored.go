package bind

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/bind/textedit"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// Part says what a stored text is to its relation.
type Part uint8

// The parts.
const (
	QueryPart Part = iota
	DefaultPart
	GeneratedPart
	CheckPart
	DomainCheckPart // the copy of a domain's check in a column
	IndexPart
	PolicyPart
	TriggerPart
)

// Text is SQL that the catalog stores: the query of a view, or an expression.
type Text struct {
	Part Part
	// Name is that of the column, constraint, index or policy. It is "" for a query, and for the expression of a dropped index.
	Name string
	// SQL points into the definition that Texts returned.
	SQL *string
	// Of is the view, or the relation whose columns the expression may name.
	Of *catalog.Relation
	// into is the column that takes the expression's value, or nil.
	into *catalog.Column
}

// Texts returns a copy of a definition and the texts in it, which may be assigned to.
func Texts(r *catalog.Relation) (*catalog.Relation, []Text) {
	next := *r
	next.Columns, next.Checks, next.Exprs, next.Policies = slices.Clone(r.Columns), slices.Clone(r.Checks), slices.Clone(r.Exprs), slices.Clone(r.Policies)
	list := []Text{{QueryPart, "", &next.Query, r, nil}}
	for i := range next.Columns {
		c := &next.Columns[i]
		list = append(list, Text{DefaultPart, c.Name, &c.Default, r, c}, Text{GeneratedPart, c.Name, &c.Generated, r, c})
		if c.Domain != nil {
			c.Domain = new(*c.Domain)
			c.Domain.Checks = slices.Clone(c.Domain.Checks)
			list = appendChecks(list, DomainCheckPart, c.Domain.Checks, DomainRelation(c.Domain.Name, c.Type, r.Enums))
		}
	}
	list = appendChecks(list, CheckPart, next.Checks, r)
	for i := range next.Exprs {
		t := Text{Part: IndexPart, SQL: &next.Exprs[i].Text, Of: r}
		// An index refers to r.Exprs[i] by the number -1-i.
		if x := slices.IndexFunc(r.Indexes, func(x catalog.Index) bool { return x.Where == -1-i || slices.Contains(x.Columns, -1-i) }); x >= 0 {
			t.Name = r.Indexes[x].Name
		}
		list = append(list, t)
	}
	for i := range next.Policies {
		p := &next.Policies[i]
		list = append(list, Text{PolicyPart, p.Name, &p.Using, r, nil}, Text{PolicyPart, p.Name, &p.Check, r, nil})
	}
	next.Triggers = slices.Clone(r.Triggers)
	for i := range next.Triggers {
		if t := &next.Triggers[i]; t.When != "" {
			list = append(list, Text{TriggerPart, t.Name, &t.When, r.TriggerRows(), nil})
		}
	}
	return &next, slices.DeleteFunc(list, Text.empty)
}

// DomainTexts is Texts for a domain.
func DomainTexts(u *catalog.UserType, enums catalog.Enums) (*catalog.UserType, []Text) {
	next, over := *u, DomainRelation(u.Name, u.Domain.Base, enums)
	next.Domain = new(*u.Domain)
	next.Domain.Checks = slices.Clone(u.Domain.Checks)
	list := appendChecks([]Text{{DefaultPart, u.Name, &next.Domain.Default, over, &over.Columns[0]}}, CheckPart, next.Domain.Checks, over)
	return &next, slices.DeleteFunc(list, Text.empty)
}

// RoutineTexts is Texts for the defaults of a routine's parameters.
func RoutineTexts(r *catalog.Routine, in *catalog.Snapshot) (*catalog.Routine, []Text) {
	next, over := *r, &catalog.Relation{Schema: r.Schema, Name: r.Name, Kind: catalog.Table}
	next.Params = slices.Clone(r.Params)
	var list []Text
	for i := range next.Params {
		p := &next.Params[i]
		t := Text{Part: DefaultPart, Name: p.Name, SQL: &p.Default, Of: over}
		if !expr.Polymorphic(p.Type) {
			t.into = &catalog.Column{Name: p.Name, Type: in.ResolveType(p.Type)}
		}
		list = append(list, t)
	}
	return &next, slices.DeleteFunc(list, Text.empty)
}

func appendChecks(list []Text, part Part, checks []catalog.Check, over *catalog.Relation) []Text {
	for i := range checks {
		list = append(list, Text{Part: part, Name: checks[i].Name, SQL: &checks[i].Expr, Of: over})
	}
	return list
}

func (t Text) empty() bool { return *t.SQL == "" }

// with returns the text with other SQL, over another definition of its relation.
func (t Text) with(sql string, of *catalog.Relation) Text {
	t.SQL, t.Of = &sql, of
	return t
}

// Bound is a stored text with what its names mean in one catalog.
type Bound struct {
	text Text
	a    *analyzer
	// query is set for the query of a view, and value for an expression.
	query plan.Node
	value expr.Expr
	// refs are the column references, by location.
	refs map[int32]*pg.ColumnRef
}

// Bind resolves the names of a text, without regard to privileges. A type without a schema is looked for in path, in public and in the
// relation's own schema.
func (t Text) Bind(in *catalog.Snapshot, path ...string) (b *Bound, err error) {
	o := Options{Catalog: in, SearchPath: append(slices.Clip(path), "public", t.Of.Schema), As: auth.NewRoles(nil).Root(), Stored: true}
	b = &Bound{text: t, refs: map[int32]*pg.ColumnRef{}}
	if t.Part == QueryPart {
		err = b.bindQuery(o)
	} else {
		err = b.bindExpr(o)
	}
	if err != nil {
		return nil, parse.WithoutPosition(err)
	}
	b.walk(func(m protoreflect.Message) {
		if ref, ok := m.Interface().(*pg.ColumnRef); ok {
			b.refs[ref.Location] = ref
		}
	})
	return b, nil
}

func (b *Bound) bindQuery(o Options) (err error) {
	view := *b.text.Of
	view.Query = *b.text.SQL
	var sel *pg.SelectStmt
	if b.a, sel, err = (&analyzer{o: o}).viewAnalyzer(&view); err != nil {
		return err
	}
	b.a.trace = newTrace()
	b.query, err = b.a.query(sel, nil, nil)
	return err
}

func (b *Bound) bindExpr(o Options) error {
	binder, n, err := Stored(*b.text.SQL, o.Catalog.Enums())
	if err != nil {
		return err
	}
	b.a = binder.a
	o.Calls = b.a.o.Calls
	b.a.o, b.a.trace, b.a.keepsCalls = o, newTrace(), true
	b.value, err = b.a.expression(relationScope(b.text.Of, "", nil), n, inPolicy) // A policy may have all that the other parts may have.
	if err == nil && b.text.into != nil {
		b.value, err = b.a.assign(b.value, b.text.into, parse.Location(n))
	}
	return err
}

func (b *Bound) walk(visit func(protoreflect.Message)) { parse.Walk(b.a.st.Tree.ProtoReflect(), visit) }

// named reports whether the text spells the name of a column that it reads, and does not read it through a * or a whole row.
func (b *Bound) named(u use) bool {
	ref := b.refs[u.at]
	if ref == nil {
		return true
	}
	last := ref.Fields[len(ref.Fields)-1].GetString_()
	return last != nil && last.Sval == u.name
}

// Reads reports whether the text needs a column of a relation. It does not need every column of a whole row: see ignores.
func (b *Bound) Reads(r *catalog.Relation, column int) bool {
	return slices.ContainsFunc(b.a.trace.uses, func(u use) bool { return u.of(r) && u.place() == column && !b.ignores(u) })
}

// Sees is Reads for a text whose result may depend on a column in any way.
func (b *Bound) Sees(r *catalog.Relation, column int) bool {
	return slices.ContainsFunc(b.a.trace.uses, func(u use) bool { return u.of(r) && u.place() == column })
}

// functionsOfAnyRow take rows of any type, and return no row.
var functionsOfAnyRow = []string{"to_json", "to_jsonb", "row_to_json", "json_agg", "jsonb_agg", "json_object_agg", "jsonb_object_agg",
	"json_build_array", "jsonb_build_array", "json_build_object", "jsonb_build_object", "count", "concat", "concat_ws", "format"}

// ignores reports whether a column is read only as part of a whole row that could do without it: the argument of one of functionsOfAnyRow,
// of a cast to text or of IS NULL, or a row from which another field is taken.
func (b *Bound) ignores(u use) (ignores bool) {
	if !slices.Contains(b.a.trace.wholeRows, u.at) {
		return false
	}
	isRow := func(n *pg.Node) bool { return n.GetColumnRef() != nil && n.GetColumnRef().Location == u.at }
	b.walk(func(m protoreflect.Message) {
		switch n := m.Interface().(type) {
		case *pg.FuncCall:
			isBuiltin := b.a.called[n.Location] == nil
			ignores = ignores || isBuiltin && slices.Contains(functionsOfAnyRow, parse.LastName(n.Funcname)) && slices.ContainsFunc(n.Args, isRow)
		case *pg.TypeCast:
			oid, _ := BuiltinType(parse.Names(n.TypeName.Names))
			ignores = ignores || isRow(n.Arg) && isPlainText(row.T(oid))
		case *pg.NullTest:
			ignores = ignores || isRow(n.Arg)
		case *pg.A_Indirection:
			field := n.Indirection[0].GetString_()
			ignores = ignores || isRow(n.Arg) && field != nil && field.Sval != u.name
		}
	})
	return ignores
}

// ReadsWholeRows reports whether the text's result has whatever columns a relation has.
func (b *Bound) ReadsWholeRows(r *catalog.Relation) bool {
	return slices.ContainsFunc(b.a.trace.uses, func(u use) bool { return u.of(r) && !b.named(u) })
}

// GroupsByKeyOf reports whether the text relies on the primary key of a table to show columns that it does not group by.
func (b *Bound) GroupsByKeyOf(r *catalog.Relation) bool { return slices.Contains(b.a.trace.keys, r.ID) }

// Names reports whether the text names a relation, in FROM or in a regclass literal.
func (b *Bound) Names(r *catalog.Relation) bool {
	return slices.Contains(b.a.dependencies(b.a.st.Tree), r.ID) || slices.Contains(catalog.RegclassesIn(*b.text.SQL), r.OID())
}

// UsesType reports whether the text names a user's type, or has a literal of it.
func (b *Bound) UsesType(t *catalog.UserType) bool {
	return slices.ContainsFunc(b.a.trace.types, func(u typeUse) bool {
		if u.named != nil && u.named.ID == t.ID {
			return true
		}
		return u.literal != nil && u.literal.Typ.EnumOID() == t.OID()
	})
}

// viewAnalyzer makes an analyzer of a view's query, in which the names of relations mean those that the view depends on.
func (a *analyzer) viewAnalyzer(r *catalog.Relation) (*analyzer, *pg.SelectStmt, error) {
	sts, err := parse.Parse(r.Query)
	if err != nil || len(sts) != 1 || sts[0].Tree.GetSelectStmt() == nil {
		return nil, nil, errs.SQL(codes.Internal, "view %q has no valid query: %v", r.Name, err)
	}
	inner := newAnalyzer(sts[0], a.o)
	inner.params = nil
	if !slices.Contains(a.o.SearchPath, r.Schema) {
		inner.o.SearchPath = append(slices.Clip(a.o.SearchPath), r.Schema)
	}
	if r.Kind == catalog.MaterializedView {
		inner.o.Literals, inner.o.Unlocked = nil, true
	}
	inner.view, inner.nesting = r, a.nesting+1
	return inner, sts[0].Tree.GetSelectStmt(), nil
}

// usesOf lists the columns that the query of a view reads.
func (a *analyzer) usesOf(view *catalog.Relation) ([]use, error) {
	inner, sel, err := a.viewAnalyzer(view)
	if err != nil {
		return nil, err
	}
	inner.trace = newTrace()
	_, err = inner.query(sel, nil, nil)
	return inner.trace.uses, err
}

// Value binds a stored expression as it is written: a literal without a type takes the type into, and nothing else is converted. The positions
// in the result count the characters of source.
func Value(sql string, over *catalog.Relation, into row.Type, in *catalog.Snapshot) (e expr.Expr, source string, err error) {
	b, err := Text{Part: CheckPart, SQL: &sql, Of: over}.Bind(in)
	if err != nil {
		return nil, "", err
	}
	if e = b.value; into.OID != 0 && untyped(e) {
		e, err = b.a.coerce(e, into, expr.Assignment, -1, "")
	}
	return e, b.a.st.Source, err
}

// edited returns a bound text after some edits.
func (b *Bound) edited(change func(*textedit.Editor)) (string, error) {
	t, err := textedit.New(b.a.st.Source)
	if err != nil {
		return "", err
	}
	change(t)
	return t.Apply(len(t.Source)-len(*b.text.SQL), len(t.Source)), nil // An expression was parsed behind storedPrefix.
}
