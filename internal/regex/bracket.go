package regex

import (
	"strings"
	"unicode/utf8"
)

const (
	badBrackets = "brackets [] not balanced"
	badRange    = "invalid character range"
)

// bracket reads what follows an opening bracket.
func (p *parser) bracket() *node {
	s := &set{}
	negated := p.eat("^")
	for first := true; p.err == nil && (first || !p.eat("]")); first = false {
		if !first && p.atRange() {
			p.fail(badRange)
		}
		from, single := p.member(s)
		switch {
		case !single:
		case !p.atRange():
			s.add(from, p.anyCase)
		default:
			p.next()
			to, single := p.member(s)
			if !single || to < from {
				p.fail(badRange)
			}
			s.addRange(from, to, p.anyCase)
		}
		if p.weight+len(s.ranges)+len(s.classes) > maxSize {
			p.fail("regular expression is too complex")
		}
	}
	p.weight += len(s.ranges) + len(s.classes)
	if negated {
		p.complement(s)
	}
	return p.oneOf(s)
}

func (p *parser) atRange() bool { return strings.HasPrefix(p.s, "-") && !strings.HasPrefix(p.s, "-]") }

// member returns a character that may be an end of a range, or adds a class to s.
func (p *parser) member(s *set) (r rune, single bool) {
	switch {
	case p.s == "":
		p.fail(badBrackets)
	case p.eat("[."):
		return p.element(".]"), true
	case p.eat("[="):
		s.add(p.element("=]"), p.anyCase)
	case p.eat("[:"):
		name := p.until(":]")
		if p.anyCase && (name == "lower" || name == "upper") {
			name = "alpha"
		}
		if namedClasses[name] == nil {
			p.fail("invalid character class")
		}
		s.classes = append(s.classes, namedClasses[name])
	case p.syntax != advanced || !p.eat(`\`):
		return p.next(), true
	case p.s == "" || p.groupNumber() > 0:
		p.fail(badEscape)
	case escapedClasses[p.s[0]] != nil:
		s.classes = append(s.classes, escapedClasses[byte(p.next())])
	default:
		return p.escapedChar(), true
	}
	return 0, false
}

func (p *parser) until(end string) string {
	name, rest, ok := strings.Cut(p.s, end)
	p.s = rest
	if !ok {
		p.fail(badBrackets)
	}
	return name
}

// element reads a collating element.
func (p *parser) element(end string) rune {
	name := p.until(end)
	r, n := utf8.DecodeRuneInString(name)
	switch {
	case name == "" || n < len(name) && strings.ContainsFunc(name, func(r rune) bool { return r != '-' && !IsAlnum(r) }):
		p.fail("invalid collating element")
	case n < len(name):
		p.missing = "named collating elements"
	}
	return r
}
