package row

import (
	"encoding/binary"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
)

// jsonNode is one JSON value read into memory, for jsonb's order.
type jsonNode struct {
	kind  byte // n, s, 0 (number), t, f, [, {
	text  string
	num   Value
	items []jsonNode
	keys  []string
}

// jsonParser reads JSON as PostgreSQL's json type does. It only checks the text, or builds a tree of jsonNodes (keep), or writes jsonb's
// normal form (keep and out).
type jsonParser struct {
	s     string
	i     int
	depth int
	// keep is set when values are wanted; else the text is only checked.
	keep bool
	// out takes the values, if it is set. The nodes then have no meaning.
	out    *jsonbText
	growth *Growth
}

func (p *jsonParser) fault(detail string) error {
	e := errs.SQL(codes.InvalidTextRepresentation, "invalid input syntax for type json")
	if detail != "" {
		e.Detail = detail
	}
	return e
}

func (p *jsonParser) space() {
	for p.i < len(p.s) && (p.s[p.i] == ' ' || p.s[p.i] == '\n' || p.s[p.i] == '\t' || p.s[p.i] == '\r') {
		p.i++
	}
}

func (p *jsonParser) unexpected() error {
	if p.i >= len(p.s) {
		return p.fault("The input string ended unexpectedly.")
	}
	end := p.i + 1
	if isAlnum(p.s[p.i]) {
		for end < len(p.s) && (isAlnum(p.s[end]) || p.s[end] == '_' || p.s[end] >= 0x80) {
			end++
		}
	}
	return p.fault("Token \"" + p.s[p.i:end] + "\" is invalid.")
}

// parse reads the whole text as one value.
func (p *jsonParser) parse() (n jsonNode, _ error) {
	if err := p.readValue(&n); err != nil {
		return n, err
	}
	p.space()
	if p.i < len(p.s) {
		return n, p.unexpected()
	}
	return n, nil
}

// readValue reads a value. It writes it to p.out if that is set, and otherwise to n, which is zero.
func (p *jsonParser) readValue(n *jsonNode) (err error) {
	p.space()
	if p.i >= len(p.s) {
		return p.unexpected()
	}
	switch c := p.s[p.i]; {
	case c == '"':
		from := p.i
		n.kind = 's'
		n.text, err = p.str()
		p.out.writeString(n.text, p.s[from:p.i])
		return err
	case c == '{' || c == '[':
		p.depth++
		if p.depth > maxJSONDepth {
			return errs.SQL(codes.StatementTooComplex, "stack depth limit exceeded").WithHint("JSON may be nested %d deep.", maxJSONDepth)
		}
		n.kind = c
		if c == '{' {
			err = p.object(n)
		} else {
			err = p.array(n)
		}
		p.depth--
		return err
	case c == '-' || isDigit(c):
		return p.number(n)
	}
	for _, w := range [...]string{"true", "false", "null"} {
		end := p.i + len(w)
		if end > len(p.s) || p.s[p.i:end] != w {
			continue
		}
		if isWholeWord := end == len(p.s) || !isAlnum(p.s[end]); isWholeWord {
			p.i, n.kind, n.text = end, w[0], w
			p.out.write(w)
			return nil
		}
	}
	return p.unexpected()
}

// member reads a value within the array or object n, and adds it to n if a tree is wanted.
func (p *jsonParser) member(n *jsonNode) error {
	if !p.isBuilding() {
		return p.readValue(n) // Nothing reads n.
	}
	n.items = append(n.items, jsonNode{})
	return p.readValue(&n.items[len(n.items)-1])
}

func (p *jsonParser) isBuilding() bool { return p.keep && p.out == nil }

// maxJSONDepth bounds json and jsonb values in SQL; PostgreSQL's own stack ends at about 6,000.
const maxJSONDepth = 100 * limit.JSONDepth

func (p *jsonParser) array(n *jsonNode) error {
	p.i++
	p.out.write("[")
	p.space()
	if p.i < len(p.s) && p.s[p.i] == ']' {
		p.i++
		p.out.write("]")
		return nil
	}
	for {
		if err := p.member(n); err != nil {
			return err
		}
		p.space()
		if p.i >= len(p.s) || p.s[p.i] != ',' && p.s[p.i] != ']' {
			return p.unexpected()
		}
		p.i++
		if p.s[p.i-1] == ']' {
			p.out.write("]")
			return nil
		}
		p.out.write(", ")
	}
}

func (p *jsonParser) object(n *jsonNode) error {
	p.i++
	p.out.write("{")
	p.space()
	if p.i < len(p.s) && p.s[p.i] == '}' {
		p.i++
		p.out.write("}")
		return nil
	}
	for members := 1; ; members++ {
		p.space()
		if p.i >= len(p.s) || p.s[p.i] != '"' {
			return p.unexpected()
		}
		from := p.i
		key, err := p.str()
		if err != nil {
			return err
		}
		start := p.out.beginMember(key, p.s[from:p.i])
		p.space()
		if p.i >= len(p.s) || p.s[p.i] != ':' {
			return p.unexpected()
		}
		p.i++
		if err := p.member(n); err != nil {
			return err
		}
		if p.out != nil {
			p.out.endMember(key, start)
		} else if p.keep {
			n.keys = append(n.keys, key)
		}
		p.space()
		if p.i >= len(p.s) || p.s[p.i] != ',' && p.s[p.i] != '}' {
			return p.unexpected()
		}
		p.i++
		if p.s[p.i-1] == '}' {
			n.sortKeys()
			if p.out != nil {
				p.out.endObject(members)
			}
			return nil
		}
		p.out.write(", ")
	}
}

// sortKeys orders an object's keys as jsonb stores them, by length and then bytes; of equal keys the last stays.
func (n *jsonNode) sortKeys() {
	if len(n.keys) < 2 {
		return
	}
	order := make([]int, len(n.keys))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(a, b int) int { return compareJSONBKeys(n.keys[a], n.keys[b]) })
	keys, items := make([]string, 0, len(order)), make([]jsonNode, 0, len(order))
	for _, i := range order {
		if len(keys) > 0 && keys[len(keys)-1] == n.keys[i] {
			items[len(items)-1] = n.items[i]
			continue
		}
		keys, items = append(keys, n.keys[i]), append(items, n.items[i])
	}
	n.keys, n.items = keys, items
}

func (p *jsonParser) number(n *jsonNode) (err error) {
	start := p.i
	digits := func() bool {
		from := p.i
		for p.i < len(p.s) && isDigit(p.s[p.i]) {
			p.i++
		}
		return p.i > from
	}
	if p.s[p.i] == '-' {
		p.i++
	}
	ok := true
	if p.i < len(p.s) && p.s[p.i] == '0' {
		p.i++
	} else {
		ok = digits()
	}
	if ok && p.i < len(p.s) && p.s[p.i] == '.' {
		p.i++
		ok = digits()
	}
	hasExponent := ok && p.i < len(p.s) && p.s[p.i]|0x20 == 'e'
	if hasExponent {
		p.i++
		if p.i < len(p.s) && (p.s[p.i] == '+' || p.s[p.i] == '-') {
			p.i++
		}
		ok = digits()
	}
	hasTrailingJunk := p.i < len(p.s) && (isAlnum(p.s[p.i]) || p.s[p.i] == '_')
	if !ok || hasTrailingJunk {
		p.i = start
		return p.unexpected()
	}
	n.kind, n.text = '0', p.s[start:p.i]
	// A numeric prints such a number as it is written. It has no negative zero.
	if isNormal := !hasExponent && len(n.text) < maxScale && !strings.HasPrefix(n.text, "-0"); !p.keep || isNormal && p.out != nil {
		p.out.write(n.text)
		return nil
	}
	n.num, err = p.growth.parseNumeric(n.text)
	if err == nil && p.out != nil {
		p.out.b = n.num.AppendNumeric(p.out.b)
	}
	return err
}

// str reads a string; the text without quotes and escapes is given when p.keep is set.
func (p *jsonParser) str() (string, error) {
	p.i++
	start := p.i
	for p.i < len(p.s) {
		switch c := p.s[p.i]; {
		case c == '"':
			p.i++
			return p.s[start : p.i-1], nil
		case c == '\\':
			return p.escaped(start)
		case c < 0x20:
			return "", p.fault("Character with value 0x" + strconv.FormatUint(uint64(c)|0x100, 16)[1:] + " must be escaped.")
		}
		p.i++
	}
	return "", p.unexpected()
}

func (p *jsonParser) escaped(start int) (string, error) {
	out := append([]byte(nil), p.s[start:p.i]...)
	for p.i < len(p.s) {
		c := p.s[p.i]
		if c == '"' {
			p.i++
			return string(out), nil
		}
		if c < 0x20 {
			return "", p.fault("Character with value 0x" + strconv.FormatUint(uint64(c)|0x100, 16)[1:] + " must be escaped.")
		}
		if c != '\\' {
			out = append(out, c)
			p.i++
			continue
		}
		p.i++
		if p.i >= len(p.s) {
			break
		}
		c = p.s[p.i]
		p.i++
		switch c {
		case '"', '\\', '/':
			out = append(out, c)
		case 'b':
			out = append(out, '\b')
		case 'f':
			out = append(out, '\f')
		case 'n':
			out = append(out, '\n')
		case 'r':
			out = append(out, '\r')
		case 't':
			out = append(out, '\t')
		case 'u':
			r, err := p.unicode()
			if err != nil {
				return "", err
			}
			out = utf8.AppendRune(out, r)
		default:
			return "", p.fault("Escape sequence \"\\" + string(c) + "\" is invalid.")
		}
	}
	return "", p.unexpected()
}

func (p *jsonParser) unicode() (rune, error) {
	hex4 := func() (rune, bool) {
		if len(p.s)-p.i < 4 {
			return 0, false
		}
		u, err := strconv.ParseUint(p.s[p.i:p.i+4], 16, 16)
		if err != nil {
			return 0, false
		}
		p.i += 4
		return rune(u), true
	}
	r, ok := hex4()
	if !ok {
		return 0, p.fault("\"\\u\" must be followed by four hexadecimal digits.")
	}
	if !p.keep { // json keeps the escape as it stands
		return r, nil
	}
	if r == 0 {
		e := errs.SQL(codes.UntranslatableCharacter, "unsupported Unicode escape sequence")
		e.Detail = "\\u0000 cannot be converted to text."
		return 0, e
	}
	if !utf16.IsSurrogate(r) {
		return r, nil
	}
	if r >= 0xdc00 {
		return 0, p.fault("Unicode low surrogate must follow a high surrogate.")
	}
	if len(p.s)-p.i >= 2 && p.s[p.i] == '\\' && p.s[p.i+1] == 'u' {
		p.i += 2
		if low, ok := hex4(); ok {
			if r = utf16.DecodeRune(r, low); r != utf8.RuneError {
				return r, nil
			}
		}
	}
	return 0, p.fault("Unicode high surrogate must not follow a high surrogate.")
}

// CheckJSON reports whether s is a JSON text as the json type takes it (22P02).
func CheckJSON(s string) error {
	p := jsonParser{s: s}
	_, err := p.parse()
	return err
}

const hexDigits = "0123456789abcdef"

// AppendJSONString appends s quoted as PostgreSQL's escape_json does: only what JSON demands is escaped.
func AppendJSONString(dst []byte, s string) []byte {
	dst = append(dst, '"')
	from := 0
	for i := unescapedWords(s); i < len(s); i++ {
		c := s[i]
		if c >= 0x20 && c != '"' && c != '\\' {
			continue
		}
		dst = append(dst, s[from:i]...)
		from = i + 1
		switch c {
		case '"', '\\':
			dst = append(dst, '\\', c)
		case '\b':
			dst = append(dst, `\b`...)
		case '\f':
			dst = append(dst, `\f`...)
		case '\n':
			dst = append(dst, `\n`...)
		case '\r':
			dst = append(dst, `\r`...)
		case '\t':
			dst = append(dst, `\t`...)
		default:
			dst = append(dst, `\u00`...)
			dst = append(dst, hexDigits[c>>4], hexDigits[c&15])
		}
	}
	return append(append(dst, s[from:]...), '"')
}

// lowBits and highBits have one bit of each byte of a word.
const lowBits, highBits = 0x0101010101010101, 0x8080808080808080

// firstWord returns the first eight bytes of s.
func firstWord(s string) uint64 { return binary.LittleEndian.Uint64([]byte(s[:8])) }

// unescapedWords returns the length of a prefix of s that needs no escape in JSON. It tests eight bytes at once.
func unescapedWords(s string) (n int) {
	for ; len(s)-n >= 8; n += 8 {
		w := firstWord(s[n:])
		// The subtraction sets the high bit of the first byte that is a control character, or that the XOR has made zero.
		if ((w-lowBits*0x20)|((w^lowBits*'"')-lowBits)|((w^lowBits*'\\')-lowBits))&^w&highBits != 0 {
			break
		}
	}
	return n
}

// The types of jsonb in PostgreSQL's order (jsonb.h).
const (
	jsonbNull   = 0
	jsonbString = 1
	jsonbNumber = 2
	jsonbBool   = 3
	jsonbArray  = 0x10
	jsonbObject = 0x11
)

// appendJSONBKey appends bytes in jsonb's btree order. As in PostgreSQL a scalar at the top counts as an array of one
// element before all such arrays, and so an empty array comes before every scalar.
func appendJSONBKey(dst []byte, s string) []byte {
	p := jsonParser{s: s, keep: true}
	n, err := p.parse()
	if err != nil { // not normalised text: order by bytes
		return appendEscaped(append(dst, 0xff), s)
	}
	if n.kind != '[' && n.kind != '{' {
		dst = append(dst, jsonbArray, 0, 0, 0, 1, 0) // The length 1 is followed by 0, where a real array has 1.
	}
	return n.appendKey(dst)
}

func (n *jsonNode) appendKey(dst []byte) []byte {
	switch n.kind {
	case 'n':
		return append(dst, jsonbNull)
	case 's':
		return appendEscaped(append(dst, jsonbString), n.text)
	case '0':
		return appendNumericKey(append(dst, jsonbNumber), n.num)
	case 'f':
		return append(dst, jsonbBool, 0)
	case 't':
		return append(dst, jsonbBool, 1)
	case '[':
		dst = binary.BigEndian.AppendUint32(append(dst, jsonbArray), uint32(len(n.items)))
		dst = append(dst, 1)
	case '{':
		dst = binary.BigEndian.AppendUint32(append(dst, jsonbObject), uint32(len(n.items)))
	}
	for i := range n.items {
		if n.kind == '{' {
			dst = appendEscaped(dst, n.keys[i])
		}
		dst = n.items[i].appendKey(dst)
	}
	return dst
}
