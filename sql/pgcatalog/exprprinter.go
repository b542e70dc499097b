package pgcatalog

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

// exprPrinter writes a bound expression as PostgreSQL's catalog functions do: implicit casts are written out, and constants have their types.
// Enums and relations stay numbers, as in a stored text.
type exprPrinter struct {
	// source is the text that was bound. It tells which of several spellings of a call the author used.
	source []rune
	format row.Format
	// pretty leaves out the parentheses that precedence makes needless.
	pretty bool
	// failed is set by a node that the printer cannot write.
	failed bool
}

func (p *exprPrinter) print(e expr.Expr) string { // tidy: long: one case for each kind of expression
	switch e := e.(type) {
	case *expr.Column:
		if _, name, _ := strings.Cut(e.Name, "."); name != "value" || !strings.HasPrefix(e.Name, domainRow+".") {
			return quote(name)
		}
		return "VALUE"
	case *expr.Const:
		return p.constant(e)
	case *expr.Cast:
		return p.cast(e)
	case *expr.Call:
		return p.call(e)
	case *expr.And:
		return p.enclosed(p.operands(e, e.Args, " AND "))
	case *expr.Or:
		return p.enclosed(p.operands(e, e.Args, " OR "))
	case *expr.Not:
		return p.enclosed("NOT " + p.operand(e.Arg, e))
	case *expr.IsNull:
		return p.enclosed(p.operand(e.Arg, e) + " IS " + not(e.Negated) + "NULL")
	case *expr.BoolTest:
		value := "UNKNOWN"
		if !e.Value.IsNull() {
			value = strings.ToUpper(strconv.FormatBool(e.Value.Bool()))
		}
		return p.enclosed(p.operand(e.Arg, e) + " IS " + not(e.Negated) + value)
	case *expr.Distinct:
		if e.Negated {
			return p.print(&expr.Not{Arg: &expr.Distinct{Left: e.Left, Right: e.Right, Eq: e.Eq}})
		}
		return p.enclosed(p.operands(e, []expr.Expr{e.Left, e.Right}, " IS DISTINCT FROM "))
	case *expr.AnyAll:
		word := " ANY ("
		if e.All {
			word = " ALL ("
		}
		return p.enclosed(p.operand(e.Left, e) + " " + e.Op.Name + word + p.operand(listOfVarchar(e), e) + ")")
	case *expr.Array:
		if len(e.Elems) == 0 {
			return "ARRAY[]::" + printedType(e.Typ)
		}
		return "ARRAY[" + p.list(e.Elems) + "]"
	case *expr.Coalesce:
		return "COALESCE(" + p.list(e.Args) + ")"
	case *expr.NullIf:
		return "NULLIF(" + p.list([]expr.Expr{e.Left, e.Right}) + ")"
	case *expr.MinMax:
		if e.Least {
			return "LEAST(" + p.list(e.Args) + ")"
		}
		return "GREATEST(" + p.list(e.Args) + ")"
	case *expr.Case:
		return p.cases(e)
	case *expr.Subscript:
		if _, plain := e.Arg.(*expr.Column); plain && !e.Slice && len(e.Lower) == 1 {
			return p.print(e.Arg) + "[" + p.print(e.Lower[0]) + "]"
		}
	}
	p.failed = true
	return ""
}

func not(negated bool) string {
	if negated {
		return "NOT "
	}
	return ""
}

func (p *exprPrinter) enclosed(s string) string {
	if p.pretty {
		return s
	}
	return "(" + s + ")"
}

func (p *exprPrinter) list(args []expr.Expr) string { return p.operands(nil, args, ", ") }

func (p *exprPrinter) operands(parent expr.Expr, args []expr.Expr, separator string) string {
	texts := make([]string, len(args))
	for i, arg := range args {
		texts[i] = p.operand(arg, parent)
	}
	return strings.Join(texts, separator)
}

// operand writes a part of an expression. parent is nil in a list, where no parentheses are needed.
func (p *exprPrinter) operand(e, parent expr.Expr) string {
	if p.pretty && parent != nil && !bindsTighter(e, parent) {
		return "(" + p.print(e) + ")"
	}
	return p.print(e)
}

// bindsTighter reports whether the pretty form writes e inside its parent without parentheses.
func bindsTighter(e, parent expr.Expr) bool {
	_, underOr := parent.(*expr.Or)
	_, underAnd := parent.(*expr.And)
	_, underNot := parent.(*expr.Not)
	switch e := e.(type) {
	case *expr.AnyAll:
		return false
	case *expr.Or:
		return underOr
	case *expr.And, *expr.Not:
		return underOr || underAnd
	case *expr.IsNull, *expr.BoolTest, *expr.Distinct:
		return underOr || underAnd || underNot
	case *expr.Call:
		if !e.Func.IsOperator() {
			return true
		}
		if outer, ok := parent.(*expr.Call); ok && precedence(e) > 0 && precedence(outer) > 0 {
			return precedence(e) > precedence(outer) || precedence(e) == precedence(outer) && outer.Args[0] == expr.Expr(e)
		}
		return underOr || underAnd || underNot
	}
	return true
}

// precedence ranks the arithmetic operators; 0 for other calls.
func precedence(c *expr.Call) int {
	if len(c.Args) != 2 {
		return 0
	}
	return map[string]int{"+": 1, "-": 1, "*": 2, "/": 2, "%": 2}[c.Func.Name]
}

// listOfVarchar returns the array of x IN (...) as PostgreSQL types it when x is a varchar.
func listOfVarchar(e *expr.AnyAll) expr.Expr {
	left, isCast := e.Left.(*expr.Cast)
	list, isList := e.Array.(*expr.Array)
	if !isCast || !isList || left.Arg.Type().OID != row.VarChar || list.Typ.Element().OID != row.Text {
		return e.Array
	}
	varchars := &expr.Array{Typ: row.T(row.VarChar).Array()}
	for _, elem := range list.Elems {
		c, ok := elem.(*expr.Cast)
		if !ok || c.Context != expr.Implicit || c.Arg.Type().OID != row.VarChar {
			return e.Array
		}
		varchars.Elems = append(varchars.Elems, c.Arg)
	}
	return &expr.Cast{Arg: varchars, To: list.Typ}
}

func printedType(t row.Type) string {
	if oid := cmp.Or(t.EnumOID(), t.Composite()); oid != 0 {
		name := `"` + strconv.FormatUint(uint64(oid), 10) + `"`
		if oid != t.CatalogOID() {
			name += "[]"
		}
		return name
	}
	if t.OID == row.BPChar && t.Mod == 0 { // character alone means character(1)
		return "bpchar"
	}
	return t.String()
}

func (p *exprPrinter) constant(c *expr.Const) string {
	if c.Value.IsNull() {
		if c.Typ.OID == row.Unknown {
			return "NULL"
		}
		return "NULL::" + printedType(c.Typ)
	}
	s := string(p.format.AppendText(nil, c.Typ, c.Value))
	quoted := "'" + strings.ReplaceAll(s, "'", "''") + "'"
	switch unsigned := s != "" && s[0] >= '0' && s[0] <= '9'; {
	case c.Typ.OID == row.Unknown:
		return quoted
	case c.Typ.OID == row.Bool:
		return strconv.FormatBool(c.Value.Bool())
	case c.Typ.OID == row.Int4 && unsigned:
		return s
	case c.Typ.OID == row.Numeric && unsigned && strings.Contains(s, "."):
		if c.Typ.Mod == 0 {
			return s
		}
		quoted = s
	}
	return quoted + "::" + printedType(c.Typ)
}

func (p *exprPrinter) cast(c *expr.Cast) string {
	if call, ok := c.Arg.(*expr.Call); ok && call.Pos == c.Pos && len(call.Args) == 0 && p.keyword(call) != "" {
		if c.To.Mod != 0 {
			return p.keyword(call) + "(" + strconv.Itoa(int(c.To.TypMod())) + ")"
		}
		return p.keyword(call)
	}
	if k, ok := c.Arg.(*expr.Const); ok && k.Typ.OID == row.Unknown || p.pretty {
		return p.operand(c.Arg, c) + "::" + printedType(c.To)
	}
	return "(" + p.print(c.Arg) + ")::" + printedType(c.To)
}

var valueKeywords = strings.Fields("CURRENT_TIMESTAMP CURRENT_TIME CURRENT_DATE LOCALTIMESTAMP LOCALTIME CURRENT_USER CURRENT_ROLE SESSION_USER USER CURRENT_CATALOG")

// word is the keyword with which the source spells a call.
func (p *exprPrinter) word(c *expr.Call) string {
	if c.Pos < 1 || c.Pos > len(p.source) {
		return ""
	}
	rest := p.source[c.Pos-1:]
	if end := slices.IndexFunc(rest, func(r rune) bool { return r == ' ' || r == '(' || r == ')' || r == ',' || r == ':' }); end >= 0 {
		rest = rest[:end]
	}
	return strings.ToUpper(string(rest))
}

// keyword is the word of a call that SQL writes without parentheses, or "".
func (p *exprPrinter) keyword(c *expr.Call) string {
	if word := p.word(c); slices.Contains(valueKeywords, word) {
		return word
	}
	return ""
}

var trimSides = map[string]string{"btrim": "BOTH", "ltrim": "LEADING", "rtrim": "TRAILING"}

func (p *exprPrinter) call(c *expr.Call) string {
	name, word, args := c.Func.Name, p.word(c), c.Args
	var field *expr.Const // the first argument if it is a constant, as in EXTRACT
	if len(args) > 0 {
		field, _ = args[0].(*expr.Const)
	}
	switch {
	case c.Func.Routine != nil:
		return c.Func.Routine.StoredName + "(" + p.list(args) + ")"
	case c.VariadicArray:
		p.failed = true
	case c.Func.IsOperator() && len(args) == 1:
		return p.enclosed(name + " " + p.operand(args[0], c))
	case c.Func.IsOperator():
		return p.enclosed(p.operands(c, args, " "+name+" "))
	case len(args) == 0 && p.keyword(c) != "":
		return word
	case name == "extract" && field != nil:
		return "EXTRACT(" + field.Value.Str() + " FROM " + p.print(args[1]) + ")"
	case word == "AT" && len(args) == 2:
		return "(" + p.operands(c, []expr.Expr{args[1], args[0]}, " AT TIME ZONE ") + ")"
	case word == "TRIM" && len(args) == 1:
		return "TRIM(" + trimSides[name] + " FROM " + p.print(args[0]) + ")"
	case word == "TRIM":
		return "TRIM(" + trimSides[name] + " " + p.print(args[1]) + " FROM " + p.print(args[0]) + ")"
	case word == "POSITION":
		return "POSITION((" + p.print(args[1]) + ") IN (" + p.print(args[0]) + "))"
	}
	// A function that the source does not name was inserted by the binder, as for a collation, and cannot be printed.
	if !strings.Contains(strings.ToLower(string(p.source)), name) && !strings.HasSuffix(name, "_escape") {
		p.failed = true
	}
	return quote(name) + "(" + p.list(args) + ")"
}

func (p *exprPrinter) cases(c *expr.Case) string {
	s := "\nCASE"
	for _, w := range c.Whens {
		s += "\n    WHEN " + p.print(w.Cond) + " THEN " + p.print(w.Then)
	}
	otherwise := c.Else
	if otherwise == nil {
		otherwise = &expr.Const{Typ: c.Typ}
	}
	return s + "\n    ELSE " + p.print(otherwise) + "\nEND"
}
