package plan

import (
	"slices"
	"sort"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/views/catalog"
)

// readers gives the views that read a relation as they are to be when it is next: the catalog keeps their queries as text, and names
// change in it. What cannot be said anew is refused.
func (a *analyzer) readers(old, next *catalog.Relation) ([]*catalog.Relation, error) {
	var changed []*catalog.Relation
	for _, v := range a.o.Catalog.Dependents(old.ID) {
		if v.Kind == catalog.Rejected {
			continue
		}
		text, err := a.renamedQuery(v, old, next)
		if err != nil {
			return nil, err
		}
		if text != v.Query {
			c := copyOf(v)
			c.Query = text
			changed = append(changed, c)
		}
	}
	return changed, a.stillRead(next, changed)
}

// stillRead checks the changed queries against the catalog as it is to be.
func (a *analyzer) stillRead(next *catalog.Relation, changed []*catalog.Relation) error {
	if len(changed) == 0 {
		return nil
	}
	later := *a
	for _, r := range append([]*catalog.Relation{next}, changed...) {
		var err error
		record := &catalog.Record{ID: r.ID, Version: a.o.Catalog.Version(r.ID) + 1, Relation: copyOf(r)}
		if later.o.Catalog, err = later.o.Catalog.With(record); err != nil {
			return err
		}
	}
	for _, v := range changed {
		if _, err := later.usesOf(v); err != nil {
			return errs.SQL(codes.FeatureNotSupported, "cannot rename %s or its columns because %s reads it in a way that cannot be said anew", quoteName(next.Name), a.describe(v)).
				WithDetail("%v", err).WithHint("Drop the view and create it again.")
		}
	}
	return nil
}

// textEdits changes names in a text.
type textEdits struct {
	src    string
	tokens []*pg.ScanToken
	edits  []edit
}

func newTextEdits(src string) (*textEdits, error) {
	scan, err := pg.Scan(src)
	if err != nil {
		return nil, errs.SQL(codes.Syntax, "%v", err)
	}
	return &textEdits{src: src, tokens: scan.Tokens}, nil
}

// dotted gives the tokens of the dotted name that starts at a place: the first and the last of them.
func (t *textEdits) dotted(at int32) (first, last *pg.ScanToken) {
	i, ok := slices.BinarySearchFunc(t.tokens, at, func(k *pg.ScanToken, at int32) int { return int(k.Start - at) })
	if !ok {
		return nil, nil
	}
	first = t.tokens[i]
	for i+2 < len(t.tokens) && t.tokens[i+1].Token == pg.Token_ASCII_46 {
		i += 2
	}
	return first, t.tokens[i]
}

func (t *textEdits) replace(from, to int32, text string) {
	e := edit{int(from), int(to), text}
	if !slices.Contains(t.edits, e) {
		t.edits = append(t.edits, e)
	}
}

// column gives a column reference another name; a whole row or a * that stands there stays.
func (t *textEdits) column(at int32, from, to string) {
	if _, last := t.dotted(at); last != nil && unquoted(t.src[last.Start:last.End]) == from {
		t.replace(last.Start, last.End, quoteName(to))
	}
}

func (t *textEdits) text() string {
	sort.SliceStable(t.edits, func(i, j int) bool { return t.edits[i].from < t.edits[j].from })
	var b strings.Builder
	at := 0
	for _, e := range t.edits {
		b.WriteString(t.src[at:e.from])
		b.WriteString(e.text)
		at = e.to
	}
	b.WriteString(t.src[at:])
	return b.String()
}

// unquoted is a name as the scanner reads it.
func unquoted(s string) string {
	if strings.HasPrefix(s, `"`) {
		return strings.ReplaceAll(strings.Trim(s, `"`), `""`, `"`)
	}
	return strings.ToLower(s)
}

// renamedQuery is a view's query after a relation that it reads, or columns of that, have got other names.
func (a *analyzer) renamedQuery(v, old, next *catalog.Relation) (string, error) {
	inner, sel, err := a.viewAnalyzer(v)
	if err != nil {
		return "", err
	}
	inner.uses = &[]use{}
	if _, err := inner.query(sel, nil, nil); err != nil {
		return "", inView(v, err)
	}
	t, err := newTextEdits(v.Query)
	if err != nil {
		return "", err
	}
	renamed := map[int32]string{} // places of renamed columns, with the old name
	for _, u := range *inner.uses {
		if u.relation != old.ID || old.Columns[u.column].Name == next.Columns[u.column].Name {
			continue
		}
		was := old.Columns[u.column].Name
		if u.at < 0 {
			return "", errs.SQL(codes.FeatureNotSupported, "cannot rename column %q because %s joins by it with USING", was, a.describe(v)).
				WithHint("Drop the view and create it again.")
		}
		renamed[u.at] = was
		t.column(u.at, was, next.Columns[u.column].Name)
	}
	moved := func(n *pg.RangeVar) bool {
		return n != nil && n.Schemaname == old.Schema && n.Relname == old.Name && (old.Schema != next.Schema || old.Name != next.Name)
	}
	eachMessage(sel.ProtoReflect(), func(m protoreflect.Message) {
		switch n := m.Interface().(type) {
		case *pg.RangeVar:
			if moved(n) {
				t.relation(n, old, next)
			}
		case *pg.RangeFunction:
			if moved(windowRelation(n)) {
				t.window(n, old, next)
			}
		case *pg.ResTarget: // what stands around the query knows the column by its old name
			if ref := n.Val.GetColumnRef(); ref != nil && n.Name == "" {
				if was, ok := renamed[ref.Location]; ok {
					if _, last := t.dotted(ref.Location); last != nil {
						t.replace(last.End, last.End, " AS "+quoteName(was))
					}
				}
			}
		}
	})
	return t.text(), nil
}

// relation gives a relation in FROM its new name, and the old one as its alias.
func (t *textEdits) relation(n *pg.RangeVar, old, next *catalog.Relation) {
	first, last := t.dotted(n.Location)
	if first == nil {
		return
	}
	name := quoteName(next.Schema) + "." + quoteName(next.Name)
	if n.Alias == nil && old.Name != next.Name {
		name += " " + quoteName(old.Name)
	}
	t.replace(first.Start, last.End, name)
}

// window gives the relation of a time window its new name. The old name becomes the alias behind the call's parenthesis.
func (t *textEdits) window(n *pg.RangeFunction, old, next *catalog.Relation) {
	rv := windowRelation(n)
	t.relation(&pg.RangeVar{Location: rv.Location, Alias: &pg.Alias{}}, old, next)
	depth := 0
	for _, k := range t.tokens {
		switch {
		case n.Alias != nil || k.Start < windowCall(n).Location:
		case k.Token == pg.Token_ASCII_40:
			depth++
		case k.Token == pg.Token_ASCII_41:
			if depth--; depth == 0 {
				t.replace(k.End, k.End, " "+quoteName(old.Name))
				return
			}
		}
	}
}

// eachMessage visits a tree from the top.
func eachMessage(m protoreflect.Message, visit func(protoreflect.Message)) {
	visit(m)
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.Kind() != protoreflect.MessageKind:
		case f.IsList():
			for l, i := v.List(), 0; i < l.Len(); i++ {
				eachMessage(l.Get(i).Message(), visit)
			}
		default:
			eachMessage(v.Message(), visit)
		}
		return true
	})
}

// renamedExpr is an expression over a relation's columns, a CHECK, after one of them has got another name.
func renamedExpr(text string, rel *catalog.Relation, column int, name string) (string, error) {
	var uses []use
	_, err := analyzeText(text, relationScope(rel, "", nil), func(a *analyzer, s *scope, n *pg.Node) (expr.Expr, error) {
		a.uses = &uses
		return a.expression(s, n, inCheck)
	})
	if err != nil {
		return "", err
	}
	const before = "SELECT "
	t, err := newTextEdits(before + text)
	if err != nil {
		return "", err
	}
	for _, u := range uses {
		if u.column == column {
			t.column(u.at, rel.Columns[column].Name, name)
		}
	}
	return strings.TrimPrefix(t.text(), before), nil
}
