package formatting

import (
	"strings"
	"unicode/utf8"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// numberReader reads a text by a template of to_number: each part of the template takes at most what it stands for.
type numberReader struct {
	t             *NumberTemplate
	s             string
	sign          byte // 0: none was read
	digits        []byte
	before, after int
	point         bool
}

func isDigit(c byte) bool { return c >= '0' && c <= '9' }

// skip passes over n characters that cannot belong to a number.
func (r *numberReader) skip(n int) {
	for ; n > 0 && r.s != "" && !strings.Contains("0123456789.,+-", r.s[:1]); n-- {
		_, w := utf8.DecodeRuneInString(r.s)
		r.s = r.s[w:]
	}
}

// digit reads the input for a 9, a 0 or a point, with a sign before or after it. The caller removes the last character from r.s.
func (r *numberReader) digit(word string) {
	if r.s = strings.TrimPrefix(r.s, " "); r.s == "" {
		return
	}
	if c := r.s[0]; r.sign == 0 && (word == "9" || word == "0") && r.before+r.after == 0 {
		if c == '<' && r.t.brackets {
			c = '-'
		}
		if isSign(c) {
			if r.sign, r.s = c, r.s[1:]; r.s == "" {
				return
			}
		}
	}
	read := true
	switch c := r.s[0]; {
	case isDigit(c) && !r.point:
		r.before++
	case isDigit(c) && r.after == r.t.After:
		return
	case isDigit(c):
		r.after++
	case c == '.' && r.t.point && !r.point:
		r.point = true
	default:
		read = false
	}
	if read {
		r.digits = append(r.digits, r.s[0])
	}
	switch {
	case r.sign != 0 || r.before+r.after == 0:
	case r.t.sign && read && len(r.s) > 1 && isSign(r.s[1]): // The sign of S follows the digit.
		r.sign, r.s = r.s[1], r.s[1:]
	case !read && (r.t.plus || r.t.minus) && isSign(r.s[0]): // The sign of PL or MI is in the place of the digit.
		r.sign = r.s[0]
	}
}

func isSign(c byte) bool { return c == '-' || c == '+' }

// part reads what one part of the template stands for.
func (r *numberReader) part(word string) {
	switch word {
	case "9", "0", ".", "D":
		r.digit(word)
		r.s = r.s[min(1, len(r.s)):]
	case ",", "G":
		if !r.t.fill {
			r.s = strings.TrimPrefix(r.s, ",")
		}
	case "MI", "PL", "SG":
		c := r.s[0]
		if c == '-' && word != "PL" || c == '+' && word != "MI" {
			r.sign, r.s = c, r.s[1:]
			return
		}
		r.skip(1)
	case "L":
		r.skip(1)
	case "TH":
		if !r.t.point {
			r.skip(2)
		}
	case "": // a literal takes a character, whatever it is
		_, n := utf8.DecodeRuneInString(r.s)
		r.s = r.s[n:]
	}
}

// ToNumber makes to_number. unshift divides a numeric by a power of ten, for a template with a V.
func ToNumber(unshift func(v row.Value, digits int) (row.Value, error)) func(text, template row.Value) (row.Value, error) {
	return func(text, template row.Value) (row.Value, error) { return readNumber(text, template, unshift) }
}

func readNumber(a, b row.Value, unshift func(row.Value, int) (row.Value, error)) (row.Value, error) {
	t, err := parseNumberTemplate(b.Str())
	if err != nil || b.Str() == "" {
		return row.Null, err
	}
	if t.Roman || t.Exponent {
		return row.Null, errs.SQL(codes.FeatureNotSupported, "\"%s\" not supported for input", map[bool]string{true: "RN", false: "EEEE"}[t.Roman])
	}
	r := &numberReader{t: t, s: a.Str()}
	for _, p := range t.parts {
		if r.s == "" {
			break
		}
		r.part(p.word)
	}
	text := strings.TrimSuffix(string(r.digits), ".")
	if text == "" {
		return row.Null, errs.SQL(codes.InvalidTextRepresentation, "invalid input syntax for type numeric: \" \"")
	}
	if whole, _, _ := strings.Cut(strings.TrimLeft(text, "0"), "."); len(whole) > t.before+t.Shift {
		return row.Null, errs.SQL(codes.NumericValueOutOfRange, "numeric field overflow")
	}
	if r.sign == '-' {
		text = "-" + text
	}
	v, err := row.NumericFromString(text)
	if err != nil || !t.Shifts {
		return v, err
	}
	return unshift(v, t.Shift)
}
