package bind

import (
	"slices"
	"sort"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/views/catalog"
)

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
		t.replace(last.Start, last.End, parse.QuoteName(to))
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
	parse.Walk(sel.ProtoReflect(), func(m protoreflect.Message) {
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
						t.replace(last.End, last.End, " AS "+parse.QuoteName(was))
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
	name := parse.QuoteName(next.Schema) + "." + parse.QuoteName(next.Name)
	if n.Alias == nil && old.Name != next.Name {
		name += " " + parse.QuoteName(old.Name)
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
				t.replace(k.End, k.End, " "+parse.QuoteName(old.Name))
				return
			}
		}
	}
}

// RenamedExpr is an expression over a relation's columns, a CHECK, after one of them has got another name.
func RenamedExpr(text string, rel *catalog.Relation, column int, name string) (string, error) {
	uses, err := exprUses(text, rel)
	if err != nil {
		return "", err
	}
	t, err := newTextEdits(storedPrefix + text)
	if err != nil {
		return "", err
	}
	for _, u := range uses {
		if u.column == column {
			t.column(u.at, rel.Columns[column].Name, name)
		}
	}
	return strings.TrimPrefix(t.text(), storedPrefix), nil
}
