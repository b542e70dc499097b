package row

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/regex"
)

// maxPathBytes bounds the text of a jsonpath, and with it the depth of its parser.
const maxPathBytes = 16 << 10

// pathPart is a piece of a jsonpath, written as PostgreSQL writes it.
type pathPart struct {
	// head is without the parentheses that an operator may need, and accessors follow those.
	head, accessors string
	// binding is higher for an operator that binds more tightly.
	binding                     int
	operator, predicate, number bool
}

const (
	bindsOr = iota
	bindsAnd
	bindsComparison
	bindsSum
	bindsProduct
	bindsSign
	bindsTightly
)

// within writes the part as an operand of an operator of that binding.
func (p pathPart) within(binding int) string {
	if p.operator && (p.binding <= binding || p.accessors != "") || p.number && p.accessors != "" {
		return "(" + p.head + ")" + p.accessors
	}
	return p.head + p.accessors
}

func (p pathPart) bare() string { return p.within(-1) }

// pathParser checks a jsonpath (PostgreSQL 9.16.2) and normalizes it. Nothing evaluates one.
type pathParser struct {
	f                   Format
	s                   string // what is left
	filters, subscripts int
	err                 error
}

func (f Format) parseJSONPath(s string) (Value, error) {
	if v, err := anyString(s); err != nil || f.Released {
		return v, err
	}
	if len(s) > maxPathBytes {
		return Null, errs.SQL(codes.ProgramLimitExceeded, "a jsonpath may have %d bytes", maxPathBytes)
	}
	f.Growth = f.Growth.orOwn(len(s))
	p, mode := pathParser{f: f, s: s}, ""
	if p.skip(); p.s == "" && p.err == nil {
		return Null, syntaxError("jsonpath", s)
	}
	if p.keyword("strict") {
		mode = "strict "
	} else {
		p.keyword("lax")
	}
	path := p.expression(bindsOr)
	p.require(p.s == "")
	return NewText(mode + path.within(bindsTightly)), p.err
}

// fail records the first error and ends the input.
func (p *pathParser) fail(err error) { p.err, p.s = cmp.Or(p.err, err), "" }

func (p *pathParser) require(ok bool) {
	if !ok && p.err == nil {
		p.fail(errs.SQL(codes.Syntax, "syntax error at or near \"%s\" of jsonpath input", clip(p.s, 20)))
	}
}

func (p *pathParser) skip() {
	for p.s = strings.TrimLeft(p.s, " \t\n\r\f"); strings.HasPrefix(p.s, "/*"); p.s = strings.TrimLeft(p.s, " \t\n\r\f") {
		_, rest, closed := strings.Cut(p.s[2:], "*/")
		p.s = rest
		p.require(closed)
	}
}

// symbol consumes the first of the symbols that comes next.
func (p *pathParser) symbol(symbols ...string) string {
	for _, s := range symbols {
		if rest, ok := strings.CutPrefix(p.s, s); ok {
			p.s = rest
			p.skip()
			return s
		}
	}
	return ""
}

func (p *pathParser) expect(symbol string) { p.require(p.symbol(symbol) != "") }

func inPathName(c byte) bool {
	return strings.IndexByte("?%$.[]{}()|&!=<>@#,*:-+/\\\" \t\n\r\f", c) < 0
}

func (p *pathParser) peekName() string { return p.s[:skipWhile(p.s, 0, inPathName, "")] }

func (p *pathParser) keyword(word string) bool {
	name := p.peekName()
	return equalFold(name, word) && p.symbol(name) != ""
}

// text reads a name, or a string in quotes. Both may have escapes.
func (p *pathParser) text() string {
	var out []byte
	var quoted bool
	for p.s, quoted = strings.CutPrefix(p.s, `"`); p.s != "" && p.s[0] != '"' && (quoted || p.s[0] == '\\' || inPathName(p.s[0])); {
		c := p.s[0]
		if p.s = p.s[1:]; c != '\\' {
			out = append(out, c)
		} else {
			out = utf8.AppendRune(out, p.escape())
		}
	}
	if quoted {
		p.expect(`"`)
	} else {
		p.require(len(out) > 0)
		p.skip()
	}
	return string(out)
}

func (p *pathParser) escape() rune {
	p.require(p.s != "")
	c, n := utf8.DecodeRuneInString(p.s)
	p.s = p.s[n:]
	switch i := strings.IndexRune("bfnrtv", c); {
	case i >= 0:
		return rune("\b\f\n\r\t\v"[i])
	case c == 'x':
		c = p.hex(2)
	case c == 'u':
		if c = p.hex(4); utf16.IsSurrogate(c) {
			low := rune(0)
			if rest, ok := strings.CutPrefix(p.s, `\u`); ok {
				p.s = rest
				low = p.hex(4)
			}
			if c = utf16.DecodeRune(c, low); c == utf8.RuneError {
				p.fail(errs.SQL(codes.InvalidTextRepresentation, "invalid input syntax for type jsonpath").WithDetail("A Unicode surrogate is not in a pair."))
			}
		}
	}
	if c == 0 {
		p.fail(errs.SQL(codes.UntranslatableCharacter, "unsupported Unicode escape sequence").WithDetail(`\u0000 cannot be converted to text.`))
	}
	return c
}

func (p *pathParser) hex(width int) rune {
	digits, rest := p.s[:min(width, len(p.s))], p.s[min(width, len(p.s)):]
	ok := len(digits) == width
	if width == 4 && strings.HasPrefix(p.s, "{") {
		digits, rest, ok = strings.Cut(p.s[1:], "}")
	}
	n, err := strconv.ParseUint(digits, 16, 32)
	p.s = rest
	p.require(ok && err == nil && n <= utf8.MaxRune)
	return rune(n)
}

func quotePath(s string) string { return string(AppendJSONString(nil, s)) }

func (p *pathParser) quoted() string {
	p.require(strings.HasPrefix(p.s, `"`))
	return p.text()
}

// pathOperators lists the binary operators by their binding.
var pathOperators = [...][]string{{"||"}, {"&&"}, {"==", "!=", "<>", "<=", ">=", "<", ">"}, {"+", "-"}, {"*", "/", "%"}}

func (p *pathParser) expression(binding int) pathPart {
	if binding == bindsSign {
		return p.signed()
	}
	left := p.expression(binding + 1)
	for p.err == nil {
		op := p.symbol(pathOperators[binding]...)
		if op == "" && binding == bindsComparison && p.keyword("like_regex") {
			left = p.likeRegex(left)
			continue
		}
		if op == "" && binding == bindsComparison && p.keyword("starts") {
			op = "starts with"
			p.require(p.keyword("with") && p.s != "" && (p.s[0] == '"' || p.s[0] == '$'))
		}
		if op == "" {
			break
		}
		right, logical := p.expression(binding+1), binding < bindsComparison
		p.require(left.predicate == logical && right.predicate == logical && (op != "starts with" || !right.operator && right.accessors == "" && right.head != "$"))
		left = pathPart{head: left.within(binding) + " " + strings.Replace(op, "<>", "!=", 1) + " " + right.within(binding),
			binding: binding, operator: true, predicate: binding <= bindsComparison}
	}
	return left
}

func (p *pathParser) likeRegex(left pathPart) pathPart {
	p.require(!left.predicate)
	pattern, given, flags := p.quoted(), "", ""
	if p.keyword("flag") {
		given = p.quoted()
	}
	for _, f := range "ismxq" {
		if strings.ContainsRune(given, f) {
			flags += string(f)
		}
	}
	p.require(strings.Trim(given, flags) == "")
	if !strings.Contains(flags, "q") {
		if strings.Contains(flags, "x") {
			p.fail(errs.SQL(codes.FeatureNotSupported, `XQuery "x" flag (expanded regular expressions) is not implemented`))
		} else if _, err := regex.Compile(pattern, ""); err != nil {
			p.fail(err)
		}
	}
	head := left.within(bindsTightly) + " like_regex " + quotePath(pattern)
	if flags != "" {
		head += " flag " + quotePath(flags)
	}
	return pathPart{head: head, binding: bindsTightly, operator: true, predicate: true}
}

func (p *pathParser) signed() pathPart {
	sign := p.symbol("+", "-")
	if sign == "" {
		part := p.primary()
		for a := p.accessor(); a != ""; a = p.accessor() {
			part.accessors, part.predicate = part.accessors+a, false
		}
		return part
	}
	operand := p.signed()
	if p.require(!operand.predicate); !operand.number || operand.accessors != "" {
		return pathPart{head: sign + operand.within(bindsSign), binding: bindsSign, operator: true}
	}
	if sign == "-" && strings.Trim(operand.head, "0.") != "" {
		operand.head = strings.TrimPrefix("-"+operand.head, "--")
	}
	return operand
}

// enclosed reads what follows an opening parenthesis.
func (p *pathParser) enclosed() pathPart {
	inner := p.expression(bindsOr)
	p.expect(")")
	return inner
}

func (p *pathParser) primary() pathPart {
	name := p.peekName()
	switch {
	case p.s == "":
	case p.symbol("(") != "":
		inner := p.enclosed()
		if !p.keyword("is") {
			return inner
		}
		p.require(inner.predicate && p.keyword("unknown"))
		return pathPart{head: "(" + inner.bare() + ") is unknown", predicate: true}
	case p.symbol("!") != "":
		inner := p.primary()
		p.require(inner.predicate)
		return pathPart{head: "!(" + inner.bare() + ")", predicate: true}
	case p.keyword("exists"):
		p.expect("(")
		inner := p.enclosed()
		p.require(!inner.predicate)
		return pathPart{head: "exists (" + inner.bare() + ")", predicate: true}
	case p.s[0] == '"':
		return pathPart{head: quotePath(p.text())}
	case p.s[0] == '$' && len(p.s) > 1 && (p.s[1] == '"' || inPathName(p.s[1])):
		p.s = p.s[1:]
		return pathPart{head: "$" + quotePath(p.text())}
	case p.subscripts > 0 && p.keyword("last"):
		return pathPart{head: "last"}
	case p.s[0] == '$', p.s[0] == '@' && p.filters > 0:
		return pathPart{head: p.symbol(p.s[:1])}
	case name == "true", name == "false", name == "null":
		return pathPart{head: p.symbol(name)}
	case p.atNumber():
		return p.number()
	}
	p.require(false)
	return pathPart{}
}

func (p *pathParser) atNumber() bool {
	digits := strings.TrimPrefix(p.s, ".")
	return digits != "" && isDigit(digits[0])
}

func (p *pathParser) number() pathPart {
	end := 1
	if p.s[0] != '0' {
		end = skipWhile(p.s, 0, isDigit, "")
	}
	if strings.HasPrefix(p.s[end:], ".") {
		end = skipWhile(p.s, end+1, isDigit, "")
	}
	if end < len(p.s) && lower(p.s[end]) == 'e' {
		if _, rest, _ := leadingInt(p.s[end+1:], 64); len(rest) < len(p.s[end+1:]) {
			end = len(p.s) - len(rest)
		}
	}
	v, err := p.f.ParseText(T(Numeric), p.s[:end])
	if p.s = p.s[end:]; err != nil {
		p.fail(err)
	}
	p.require(p.peekName() == "")
	p.skip()
	return pathPart{head: v.Text(T(Numeric)), number: true}
}

// accessor returns "" where none follows.
func (p *pathParser) accessor() string {
	switch {
	case p.atNumber():
	case p.symbol("?") != "":
		p.expect("(")
		p.filters++
		filter := p.enclosed()
		p.filters--
		p.require(filter.predicate)
		return "?(" + filter.bare() + ")"
	case p.symbol("[") != "":
		return "[" + p.subscriptList() + "]"
	case p.symbol(".") != "":
		return "." + p.member()
	}
	return ""
}

func (p *pathParser) subscriptList() string {
	index := func() string {
		part := p.expression(bindsOr)
		p.require(!part.predicate)
		return part.bare()
	}
	list := p.symbol("*")
	p.subscripts++
	for more := list == ""; more; more = p.symbol(",") != "" {
		if list += "," + index(); p.keyword("to") {
			list += " to " + index()
		}
	}
	p.subscripts--
	p.expect("]")
	return strings.TrimPrefix(list, ",")
}

var pathMethods = []string{"abs", "ceiling", "datetime", "double", "floor", "keyvalue", "size", "type"}

// member reads what follows a period.
func (p *pathParser) member() string {
	switch stars := p.symbol("**", "*"); {
	case stars == "**" && p.symbol("{") != "":
		return stars + p.levels()
	case stars != "":
		return stars
	}
	p.require(!p.atNumber())
	method := strings.ToLower(p.peekName())
	name, argument := p.text(), ""
	if !slices.Contains(pathMethods, method) || p.symbol("(") == "" {
		return quotePath(name)
	}
	if method == "datetime" && strings.HasPrefix(p.s, `"`) {
		argument = quotePath(p.text())
	}
	p.expect(")")
	return method + "(" + argument + ")"
}

func (p *pathParser) levels() string {
	level := func() string {
		if p.keyword("last") {
			return "last"
		}
		n, err := strconv.ParseUint(p.peekName(), 10, 31)
		p.require(err == nil)
		p.symbol(p.peekName())
		return strconv.FormatUint(n, 10)
	}
	from := level()
	to := from
	if p.keyword("to") {
		to = level()
	}
	switch p.expect("}"); {
	case from == to:
		return "{" + from + "}"
	case from == "0" && to == "last":
		return ""
	}
	return "{" + from + " to " + to + "}"
}
