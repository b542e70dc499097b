package bind

import (
	pg "github.com/pganalyze/pg_query_go/v6"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miracledb/miracledb/sql/bind/textedit"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/views/catalog"
)

// SchemaChange is a new name for a schema.
type SchemaChange struct{ From, To string }

// Moves reports whether a relation, which may be nil, goes with the schema. A raw topic keeps its name.
func (c SchemaChange) Moves(r *catalog.Relation) bool {
	return r != nil && r.Schema == c.From && r.Kind != catalog.Raw
}

// Respelling returns what writes the new name into the texts of the catalog before the change.
func (c SchemaChange) Respelling(before *catalog.Snapshot) Respelling {
	return Respelling{before: before, edit: c.respell}
}

// respell needs a canonical text, in which every relation and type has its schema, and every routine its id.
func (c SchemaChange) respell(a *analyzer, t *textedit.Editor) {
	// rename replaces the part of a dotted name that some other parts follow.
	rename := func(at int32, following int) {
		if _, last := t.Dotted(at); last != nil {
			if i, _ := t.Index(last.Start); i >= 2*following && t.Tokens[i-2*following].Start >= at {
				schema := t.Tokens[i-2*following]
				t.Replace(schema.Start, schema.End, parse.QuoteName(c.To))
			}
		}
	}
	relation := func(n *pg.RangeVar) {
		if n != nil && n.Schemaname == c.From && c.Moves(a.lookup(n.Schemaname, n.Relname)) {
			rename(n.Location, 1)
		}
	}
	parse.Walk(a.st.Tree.ProtoReflect(), func(m protoreflect.Message) {
		switch n := m.Interface().(type) {
		case *pg.RangeVar:
			relation(n)
		case *pg.RangeFunction:
			if a.called[windowCall(n).GetLocation()] == nil {
				relation(windowRelation(n))
			}
		case *pg.ColumnRef:
			if k := len(n.Fields); k >= 3 && n.Fields[k-3].GetString_().GetSval() == c.From && c.Moves(a.lookup(c.From, n.Fields[k-2].GetString_().GetSval())) {
				rename(n.Location, 2)
			}
		case *pg.TypeName: // It may be the row type of a relation.
			if k := len(n.Names); k >= 2 && n.Names[k-2].GetString_().GetSval() == c.From {
				rename(n.Location, 1)
			}
		case *pg.FuncCall: // It is a cast, or the function of an extension.
			if k := len(n.Funcname); k >= 2 && n.Funcname[k-2].GetString_().GetSval() == c.From {
				rename(n.Location, 1)
			}
		}
	})
	for _, u := range a.trace.types {
		if u.named != nil && u.named.Locale != "" && u.named.Schema == c.From {
			rename(u.nameAt(t), 1)
		}
	}
	for at, r := range a.trace.literals {
		if c.Moves(r) {
			t.Literal(at, fullName(&catalog.Relation{Schema: c.To, Name: r.Name}))
		}
	}
}

// KeepsReach reports whether a sealed routine, whose quoted bodies are resolved when they run, finds the same objects after the change. It does not
// if it has looked under the new name for something that the schema has, or goes on looking for that under the old one.
func (c SchemaChange) KeepsReach(before, after *Reach) bool {
	return after.Sealed() && !before.wouldFind(c.To, c.From) && !after.wouldFind(c.From, c.To)
}

// wouldFind reports whether a name that is looked up in one schema is that of an object in another.
func (x *Reach) wouldFind(searched, other string) bool {
	for name := range x.Functions {
		if name[0] == searched && len(x.in.Overloads(other, name[1])) > 0 {
			return true
		}
	}
	for name := range x.Types {
		if name[0] == searched && len(search{name: name[1], isType: true}.found(x.in, []string{other})) > 0 {
			return true
		}
	}
	return false
}
