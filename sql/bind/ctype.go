package bind

import (
	pg "github.com/pganalyze/pg_query_go/v6"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/views/catalog"
)

// asciiCase is the state of a statement in a database whose LC_CTYPE is C, where the default collation maps the case of ASCII letters only.
type asciiCase struct {
	// applied is set when collation has chosen "C" for a call. note then adds the call's location to at, and clears applied.
	applied bool
	at      map[int32]bool
}

// asciiCaseOf returns nil for any other database.
func asciiCaseOf(s *catalog.Snapshot) *asciiCase {
	if s == nil || s.Within() == 0 { // the first database has no options
		return nil
	}
	if d := s.OwnDatabase(); d == nil || d.Ctype == "" {
		return nil
	}
	return &asciiCase{at: map[int32]bool{}}
}

// collation returns the collation by which a function is computed whose operands have the named one.
func (c *asciiCase) collation(f *expr.Func, name string) string {
	if c == nil || name != "" {
		return name
	}
	switch f.Name {
	case "upper", "lower", "initcap", "~~*", "!~~*":
		c.applied = true
		return "C"
	}
	return name
}

// note is called after each expression is checked. It records the location of n if collation has just chosen "C" for it.
func (c *asciiCase) note(n *pg.Node) {
	if c == nil || !c.applied {
		return
	}
	if call := n.GetFuncCall(); call != nil {
		c.at[call.Location] = true
	} else if op := n.GetAExpr(); op != nil {
		c.at[op.Location] = true
	}
	c.applied = false
}

// spell writes COLLATE "C" into the noted calls of an expression that is to be stored: it is bound again without its database.
func (c *asciiCase) spell(n *pg.Node) {
	if c == nil {
		return
	}
	var operands []**pg.Node
	parse.Walk(n.ProtoReflect(), func(m protoreflect.Message) {
		switch n := m.Interface().(type) {
		case *pg.FuncCall:
			if c.at[n.Location] && len(n.Args) == 1 {
				operands = append(operands, &n.Args[0])
			}
		case *pg.A_Expr:
			if c.at[n.Location] && n.Lexpr != nil {
				operands = append(operands, &n.Lexpr)
			}
		}
	})
	for _, operand := range operands {
		*operand = &pg.Node{Node: &pg.Node_CollateClause{CollateClause: &pg.CollateClause{Arg: *operand, Collname: []*pg.Node{pg.MakeStrNode("C")}}}}
	}
}
