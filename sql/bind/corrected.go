package bind

import (
	"regexp"
	"strings"

	pg "github.com/pganalyze/pg_query_go/v6"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/parse"
)

// pathVariable matches a variable of a jsonpath. It may also match within a string.
var pathVariable = regexp.MustCompile(`\$["\w[:^ascii:]]`)

// CorrectionsOfSQL returns the lowest cluster level at which all members compute the same values for a stored query or expression. The
// results of a few functions were corrected in a release, so members from before and after it would disagree on a text that calls them.
func CorrectionsOfSQL(stored string) (need Need) {
	walkStored(stored, func(m protoreflect.Message) { need.Raise(correctionOf(m)) })
	return need
}

// correctionOf is CorrectionsOfSQL for one node. A constant argument can rule out the case that was corrected.
func correctionOf(m protoreflect.Message) Need {
	switch n := m.Interface().(type) {
	case *pg.FuncCall:
		name := parse.LastName(n.Funcname)
		// The parser takes the least integer, whose result was wrong, for a decimal number.
		if name == "right" && len(n.Args) == 2 && constantUnderCasts(n.Args[1]).GetIval() == nil {
			return Need{log.LevelOwnSettings, "right() with a length that may be -2147483648"}
		}
		if strings.HasPrefix(name, "jsonb_path_") && strings.HasSuffix(name, "_tz") {
			return Need{log.LevelOwnSettings, name + "()"}
		}
	case *pg.A_Expr:
		name, path := parse.LastName(n.Name), constantUnderCasts(n.Rexpr).GetSval()
		takesPath := name == "@?" || name == "@@"
		if takesPath && (path == nil || pathVariable.MatchString(path.Sval)) {
			return Need{log.LevelOwnSettings, "the operator " + name + " with a path that may have a variable"}
		}
	}
	return Need{}
}

func constantUnderCasts(n *pg.Node) *pg.A_Const {
	for n.GetTypeCast() != nil {
		n = n.GetTypeCast().Arg
	}
	return n.GetAConst()
}
