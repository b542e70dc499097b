package bind

import (
	pg "github.com/pganalyze/pg_query_go/v6"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/views/catalog"
)

// Need is the level that every member of a cluster must have to read a definition, and the part of the definition that requires it. A level
// numbers what a release can read, so that a cluster can be upgraded one member at a time. The zero Need is for a definition that every
// release reads.
type Need struct {
	Level int
	What  string
}

// Raise makes n the greater of itself and another need.
func (n *Need) Raise(other Need) {
	if other.Level > n.Level {
		*n = other
	}
}

// functionLevels has the level that introduced each function and operator that the previous release lacks. No older member can be in the
// cluster. A test fails for a new one that is missing here.
var functionLevels = map[string]int{"remove_events": log.LevelExact, "reprocess": log.LevelExact, "pg_create_logical_replication_slot": log.LevelExact,
	"pg_drop_replication_slot": log.LevelExact, "pg_get_publication_tables": log.LevelExact}

// typeLevels is the same for types. A new overload of an earlier function has an argument of such a type.
var typeLevels = map[row.OID]int{}

// NeedOfType returns what a column of a type, or of its arrays, needs.
func NeedOfType(oid row.OID) Need {
	oid = row.ScalarOf(oid)
	if level := typeLevels[oid]; level != 0 {
		return Need{level, "the type " + expr.TypeName(oid)}
	}
	return Need{}
}

// NeedOfFunction returns what a call of a built-in function needs.
func NeedOfFunction(name string) Need { return Need{functionLevels[name], name + "()"} }

// needOfCall is NeedOfFunction for a call, which may name a routine or a type, or qualify the function of an extension.
func needOfCall(fc *pg.FuncCall) Need {
	names, name := parse.Names(fc.Funcname), parse.LastName(fc.Funcname)
	if _, isRoutine := catalog.QualifiedRoutine(names[0]); isRoutine {
		return Need{}
	}
	need := NeedOfFunction(name)
	need.Raise(needOfTypeName(names))
	return need
}

func needOfTypeName(names []string) Need {
	oid, _ := BuiltinType(names)
	return NeedOfType(oid)
}

// walkStored visits the nodes of a stored query or expression. One that does not parse has none, because no release reads it.
func walkStored(stored string, visit func(protoreflect.Message)) {
	if list, err := parse.Parse("SELECT (" + stored + "\n)"); err == nil {
		parse.Walk(list[0].Tree.ProtoReflect(), visit)
	}
}

// NeedOfSQL returns what the functions, operators and types of a stored query or expression need.
func NeedOfSQL(stored string) (need Need) {
	walkStored(stored, func(m protoreflect.Message) {
		switch n := m.Interface().(type) {
		case *pg.FuncCall:
			need.Raise(needOfCall(n))
		case *pg.A_Expr:
			need.Raise(Need{functionLevels[parse.LastName(n.Name)], "the operator " + parse.LastName(n.Name)})
		case *pg.TypeName:
			need.Raise(needOfTypeName(parse.Names(n.Names)))
		}
	})
	return need
}
