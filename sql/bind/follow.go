package bind

import (
	"slices"
	"strconv"
	"strings"

	pg "github.com/pganalyze/pg_query_go/v6"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miracledb/miracledb/sql/bind/textedit"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/views/catalog"
)

// Views, policies and constraints are stored as SQL text. This file rewrites such a text when a relation that it names is renamed or gets
// other columns, so that each name keeps its meaning. The text is first bound with a trace, which lists each read of a column (a use) with
// its location and its item of FROM (an entry).

// Change is a new definition of a relation, which may have another name, other columns or another key. Columns keep their places.
type Change struct {
	Old, New *catalog.Relation
	// Before is the catalog with Old, and After the one with New.
	Before, After *catalog.Snapshot
}

// spelling is a way to write a text after a Change. Each changes more of it than the one before.
type spelling uint8

const (
	// renamed uses the new names.
	renamed spelling = iota
	// qualified also writes each column with its entry of FROM, and each output name as its position.
	qualified
	// aliased keeps the old names of the columns, by a list in the relation's alias.
	aliased
)

// Follow returns the SQL in which each name of a text means after the change what it meant before. It tries each spelling and binds the
// result, so a text that it returns is known to be right. It fails if no spelling is.
func (c Change) Follow(b *Bound) (_ string, err error) {
	if b, err = b.canonical(); err != nil {
		return "", err
	}
	of := b.text.Of
	if b.text.Part != QueryPart && of.ID == c.Old.ID {
		of = c.New
	}
	var first error
	for _, how := range []spelling{renamed, qualified, aliased} {
		sql, err := b.edited(func(t *textedit.Editor) { c.respell(b, t, how) })
		if err == nil {
			if err = b.MeansThe(b.text.with(sql, of), c.After); err == nil {
				return sql, nil
			}
		}
		if first == nil {
			first = err
		}
	}
	return "", first
}

// MeansThe fails unless another text, bound in the catalog in, reads the same columns as b.
func (b *Bound) MeansThe(same Text, in *catalog.Snapshot) error {
	other, err := same.Bind(in)
	if err == nil && !slices.Equal(b.resolved(), other.resolved()) {
		err = errOtherColumn
	}
	return err
}

// resolved lists the columns that the text reads by name, or through a * that cannot be written out. A column of a relation is listed by
// its number, which no Change affects.
func (b *Bound) resolved() (list []use) {
	for _, u := range b.a.trace.uses {
		switch {
		case !b.named(u) && !slices.Contains(b.a.trace.unnamed, u.at):
		case u.column > 0:
			list = append(list, use{entry: u.entry, column: u.column})
		default:
			list = append(list, use{entry: u.entry, name: u.name})
		}
	}
	return list
}

func (c Change) moved() bool { return c.Old.Schema != c.New.Schema || c.Old.Name != c.New.Name }

// respell adds the edits of one spelling to t: first for the relation in FROM, and then for columns, regclass literals and output names.
func (c Change) respell(b *Bound, t *textedit.Editor, how spelling) {
	is := func(n *pg.RangeVar) bool { return n != nil && n.Schemaname == c.Old.Schema && n.Relname == c.Old.Name }
	listed := map[int32]bool{}  // the entries with a list of the old names
	bare := map[int32]bool{}    // those inside a time window, where a relation has no alias
	var unnamed []*pg.ColumnRef // the columns that are in a SELECT list without AS
	b.walk(func(m protoreflect.Message) {
		switch n := m.Interface().(type) {
		case *pg.RangeVar:
			if is(n) {
				listed[n.Location] = how == aliased
				c.relation(t, n, how)
			}
		case *pg.RangeFunction:
			if is(windowRelation(n)) && c.moved() {
				// The argument of lookup() is the entry itself, under the alias of the call.
				_, isEntry := markedScans[parse.LastName(windowCall(n).Funcname)]
				bare[windowRelation(n).Location] = !isEntry
				c.window(t, n)
			}
		case *pg.ResTarget:
			if ref := n.Val.GetColumnRef(); ref != nil && n.Name == "" {
				unnamed = append(unnamed, ref)
			}
		}
	})
	for _, u := range b.a.trace.uses {
		ref, in := b.refs[u.at], b.a.trace.entries[u.entry]
		if ref == nil {
			continue
		}
		name := u.name
		if u.of(c.Old) && !listed[in.at] && name == c.Old.Columns[u.place()].Name {
			name = c.New.Columns[u.place()].Name
		}
		q := qualifier{text: parse.QuoteName(in.alias), wanted: how == qualified && in.alias != ""}
		// Entry 0 is the relation that a stored expression belongs to. Like a relation in a time window, it has no alias.
		if own := u.entry == 0 && u.column > 0; own || bare[in.at] {
			of := b.text.Of
			if u.of(c.Old) {
				of, q.changed = c.New, c.moved()
			}
			q.text, q.wanted = parse.QuoteName(of.Name), how != renamed
			if own && how == aliased {
				q.text = fullName(of) // a subquery may have its name as an alias
			}
		}
		// A qualifier that the text already has is written again if it would no longer name the entry.
		namesRelation, namesSchema := len(ref.Fields) > 1, len(ref.Fields) > 2
		isRelationStale := namesRelation && q.changed
		isSchemaStale := namesSchema && u.of(c.Old) && (c.moved() || how == aliased)
		q.wanted = q.wanted || isRelationStale || isSchemaStale
		b.respellColumn(t, u, q, name)
		if _, last := t.Dotted(u.at); name != u.name && b.named(u) && slices.Contains(unnamed, ref) && b.text.Part == QueryPart {
			t.Replace(last.End, last.End, " AS "+parse.QuoteName(u.name)) // the query around knows it by this name
		}
	}
	for at, r := range b.a.trace.literals {
		if r.ID == c.Old.ID && c.moved() {
			t.Literal(at, fullName(c.New))
		}
	}
	for at, position := range b.a.trace.outputs {
		if how == qualified {
			t.Name(at, strconv.Itoa(position))
		}
	}
}

// qualifier is what names the entry of FROM in a column reference.
type qualifier struct {
	text string
	// wanted says that the reference is to have it, and changed that the entry had another name.
	wanted, changed bool
}

func (b *Bound) respellColumn(t *textedit.Editor, u use, q qualifier, name string) {
	switch _, last := t.Dotted(u.at); {
	case b.named(u) && q.wanted:
		t.Name(u.at, q.text+"."+parse.QuoteName(name))
	case b.named(u) && name != u.name:
		t.Replace(last.Start, last.End, parse.QuoteName(name))
	case b.named(u):
	case last.Token != pg.Token_ASCII_42 && q.changed: // The name does not end in * (ASCII 42), so it is a whole row.
		t.Name(u.at, q.text)
	case len(b.refs[u.at].Fields) > 1 && q.wanted:
		t.Name(u.at, q.text+".*")
	}
}

func fullName(r *catalog.Relation) string {
	return parse.QuoteName(r.Schema) + "." + parse.QuoteName(r.Name)
}

// relation gives a relation in FROM its new name, and the old one as its alias.
func (c Change) relation(t *textedit.Editor, n *pg.RangeVar, how spelling) {
	first, last := t.Dotted(n.Location)
	if first == nil {
		return
	}
	if c.moved() {
		t.Replace(first.Start, last.End, fullName(c.New))
	}
	alias, from, to := c.Old.Name, last.End, last.End
	if n.Alias != nil {
		i, _ := t.Index(last.End)
		if t.Tokens[i].Token == pg.Token_AS {
			i++
		}
		alias, to = n.Alias.Aliasname, t.Tokens[i].End
		if len(n.Alias.Colnames) > 0 {
			to = t.Closing(to).End
		}
	}
	switch {
	case how == aliased:
		t.Replace(from, to, " "+parse.QuoteName(alias)+c.oldNames(t.Source, parse.Names(n.Alias.GetColnames())))
	case n.Alias == nil && c.Old.Name != c.New.Name:
		t.Replace(from, to, " "+parse.QuoteName(alias))
	}
}

// oldNames returns the alias list under which the new definition offers the columns that the old one offered under the list given. New
// columns get names that the text does not contain.
func (c Change) oldNames(text string, given []string) string {
	var names []string
	needed := 0 // The list can end at the last column that it renames.
	for i, col := range c.New.Columns {
		name := col.Name
		if i >= len(c.Old.Columns) {
			taken := func(name string) bool {
				return name != col.Name && c.New.ColumnIndex(name) >= 0 || slices.Contains(names, parse.QuoteName(name))
			}
			for n := 1; n == 1 || taken(name) || strings.Contains(strings.ToLower(text), strings.ToLower(name)); n++ {
				name = clipped(col.Name) + "_" + strconv.Itoa(n)
			}
		} else {
			name = c.Old.Columns[i].Name
			if len(given) > 0 && !c.Old.Columns[i].Hidden {
				name, given = given[0], given[1:]
			}
		}
		if col.Hidden {
			continue
		}
		names = append(names, parse.QuoteName(name))
		if name != col.Name {
			needed = len(names)
		}
	}
	if needed == 0 {
		return ""
	}
	return "(" + strings.Join(names[:needed], ", ") + ")"
}

// clipped leaves room for a suffix in a name, which has at most 63 bytes.
func clipped(name string) string { return strings.ToValidUTF8(name[:min(len(name), 56)], "") }

// window gives the relation of a time window its new name. The old name becomes the alias of the call.
func (c Change) window(t *textedit.Editor, n *pg.RangeFunction) {
	t.Name(windowRelation(n).Location, fullName(c.New))
	if end := t.Closing(windowCall(n).Location); end != nil && n.Alias == nil && c.Old.Name != c.New.Name {
		t.Replace(end.End, end.End, " "+parse.QuoteName(c.Old.Name))
	}
}
