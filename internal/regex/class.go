package regex

import (
	"slices"
	"unicode"

	"github.com/miracledb/miracledb/internal/unicode15"
)

// IsAlnum reports whether r is a letter or a digit under LC_CTYPE C.UTF-8.
func IsAlnum(r rune) bool { return isDigit(r) || isAlpha(r) }

func isDigit(r rune) bool { return r >= '0' && r <= '9' }

// isAlpha includes the digits of other scripts, because C reserves the class digit for 0 to 9.
func isAlpha(r rune) bool {
	if r < 0x80 {
		return r|0x20 >= 'a' && r|0x20 <= 'z'
	}
	return unicode15.In(r, unicode.L, unicode.Nl, unicode.Nd, unicode.Other_Alphabetic, unicode.Other_Lowercase, unicode.Other_Uppercase)
}

func isWord(r rune) bool { return r == '_' || IsAlnum(r) }

func isSpace(r rune) bool {
	isNoBreakSpace := r == 0xa0 || r == 0x2007 || r == 0x202f
	return r >= '\t' && r <= '\r' || unicode15.Is(unicode.Z, r) && !isNoBreakSpace
}

func isPrint(r rune) bool {
	return unicode15.In(r, unicode.L, unicode.M, unicode.N, unicode.P, unicode.S, unicode.Zs, unicode.Cf, unicode.Co)
}

func isGraph(r rune) bool { return isPrint(r) && !isSpace(r) }

var namedClasses = map[string]func(rune) bool{
	"alnum": IsAlnum, "alpha": isAlpha, "digit": isDigit, "word": isWord, "space": isSpace, "print": isPrint, "graph": isGraph,
	"ascii":  func(r rune) bool { return r < 0x80 },
	"blank":  func(r rune) bool { return r == ' ' || r == '\t' },
	"cntrl":  unicode.IsControl,
	"punct":  func(r rune) bool { return isGraph(r) && !IsAlnum(r) },
	"xdigit": func(r rune) bool { return isDigit(r) || r|0x20 >= 'a' && r|0x20 <= 'f' },
	"lower": func(r rune) bool {
		return unicode15.ToUpper(r) != r || unicode15.In(r, unicode.Ll, unicode.Other_Lowercase)
	},
	"upper": func(r rune) bool {
		return unicode15.ToLower(r) != r || unicode15.In(r, unicode.Lu, unicode.Other_Uppercase)
	},
}

// set is a set of characters.
type set struct {
	ranges  [][2]rune
	classes []func(rune) bool
	negated bool
}

func (s *set) has(r rune) bool {
	in := slices.ContainsFunc(s.ranges, func(g [2]rune) bool { return g[0] <= r && r <= g[1] }) ||
		slices.ContainsFunc(s.classes, func(class func(rune) bool) bool { return class(r) })
	return in != s.negated
}

// add adds a character, or its lower and upper case instead.
func (s *set) add(r rune, anyCase bool) {
	if anyCase {
		lower := unicode15.ToLower(r)
		s.ranges = append(s.ranges, [2]rune{lower, lower})
		r = unicode15.ToUpper(r)
	}
	s.ranges = append(s.ranges, [2]rune{r, r})
}

// addRange adds a range, and the other cases of its characters.
func (s *set) addRange(from, to rune, anyCase bool) {
	s.ranges = append(s.ranges, [2]rune{from, to})
	if !anyCase {
		return
	}
	for _, cased := range unicode.CaseRanges {
		for r := max(from, rune(cased.Lo)); r <= min(to, rune(cased.Hi)); r++ {
			for _, other := range [2]rune{unicode15.ToLower(r), unicode15.ToUpper(r)} {
				switch last := &s.ranges[len(s.ranges)-1]; {
				case other >= from && other <= to:
				case last[1] == other-1:
					last[1] = other
				default:
					s.ranges = append(s.ranges, [2]rune{other, other})
				}
			}
		}
	}
}

// side is what a constraint can know of the character on one side of a position.
type side uint8

const (
	edge side = iota // the text begins or ends
	newline
	word
	other
)

func sideOf(r rune) side {
	switch {
	case r == '\n':
		return newline
	case isWord(r):
		return word
	}
	return other
}

// constraint matches the empty text between certain characters.
type constraint uint8

const (
	textStart constraint = iota
	textEnd
	lineStart
	lineEnd
	wordStart
	wordEnd
	wordEdge
	noWordEdge
)

func (c constraint) holds(before, after side) bool {
	switch c {
	case textStart:
		return before == edge
	case textEnd:
		return after == edge
	case lineStart:
		return before == edge || before == newline
	case lineEnd:
		return after == edge || after == newline
	case wordStart:
		return before != word && after == word
	case wordEnd:
		return before == word && after != word
	}
	isWordEdge := (before == word) != (after == word)
	return isWordEdge == (c == wordEdge)
}
