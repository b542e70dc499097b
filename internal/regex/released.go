package regex

import (
	"regexp"
	resyntax "regexp/syntax"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

// Released is a pattern as earlier releases matched it, by Go's regexp. Only the replay of their records uses it, so that checks, generated
// columns and indexes decide as they did. This file must never change.
type Released struct{ re *regexp.Regexp }

// Groups is that of Regexp.
func (r Released) Groups() int { return r.re.NumSubexp() }

// Bytes is that of Regexp.
func (r Released) Bytes() int { return 256 + 160*len(r.re.String()) }

// Match is that of Regexp.
func (r Released) Match(text string, _ func() error) (bool, error) {
	return r.re.MatchString(text), nil
}

// Each is that of Regexp.
func (r Released) Each(text string, start int, _ bool, _ func() error, yield func(match []int) bool) error {
	for _, m := range r.re.FindAllStringSubmatchIndex(text[start:], -1) {
		for i := range m {
			if m[i] >= 0 {
				m[i] += start
			}
		}
		if !yield(m) {
			break
		}
	}
	return nil
}

// CompileReleased is Compile of earlier releases.
func CompileReleased(pattern, flags string) (Released, error) {
	prefix, literal, expanded := "s", false, false // in PostgreSQL . matches a newline
	for _, f := range flags {
		switch f {
		case 'i':
			prefix += "i"
		case 'c':
			prefix = strings.ReplaceAll(prefix, "i", "")
		case 'n', 'm':
			prefix = strings.ReplaceAll(prefix, "s", "") + "m"
		case 'p':
			prefix = strings.ReplaceAll(prefix, "s", "")
		case 'w':
			prefix += "m"
		case 's', 't', 'e':
		case 'q':
			literal = true
		case 'x':
			expanded = true
		default:
			return Released{}, errs.SQL(codes.InvalidParameterValue, "invalid regular expression option: \"%c\"", f)
		}
	}
	if expanded {
		pattern = collapse(pattern)
	}
	var translated string
	if strings.HasPrefix(pattern, "***=") {
		literal, pattern = true, pattern[4:]
	}
	if literal {
		translated = regexp.QuoteMeta(pattern)
	} else {
		t, err := translateRegexp(strings.TrimPrefix(pattern, "***:"))
		if err != nil {
			return Released{}, err
		}
		translated = t
	}
	re, err := regexp.Compile("(?" + prefix + ":" + translated + ")")
	if err != nil {
		var reason string
		if e, ok := err.(*resyntax.Error); ok {
			reason = string(e.Code)
			if e.Code == resyntax.ErrInvalidPerlOp || e.Code == resyntax.ErrInvalidEscape {
				return Released{}, errs.SQL(codes.FeatureNotSupported, "this kind of regular expression is not supported: %s", pattern)
			}
		}
		return Released{}, errs.SQL(codes.InvalidRegularExpression, "invalid regular expression: %s", reason)
	}
	if re, err = withLength(re); err != nil {
		return Released{}, errs.SQL(codes.InvalidRegularExpression, "invalid regular expression: %s", err)
	}
	return Released{re}, nil
}

// collapse drops blanks and comments of expanded resyntax.
func collapse(p string) string {
	var out strings.Builder
	for i := 0; i < len(p); i++ {
		switch c := p[i]; {
		case c == '\\' && i+1 < len(p):
			out.WriteString(p[i : i+2])
			i++
		case c == '[':
			end := max(bracketEnd(p, i), i)
			out.WriteString(p[i : end+1])
			i = end
		case c == '#':
			for i < len(p) && p[i] != '\n' {
				i++
			}
		case c == ' ' || c >= '\t' && c <= '\r':
		default:
			out.WriteByte(c)
		}
	}
	return out.String()
}

// translateRegexp writes PostgreSQL's ARE escapes as RE2's.
func translateRegexp(p string) (string, error) {
	if strings.HasPrefix(p, "(?") && len(p) > 2 && p[2] >= 'a' && p[2] <= 'z' { // embedded options: (?i)
		end := strings.IndexByte(p, ')')
		if end > 0 {
			options := strings.NewReplacer("c", "", "s", "", "e", "", "n", "m", "p", "", "t", "", "w", "m").Replace(p[2:end])
			rest, err := translateRegexp(p[end+1:])
			if options != "" {
				return "(?" + options + ")" + rest, err
			}
			return rest, err
		}
	}
	var out strings.Builder
	for i := 0; i < len(p); i++ {
		c := p[i]
		switch {
		case c == '\\' && i+1 < len(p):
			i++
			switch e := p[i]; {
			case e == 'm':
				out.WriteString(`\b`)
			case e == 'M' || e == 'y':
				out.WriteString(`\b`)
			case e == 'Y':
				out.WriteString(`\B`)
			case e == 'Z':
				out.WriteString(`\z`)
			case e == 'A', e == 'd', e == 'D', e == 's', e == 'S', e == 'w', e == 'W', e == 'n', e == 't', e == 'r', e == 'f', e == 'v', e == 'a', e == 'x':
				out.WriteByte('\\')
				out.WriteByte(e)
			case e == 'e':
				out.WriteString(`\x1b`)
			case e == 'u' && i+4 < len(p):
				out.WriteString(`\x{` + p[i+1:i+5] + "}")
				i += 4
			case e >= '1' && e <= '9':
				return "", errs.SQL(codes.FeatureNotSupported, "back references in regular expressions are not supported")
			case e < 0x80 && !(e|0x20 >= 'a' && e|0x20 <= 'z') && !(e >= '0' && e <= '9'):
				out.WriteByte('\\')
				out.WriteByte(e)
			case e >= 0x80:
				out.WriteByte(e)
			default:
				return "", errs.SQL(codes.InvalidRegularExpression, "invalid regular expression: invalid escape \\ sequence")
			}
		case c == '[':
			end := bracketEnd(p, i)
			if end < 0 {
				return "", errs.SQL(codes.InvalidRegularExpression, "invalid regular expression: brackets [] not balanced")
			}
			class := p[i : end+1]
			out.WriteString(escapeClass(class))
			i = end
		case c == '(' && strings.HasPrefix(p[i:], "(?") && i+2 < len(p) && (p[i+2] == '=' || p[i+2] == '!' || p[i+2] == '<'):
			return "", errs.SQL(codes.FeatureNotSupported, "look-around in regular expressions is not supported")
		case c == '{' && (i+1 >= len(p) || p[i+1] < '0' || p[i+1] > '9'):
			out.WriteString(`\{`)
		case c == '*' && i == 0:
			return "", errs.SQL(codes.InvalidRegularExpression, "invalid regular expression: quantifier operand invalid")
		default:
			out.WriteByte(c)
		}
	}
	return out.String(), nil
}

// bracketEnd is the index of the ] that closes the class opened at i.
func bracketEnd(p string, i int) int {
	j := i + 1
	if j < len(p) && p[j] == '^' {
		j++
	}
	if j < len(p) && p[j] == ']' {
		j++
	}
	for ; j < len(p); j++ {
		switch {
		case p[j] == '\\':
			j++
		case p[j] == '[' && j+1 < len(p) && (p[j+1] == ':' || p[j+1] == '.' || p[j+1] == '='):
			if end := strings.Index(p[j+2:], string(p[j+1])+"]"); end >= 0 {
				j += end + 3
			}
		case p[j] == ']':
			return j
		}
	}
	return -1
}

// escapeClass escapes what RE2 would read in a class and POSIX does not: a [ and a leading ].
func escapeClass(class string) string {
	var out strings.Builder
	out.WriteByte('[')
	i := 1
	if i < len(class) && class[i] == '^' {
		out.WriteByte('^')
		i++
	}
	if i < len(class)-1 && class[i] == ']' {
		out.WriteString(`\]`)
		i++
	}
	for ; i < len(class)-1; i++ {
		if class[i] == '[' && !strings.HasPrefix(class[i:], "[:") {
			out.WriteString(`\[`)
			continue
		}
		if class[i] == '[' {
			end := strings.Index(class[i:], ":]")
			if end > 0 {
				out.WriteString(class[i : i+end+2])
				i += end + 1
				continue
			}
		}
		if class[i] == '\\' && i+1 < len(class)-1 {
			out.WriteString(class[i : i+2])
			i++
			continue
		}
		out.WriteByte(class[i])
	}
	out.WriteByte(']')
	return out.String()
}

// withLength makes re match as long a text as PostgreSQL's expressions do (9.7.3.5): the first quantifier with a preference
// decides for the whole expression, alternatives prefer the longest, whatever their order.
func withLength(re *regexp.Regexp) (*regexp.Regexp, error) {
	tree, err := resyntax.Parse(re.String(), resyntax.Perl)
	if err != nil {
		return nil, err
	}
	if lengthPreference(tree) != shortest {
		re.Longest()
		return re, nil
	}
	preferShortest(tree)
	return regexp.Compile(tree.String())
}

func lengthPreference(re *resyntax.Regexp) traits {
	switch re.Op {
	case resyntax.OpAlternate:
		return longest
	case resyntax.OpStar, resyntax.OpPlus, resyntax.OpQuest, resyntax.OpRepeat:
		switch {
		case re.Op == resyntax.OpRepeat && re.Min == re.Max:
			return lengthPreference(re.Sub[0])
		case re.Flags&resyntax.NonGreedy != 0:
			return shortest
		}
		return longest
	}
	for _, sub := range re.Sub {
		if p := lengthPreference(sub); p != 0 {
			return p
		}
	}
	return 0
}

func preferShortest(re *resyntax.Regexp) {
	switch re.Op {
	case resyntax.OpStar, resyntax.OpPlus, resyntax.OpQuest, resyntax.OpRepeat:
		re.Flags |= resyntax.NonGreedy
	}
	for _, sub := range re.Sub {
		preferShortest(sub)
	}
}
