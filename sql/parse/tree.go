package parse

import (
	"strconv"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miracledb/miracledb/internal/errs"
)

// Names are the strings of a qualified name.
func Names(list []*pg.Node) []string {
	out := make([]string, 0, len(list))
	for _, n := range list {
		out = append(out, n.GetString_().GetSval())
	}
	return out
}

// LastName is a qualified name without its schema.
func LastName(list []*pg.Node) string {
	if len(list) == 0 {
		return ""
	}
	return list[len(list)-1].GetString_().GetSval()
}

// RangeVar makes a RangeVar of a dotted name.
func RangeVar(names []string) *pg.RangeVar {
	rv := &pg.RangeVar{Relname: names[len(names)-1], Location: -1}
	if len(names) > 1 {
		rv.Schemaname = names[len(names)-2]
	}
	if len(names) > 2 {
		rv.Catalogname = names[len(names)-3]
	}
	return rv
}

// DefText is the value of an option as text; given is false for an option without a value.
func DefText(d *pg.DefElem) (v string, given bool) {
	if d.Arg == nil {
		return "", false
	}
	switch x := d.Arg.Node.(type) {
	case *pg.Node_String_:
		return x.String_.Sval, true
	case *pg.Node_Integer:
		return strconv.Itoa(int(x.Integer.Ival)), true
	case *pg.Node_Float:
		return x.Float.Fval, true
	case *pg.Node_Boolean:
		return strconv.FormatBool(x.Boolean.Boolval), true
	case *pg.Node_TypeName: // a bare word
		return LastName(x.TypeName.Names), true
	case *pg.Node_AStar:
		return "*", true
	case *pg.Node_List:
		return strings.Join(Names(x.List.Items), ","), true
	case *pg.Node_AConst:
		return ConstText(x.AConst), true
	}
	return "", true
}

// ConstText is the text of a constant of the grammar.
func ConstText(c *pg.A_Const) string {
	switch v := c.Val.(type) {
	case *pg.A_Const_Ival:
		return strconv.Itoa(int(v.Ival.Ival))
	case *pg.A_Const_Fval:
		return v.Fval.Fval
	case *pg.A_Const_Boolval:
		return strconv.FormatBool(v.Boolval.Boolval)
	case *pg.A_Const_Sval:
		return v.Sval.Sval
	case *pg.A_Const_Bsval:
		return v.Bsval.Bsval
	}
	return ""
}

// BoolText reads a Boolean option; one without a value is true.
func BoolText(v string, given bool) (on, ok bool) {
	if !given {
		return true, true
	}
	switch strings.ToLower(v) {
	case "true", "on", "yes", "1", "t", "y":
		return true, true
	case "false", "off", "no", "0", "f", "n":
		return false, true
	}
	return false, false
}

// QuoteName writes a name as SQL.
func QuoteName(s string) string {
	plain := s != ""
	for i := 0; i < len(s); i++ {
		c := s[i]
		mayBegin := c >= 'a' && c <= 'z' || c == '_'
		mayFollow := i > 0 && (isDigit(c) || c == '$')
		if !mayBegin && !mayFollow {
			plain = false
		}
	}
	if plain && !keyword(s) {
		return s
	}
	return `"` + strings.ReplaceAll(s, `"`, `""`) + `"`
}

// keyword reports whether the grammar gives a word a meaning.
func keyword(s string) bool {
	scan, err := pg.Scan(s)
	return err != nil || len(scan.Tokens) != 1 || scan.Tokens[0].KeywordKind != pg.KeywordKind_NO_KEYWORD
}

// Walk visits a tree from the top.
func Walk(m protoreflect.Message, visit func(protoreflect.Message)) {
	visit(m)
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.Kind() != protoreflect.MessageKind:
		case f.IsList():
			for l, i := v.List(), 0; i < l.Len(); i++ {
				Walk(l.Get(i).Message(), visit)
			}
		default:
			Walk(v.Message(), visit)
		}
		return true
	})
}

// EachChild calls visit for the nodes right below m.
func EachChild(m protoreflect.Message, visit func(*pg.Node) error) (err error) {
	one := func(m protoreflect.Message) {
		if err != nil {
			return
		}
		if n, ok := m.Interface().(*pg.Node); ok {
			err = visit(n)
		} else {
			err = EachChild(m, visit)
		}
	}
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.Message() == nil:
		case f.IsList():
			for i := range v.List().Len() {
				one(v.List().Get(i).Message())
			}
		default:
			one(v.Message())
		}
		return err == nil
	})
	return err
}

// ExprText is an expression as SQL text.
func ExprText(n *pg.Node) (string, error) {
	if HasRecognize(n) {
		return "", errs.SQL(codes.FeatureNotSupported, "MATCH_RECOGNIZE in a stored expression is not supported").WithHint("Create a view of the query, and read the view.")
	}
	target := &pg.Node{Node: &pg.Node_ResTarget{ResTarget: &pg.ResTarget{Val: n}}}
	sel := &pg.Node{Node: &pg.Node_SelectStmt{SelectStmt: &pg.SelectStmt{TargetList: []*pg.Node{target},
		LimitOption: pg.LimitOption_LIMIT_OPTION_DEFAULT, Op: pg.SetOperation_SETOP_NONE}}}
	text, err := pg.Deparse(&pg.ParseResult{Version: TreeVersion, Stmts: []*pg.RawStmt{{Stmt: sel}}})
	if err != nil {
		return "", errs.New(errs.Internal, "an expression as text: %w", err)
	}
	return strings.TrimPrefix(text, "SELECT "), nil
}

// TreeVersion is the version of the trees that the parser makes and the deparser takes.
const TreeVersion = 170007

// IntoOf is the INTO of a SELECT: that of its leftmost part.
func IntoOf(sel *pg.SelectStmt) *pg.IntoClause {
	for sel.GetLarg() != nil {
		sel = sel.Larg
	}
	return sel.GetIntoClause()
}

// WithoutPosition is an error as PostgreSQL raises it after parsing, without a position in the text.
func WithoutPosition(err error) error {
	if e, ok := err.(*errs.Error); ok {
		c := *e
		c.Position = 0
		return &c
	}
	return err
}
