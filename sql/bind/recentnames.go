package bind

import (
	"slices"

	pg "github.com/pganalyze/pg_query_go/v6"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
)

// RecentTypes are the types that the releases without routines lack.
var RecentTypes = []row.OID{row.Bit, row.VarBit, row.XID8, row.RefCursor, row.RegOperator}

// RecentName returns a function, operator or type of a stored text that earlier releases lack, or "".
func RecentName(stored string) (found string) {
	list, err := parse.Parse("SELECT (" + stored + "\n)")
	if err != nil {
		return ""
	}
	parse.Walk(list[0].Tree.ProtoReflect(), func(m protoreflect.Message) {
		var name []*pg.Node
		switch n := m.Interface().(type) {
		case *pg.FuncCall:
			name = n.Funcname
		case *pg.A_Expr:
			name = n.Name
		case *pg.BitString:
			found = "bit"
		case *pg.TypeName:
			if oid, _ := BuiltinType(parse.Names(n.Names)); slices.Contains(RecentTypes, oid) {
				found = parse.LastName(n.Names)
			}
		}
		if name != nil && expr.CameWithRoutines(parse.LastName(name)) {
			found = parse.LastName(name)
		}
	})
	return found
}
