package bind

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/bind/textedit"
	"github.com/miracledb/miracledb/sql/parse"
)

// queryText returns the query of CREATE VIEW or CREATE MATERIALIZED VIEW in its canonical form.
func (a *analyzer) queryText(query *pg.Node) (string, error) {
	from, to, err := a.queryBounds()
	if err != nil {
		return "", err
	}
	t, err := textedit.New(a.st.Source[:to])
	if err != nil {
		return "", err
	}
	a.canonicalEdits(t, query)
	text := strings.TrimSpace(t.Apply(from, to))
	if with := query.GetSelectStmt().GetWithClause(); with != nil && with.Location < 0 { // the grammar has added it to CREATE RECURSIVE VIEW
		cte := with.Ctes[0].GetCommonTableExpr()
		columns := parse.Names(cte.Aliascolnames)
		for i := range columns {
			columns[i] = parse.QuoteName(columns[i])
		}
		text = fmt.Sprintf("WITH RECURSIVE %[1]s(%[2]s) AS (%[3]s\n) SELECT %[2]s FROM %[1]s", parse.QuoteName(cte.Ctename), strings.Join(columns, ", "), text)
	}
	return text, nil
}

// canonicalEdits make a traced text independent of the session and of columns that are added later: relations and types get their
// schemas, each * is written out, and literals get a spelling with one meaning.
func (a *analyzer) canonicalEdits(t *textedit.Editor, tree *pg.Node) {
	w := &nameWalker{a: a}
	w.walk(tree.ProtoReflect(), nil)
	t.Edits = append(t.Edits, w.edits...)
	a.qualifyCollations(t)
	for at, r := range a.called {
		if first, last := t.Dotted(at); first != nil {
			t.Replace(first.Start, last.Start, parse.QuoteName(r.Qualifier())+".")
		}
	}
	for at, text := range a.spelled {
		t.Literal(at, text)
	}
	for at, r := range a.trace.literals {
		t.Literal(at, fullName(r))
	}
	for at, columns := range a.trace.stars {
		if at >= 0 {
			t.Name(at, columns)
			continue
		}
		// A negative location is that of the relation in TABLE t, which becomes SELECT columns FROM t.
		i, _ := t.Index(-at)
		for i > 0 && t.Tokens[i].Token != pg.Token_TABLE {
			i--
		}
		t.Replace(t.Tokens[i].Start, t.Tokens[i].End, "SELECT "+columns+" FROM")
	}
}

// Canonical returns the canonical form of a text. Earlier releases stored other forms.
func (b *Bound) Canonical() (string, error) {
	return b.edited(func(t *textedit.Editor) { b.a.canonicalEdits(t, b.a.st.Tree) })
}

func (b *Bound) canonical() (*Bound, error) {
	sql, err := b.Canonical()
	if err != nil || sql == *b.text.SQL {
		return b, err
	}
	return b.text.with(sql, b.text.Of).Bind(b.a.o.Catalog)
}

// qualifiedQuery returns a view's query with every column qualified, or as it is if that would change its meaning.
func qualifiedQuery(b *Bound) string {
	view := b.text.Of
	sql, err := b.edited(func(t *textedit.Editor) { Change{Old: view, New: view}.respell(b, t, qualified) })
	if err != nil || b.MeansThe(b.text.with(sql, view), b.a.o.Catalog) != nil {
		return *b.text.SQL
	}
	return sql
}

// dependencies returns the relations that a traced tree names.
func (a *analyzer) dependencies(tree *pg.Node) []delta.RelationID {
	w := &nameWalker{a: a}
	w.walk(tree.ProtoReflect(), nil)
	for _, at := range slices.Sorted(maps.Keys(a.trace.literals)) {
		w.ids = appendID(w.ids, a.trace.literals[at].ID)
	}
	return w.ids
}

// nameWalker finds the relations that a parse tree names and WITH names do not hide.
type nameWalker struct {
	a     *analyzer
	edits []textedit.Edit
	ids   []delta.RelationID
	// write puts the schemas into the tree, and leaves the text alone.
	write bool
}

// walk visits a tree with the WITH names in force.
func (w *nameWalker) walk(m protoreflect.Message, hidden []string) {
	switch t := m.Interface().(type) {
	case *pg.RangeVar:
		w.name(t, hidden)
		return
	case *pg.RangeFunction:
		if rv := windowRelation(t); rv != nil && w.a.called[windowCall(t).Location] == nil {
			w.name(rv, hidden)
			if w.write && rv.Schemaname != "" {
				windowCall(t).Args[0].GetColumnRef().Fields = []*pg.Node{pg.MakeStrNode(rv.Schemaname), pg.MakeStrNode(rv.Relname)}
			}
		}
	case *pg.TypeName:
		w.typeName(t)
	case *pg.LockingClause: // OF names aliases
		return
	case interface{ GetWithClause() *pg.WithClause }:
		hidden = w.bindings(t.GetWithClause(), hidden)
		m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
			if f.Name() == "relation" { // no WITH name hides the target of a write
				w.field(f, v, nil)
			} else if f.Name() != "with_clause" {
				w.field(f, v, hidden)
			}
			return true
		})
		return
	}
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		w.field(f, v, hidden)
		return true
	})
}

func (w *nameWalker) field(f protoreflect.FieldDescriptor, v protoreflect.Value, hidden []string) {
	if f.Kind() != protoreflect.MessageKind {
		return
	}
	if !f.IsList() {
		w.walk(v.Message(), hidden)
		return
	}
	for l, i := v.List(), 0; i < l.Len(); i++ {
		w.walk(l.Get(i).Message(), hidden)
	}
}

// bindings visits a WITH clause and gives the names in force after it.
func (w *nameWalker) bindings(with *pg.WithClause, hidden []string) []string {
	var own []string
	for _, n := range with.GetCtes() {
		own = append(own, n.GetCommonTableExpr().Ctename)
	}
	inner := slices.Clip(hidden)
	if with.GetRecursive() {
		inner = append(inner, own...)
	}
	for i, n := range with.GetCtes() {
		w.walk(n.GetCommonTableExpr().Ctequery.ProtoReflect(), inner)
		if !with.Recursive {
			inner = append(slices.Clip(inner), own[i])
		}
	}
	return append(slices.Clip(hidden), own...)
}

func (w *nameWalker) name(rv *pg.RangeVar, hidden []string) {
	if rv.Schemaname == "" && slices.Contains(hidden, rv.Relname) {
		return
	}
	r := w.a.lookup(rv.Schemaname, rv.Relname)
	if r == nil {
		return
	}
	w.ids = appendID(w.ids, r.ID)
	if w.write {
		rv.Schemaname = r.Schema
		return
	}
	if rv.Schemaname == "" {
		w.edits = append(w.edits, textedit.Edit{From: rv.Location, To: rv.Location, Text: parse.QuoteName(r.Schema) + "."})
	}
}

// typeName adds the schema of a user's type.
func (w *nameWalker) typeName(t *pg.TypeName) {
	if len(t.Names) != 1 {
		return
	}
	switch u := w.a.userType(parse.Names(t.Names)); {
	case u == nil || u.Schema == "":
	case u.Name != parse.LastName(t.Names): // The type is named by its OID, which needs no schema.
	case w.write:
		t.Names = append([]*pg.Node{pg.MakeStrNode(u.Schema)}, t.Names...)
	default:
		w.edits = append(w.edits, textedit.Edit{From: t.Location, To: t.Location, Text: parse.QuoteName(u.Schema) + "."})
	}
}

func appendID(ids []delta.RelationID, id delta.RelationID) []delta.RelationID {
	if slices.Contains(ids, id) {
		return ids
	}
	return append(ids, id)
}

// firstParam is where a tree has its first parameter, -1: none.
func (a *analyzer) firstParam(n *pg.Node) int32 {
	at := int32(-1)
	parse.Walk(n.ProtoReflect(), func(m protoreflect.Message) {
		if p, ok := m.Interface().(*pg.ParamRef); ok && (at < 0 || p.Location < at) {
			at = p.Location
		}
	})
	return at
}

// queryBounds returns the byte range of the query in CREATE ... AS query. It begins after the first AS outside parentheses: the word is
// reserved, so it is not a name. It ends before a final WITH [NO] DATA or WITH CHECK OPTION.
func (a *analyzer) queryBounds() (from, to int, err error) {
	words, err := a.outerTokens()
	if err != nil {
		return 0, 0, err
	}
	for i, w := range words {
		if w.word == "as" {
			words = words[i:]
			break
		}
	}
	if len(words) == 0 || words[0].word != "as" {
		return 0, 0, errs.New(errs.Internal, "no AS in %.80q", a.st.Text())
	}
	from, to = words[0].to, a.st.End
	for i, w := range words { // nothing else has these words at its end
		switch strings.Join(wordsOf(words[i:]), " ") {
		case "with data", "with no data", "with check option", "with local check option", "with cascaded check option":
			to = w.from
		}
	}
	return from, to, nil
}

// wordsOf returns the words of some tokens, or nil if there are more than the four of WITH CASCADED CHECK OPTION.
func wordsOf(tokens []outerToken) (out []string) {
	if len(tokens) > 4 {
		return nil
	}
	for _, t := range tokens {
		out = append(out, t.word)
	}
	return out
}

// outerToken is a token of the statement that is in no parentheses; word is its lower-case text.
type outerToken struct {
	word     string
	from, to int // in Source
}

func (a *analyzer) outerTokens() ([]outerToken, error) {
	scan, err := pg.Scan(a.st.Source)
	if err != nil {
		return nil, errs.SQL(codes.Syntax, "%v", err)
	}
	var out []outerToken
	depth := 0
	for _, t := range scan.Tokens {
		from, to := int(t.Start), int(t.End)
		if from < a.st.Offset || to > a.st.End {
			continue
		}
		text := a.st.Source[from:to]
		switch text {
		case "(":
			depth++
		case ")":
			depth--
		default:
			if depth == 0 && t.Token != pg.Token_SQL_COMMENT && t.Token != pg.Token_C_COMMENT {
				out = append(out, outerToken{strings.ToLower(text), from, to})
			}
		}
	}
	return out, nil
}
