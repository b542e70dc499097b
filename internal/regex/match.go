package regex

import (
	"math/bits"
	"sync"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

// Regexp is a compiled pattern. Goroutines may share it.
type Regexp struct {
	tree *node
	sets []*set
	// weight is about the work of testing a character against all sets.
	weight, groups int
	// anchored is set when every match begins where the text does.
	anchored bool
	matchers sync.Pool
}

// Compile reads a pattern with the flags of PostgreSQL's functions, except g.
// Errors: 22023 for an unknown flag, 2201B for an invalid or too large pattern, 0A000 for a missing feature.
func Compile(pattern, flags string) (*Regexp, error) {
	p := parser{s: pattern, chars: map[rune]int{}}
	for _, f := range flags {
		if f == 'e' { // as a flag it selects the basic syntax in PostgreSQL, whatever its manual says
			f = 'b'
		}
		if !p.set(f) {
			return nil, errs.SQL(codes.InvalidParameterValue, "invalid regular expression option: \"%c\"", f)
		}
	}
	switch {
	case p.syntax == literal && (p.expanded || p.stopAtLines || p.anchorLines):
		return nil, invalid("invalid argument to regex function")
	case len(pattern) > 4*maxSize:
		return nil, invalid("regular expression is too complex")
	}
	tree := p.pattern()
	if p.err != nil {
		return nil, p.err
	}
	if p.missing != "" {
		return nil, errs.SQL(codes.FeatureNotSupported, "%s in regular expressions are not supported", p.missing)
	}
	return &Regexp{tree: tree, sets: p.sets, weight: p.weight, groups: len(p.closed), anchored: anchored(tree)}, nil
}

func anchored(n *node) bool {
	if (n.op == opSequence || n.op == opGroup) && len(n.subs) > 0 {
		return anchored(n.subs[0])
	}
	return n.op == opConstraint && n.constraint == textStart
}

// Groups is the number of capturing groups.
func (re *Regexp) Groups() int { return re.groups }

// Bytes estimates the memory that the pattern takes while no match is running.
func (re *Regexp) Bytes() int { return 256 + 160*max(re.weight, len(re.sets), len(re.tree.subs)) }

func (re *Regexp) matcher(text string, check func() error) *matcher {
	m, _ := re.matchers.Get().(*matcher)
	if m == nil {
		m = &matcher{re: re}
		m.forget()
	}
	m.text, m.check, m.work = text, check, 0
	return m
}

func (m *matcher) release() error {
	err := m.err
	m.text, m.check, m.err = "", nil, nil
	if m.cached <= maxCached {
		m.re.matchers.Put(m)
	}
	return err
}

// Match reports whether the text contains a match. check, if not nil, is called during long work, which its error ends.
func (re *Regexp) Match(text string, check func() error) (matched bool, err error) {
	m := re.matcher(text, check)
	if m.search == nil {
		how := floating
		if re.anchored {
			how = 0
		}
		m.search = m.automaton(re.tree, 0, how)
	}
	m.scan(m.search, 0, len(text), func(int) bool { matched = true; return false })
	return matched, m.release()
}

// Each calls yield with each match from the byte offset start on, until that returns false. The search continues where a match ends, or one
// character later if the match is empty. A match is the offsets at which it begins and ends, followed with groups by those of each group,
// which are -1 for a group that did not participate. The slice is valid during the call.
func (re *Regexp) Each(text string, start int, groups bool, check func() error, yield func(match []int) bool) error {
	m := re.matcher(text, check)
	var starts positions
	if re.anchored {
		starts = newPositions(0, 0)
		starts.add(0)
	} else {
		// One backward pass over the text finds every offset at which a match begins.
		starts = m.starts(m.automaton(re.tree, 0, backward|floating), start, len(text))
	}
	match := make([]int, 2, 2+2*re.groups)
	for from := starts.next(start); from >= 0; from = starts.next(start) {
		to := m.end(re.tree, 0, re.tree.traits, from, len(text), nil)
		if to < 0 {
			break
		}
		match = append(match[:0], from, to)
		if groups {
			for range 2 * re.groups {
				match = append(match, -1)
			}
			m.divide(re.tree, from, to, match)
		}
		if m.err != nil || !yield(match) {
			break
		}
		start = max(to, from+1)
	}
	return m.release()
}

// positions is a set of offsets from first on.
type positions struct {
	first int
	words []uint64
}

func newPositions(first, last int) positions {
	return positions{first, make([]uint64, (last-first)/64+1)}
}

func (p *positions) add(i int) { p.words[(i-p.first)/64] |= 1 << ((i - p.first) % 64) }

func (p *positions) has(i int) bool {
	i -= p.first
	return i >= 0 && i/64 < len(p.words) && p.words[i/64]&(1<<(i%64)) != 0
}

// next returns the least member from i on, or -1.
func (p *positions) next(i int) int {
	for i -= p.first; i/64 < len(p.words); i += 64 - i%64 {
		if rest := p.words[i/64] >> (i % 64); rest != 0 {
			return p.first + i + bits.TrailingZeros64(rest)
		}
	}
	return -1
}

// starts returns where the matches of a backward automaton begin.
func (m *matcher) starts(a *automaton, from, to int) positions {
	found := newPositions(from, to)
	m.scan(a, to, from, func(at int) bool {
		if at >= from { // else the text is not UTF-8
			found.add(at)
		}
		return true
	})
	return found
}

// end returns the end of the longest or shortest match of n that begins at from, as prefer says, or -1. It omits the first skip parts or
// repetitions of n. allowed, if not nil, restricts the ends.
func (m *matcher) end(n *node, skip int, prefer traits, from, to int, allowed func(int) bool) int {
	end := -1
	m.scan(m.automaton(n, skip, 0), from, to, func(at int) bool {
		if at > to || allowed != nil && !allowed(at) {
			return true
		}
		end = at
		return prefer&shortest == 0
	})
	return end
}

func (m *matcher) spans(n *node, from, to int) bool { return m.end(n, 0, longest, from, to, nil) == to }

// divide stores in match the offsets of the capturing groups in n, given that n matches the text between from and to. Each part of a
// sequence takes its preferred match among those that leave a match for the later parts.
func (m *matcher) divide(n *node, from, to int, match []int) {
	if n.traits&captures == 0 || m.err != nil || from < 0 || to < from {
		return
	}
	switch n.op {
	case opGroup:
		match[2*n.index], match[2*n.index+1] = from, to
		m.divide(n.subs[0], from, to, match)
	case opChoice:
		for _, s := range n.subs {
			if m.spans(s, from, to) {
				m.divide(s, from, to, match)
				return
			}
		}
	case opSequence:
		for i, s := range n.subs {
			end := to
			if i+1 < len(n.subs) {
				rest := m.starts(m.automaton(n, i+1, backward), from, to)
				if end = m.end(s, 0, s.traits, from, to, rest.has); end < 0 {
					return
				}
			}
			m.divide(s, from, end, match)
			from = end
		}
	case opRepeat:
		m.divide(n.subs[0], m.lastRepetition(n, from, to), to, match)
	}
}

// lastRepetition returns where the repetition begins that sets the groups, or -1 if there is none.
func (m *matcher) lastRepetition(n *node, from, to int) int {
	sub := n.subs[0]
	switch {
	case n.min > 0: // all earlier repetitions together follow the quantifier's preference
		last := m.starts(m.automaton(sub, 0, backward), from, to)
		return m.end(n, 1, n.traits, from, to, last.has)
	case from == to && (sub.traits&shortest != 0 || !m.spans(sub, from, to)):
		return -1
	case from == to || n.max == 1:
		return from
	}
	// Each repetition is not empty, follows the atom's preference, and leaves a text that the remaining ones match.
	var rest positions
	for count := 1; ; count++ {
		if n.max != unbounded || count == 1 {
			rest = m.starts(m.automaton(n, count, backward), from, to)
		}
		end := m.end(sub, 0, sub.traits, from, to, func(at int) bool { return at > from && rest.has(at) })
		if end == to || end < 0 || m.err != nil {
			return from
		}
		from = end
	}
}
