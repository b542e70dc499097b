package expr

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// digitsFunc returns a number as a template needs it: Roman, with an exponent, or shifted and rounded. It may shorten the template's fraction.
type digitsFunc func(t *numberTemplate, v row.Value) (string, error)

func numericDigits(t *numberTemplate, v row.Value) (_ string, err error) {
	switch {
	case t.roman:
		n, err := numericToInt(v, 32)
		return roman(float64(n.Int())), err
	case t.exponent && !finite(v):
		return t.noExponent(), nil
	case t.exponent:
		n, scale := bigOf(v)
		digits, exponent := len(strings.TrimPrefix(n.String(), "-")), 0
		if n.Sign() != 0 {
			exponent = digits - 1 - int(scale)
		}
		mantissa, err := fromBig(bigDivide(n, tenTo(int32(digits-1)), int32(t.after)), int32(t.after))
		return fmt.Sprintf("%se%+03d", mantissa.AppendNumeric(nil), exponent), err
	case t.shifts:
		factor, _ := fromBig(tenTo(int32(t.shift)), 0)
		if v, err = numericMul(v, factor); err != nil {
			return "", err
		}
	}
	return string(row.RoundNumeric(v, int32(min(t.after, maxResultScale))).AppendNumeric(nil)), nil
}

func integerDigits(width int) digitsFunc {
	return func(t *numberTemplate, v row.Value) (string, error) {
		if t.exponent && width == 32 {
			return floatDigits(15)(t, row.NewFloat(float64(v.Int())))
		}
		if t.shifts && !t.roman {
			factor, err := floatToInt(math.Pow10(t.shift), width)
			if err == nil {
				_, err = intMul(width)(v, factor)
			}
			if err != nil {
				return "", err
			}
		}
		return numericDigits(t, row.NumericFromInt(v.Int()))
	}
}

// floatDigits shows no more of the fraction than the type's precision allows.
func floatDigits(precision int) digitsFunc {
	return func(t *numberTemplate, v row.Value) (string, error) {
		f := v.Float()
		text := func(f float64, decimals int) string {
			if isInf(f) || f != f {
				return row.NewFloat(f).Text(row.T(row.Float8))
			}
			return strconv.FormatFloat(f, 'f', decimals, 64)
		}
		switch {
		case t.roman:
			return roman(math.RoundToEven(f)), nil
		case t.exponent && (isInf(f) || f != f):
			return t.noExponent(), nil
		case t.exponent:
			return strconv.FormatFloat(f, 'e', t.after, 64), nil
		case precision < 15:
			f = float64(float32(f) * float32(math.Pow10(t.shift)))
		default:
			f *= math.Pow10(t.shift)
		}
		t.after = max(min(t.after, precision-len(text(math.Abs(f), 0))), 0)
		return text(f, t.after), nil
	}
}

func (t *numberTemplate) noExponent() string {
	return strings.Repeat("#", t.before) + "." + strings.Repeat("#", t.after+4)
}

func roman(f float64) string {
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

// toCharNumber makes to_char of one type of number.
func toCharNumber(digitsOf digitsFunc) binaryFunc {
	return func(v, template row.Value) (row.Value, error) {
		t, err := parseNumberTemplate(template.Str())
		if err != nil || template.Str() == "" {
			return row.NewText(""), err
		}
		digits, err := digitsOf(t, v)
		switch {
		case err != nil:
			return row.Null, err
		case t.exponent && digits[0] != '-':
			return row.NewText(" " + digits), nil
		case t.exponent:
			return row.NewText(digits), nil
		}
		return newNumberWriter(t, digits).write()
	}
}

// numberWriter lays digits into a template.
type numberWriter struct {
	*numberTemplate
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

func newNumberWriter(t *numberTemplate, digits string) *numberWriter {
	w := &numberWriter{numberTemplate: t, symbol: '+', last: -1, digits: digits}
	if t.roman {
		w.symbol = 0
		return w
	}
	if digits[0] == '-' {
		w.symbol, w.digits = '-', digits[1:]
	}
	t.before += t.shift
	whole, _, _ := strings.Cut(w.digits, ".")
	if w.padding = t.before - len(whole); w.padding < 0 {
		w.padding, w.digits = 0, strings.Repeat("#", t.before)+"."+strings.Repeat("#", t.after)
	}
	w.needsSign = !t.minus && (t.plus || t.sign || !t.fill || w.symbol == '-')
	t.brackets = t.brackets && (t.plus || t.minus || !t.fill || w.symbol == '-')
	w.signTrails = t.sign && (t.signAt < 0 || t.signAt == t.before)
	if t.fill && t.point && strings.Contains(w.digits, ".") {
		w.last = max(len(strings.TrimRight(w.digits, "0"))-1, min(len(w.digits)-1, t.zeroTo-w.padding))
	}
	w.closeAt = t.before + t.after - 2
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
			if !w.roman && !w.digit(p.word == "0") {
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
			if w.roman {
				return row.NewText(string(w.out)), nil
			}
			w.put(w.symbol, true)
		case "RN":
			for range 15 - len(w.digits) {
				w.put(' ', false)
			}
			w.out = append(w.out, cased(p.text, w.digits)...)
		case "TH":
			if w.roman || w.digits[0] == '#' || w.symbol == '-' || w.point {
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
	loneZero := !w.zeros && w.next == 0 && w.digits[0] == '0' && w.after != 0
	onlyZero := w.last >= 0 && w.digits[w.last] == '.'
	leadingZero := w.zeros && w.place >= w.zeroFrom
	if w.needsSign && (w.place >= w.padding || leadingZero) && (!loneZero || onlyZero) && !w.signTrails {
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
