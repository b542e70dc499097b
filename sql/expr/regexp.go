package expr

import (
	"cmp"
	"strings"
	"unicode/utf8"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// check is Check of a context that may be nil.
func (c *Ctx) check() func() error {
	if c == nil {
		return nil
	}
	return c.Check
}

func regexMatch(flags string, negated bool) evalFunc {
	return func(ctx *Ctx, args []row.Value) (row.Value, error) {
		re, err := compileRegexp(ctx, args[1].Str(), flags)
		if err != nil {
			return row.Null, err
		}
		matched, err := re.Match(args[0].Str(), ctx.check())
		return row.NewBool(matched != negated), err
	}
}

// search is the arguments of a function over the matches of a pattern.
type search struct {
	text   string
	re     matcher
	global bool
	// start is a byte offset, or past the end of the text.
	start int
}

// newSearch takes the text and the pattern from the first two arguments, and the optional flags from args[flagsAt]. If the function refuses
// the flag g, once is its name for the error, and otherwise "".
func newSearch(ctx *Ctx, args []row.Value, flagsAt int, once string) (s search, err error) {
	s.text = args[0].Str()
	flags := ""
	if flagsAt < len(args) {
		flags = args[flagsAt].Str()
	}
	if s.global = strings.Contains(flags, "g"); s.global && once != "" && !ctx.released() {
		return s, errs.SQL(codes.InvalidParameterValue, "%s() does not support the \"global\" option", once)
	}
	s.re, err = compileRegexp(ctx, args[1].Str(), strings.ReplaceAll(flags, "g", ""))
	return s, err
}

// counted returns the integer args[i], which must not be below least, or absent if the call has no such argument.
func counted(args []row.Value, i int, name string, least, absent int64) (int64, error) {
	if i >= len(args) {
		return absent, nil
	}
	if n := args[i].Int(); n < least {
		return 0, badParameter(name, n)
	}
	return args[i].Int(), nil
}

func badParameter(name string, n int64) error {
	return errs.SQL(codes.InvalidParameterValue, "invalid value for parameter \"%s\": %d", name, n)
}

// newSearchFrom is newSearch with the optional argument args[startAt], the position from 1 of the character at which the search starts.
func newSearchFrom(ctx *Ctx, args []row.Value, startAt, flagsAt int, once string) (search, error) {
	start, err := counted(args, startAt, "start", 1, 1)
	if err != nil {
		return search{}, err
	}
	s, err := newSearch(ctx, args, flagsAt, once)
	if s.start = characters(s.text, start-1); start > 1 && runes(s.text[:s.start]) < start-1 {
		s.start++ // The start lies beyond the end of the text, where not even an empty pattern matches.
	}
	return s, err
}

// each calls yield for each match until it returns false. m has pairs of byte offsets: of the match, and then of its groups if requested.
func (s search) each(ctx *Ctx, groups bool, yield func(m []int) bool) error {
	if s.start > len(s.text) {
		return nil
	}
	return s.re.Each(s.text, s.start, groups, ctx.check(), yield)
}

// nth returns where a group of the n-th match is; from is -1 if there is none. A pattern without groups is its own first group.
func (s search) nth(ctx *Ctx, n, group int64) (from, to int, err error) {
	if group == 1 && s.re.Groups() == 0 {
		group = 0
	}
	from = -1
	err = s.each(ctx, group > 0, func(m []int) bool {
		n--
		if n == 0 && 2*group < int64(len(m)) {
			from, to = m[2*group], m[2*group+1]
		}
		return n > 0
	})
	return from, to, err
}

func (s search) piece(from, to int) row.Value {
	if from < 0 {
		return row.Null
	}
	return row.NewText(s.text[from:to])
}

// substringRegexp is substring(text from pattern): the first group, or the whole match.
func substringRegexp(ctx *Ctx, args []row.Value) (row.Value, error) {
	s, err := newSearch(ctx, args, 2, "")
	if err != nil {
		return row.Null, err
	}
	from, to, err := s.nth(ctx, 1, 1)
	return s.piece(from, to), err
}

// replacement expands \1, \& and \\ of regexp_replace.
func replacement(dst *longText, template, s string, m []int) {
	for {
		i := strings.IndexByte(template, '\\')
		if i < 0 || i+1 == len(template) {
			dst.WriteString(template)
			return
		}
		dst.WriteString(template[:i])
		switch c := template[i+1]; {
		case c == '&':
			dst.WriteString(s[m[0]:m[1]])
		case c >= '1' && c <= '9':
			if g := int(c - '0'); 2*g < len(m) && m[2*g] >= 0 {
				dst.WriteString(s[m[2*g]:m[2*g+1]])
			}
		case c == '\\':
			dst.WriteString(`\`)
		default:
			dst.WriteString(template[i : i+2])
		}
		template = template[i+2:]
	}
}

// replace replaces the n-th match; 0: all.
func (s search) replace(ctx *Ctx, template string, n int64) (row.Value, error) {
	out, last := longText{ctx: ctx}, 0
	err := s.each(ctx, strings.Contains(template, `\`), func(m []int) bool {
		n--
		if n > 0 {
			return true
		}
		out.WriteString(s.text[last:m[0]])
		replacement(&out, template, s.text, m)
		last = m[1]
		return n < 0 && out.err == nil
	})
	if err != nil {
		return row.Null, err
	}
	out.WriteString(s.text[last:])
	return out.value()
}

func regexpReplace(ctx *Ctx, args []row.Value) (row.Value, error) {
	s, err := newSearch(ctx, args, 3, "")
	if err != nil {
		return row.Null, err
	}
	if s.global {
		return s.replace(ctx, args[2].Str(), 0)
	}
	return s.replace(ctx, args[2].Str(), 1)
}

// regexpReplaceFrom is regexp_replace(text, pattern, replacement, start [, n [, flags]]).
func regexpReplaceFrom(ctx *Ctx, args []row.Value) (row.Value, error) {
	n, badN := counted(args, 4, "n", 0, 1)
	s, err := newSearchFrom(ctx, args, 3, 5, "")
	if err = cmp.Or(badN, err); err != nil {
		return row.Null, err
	}
	return s.replace(ctx, args[2].Str(), n)
}

// arrays returns the groups of the first match, or of all with the flag g.
func (s search) arrays(ctx *Ctx) (out []row.Value, err error) {
	size := pieceBytes + int64(s.re.Groups())*row.ValueBytes
	var tooMany error
	err = s.each(ctx, true, func(m []int) bool {
		groups := make([]row.Value, 0, max(s.re.Groups(), 1))
		for i := min(2, len(m)-2); i < len(m); i += 2 { // The whole match is returned only if the pattern has no groups.
			groups = append(groups, s.piece(m[i], m[i+1]))
		}
		out = append(out, row.NewList(groups))
		tooMany = ctx.Fits(int64(len(out)) * size)
		return s.global && tooMany == nil
	})
	return out, cmp.Or(err, tooMany)
}

func regexpMatch(ctx *Ctx, args []row.Value) (row.Value, error) {
	s, err := newSearch(ctx, args, 2, "regexp_match")
	if err != nil {
		return row.Null, err
	}
	found, err := s.arrays(ctx)
	if len(found) == 0 {
		return row.Null, err
	}
	return found[0], err
}

func regexpMatches(ctx *Ctx, args []row.Value) ([]row.Row, error) {
	s, err := newSearch(ctx, args, 2, "")
	if err != nil {
		return nil, err
	}
	found, err := s.arrays(ctx)
	return rowsOf(found), err
}

// splitRegexp ignores empty matches at the ends of the text and directly behind another match.
func splitRegexp(ctx *Ctx, args []row.Value, name string) (out []row.Value, err error) {
	s, err := newSearch(ctx, args, 2, name)
	if err != nil {
		return nil, err
	}
	last := 0
	var tooMany error
	err = s.each(ctx, false, func(m []int) bool {
		if m[0] < len(s.text) && m[1] > last {
			out, last = append(out, s.piece(last, m[0])), m[1]
		}
		tooMany = ctx.Fits(int64(len(out)) * pieceBytes)
		return tooMany == nil
	})
	return append(out, s.piece(last, len(s.text))), cmp.Or(err, tooMany)
}

func regexpSplitArray(ctx *Ctx, args []row.Value) (row.Value, error) {
	list, err := splitRegexp(ctx, args, "regexp_split_to_array")
	return row.NewList(list), err
}

func regexpSplitTable(ctx *Ctx, args []row.Value) ([]row.Row, error) {
	list, err := splitRegexp(ctx, args, "regexp_split_to_table")
	return rowsOf(list), err
}

func rowsOf(list []row.Value) []row.Row {
	out := make([]row.Row, len(list))
	for i := range list {
		out[i] = row.Row(list[i : i+1 : i+1])
	}
	return out
}

func regexpCount(ctx *Ctx, args []row.Value) (row.Value, error) {
	s, err := newSearchFrom(ctx, args, 2, 3, "regexp_count")
	if err != nil {
		return row.Null, err
	}
	var n int64
	err = s.each(ctx, false, func([]int) bool { n++; return true })
	return row.NewInt(n), err
}

func regexpLike(ctx *Ctx, args []row.Value) (row.Value, error) {
	s, err := newSearch(ctx, args, 2, "regexp_like")
	if err != nil {
		return row.Null, err
	}
	matched, err := s.re.Match(s.text, ctx.check())
	return row.NewBool(matched), err
}

// located finds the match or group that regexp_substr and regexp_instr ask for. Their arguments begin with text, pattern, start and n. The
// flags are args[flagsAt], and the number of the group follows them.
func located(ctx *Ctx, args []row.Value, flagsAt int, name string) (s search, from, to int, err error) {
	n, badN := counted(args, 3, "n", 1, 1)
	group, badGroup := counted(args, flagsAt+1, "subexpr", 0, 0)
	s, err = newSearchFrom(ctx, args, 2, flagsAt, name)
	if err = cmp.Or(badN, badGroup, err); err != nil {
		return s, -1, -1, err
	}
	from, to, err = s.nth(ctx, n, group)
	return s, from, to, err
}

func regexpSubstr(ctx *Ctx, args []row.Value) (row.Value, error) {
	s, from, to, err := located(ctx, args, 4, "regexp_substr")
	return s.piece(from, to), err
}

func regexpInstr(ctx *Ctx, args []row.Value) (row.Value, error) {
	if len(args) > 4 && args[4].Int() != 0 && args[4].Int() != 1 {
		return row.Null, badParameter("endoption", args[4].Int())
	}
	s, at, end, err := located(ctx, args, 5, "regexp_instr")
	if at < 0 {
		return row.NewInt(0), err
	}
	if len(args) > 4 && args[4].Int() == 1 {
		at = end
	}
	return row.NewInt(int64(utf8.RuneCountInString(s.text[:at])) + 1), err
}

// patterns holds pattern matching (PostgreSQL 9.7).
var patterns = patternDefs()
