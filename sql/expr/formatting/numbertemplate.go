package formatting

import (
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

// NumberTemplate is a parsed template of to_char and to_number for numbers (PostgreSQL 9.8).
type NumberTemplate struct {
	parts []templatePart
	// before and After count the digits on either side of the point, and Shift those behind a V.
	before, After, Shift int
	// Leading zeros are shown from the digit zeroFrom on, if zeros is set, and FM keeps trailing zeros up to the digit zeroTo.
	zeroFrom, zeroTo int
	// signAt is the number of digits before an S that precedes the point, or -1.
	signAt int
	// Each flag says that the template has the pattern named beside it.
	fill, zeros, blank, point, Shifts            bool // FM, 0 before the point, B, . or D, V
	sign, minus, plus, brackets, Roman, Exponent bool // S, MI, PL, PR, RN, EEEE; SG is MI and PL
}

func parseNumberTemplate(s string) (*NumberTemplate, error) {
	parts, err := splitTemplate(s, numberWords, false)
	t := &NumberTemplate{parts: parts, signAt: -1}
	for _, p := range parts {
		if problem := t.conflict(p.word); problem != "" {
			return nil, errs.SQL(codes.Syntax, "%s", problem)
		}
		t.add(p.word)
	}
	return t, err
}

// conflict reports why a pattern cannot follow the earlier ones.
func (t *NumberTemplate) conflict(word string) string {
	point := word == "." || word == "D"
	hasSign := t.sign || t.minus || t.plus
	hasOtherFormat := t.blank || t.fill || t.brackets || t.Roman || t.Shifts
	switch {
	case word == "":
	case t.Exponent:
		return `"EEEE" must be the last pattern used`
	case (word == "9" || word == "0") && t.brackets:
		return `"` + word + `" must be ahead of "PR"`
	case point && t.point:
		return "multiple decimal points"
	case point && t.Shifts, word == "V" && t.point:
		return `cannot use "V" and decimal point together`
	case word == "S" && t.sign:
		return `cannot use "S" twice`
	case word == "S" && (hasSign || t.brackets),
		(word == "MI" || word == "PL" || word == "SG") && t.sign:
		return `cannot use "S" and "PL"/"MI"/"SG"/"PR" together`
	case word == "PR" && hasSign:
		return `cannot use "PR" and "S"/"PL"/"MI"/"SG" together`
	case word == "EEEE" && (hasSign || hasOtherFormat):
		return `"EEEE" is incompatible with other formats`
	}
	return ""
}

func (t *NumberTemplate) add(word string) {
	switch word {
	case "9", "0":
		if word == "0" && !t.zeros && !t.point {
			t.zeros, t.zeroFrom = true, t.before
		}
		switch {
		case t.Shifts && word == "9":
			t.Shift++
		case t.point:
			t.After++
		default:
			t.before++
		}
		if word == "0" {
			t.zeroTo = t.before + t.After
		}
	case "S":
		t.sign = true
		if !t.point {
			t.signAt = t.before
		}
	case "B":
		t.blank = t.blank || t.before+t.After == 0
	case ".", "D":
		t.point = true
	case "FM":
		t.fill = true
	case "MI":
		t.minus = true
	case "PL":
		t.plus = true
	case "SG":
		t.minus, t.plus = true, true
	case "PR":
		t.brackets = true
	case "RN":
		t.Roman = true
	case "V":
		t.Shifts = true
	case "EEEE":
		t.Exponent = true
	}
}
