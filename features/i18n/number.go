package i18n

import (
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/unicode15"
	"github.com/miracledb/miracledb/sql/expr"
)

// special returns the text of a numeric, and whether it has no digits.
func special(v row.Value) (string, bool) {
	s := string(v.AppendNumeric(nil))
	switch s {
	case "NaN":
		return "NaN", true
	case "Infinity":
		return "∞", true
	case "-Infinity":
		return "-∞", true
	}
	return s, false
}

// digits writes a number without its sign.
func (l *locale) digits(s string, m style) string {
	whole, fraction, _ := strings.Cut(s, ".")
	var out strings.Builder
	grouped := len(whole) >= m.Primary+l.Least
	for i := range len(whole) {
		left := len(whole) - i
		if i > 0 && grouped && m.Primary > 0 && (left == m.Primary || left > m.Primary && (left-m.Primary)%m.Secondary == 0) {
			out.WriteString(m.Group)
		}
		l.digit(&out, whole[i])
	}
	if fraction != "" {
		out.WriteString(m.Decimal)
		for i := range len(fraction) {
			l.digit(&out, fraction[i])
		}
	}
	return out.String()
}

func (l *locale) digit(out *strings.Builder, c byte) {
	zero, _ := utf8.DecodeRuneInString(l.Zero)
	out.WriteRune(zero + rune(c-'0'))
}

// fill puts a number into the pattern of its sign.
func (l *locale) fill(m style, s string) string {
	pattern := m.Patterns[0]
	if rest, negative := strings.CutPrefix(s, "-"); negative {
		s = rest
		if strings.Trim(s, "0.") != "" {
			pattern = m.Patterns[1]
		}
	}
	return strings.Replace(pattern, "#", l.digits(s, m), 1)
}

func formatNumber(_ *expr.Ctx, args []row.Value) (row.Value, error) {
	l, err := localeNamed(args[len(args)-1].Str())
	if err != nil {
		return row.Null, err
	}
	s, done := special(args[0])
	if !done {
		s = l.fill(l.Number, s)
	}
	return row.NewText(s), nil
}

func formatPercent(_ *expr.Ctx, args []row.Value) (row.Value, error) {
	l, err := localeNamed(args[1].Str())
	if err != nil {
		return row.Null, err
	}
	s, done := special(args[0])
	if done {
		return row.NewText(strings.Replace(l.Percent.Patterns[0], "#", s, 1)), nil
	}
	return row.NewText(l.fill(l.Percent, hundredfold(s))), nil
}

// hundredfold moves the point of a decimal two digits to the right and drops needless zeros.
func hundredfold(s string) string {
	digits, negative := strings.CutPrefix(s, "-")
	whole, fraction, _ := strings.Cut(digits, ".")
	for len(fraction) < 2 {
		fraction += "0"
	}
	whole, fraction = strings.TrimLeft(whole+fraction[:2], "0"), strings.TrimRight(fraction[2:], "0")
	if whole == "" {
		whole = "0"
	}
	if fraction != "" {
		whole += "." + fraction
	}
	if negative {
		return "-" + whole
	}
	return whole
}

func formatCurrency(_ *expr.Ctx, args []row.Value) (row.Value, error) {
	l, err := localeNamed(args[2].Str())
	if err != nil {
		return row.Null, err
	}
	code := strings.ToUpper(args[1].Str())
	if len(code) != 3 || strings.Trim(code, "ABCDEFGHIJKLMNOPQRSTUVWXYZ") != "" {
		return row.Null, errs.SQL(codes.InvalidParameterValue, "invalid currency %q", args[1].Str()).
			WithHint("Give its three letters of ISO 4217, such as EUR.")
	}
	c, known := cldr().Currencies[code]
	if !known {
		c = currency{Symbol: code, Digits: 2}
	}
	symbol := c.Symbol
	if own := l.Symbols[code]; own != "" {
		symbol = own
	}
	m := l.styleOf(code, symbol)
	s, done := special(args[0])
	if done {
		s = strings.Replace(m.Patterns[0], "#", s, 1)
	} else {
		s = l.fill(m, string(row.RoundNumeric(args[0], int32(c.Digits)).AppendNumeric(nil)))
	}
	return row.NewText(strings.Replace(s, "¤", symbol, 1)), nil
}

func (l *locale) styleOf(code, symbol string) style {
	if own, ok := l.Exceptions[code]; ok {
		return own
	}
	next, _ := utf8.DecodeRuneInString(symbol)
	if p := l.Code.Patterns[0]; strings.Index(p, "¤") < strings.Index(p, "#") {
		next, _ = utf8.DecodeLastRuneInString(symbol)
	}
	if unicode15.Is(unicode.S, next) {
		return l.Sign
	}
	return l.Code
}

type scalar = func(*expr.Ctx, []row.Value) (row.Value, error)

// ofFloat adapts a function of a numeric to a float of that many bits, converted with the fewest digits that identify it.
func ofFloat(bits int, f scalar) scalar {
	return func(ctx *expr.Ctx, args []row.Value) (row.Value, error) {
		n, err := row.NumericFromString(strings.Replace(strconv.FormatFloat(args[0].Float(), 'f', -1, bits), "Inf", "Infinity", 1))
		if err != nil {
			return row.Null, err
		}
		return f(ctx, append([]row.Value{n}, args[1:]...))
	}
}

// maxNumber bounds a number's text, above the digits that numeric has.
const maxNumber = 200_000

// parseNumber reads a number as the locale writes it. Separators of groups must be in their places: 1.5 is invalid
// in German, and 1,5 in English.
func parseNumber(_ *expr.Ctx, args []row.Value) (row.Value, error) {
	l, err := localeNamed(args[1].Str())
	if err != nil {
		return row.Null, err
	}
	text := args[0].Str()
	bad := errs.SQL(codes.InvalidTextRepresentation, "invalid number for locale %q: %q", args[1].Str(), text[:min(len(text), 100)])
	if len(text) > maxNumber {
		return row.Null, bad
	}
	zero, _ := utf8.DecodeRuneInString(l.Zero) // its script may be newer than Go's tables
	s := strings.TrimSpace(plainDigits(strings.Map(func(r rune) rune {
		if zero <= r && r < zero+10 {
			return '0' + r - zero
		}
		return r
	}, text)))
	decimal, group := plainDigits(l.Number.Decimal), plainDigits(l.Number.Group)
	negative := false
	if rest, ok := strings.CutPrefix(s, "-"); ok {
		s, negative = strings.TrimSpace(rest), true
	} else if rest, ok = strings.CutSuffix(s, "-"); ok {
		s, negative = strings.TrimSpace(rest), true
	} else {
		s = strings.TrimPrefix(s, "+")
	}
	whole, fraction, pointed := strings.Cut(s, decimal)
	parts := strings.Split(whole, group)
	for i, p := range parts {
		size := l.Number.Secondary
		if i == len(parts)-1 {
			size = l.Number.Primary
		}
		if strings.Trim(p, "0123456789") != "" || len(parts) > 1 && (i > 0 && len(p) != size || i == 0 && (p == "" || len(p) > l.Number.Secondary)) {
			return row.Null, bad
		}
	}
	whole = strings.Join(parts, "")
	if strings.Trim(fraction, "0123456789") != "" || whole+fraction == "" || pointed && fraction == "" {
		return row.Null, bad
	}
	if pointed {
		whole += "." + fraction
	}
	if negative {
		whole = "-" + whole
	}
	return row.NumericFromString(whole)
}

// plainDigits writes the digits, blanks, apostrophes and minus signs of all scripts as ASCII has them, and drops marks of
// direction.
func plainDigits(s string) string {
	return strings.Map(func(r rune) rune {
		switch r {
		case '\u00a0', '\u202f', '\u2009':
			return ' '
		case '\u2212', '\u2013':
			return '-'
		case '\u2019':
			return '\''
		case '\u200e', '\u200f', '\u061c':
			return -1
		}
		return asciiDigit(r)
	}, s)
}

// asciiDigit maps a decimal digit of any script to ASCII's. Unicode encodes them in whole runs from 0 to 9.
func asciiDigit(r rune) rune {
	if !unicode15.IsDigit(r) {
		return r
	}
	zero := r
	for unicode15.IsDigit(zero - 1) {
		zero--
	}
	return '0' + (r-zero)%10
}
