package regex

import (
	"strings"
)

const badEscape = `invalid escape \ sequence`

var (
	escapedConstraints = map[byte]constraint{'A': textStart, 'Z': textEnd, 'm': wordStart, 'M': wordEnd, 'y': wordEdge, 'Y': noWordEdge}
	escapedChars       = map[rune]rune{'a': '\a', 'b': '\b', 'B': '\\', 'e': 0x1b, 'f': '\f', 'n': '\n', 'r': '\r', 't': '\t', 'v': '\v'}
	escapedClasses     = map[byte]func(rune) bool{
		'd': isDigit, 'D': func(r rune) bool { return !isDigit(r) },
		's': isSpace, 'S': func(r rune) bool { return !isSpace(r) },
		'w': isWord, 'W': func(r rune) bool { return !isWord(r) },
	}
)

// escapedAtom reads what follows a backslash outside brackets.
func (p *parser) escapedAtom() *node {
	if p.s == "" {
		p.fail(badEscape)
	}
	if p.s == "" || p.syntax != advanced {
		return p.char(p.next())
	}
	if c, ok := escapedConstraints[p.s[0]]; ok {
		p.next()
		return constrain(c)
	}
	if class := escapedClasses[p.s[0]]; class != nil {
		p.next()
		return p.oneOf(&set{classes: []func(rune) bool{class}})
	}
	if group := p.groupNumber(); group > 0 {
		return p.backReference(group)
	}
	return p.char(p.escapedChar())
}

// groupNumber consumes digits that name a group. Others are a character in octal.
func (p *parser) groupNumber() int {
	if !p.atDigit() || p.s[0] == '0' {
		return 0
	}
	before := p.s
	if n := int(p.digits(10, 1, 255)); len(before)-len(p.s) == 1 || n > 0 && n <= len(p.closed) {
		return n
	}
	p.s = before
	return 0
}

func (p *parser) backReference(group int) *node {
	if group > len(p.closed) || !p.closed[group-1] {
		p.fail("invalid backreference number")
	}
	p.missing = "back references"
	return compound(opSequence, 0)
}

// escapedChar reads an escape that stands for one character.
func (p *parser) escapedChar() rune {
	if p.atDigit() {
		before := p.s
		r := p.digits(8, 1, 3)
		if r > 0xff { // The third digit is not part of the escape then.
			r, p.s = r>>3, before[2:]
		}
		return r
	}
	c := p.next()
	if r, ok := escapedChars[c]; ok {
		return r
	}
	switch {
	case c == 'c' && p.s != "":
		return p.next() & 0x1f
	case c == 'u':
		return p.digits(16, 4, 4)
	case c == 'U':
		return p.digits(16, 8, 8)
	case c == 'x':
		return p.digits(16, 1, 255)
	case c < 0x80 && isAlpha(c):
		p.fail(badEscape)
	}
	return c
}

// digits reads a number in a base, of between least and most digits.
func (p *parser) digits(base, least, most int) rune {
	const largest = 0x7ffffffe
	var n uint32
	count := 0
	for ; count < most && p.s != ""; count++ {
		d := strings.IndexByte("0123456789abcdef"[:base], p.s[0]|0x20)
		if d < 0 || p.s[0] < '0' {
			break
		}
		n, p.s = n*uint32(base)+uint32(d), p.s[1:]
	}
	if count < least || base == 16 && n > largest {
		p.fail(badEscape)
	}
	return rune(n)
}
