package row

import (
	"math"
	"strconv"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
)

const (
	// growthPerByte is how many digits each byte of input may stand for. Any list of doubles is within it.
	growthPerByte = 64
	// statementGrowth and recordGrowth are the digits that any input is allowed in addition. A record gets few, because a batch has many.
	statementGrowth = int(16 * limit.MiB)
	recordGrowth    = int(limit.KiB)
	// maxGrowth bounds the digits of any input, however large it is.
	maxGrowth = int(64 * limit.MiB)
	// maxRecordElements bounds the elements of all arrays in one record, which a compressed batch can have in very few bytes.
	maxRecordElements = 1 << 22
)

// Growth bounds how much larger values may be than the input that they are parsed from. Numerics and jsonb are stored without exponents,
// so the eight bytes of 1e100000 become 100,001. The outcome depends on the input alone. A nil Growth allows everything.
type Growth struct{ digits, elements int }

// StatementGrowth is the allowance of some bytes that a session's client has sent: a value, or all that are parsed together.
func StatementGrowth(input int) Growth {
	return Growth{min(statementGrowth+growthPerByte*input, maxGrowth), math.MaxInt}
}

// RecordGrowth is the allowance of one record's key or value.
func RecordGrowth(input int) Growth {
	return Growth{min(recordGrowth+growthPerByte*input, maxGrowth), min(recordGrowth+input, maxRecordElements)}
}

func (g *Growth) add(digits int) error {
	if g == nil {
		return nil
	}
	if g.digits -= digits; g.digits < 0 {
		return errs.SQL(codes.ProgramLimitExceeded, "the exponents of these numbers expand to too many digits").
			WithHint("numeric and jsonb store numbers without exponents. Use double precision, json or text.")
	}
	return nil
}

// Number counts the exponent in a number's text, before it is parsed. Errors: 54000.
func (g *Growth) Number(text string) error {
	if g == nil {
		return nil
	}
	i := max(strings.LastIndexByte(text, 'e'), strings.LastIndexByte(text, 'E'))
	if i < 0 {
		return nil
	}
	exponent, _ := strconv.ParseInt(trimSpace(text[i+1:]), 10, 32) // the parser reports what is invalid
	if exponent > maxIntegerDigits || exponent < -maxScale {
		return nil // zero, or out of range
	}
	return g.add(int(max(exponent, -exponent)))
}

// Parsed counts a value of type t that was parsed from some bytes. Errors: 54000.
func (g *Growth) Parsed(t Type, v Value, input int) error {
	mayGrow := v.kind == KindList || t.Mod == 0 && (v.kind == KindNumeric || t.OID == JSONB)
	if !mayGrow {
		return nil // Any other value is no larger than its input, or than its declaration.
	}
	return g.add(max(textSize(v)-4*input, 0)) // two bytes of a binary numeric are four digits, and jsonb adds blanks
}

func textSize(v Value) int {
	size := len(v.s)
	if v.kind == KindNumeric {
		size = max(size, int(v.a))
	}
	for _, e := range v.List() {
		size += textSize(e)
	}
	return size
}

// Element counts one element of an array. Errors: 54000.
func (g *Growth) Element() error {
	if g == nil {
		return nil
	}
	g.elements--
	if g.elements < 0 {
		return errs.SQL(codes.ProgramLimitExceeded, "the record's arrays have too many elements")
	}
	return nil
}

// orOwn returns g, or where it is nil the allowance of one value.
func (g *Growth) orOwn(input int) *Growth {
	if g == nil {
		return new(StatementGrowth(input))
	}
	return g
}

// parseNumeric is NumericFromString within g.
func (g *Growth) parseNumeric(s string) (Value, error) {
	if err := g.Number(s); err != nil {
		return Null, err
	}
	return NumericFromString(s)
}

// checkPadding refuses an array that character(n) would pad beyond all proportion. Errors: 54000.
func checkPadding(t Type, v Value) error {
	n, ok := t.Element().Length()
	if !ok || t.Element().OID != BPChar {
		return nil
	}
	elements := 1
	for list := v; list.kind == KindList && len(list.List()) > 0; list = list.List()[0] {
		elements *= len(list.List())
	}
	if elements*int(n) > 2*textSize(v)+maxGrowth {
		return errs.SQL(codes.ProgramLimitExceeded, "%d elements of type %s are too large for one array", elements, t.Element())
	}
	return nil
}
