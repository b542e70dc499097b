package i18n

import (
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"

	"github.com/miracledb/miracledb/internal/unicode15"
)

// collator computes sort keys by the Unicode Collation Algorithm (UTS #10). It does not change, so goroutines share it.
type collator struct {
	root, own *table
	options
}

// options are the settings of UTS #35, part 5, that a locale may change.
type options struct {
	backwards, shifted, normalizes, numeric bool
	// caseFirst is "upper", "lower" or "".
	caseFirst string
	// strength is the number of levels that count.
	strength int
}

// find returns the elements of a text of one or more characters, and whether a longer entry begins with it.
func (c *collator) find(text string) (elements []element, found, continues bool) {
	t, e, root := c.own, c.own.lookup(text), c.root.lookup(text)
	continues = e.continues || root.continues
	if !e.present {
		t, e = c.root, root
	}
	return t.elements[e.first : e.first+uint32(e.count)], e.present, continues
}

const common = 0x0500 // the weight of a letter without accent, in lower case

// appendElements appends those of a text.
func (c *collator) appendElements(out []element, s string) []element {
	for s != "" {
		r, size := utf8.DecodeRuneInString(s)
		elements, found, continues := c.find(s[:size])
		switch {
		case c.numeric && unicode15.IsDigit(r):
			out, s = c.appendNumber(out, s)
		case continues:
			elements, s = c.contraction(s, size, elements)
			out = append(out, elements...)
		case found:
			out, s = append(out, elements...), s[size:]
		case 0xac00 <= r && r <= 0xd7a3: // a Hangul syllable sorts as its letters
			out, s = c.appendElements(out, unicode15.Normalize(norm.NFD, s[:size])), s[size:]
		default: // unassigned characters come last, by their code
			n := uint32(r)
			out, s = append(out, element{0xfe<<24 | (n/62500+2)<<16 | (n/250%250+2)<<8 | (n%250 + 2), common, common}), s[size:]
		}
	}
	return out
}

// maxMarks bounds the combining marks that a contraction may pass over, as in the Stream-Safe Text Format.
const maxMarks = 30

// contraction returns the elements of the longest entry that s begins with, and the rest of s. Its first character has n bytes.
func (c *collator) contraction(s string, n int, best []element) (_ []element, rest string) {
	open := true // whether an entry continues s[:n]
	for end, more := n, true; more && end < len(s); {
		_, size := utf8.DecodeRuneInString(s[end:])
		end += size
		elements, found, continues := c.find(s[:end])
		more = continues
		if found {
			best, n, open = elements, end, continues
		}
	}
	// A combining mark further on joins the entry unless a mark of its class lies between (S2.1.2).
	matched, passed, class := s[:n], "", uint8(0)
	for i := 0; open && n < len(s) && s[n] >= utf8.RuneSelf && i < maxMarks; i++ {
		mark := norm.NFD.PropertiesString(s[n:])
		if r, _ := utf8.DecodeRuneInString(s[n:]); mark.CCC() == 0 || !unicode15.IsAssigned(r) {
			break
		}
		text := s[n : n+mark.Size()]
		if elements, found, continues := c.find(matched + text); found && mark.CCC() > class {
			best, matched, open = elements, matched+text, continues
		} else {
			passed, class = passed+text, mark.CCC()
		}
		n += mark.Size()
	}
	if strings.HasSuffix(s[:n], passed) && len(matched)+len(passed) == n && s[:len(matched)] == matched {
		return best, s[len(matched):]
	}
	return append(slices.Clip(best), c.appendElements(nil, passed)...), s[n:]
}

// appendNumber appends the digits that s begins with as one number: their count without leading zeros, then each.
func (c *collator) appendNumber(out []element, s string) (_ []element, rest string) {
	rest = strings.TrimLeftFunc(s, unicode15.IsDigit)
	digits := strings.TrimLeft(strings.Map(asciiDigit, s[:len(s)-len(rest)]), "0")
	n, lead := uint32(min(len(digits), 250*250*250-1)), uint32(c.root.numeric)<<24
	out = append(out, element{lead | (n/62500+2)<<16 | (n/250%250+2)<<8 | (n%250 + 2), common, common})
	for _, d := range digits {
		out = append(out, element{primary: lead | uint32(d)<<16})
	}
	return out, rest
}

// key returns bytes that compare as texts do in the collation. Their own bytes decide between texts that are otherwise equal, as in
// PostgreSQL's deterministic collations. No weight has a byte below 2, so 1 ends a level.
func (c *collator) key(s string) []byte {
	text := s
	if c.normalizes {
		text = unicode15.Normalize(norm.NFD, s)
	}
	var buffer [64]element
	elements := c.appendElements(buffer[:0], text)
	var variable []byte
	if c.shifted {
		elements, variable = c.shift(elements)
	}
	key := make([]byte, 0, 4*len(elements)+len(s)+8)
	for _, e := range elements {
		key = c.appendPrimary(key, e.primary)
	}
	if c.strength >= 2 {
		key = append(key, 1)
		for i := range elements {
			if c.backwards {
				i = len(elements) - 1 - i
			}
			key = appendWeight(key, uint32(elements[i].secondary)<<16)
		}
	}
	if c.strength >= 3 {
		key = append(key, 1)
		for _, e := range elements {
			key = appendWeight(key, uint32(c.tertiary(e))<<16)
		}
	}
	if c.strength >= 4 {
		key = append(append(key, 1), variable...)
	}
	return append(append(key, 0), s...)
}

// shift removes punctuation with its accents, and returns the fourth level, which has it instead.
func (c *collator) shift(elements []element) (kept []element, variable []byte) {
	const separator = 0x02000000 // U+FFFE, which is below punctuation
	kept, ignoring := elements[:0], false
	for _, e := range elements {
		if e.primary != 0 {
			ignoring = e.primary > separator && e.primary <= c.own.variableTop
		}
		if ignoring {
			variable = c.appendPrimary(variable, e.primary)
		} else {
			kept, variable = append(kept, e), append(variable, 0xff)
		}
	}
	return kept, variable
}

func (c *collator) appendPrimary(key []byte, primary uint32) []byte {
	by := uint8(0)
	for _, m := range c.own.moves {
		if uint32(m.start)<<16 > primary {
			break
		}
		by = m.by
	}
	return appendWeight(key, primary+uint32(by)<<24)
}

// appendWeight leaves out the zero bytes at a weight's end. No weight is the beginning of another.
func appendWeight(key []byte, weight uint32) []byte {
	for ; weight != 0; weight <<= 8 {
		key = append(key, byte(weight>>24))
	}
	return key
}

func (c *collator) tertiary(e element) uint16 {
	switch {
	case c.caseFirst == "":
		return e.tertiary & 0x3f3f
	case c.caseFirst == "lower" || e.tertiary == 0:
		return e.tertiary
	case e.primary == 0 && e.secondary == 0:
		return e.tertiary + 0x4000
	}
	return e.tertiary ^ 0xc000
}
