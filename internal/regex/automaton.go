package regex

import (
	"encoding/binary"
	"slices"
	"unicode/utf8"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

// A pattern is compiled to a program of instructions, which is a nondeterministic automaton. This file runs it as a deterministic one,
// whose states are sets of instructions. A state and a transition are built when a text first reaches them, and cached. Transitions are
// indexed by the class of a character, not by the character.

const (
	// maxCached bounds the bytes of states, programs and characters that one matcher keeps. Beyond it they are built again.
	maxCached = 2 << 20
	// checkEvery is the work between two calls of a match's check, in characters and instructions.
	checkEvery = 1 << 17
	// maxUnchecked bounds the work of a match that nobody can cancel, as in a constraint. It is some seconds, and four passes over the longest text.
	maxUnchecked = 1 << 30
)

// class is the characters that no part of the pattern tells apart.
type class struct {
	example rune
	side    side
}

// state is a state of a deterministic automaton: the instructions that wait for a character.
type state struct {
	// next is indexed by class.
	next    []*state
	waiting string // the indexes of the instructions, sorted, four bytes each
	behind  side   // the kind of character that led here, for constraints such as ^ and \m
	// matched is set when a match ended before the character that led here.
	matched bool
}

type stateKey struct {
	waiting string
	behind  side
	matched bool
}

// mode is a way to run a node over a text.
type mode uint8

const (
	backward mode = 1 << iota
	floating      // a match may begin at every position
)

type automatonKey struct {
	node *node
	// from leaves out the first parts of a sequence, or the first repetitions.
	from int
	mode mode
}

type automaton struct {
	program
	floating bool
	states   map[stateKey]*state
	starts   [other + 1]*state
}

// matcher has the automata of one Regexp, for one goroutine at a time.
type matcher struct {
	re    *Regexp
	text  string
	check func() error
	err   error
	work  int

	// Class 0 is the edge of the text. In ascii it means that the class is not known yet.
	ascii      [utf8.RuneSelf]int32
	others     map[rune]int32
	classes    []class
	signatures map[string]int32
	automata   map[automatonKey]*automaton
	search     *automaton
	cached     int // the estimated bytes of the caches above

	// These are scratch space. follow has seen an instruction if its entry in visited equals visit.
	visited      []uint32
	visit        uint32
	stack, moved []int32
	key          []byte
}

func (m *matcher) forget() {
	m.ascii, m.others, m.classes, m.signatures = [utf8.RuneSelf]int32{}, map[rune]int32{}, []class{{side: edge}}, map[string]int32{}
	m.automata, m.search, m.cached = map[automatonKey]*automaton{}, nil, 0
}

// spend counts work, and reports whether the match may go on.
func (m *matcher) spend(work int) bool {
	if m.work += work; m.work > checkEvery && m.check != nil && m.err == nil {
		m.work, m.err = 0, m.check()
	} else if m.work > maxUnchecked && m.err == nil {
		m.err = errs.SQL(codes.ProgramLimitExceeded, "the regular expression takes too long on this text")
	}
	return m.err == nil
}

// automaton returns the cached automaton of n without its first from parts or repetitions, or compiles it.
func (m *matcher) automaton(n *node, from int, how mode) *automaton {
	key := automatonKey{n, from, how}
	if a := m.automata[key]; a != nil {
		return a
	}
	switch {
	case from == 0:
	case n.op == opSequence:
		n = compound(opSequence, 0, n.subs[from:]...)
	default:
		n = repeat(0, n.subs[0], max(n.min-from, 0), max(n.max-from, unbounded))
	}
	if m.cached > maxCached {
		m.forget()
	}
	a := &automaton{program: compile(n, how&backward != 0), floating: how&floating != 0, states: map[stateKey]*state{}}
	m.automata[key] = a
	m.cached += 12 * len(a.code)
	m.spend(len(a.code))
	if len(m.visited) < len(a.code) {
		m.visited = make([]uint32, len(a.code))
	}
	return a
}

// classOf returns the index of a character's class. Characters share a class if they have the same signature: their side, and the pattern's
// sets that contain them.
func (m *matcher) classOf(r rune) int32 {
	if r < utf8.RuneSelf && m.ascii[r] != 0 {
		return m.ascii[r]
	}
	if c := m.others[r]; c != 0 {
		return c
	}
	m.key = append(m.key[:0], byte(sideOf(r)))
	for i, s := range m.re.sets {
		if s.has(r) {
			m.key = binary.AppendUvarint(m.key, uint64(i))
		}
	}
	m.spend(m.re.weight)
	c := m.signatures[string(m.key)]
	if c == 0 {
		c = int32(len(m.classes))
		m.classes, m.signatures[string(m.key)] = append(m.classes, class{r, sideOf(r)}), c
		m.cached += len(m.key) + 48
	}
	if r < utf8.RuneSelf {
		m.ascii[r] = c
	} else if m.cached < maxCached {
		m.others[r] = c
		m.cached += 16
	}
	return c
}

// after returns the class and the length of the character that begins at i.
func (m *matcher) after(i int) (class int32, length int) {
	if i == len(m.text) {
		return 0, 0
	}
	r, n := utf8.DecodeRuneInString(m.text[i:])
	return m.classOf(r), n
}

// before returns the class and the length of the character that ends at i.
func (m *matcher) before(i int) (class int32, length int) {
	if i == 0 {
		return 0, 0
	}
	r, n := utf8.DecodeLastRuneInString(m.text[:i])
	return m.classOf(r), n
}

func (m *matcher) state(a *automaton, waiting []int32, behind side, matched bool) *state {
	m.key = m.key[:0]
	for _, pc := range waiting {
		m.key = binary.LittleEndian.AppendUint32(m.key, uint32(pc))
	}
	key := stateKey{string(m.key), behind, matched}
	s := a.states[key]
	if s == nil {
		s = &state{waiting: key.waiting, behind: behind, matched: matched}
		a.states[key] = s
		m.cached += len(m.key) + 128
	}
	return s
}

func (m *matcher) start(a *automaton, behind int32) *state {
	side := m.classes[behind].side
	if a.starts[side] == nil {
		a.starts[side] = m.state(a, []int32{a.start}, side, false)
	}
	return a.starts[side]
}

// step builds the transition from s over a character of class c.
func (m *matcher) step(a *automaton, s *state, c int32) *state {
	if m.cached > maxCached {
		// The classes stay, since the scan holds some. The running automaton is the only one that anybody holds.
		m.automata, m.search, m.cached = map[automatonKey]*automaton{}, nil, 0
		a.states, a.starts = map[stateKey]*state{}, [other + 1]*state{}
	}
	ahead := m.classes[c]
	matched := m.follow(a, s, ahead)
	if a.floating {
		m.moved = append(m.moved, a.start)
	}
	slices.Sort(m.moved)
	next := m.state(a, slices.Compact(m.moved), ahead.side, matched)
	if more := len(m.classes) - len(s.next); more > 0 {
		s.next = append(s.next, make([]*state, more)...)
		m.cached += 8 * more
	}
	s.next[c] = next
	return next
}

// follow sets m.moved to where the instructions of s are after a character, and reports whether one accepts before it.
func (m *matcher) follow(a *automaton, s *state, ahead class) (matched bool) {
	m.visit++
	if m.visit == 0 {
		clear(m.visited)
		m.visit++
	}
	before, after := s.behind, ahead.side
	if a.backward {
		before, after = after, before
	}
	m.stack, m.moved = m.stack[:0], m.moved[:0]
	for w := s.waiting; w != ""; w = w[4:] {
		m.stack = append(m.stack, int32(w[0])|int32(w[1])<<8|int32(w[2])<<16|int32(w[3])<<24)
	}
	work := 0
	for ; len(m.stack) > 0; work++ {
		pc := m.stack[len(m.stack)-1]
		m.stack = m.stack[:len(m.stack)-1]
		if m.visited[pc] == m.visit {
			continue
		}
		m.visited[pc] = m.visit
		switch in := a.code[pc]; in.op {
		case accept:
			matched = true
		case fork:
			m.stack = append(m.stack, in.next, in.arg)
		case assert:
			if constraint(in.arg).holds(before, after) {
				m.stack = append(m.stack, in.next)
			}
		case consume:
			set := m.re.sets[in.arg]
			work += len(set.ranges)
			if ahead.side != edge && set.has(ahead.example) {
				m.moved = append(m.moved, in.next)
			}
		}
	}
	m.spend(work)
	return matched
}

// scan runs a from one position to another, in its direction, and calls found where a match ends until that returns false.
func (m *matcher) scan(a *automaton, from, to int, found func(at int) bool) {
	text, direction, offset := m.text, 1, 0
	var c int32
	if a.backward {
		direction, offset = -1, -1
		c, _ = m.after(from)
	} else {
		c, _ = m.before(from)
	}
	s, i := m.start(a, c), from
	for {
		length := 1
		switch at := i + offset; {
		case uint(at) < uint(len(text)) && text[at] < utf8.RuneSelf && m.ascii[text[at]] != 0:
			c = m.ascii[text[at]]
		case a.backward:
			c, length = m.before(i)
		default:
			c, length = m.after(i)
		}
		if int(c) < len(s.next) && s.next[c] != nil {
			s = s.next[c]
		} else {
			s = m.step(a, s, c)
			if m.err != nil {
				return
			}
		}
		if s.matched && !found(i) || (to-i)*direction <= 0 || s.waiting == "" {
			m.spend((i-from)*direction + 1)
			return
		}
		i += length * direction
	}
}
