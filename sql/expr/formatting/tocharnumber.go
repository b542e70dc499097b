package formatting

import (
	"math"
	"strconv"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// DigitsFunc returns a number as a template needs it: Roman, with an exponent, or shifted and rounded. It may shorten the template's fraction.
type DigitsFunc func(t *NumberTemplate, v row.Value) (string, error)

// FloatDigits limits the digits of the fraction to the type's precision.
func FloatDigits(precision int) DigitsFunc {
	return func(t *NumberTemplate, v row.Value) (string, error) {
		f := v.Float()
		text := func(f float64, decimals int) string {
			if math.IsInf(f, 0) || f != f {
				return row.NewFloat(f).Text(row.T(row.Float8))
			}
			return strconv.FormatFloat(f, 'f', decimals, 64)
		}
		switch {
		case t.Roman:
			return Roman(math.RoundToEven(f)), nil
		case t.Exponent && (math.IsInf(f, 0) || f != f):
			return t.NoExponent(), nil
		case t.Exponent:
			return strconv.FormatFloat(f, 'e', t.After, 64), nil
		case precision < 15:
			f = float64(float32(f) * float32(math.Pow10(t.Shift)))
		default:
			f *= math.Pow10(t.Shift)
		}
		t.After = max(min(t.After, precision-len(text(math.Abs(f), 0))), 0)
		return text(f, t.After), nil
	}
}

// NoExponent is what a template with an exponent shows of NaN and the infinities.
func (t *NumberTemplate) NoExponent() string {
	return strings.Repeat("#", t.before) + "." + strings.Repeat("#", t.After+4)
}

// Roman writes a whole number in Roman numerals, or # signs if they cannot express it.
func Roman(f float64) string {
	if !(f >= 1 && f <= 3999) {
		return strings.Repeat("#", 15)
	}
	s, n := "", int(f)
	for i, value := range []int{1000, 900, 500, 400, 100, 90, 50, 40, 10, 9, 5, 4, 1} {
		for ; n >= value; n -= value {
			s += [...]string{"M", "CM", "D", "CD", "C", "XC", "L", "XL", "X", "IX", "V", "IV", "I"}[i]
		}
	}
	return s
}

// ToCharNumber makes to_char of one type of number.
func ToCharNumber(digitsOf DigitsFunc) func(v, template row.Value) (row.Value, error) {
	return func(v, template row.Value) (row.Value, error) {
		t, err := parseNumberTemplate(template.Str())
		if err != nil || template.Str() == "" {
			return row.NewText(""), err
		}
		digits, err := digitsOf(t, v)
		switch {
		case err != nil:
			return row.Null, err
		case t.Exponent && digits[0] != '-':
			return row.NewText(" " + digits), nil
		case t.Exponent:
			return row.NewText(digits), nil
		}
		return newNumberWriter(t, digits).write()
	}
}

// numberWriter lays digits into a template.
type numberWriter struct {
	*NumberTemplate
	digits string // with the point, without the sign
	symbol byte   // + or -
	// padding is the number of the template's places before the first digit.
	padding int
	// last is the index of the last digit that FM keeps, or -1.
	last int
	// place counts the template's digits and its point, and next is an index in digits. closeAt is the place that a closing sign follows.
	place, next, closeAt            int
	needsSign, signTrails, inNumber bool
	out                             []byte
}

func newNumberWriter(t *NumberTemplate, digits string) *numberWriter {
	w := &numberWriter{NumberTemplate: t, symbol: '+', last: -1, digits: digits}
	if t.Roman {
		w.symbol = 0
		return w
	}
	if digits[0] == '-' {
		w.symbol, w.digits = '-', digits[1:]
	}
	t.before += t.Shift
	whole, _, _ := strings.Cut(w.digits, ".")
	if w.padding = t.before - len(whole); w.padding < 0 {
		w.padding, w.digits = 0, strings.Repeat("#", t.before)+"."+strings.Repeat("#", t.After)
	}
	// A number that is not negative has a blank in the place of its sign, unless FM removes it.
	hasSignOrBlank := w.symbol == '-' || !t.fill
	w.needsSign = !t.minus && (t.plus || t.sign || hasSignOrBlank)
	t.brackets = t.brackets && (t.plus || t.minus || hasSignOrBlank)
	w.signTrails = t.sign && (t.signAt < 0 || t.signAt == t.before)
	if t.fill && t.point && strings.Contains(w.digits, ".") {
		w.last = max(len(strings.TrimRight(w.digits, "0"))-1, min(len(w.digits)-1, t.zeroTo-w.padding))
	}
	w.closeAt = t.before + t.After - 2
	if w.needsSign || w.padding > 0 {
		w.closeAt++
	}
	if t.point {
		w.closeAt++
	}
	return w
}

// put writes c if it is wanted, and else a blank, which FM leaves out.
func (w *numberWriter) put(c byte, wanted bool) {
	if wanted {
		w.out = append(w.out, c)
	} else if !w.fill {
		w.out = append(w.out, ' ')
	}
}

func (w *numberWriter) write() (row.Value, error) {
	for _, p := range w.parts {
		switch p.word {
		case "":
			w.out = append(w.out, p.text...)
		case "9", "0", ".", "D":
			if !w.Roman && !w.digit(p.word == "0") {
				return row.NewText(string(w.out)), nil
			}
		case ",", "G":
			w.put(',', w.inNumber)
		case "L":
			w.put(' ', true)
		case "MI":
			w.put('-', w.symbol == '-')
		case "PL":
			w.put('+', w.symbol == '+')
		case "SG":
			if w.Roman {
				return row.NewText(string(w.out)), nil
			}
			w.put(w.symbol, true)
		case "RN":
			for range 15 - len(w.digits) {
				w.put(' ', false)
			}
			w.out = append(w.out, cased(p.text, w.digits)...)
		case "TH":
			if w.Roman || w.digits[0] == '#' || w.symbol == '-' || w.point {
				continue
			}
			if !isDigit(w.digits[len(w.digits)-1]) {
				return row.Null, errs.SQL(codes.InvalidTextRepresentation, "\"%s\" is not a number", w.digits)
			}
			w.out = append(w.out, ordinal(w.digits, p.text)...)
		}
	}
	return row.NewText(string(w.out)), nil
}

// digit fills one place, with the signs beside it. It reports false when the digits are used up, which ends the text.
func (w *numberWriter) digit(forced bool) bool {
	// The 0 of 0.5 is left out, unless FM leaves nothing else.
	loneZero := !w.zeros && w.next == 0 && w.digits[0] == '0' && w.After != 0
	onlyZero := w.last >= 0 && w.digits[w.last] == '.'
	leadingZero := w.zeros && w.place >= w.zeroFrom
	// A leading sign comes directly before the first character that is shown.
	isShown := (w.place >= w.padding || leadingZero) && (!loneZero || onlyZero)
	if w.needsSign && !w.signTrails && isShown {
		w.needsSign = false
		if w.brackets {
			w.bracket('<')
		} else {
			w.put(w.symbol, w.sign || w.symbol == '-')
		}
	}
	w.inNumber = false
	if w.place < w.padding {
		w.put('0', leadingZero)
		w.inNumber = leadingZero
	} else {
		switch {
		case w.last >= 0 && w.next > w.last && !forced:
		case w.next >= len(w.digits):
			return false
		case loneZero:
			w.put('0', onlyZero)
		default:
			w.put(w.digits[w.next], true)
			w.inNumber = w.digits[w.next] != '.'
		}
		w.next = min(w.next+1, len(w.digits))
	}
	if w.place == w.closeAt && w.next != w.last {
		if w.brackets && !w.needsSign {
			w.bracket('>')
		} else if w.signTrails {
			w.put(w.symbol, true)
		}
	}
	w.place++
	return true
}

func (w *numberWriter) bracket(c byte) {
	if w.symbol == '+' {
		c = ' '
	}
	w.put(c, true)
}
