package regex

import (
	"strings"
	"unicode/utf8"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

const (
	// maxNesting bounds the depth of parentheses, and with it all recursion.
	maxNesting = 1000
	// maxSize bounds the instructions of a program, in which bounds such as {200} are written out.
	maxSize = 400_000
	// maxCount is the largest number in a bound, as in PostgreSQL.
	maxCount  = 255
	unbounded = -1
)

type syntax uint8

const (
	advanced syntax = iota
	extended
	basic
	literal
)

// options are what flags and a pattern's prefix set.
type options struct {
	syntax            syntax
	anyCase, expanded bool
	// stopAtLines keeps . and [^…] from matching a newline. anchorLines lets ^ and $ match at one.
	stopAtLines, anchorLines bool
}

// set applies one letter, and reports whether it is known.
func (o *options) set(letter rune) bool {
	switch letter {
	case 'b':
		o.syntax = basic
	case 'e':
		o.syntax = extended
	case 'q':
		o.syntax = literal
	case 'c', 'i':
		o.anyCase = letter == 'i'
	case 't', 'x':
		o.expanded = letter == 'x'
	case 'm', 'n', 'p', 's', 'w':
		o.stopAtLines, o.anchorLines = letter != 's' && letter != 'w', letter != 's' && letter != 'p'
	default:
		return false
	}
	return true
}

// traits say whether a node prefers the longest match (it is greedy), the shortest or neither, and what the node contains.
type traits uint8

const (
	longest traits = 1 << iota
	shortest
	mixed // parts with both preferences
	captures

	preference = longest | shortest
)

// then returns the traits of a followed by b: the first preference holds.
func (a traits) then(b traits) traits {
	t := (a | b) &^ preference
	if (a|b)&preference == preference {
		t |= mixed
	}
	if a&preference != 0 {
		return t | a&preference
	}
	return t | b&preference
}

type operator uint8

const (
	opSet operator = iota
	opConstraint
	opSequence
	opChoice
	opRepeat
	opGroup
)

// node is a part of a pattern.
type node struct {
	op         operator
	traits     traits
	constraint constraint
	subs       []*node
	// index is the number of an opGroup, or the place of an opSet in Regexp.sets.
	index    int
	min, max int
	// size is at least the number of its instructions, up to a little over maxSize.
	size int
}

func compound(op operator, t traits, subs ...*node) *node {
	n := &node{op: op, traits: t, subs: subs}
	for _, s := range subs {
		n.size += s.size
		if op == opChoice {
			n.size++
		}
	}
	n.size = min(n.size, maxSize+1)
	return n
}

func repeat(t traits, sub *node, least, most int) *node {
	return &node{op: opRepeat, traits: t, subs: []*node{sub}, min: least, max: most, size: min((sub.size+1)*max(least, most, 1), maxSize+1)}
}

type parser struct {
	options
	s     string // what is left
	sets  []*set
	chars map[rune]int // the sets of single characters
	// closed says for each capturing group so far whether its closing parenthesis has been read.
	closed        []bool
	depth, weight int
	// missing names a feature that the pattern needs and the package lacks.
	missing string
	err     error
}

func invalid(reason string) error {
	return errs.SQL(codes.InvalidRegularExpression, "invalid regular expression: %s", reason)
}

// fail records the first error and ends the input.
func (p *parser) fail(reason string) {
	if p.err == nil {
		p.err = invalid(reason)
	}
	p.s = ""
}

func (p *parser) eat(prefix string) (ok bool) {
	p.s, ok = strings.CutPrefix(p.s, prefix)
	return ok
}

func (p *parser) next() rune {
	r, n := utf8.DecodeRuneInString(p.s)
	p.s = p.s[n:]
	return r
}

func (p *parser) atDigit() bool { return p.s != "" && isDigit(rune(p.s[0])) }

// skipBlanks passes over the white space and comments of the expanded syntax.
func (p *parser) skipBlanks() {
	for p.expanded {
		p.s = strings.TrimLeftFunc(p.s, isSpace)
		if !p.eat("#") {
			return
		}
		_, p.s, _ = strings.Cut(p.s, "\n")
	}
}

// skip passes over everything that is not a token.
func (p *parser) skip() {
	for p.skipBlanks(); p.syntax == advanced && p.eat("(?#"); p.skipBlanks() {
		_, p.s, _ = strings.Cut(p.s, ")")
	}
}

// pattern reads the whole input.
func (p *parser) pattern() *node {
	p.prefix()
	if p.syntax == literal {
		var chars []*node
		for p.s != "" {
			chars = append(chars, p.char(p.next()))
		}
		return compound(opSequence, 0, chars...)
	}
	tree := p.choice()
	if tree.size > maxSize {
		p.fail("regular expression is too complex")
	}
	return tree
}

// prefix reads a leading ***= or ***:, which selects the syntax, and embedded options such as (?i).
func (p *parser) prefix() {
	switch {
	case p.syntax == literal:
	case p.eat("***="):
		p.syntax = literal
	case p.eat("***:"):
		p.syntax = advanced
	case len(p.s) > 3 && p.eat("***"):
		p.fail("quantifier operand invalid")
	}
	rest, ok := strings.CutPrefix(p.s, "(?")
	if first, _ := utf8.DecodeRuneInString(rest); p.syntax != advanced || !ok || !isAlpha(first) {
		return
	}
	for p.s = rest; !p.eat(")"); {
		if p.s == "" || !p.set(p.next()) {
			p.fail("invalid embedded option")
			return
		}
	}
}

func (p *parser) choice() *node {
	branches, t := []*node{p.branch()}, longest
	for p.syntax != basic && p.eat("|") {
		branches = append(branches, p.branch())
	}
	if len(branches) == 1 {
		return branches[0]
	}
	for _, b := range branches {
		t = t.then(b.traits)
	}
	return compound(opChoice, t, branches...)
}

func (p *parser) closer() string {
	if p.syntax == basic {
		return `\)`
	}
	return ")"
}

func (p *parser) branchEnds() bool {
	p.skip()
	if p.s == "" {
		return true
	}
	atAlternation := p.s[0] == '|' && p.syntax != basic
	return atAlternation || p.depth > 0 && strings.HasPrefix(p.s, p.closer())
}

// branch reads a sequence. Its parts are what a match is divided among: a run of atoms without groups and of one preference is one part.
func (p *parser) branch() *node {
	var parts, run []*node
	var all, ofRun traits
	endRun := func() {
		if len(run) > 0 {
			parts, all = append(parts, compound(opSequence, ofRun, run...)), all.then(ofRun)
		}
		run, ofRun = nil, 0
	}
	for place := 0; !p.branchEnds(); place++ {
		afterAnchor := place == 1 && len(run) == 1 && run[0].op == opConstraint && run[0].constraint <= lineEnd // ^ or $
		atom := p.atom(place == 0, afterAnchor)
		if atom.op != opConstraint {
			atom = p.quantified(atom)
		}
		if t := ofRun.then(atom.traits); t&(mixed|captures) == 0 {
			run, ofRun = append(run, atom), t
		} else {
			endRun()
			parts, all = append(parts, atom), all.then(atom.traits)
		}
		p.weight++
		if p.weight > maxSize {
			p.fail("regular expression is too complex")
		}
	}
	endRun()
	if len(parts) == 1 {
		return parts[0]
	}
	return compound(opSequence, all, parts...)
}

// quantified reads the quantifier behind an atom, if there is one.
func (p *parser) quantified(atom *node) *node {
	least, most, prefer := 0, unbounded, longest
	p.skip()
	switch {
	case p.eat("*"):
	case p.syntax != basic && p.eat("+"):
		least = 1
	case p.syntax != basic && p.eat("?"):
		most = 1
	case p.opensBound():
		least, most, prefer = p.bound()
	default:
		return atom
	}
	if p.syntax == advanced && p.eat("?") && prefer != 0 {
		prefer = shortest
	}
	t := prefer.then(atom.traits)
	switch {
	case most == 0:
		return compound(opSequence, 0)
	case least != 1 || most != 1:
	case t == atom.traits, atom.traits == captures && p.branchEnds(): // PostgreSQL drops the preference of a last group of fixed length
		return atom
	}
	return repeat(t, atom, least, most)
}

// opensBound consumes a brace that begins a bound.
func (p *parser) opensBound() bool {
	if p.syntax == basic {
		return p.eat(`\{`)
	}
	before := p.s
	if p.eat("{") {
		p.skipBlanks()
		if p.atDigit() {
			return true
		}
	}
	p.s = before
	return false
}

// bound reads {m}, {m,} or {m,n} after its opening brace. {m} has no preference of its own.
func (p *parser) bound() (least, most int, prefer traits) {
	count := func() (n int) {
		for p.skipBlanks(); p.atDigit() && n <= maxCount; p.skipBlanks() {
			n = 10*n + int(p.next()-'0')
		}
		return n
	}
	least = count()
	most = least
	if p.eat(",") {
		most, prefer = unbounded, longest
		p.skipBlanks()
		if p.atDigit() {
			most = count()
		}
	}
	areCountsValid := max(least, most) <= maxCount && (most == unbounded || least <= most)
	switch {
	case p.s == "":
		p.fail("braces {} not balanced")
	case !areCountsValid || !p.eatClosingBrace():
		p.fail("invalid repetition count(s)")
	}
	return least, most, prefer
}

// eatClosingBrace reads the end of a bound, which the basic syntax writes as \}.
func (p *parser) eatClosingBrace() bool {
	if p.syntax == basic && !p.eat(`\`) {
		return false
	}
	return p.eat("}")
}

// atom reads one atom or constraint. The basic syntax gives ^ and * their meaning by their place in the branch.
func (p *parser) atom(first, afterAnchor bool) *node {
	switch {
	case p.eat("[[:<:]]"):
		return constrain(wordStart)
	case p.eat("[[:>:]]"):
		return constrain(wordEnd)
	case p.eat("["):
		return p.bracket()
	case p.eat("."):
		return p.oneOf(p.complement(&set{}))
	case p.opensBound():
		p.fail("quantifier operand invalid")
	case p.syntax == basic:
		return p.basicAtom(first, afterAnchor)
	}
	switch c := p.next(); c {
	case '^', '$':
		return p.anchor(c)
	case '(':
		return p.group()
	case '\\':
		return p.escapedAtom()
	case '*', '+', '?':
		p.fail("quantifier operand invalid")
	case ')':
		if p.syntax == advanced {
			p.fail("parentheses () not balanced")
		}
		return p.char(c)
	default:
		return p.char(c)
	}
	return compound(opSequence, 0)
}

func (p *parser) basicAtom(first, afterAnchor bool) *node {
	switch {
	case p.eat(`\(`):
		return p.group()
	case p.eat(`\)`):
		p.fail("parentheses () not balanced")
	case p.eat(`\<`):
		return constrain(wordStart)
	case p.eat(`\>`):
		return constrain(wordEnd)
	case p.eat(`\`):
		if p.atDigit() && p.s[0] != '0' {
			return p.backReference(int(p.next() - '0'))
		}
		return p.escapedAtom()
	}
	c := p.next()
	p.skip()
	switch {
	case c == '^' && first, c == '$' && (p.s == "" || strings.HasPrefix(p.s, `\)`)):
		return p.anchor(c)
	case c == '*' && !first && !afterAnchor:
		p.fail("quantifier operand invalid")
	}
	return p.char(c)
}

func constrain(c constraint) *node { return &node{op: opConstraint, constraint: c, size: 1} }

func (p *parser) anchor(c rune) *node {
	start, end := textStart, textEnd
	if p.anchorLines {
		start, end = lineStart, lineEnd
	}
	if c == '$' {
		return constrain(end)
	}
	return constrain(start)
}

// group reads what follows an opening parenthesis.
func (p *parser) group() *node {
	index := 0
	switch {
	case p.syntax != advanced || !p.eat("?"):
		p.closed = append(p.closed, false)
		index = len(p.closed)
	case p.eat(":"):
	case p.eat("=") || p.eat("!") || p.eat("<=") || p.eat("<!"):
		p.missing = "look-around constraints"
	default:
		p.fail("quantifier operand invalid")
	}
	p.depth++
	if p.depth > maxNesting {
		p.fail("regular expression is too complex")
	}
	inner := p.choice()
	p.depth--
	if !p.eat(p.closer()) {
		p.fail("parentheses () not balanced")
	}
	if index == 0 {
		return inner
	}
	p.closed[index-1] = true
	n := compound(opGroup, inner.traits|captures, inner)
	n.index = index
	return n
}

func (p *parser) oneOf(s *set) *node {
	p.sets = append(p.sets, s)
	return &node{op: opSet, index: len(p.sets) - 1, size: 1}
}

func (p *parser) char(r rune) *node {
	if i, ok := p.chars[r]; ok {
		return &node{op: opSet, index: i, size: 1}
	}
	s := &set{}
	s.add(r, p.anyCase)
	p.chars[r] = len(p.sets)
	return p.oneOf(s)
}

func (p *parser) complement(s *set) *set {
	s.negated = true
	if p.stopAtLines {
		s.add('\n', false)
	}
	return s
}
