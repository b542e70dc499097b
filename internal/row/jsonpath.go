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

// Path is a parsed jsonpath.
type Path struct {
	Strict bool
	Root   *PathNode
	// text is the normal form.
	text string
}

// PathNode is an operator, an accessor or a leaf of a jsonpath.
type PathNode struct {
	// Op is an operator as it is written, a method such as "size()", or "literal", "variable", "$", "@", "last", "member", "*", "**", "[*]", "[]" or "?".
	Op string
	// Input gives the items to which an accessor applies. It is nil for other nodes.
	Input *PathNode
	// Args are the operands, the condition of a filter, or the first and last index of each subscript.
	Args []*PathNode
	// Texts are the JSON of a literal, a name, a template, a pattern and its flags, or the first and last level of "**".
	Texts []string
}

func pathLeaf(op string, texts ...string) *PathNode { return &PathNode{Op: op, Texts: texts} }

func pathOperator(op string, args ...*PathNode) *PathNode { return &PathNode{Op: op, Args: args} }

func pathLiteral(json string) pathPart { return pathPart{node: pathLeaf("literal", json), head: json} }

// pathPart is a piece of a jsonpath, written as PostgreSQL writes it.
type pathPart struct {
	node *PathNode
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
	bindsLoosely := p.operator && p.binding <= binding
	needsGroupForAccessors := p.accessors != "" && (p.operator || p.number) // as in (1 + 2).abs() and (1).abs()
	if bindsLoosely || needsGroupForAccessors {
		return "(" + p.head + ")" + p.accessors
	}
	return p.head + p.accessors
}

func (p pathPart) bare() string { return p.within(-1) }

// pathParser checks a jsonpath (PostgreSQL 9.16.2), normalizes its text and builds its tree.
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
	path, err := f.parsePath(s, maxPathBytes)
	return NewText(path.text), err
}

// ParsePath returns the tree of a jsonpath value. The normal form can be longer than the text that it was read from.
func ParsePath(v Value) (Path, error) { return Format{}.parsePath(v.Str(), 8*maxPathBytes) }

func (f Format) parsePath(s string, maxBytes int) (Path, error) {
	if len(s) > maxBytes {
		return Path{}, errs.SQL(codes.ProgramLimitExceeded, "a jsonpath may have %d bytes", maxPathBytes)
	}
	f.Growth = f.Growth.orOwn(len(s))
	p, mode := pathParser{f: f, s: s}, ""
	p.skip()
	if p.s == "" && p.err == nil {
		return Path{}, syntaxError("jsonpath", s)
	}
	if p.keyword("strict") {
		mode = "strict "
	} else {
		p.keyword("lax")
	}
	path := p.expression(bindsOr)
	p.require(p.s == "")
	return Path{Strict: mode != "", Root: path.node, text: mode + path.within(bindsTightly)}, p.err
}

// fail records the first error and ends the input.
func (p *pathParser) fail(err error) { p.err, p.s = cmp.Or(p.err, err), "" }

func (p *pathParser) require(ok bool) {
	if !ok && p.err == nil {
		p.fail(errs.SQL(codes.Syntax, "syntax error at or near \"%s\" of jsonpath input", Clip(p.s, 20)))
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
	p.s, quoted = strings.CutPrefix(p.s, `"`)
	for p.s != "" && p.s[0] != '"' {
		c := p.s[0]
		if !quoted && c != '\\' && !inPathName(c) {
			break
		}
		p.s = p.s[1:]
		if c != '\\' {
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
		p.require(left.predicate == logical && right.predicate == logical)
		if op == "starts with" { // The prefix is a plain string or a named variable.
			p.require(!right.operator && right.accessors == "" && right.head != "$")
		}
		op = strings.Replace(op, "<>", "!=", 1)
		left = pathPart{node: pathOperator(op, left.node, right.node), head: left.within(binding) + " " + op + " " + right.within(binding),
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
	node := &PathNode{Op: "like_regex", Args: []*PathNode{left.node}, Texts: []string{pattern, flags}}
	return pathPart{node: node, head: head, binding: bindsTightly, operator: true, predicate: true}
}

func (p *pathParser) signed() pathPart {
	sign := p.symbol("+", "-")
	if sign == "" {
		part := p.primary()
		for node, text := p.accessor(); node != nil; node, text = p.accessor() {
			node.Input = part.node
			part.node, part.accessors, part.predicate = node, part.accessors+text, false
		}
		return part
	}
	operand := p.signed()
	p.require(!operand.predicate)
	if !operand.number || operand.accessors != "" {
		return pathPart{node: pathOperator(sign, operand.node), head: sign + operand.within(bindsSign), binding: bindsSign, operator: true}
	}
	if sign == "-" && strings.Trim(operand.head, "0.") != "" {
		operand.head = strings.TrimPrefix("-"+operand.head, "--")
		operand.node = pathLiteral(operand.head).node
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
		return pathPart{node: pathOperator("is unknown", inner.node), head: "(" + inner.bare() + ") is unknown", predicate: true}
	case p.symbol("!") != "":
		inner := p.primary()
		p.require(inner.predicate)
		return pathPart{node: pathOperator("!", inner.node), head: "!(" + inner.bare() + ")", predicate: true}
	case p.keyword("exists"):
		p.expect("(")
		inner := p.enclosed()
		p.require(!inner.predicate)
		return pathPart{node: pathOperator("exists", inner.node), head: "exists (" + inner.bare() + ")", predicate: true}
	case p.s[0] == '"':
		return pathLiteral(quotePath(p.text()))
	case p.s[0] == '$' && len(p.s) > 1 && (p.s[1] == '"' || inPathName(p.s[1])):
		p.s = p.s[1:]
		variable := p.text()
		return pathPart{node: pathLeaf("variable", variable), head: "$" + quotePath(variable)}
	case p.subscripts > 0 && p.keyword("last"):
		return pathPart{node: pathLeaf("last"), head: "last"}
	case p.s[0] == '$', p.s[0] == '@' && p.filters > 0:
		symbol := p.symbol(p.s[:1])
		return pathPart{node: pathLeaf(symbol), head: symbol}
	case name == "true", name == "false", name == "null":
		return pathLiteral(p.symbol(name))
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
	p.s = p.s[end:]
	if err != nil {
		p.fail(err)
	}
	p.require(p.peekName() == "")
	p.skip()
	part := pathLiteral(v.Text(T(Numeric)))
	part.number = true
	return part
}

// accessor returns the next accessor and its text, or nil if none follows.
func (p *pathParser) accessor() (*PathNode, string) {
	switch {
	case p.atNumber():
	case p.symbol("?") != "":
		p.expect("(")
		p.filters++
		filter := p.enclosed()
		p.filters--
		p.require(filter.predicate)
		return pathOperator("?", filter.node), "?(" + filter.bare() + ")"
	case p.symbol("[") != "":
		return p.subscriptList()
	case p.symbol(".") != "":
		return p.member()
	}
	return nil, ""
}

func (p *pathParser) subscriptList() (*PathNode, string) {
	if p.symbol("*") != "" {
		p.expect("]")
		return pathLeaf("[*]"), "[*]"
	}
	node, list := pathLeaf("[]"), ""
	index := func() string {
		part := p.expression(bindsOr)
		p.require(!part.predicate)
		node.Args = append(node.Args, part.node)
		return part.bare()
	}
	p.subscripts++
	for more := true; more; more = p.symbol(",") != "" {
		list += "," + index()
		if p.keyword("to") {
			list += " to " + index()
		} else {
			node.Args = append(node.Args, node.Args[len(node.Args)-1])
		}
	}
	p.subscripts--
	p.expect("]")
	return node, "[" + list[1:] + "]"
}

var pathMethods = []string{"abs", "ceiling", "datetime", "double", "floor", "keyvalue", "size", "type"}

// member reads what follows a period.
func (p *pathParser) member() (*PathNode, string) {
	switch stars := p.symbol("**", "*"); {
	case stars == "**" && p.symbol("{") != "":
		return p.levels()
	case stars != "":
		return pathLeaf(stars, "0", "last"), "." + stars
	}
	p.require(!p.atNumber())
	method := strings.ToLower(p.peekName())
	name, argument := p.text(), ""
	if !slices.Contains(pathMethods, method) || p.symbol("(") == "" {
		return pathLeaf("member", name), "." + quotePath(name)
	}
	node := pathLeaf(method + "()")
	if method == "datetime" && strings.HasPrefix(p.s, `"`) {
		node.Texts = []string{p.text()}
		argument = quotePath(node.Texts[0])
	}
	p.expect(")")
	return node, "." + method + "(" + argument + ")"
}

func (p *pathParser) levels() (*PathNode, string) {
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
	node := pathLeaf("**", from, to)
	p.expect("}")
	switch {
	case from == to:
		return node, ".**{" + from + "}"
	case from == "0" && to == "last":
		return node, ".**"
	}
	return node, ".**{" + from + " to " + to + "}"
}
