package row

import (
	"math"
	"math/bits"
	"slices"
	"strconv"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

// intervalUnits maps PostgreSQL's names of interval fields to the letters by which this file identifies units.
var intervalUnits = map[string]byte{
	"us": 'u', "usec": 'u', "usecs": 'u', "usecond": 'u', "useconds": 'u', "microsecond": 'u', "microseconds": 'u', "microsecon": 'u',
	"ms": 'i', "msec": 'i', "msecs": 'i', "mseconds": 'i', "msecond": 'i', "millisecond": 'i', "milliseconds": 'i',
	"s": 's', "sec": 's', "secs": 's', "second": 's', "seconds": 's',
	"m": 'm', "min": 'm', "mins": 'm', "minute": 'm', "minutes": 'm',
	"h": 'h', "hr": 'h', "hrs": 'h', "hour": 'h', "hours": 'h',
	"d": 'd', "day": 'd', "days": 'd', "w": 'w', "week": 'w', "weeks": 'w',
	"mon": 'M', "mons": 'M', "month": 'M', "months": 'M',
	"y": 'y', "yr": 'y', "yrs": 'y', "year": 'y', "years": 'y',
	"dec": 'D', "decs": 'D', "decade": 'D', "decades": 'D',
	"c": 'C', "cent": 'C', "century": 'C', "centuries": 'C',
	"mil": 'L', "mils": 'L', "millennium": 'L', "millennia": 'L',
}

// defaultIntervalUnit returns the unit of a number without one: the smallest field of the type, as in INTERVAL '5' HOUR.
func defaultIntervalUnit(mask int32) byte {
	switch {
	case mask == intervalFull || mask&fieldSecond != 0:
		return 's'
	case mask&fieldMinute != 0:
		return 'm'
	case mask&fieldHour != 0:
		return 'h'
	case mask&fieldDay != 0:
		return 'd'
	case mask&fieldMonth != 0:
		return 'M'
	}
	return 'y'
}

// intervalSum adds up the fields of an interval's text.
type intervalSum struct {
	years, months, days, micros int64
	overflow                    bool
}

// parseInterval reads PostgreSQL's own form, the SQL standard's and that of ISO 8601.
func (f Format) parseInterval(t Type, s string) (Value, error) {
	if f.Released {
		return parseReleasedInterval(t, s)
	}
	var sum intervalSum
	var buffer [8]timeToken
	fault := timeSyntax
	if text := trimSpace(s); len(text) > 1 && lower(text[0]) == 'p' {
		fault = sum.iso(strings.ToUpper(text[1:]))
	} else if tokens, ok := timeTokens(buffer[:0], s, 256); ok {
		fields, _ := t.interval()
		fault = sum.read(tokens, fields, f.Style.Interval == IntervalStandard)
	}
	switch months := sum.years*12 + sum.months; {
	case fault == timeOverflow || sum.overflow:
		return Null, errs.SQL(codes.IntervalFieldOverflow, "interval field value out of range: \"%s\"", s)
	case fault != timeOK:
		return Null, errs.SQL(codes.InvalidDatetimeFormat, "invalid input syntax for type interval: \"%s\"", s)
	case months != int64(int32(months)):
		return Null, errs.SQL(codes.DatetimeFieldOverflow, "interval out of range")
	default:
		return NewInterval(int32(months), int32(sum.days), sum.micros), nil
	}
}

// grow adds n times scale to a field.
func (p *intervalSum) grow(field *int64, n, scale int64) {
	high, _ := bits.Mul64(absolute(n), uint64(scale))
	product := n * scale
	sum := *field + product
	productOverflows := high != 0 || (product < 0) != (n < 0)
	sumOverflows := (*field^sum)&(product^sum) < 0 // The sign of the sum differs from that of both operands.
	exceeds32Bits := product != int64(int32(product)) || sum != int64(int32(sum))
	if productOverflows || sumOverflows || exceeds32Bits && field != &p.micros { // Only the microseconds have 64 bits.
		p.overflow = true
	}
	*field = sum
}

var (
	unitMicros = [128]int64{'u': 1, 'i': 1000, 's': microsPerSecond, 'm': 60 * microsPerSecond, 'h': 3600 * microsPerSecond}
	unitDays   = [128]int64{'d': 1, 'w': 7, 'M': 30}
	unitYears  = [128]int64{'y': 1, 'D': 10, 'C': 100, 'L': 1000}
)

// add adds whole + part units, where part is a fraction. The fraction spills into the smaller fields, but that of a year only into months.
func (p *intervalSum) add(whole int64, part float64, unit byte) {
	scale := unitMicros[unit]
	switch {
	case scale != 0:
		p.grow(&p.micros, whole, scale)
	case unitYears[unit] != 0:
		p.grow(&p.years, whole, unitYears[unit])
		p.grow(&p.months, int64(math.RoundToEven(part*float64(unitYears[unit])*12)), 1)
		return
	default:
		if unit == 'M' {
			p.grow(&p.months, whole, 1)
		} else {
			p.grow(&p.days, whole, unitDays[unit])
		}
		days, rest := math.Modf(part * float64(unitDays[unit]))
		p.grow(&p.days, int64(days), 1)
		part, scale = rest, microsPerDay
	}
	micros, rest := math.Modf(part * float64(scale))
	if math.Abs(rest) > 0.5 {
		micros += math.Copysign(1, rest)
	}
	p.grow(&p.micros, int64(micros), 1)
}

// unitBits returns a set of units, with a bit for each letter. read uses such sets to refuse a unit that occurs twice.
func unitBits(units string) (set uint64) {
	for _, u := range units {
		set |= 1 << (u - 'A')
	}
	return set
}

// read goes through the tokens from the last, so that a unit is known before its number. In the standard's style, a leading minus
// holds for all fields unless another has a sign.
func (p *intervalSum) read(tokens []timeToken, fields int32, standard bool) timeFault {
	isSigned := func(t timeToken) bool { return t.text[0] == '-' || t.text[0] == '+' }
	hasLeadingMinus := standard && len(tokens) > 0 && tokens[0].text[0] == '-'
	negative := hasLeadingMinus && !slices.ContainsFunc(tokens[1:], isSigned)
	unit, ago := defaultIntervalUnit(fields), false
	var seen uint64
	for _, t := range slices.Backward(tokens) {
		var got uint64
		fault := timeOK
		switch {
		case t.shape == wordToken:
			if unit = intervalUnit(t.text); unit == 0 && t.text != "ago" {
				return timeSyntax
			}
			ago = ago || unit == 0
		case t.shape == clockToken || t.shape == signedToken && strings.Contains(t.text, ":"):
			unit, got = 'd', unitBits("hmsiu")
			if fault = p.clock(t.text, fields, negative); fault != timeOK && t.shape == signedToken {
				_, fault = p.number(t.text, &unit, negative)
			}
		default:
			got, fault = p.number(t.text, &unit, negative)
		}
		switch {
		case fault != timeOK:
			return fault
		case p.overflow:
			return timeOverflow
		case got&seen != 0:
			return timeSyntax
		}
		seen |= got
	}
	if seen == 0 {
		return timeSyntax
	}
	if ago {
		p.overflow = p.micros == math.MinInt64 || min(p.years, p.months, p.days) == math.MinInt32
		p.years, p.months, p.days, p.micros = -p.years, -p.months, -p.days, -p.micros
	}
	return timeOK
}

// intervalUnit looks at ten letters, as PostgreSQL does.
func intervalUnit(word string) byte {
	switch word[:min(len(word), 10)] {
	case "microsecon":
		return 'u'
	case "millisecon":
		return 'i'
	case "millennium":
		return 'L'
	}
	return intervalUnits[word]
}

func (p *intervalSum) clock(s string, fields int32, negative bool) timeFault {
	c, fault := readClock(strings.TrimLeft(s, "+-"), fields == fieldMinute|fieldSecond)
	if fault != timeOK {
		return fault
	}
	sign := int64(1)
	if negative || s[0] == '-' {
		sign = -1
	}
	// Each part has the sign, so that the least interval reads back.
	p.micros = sign * clockFields{0, c.minute, c.second, c.micros}.total()
	p.grow(&p.micros, sign*c.hour, unitMicros['h'])
	return timeOK
}

// number reads a number of *unit, or years and months as in 1-2, and returns the set of units that it states. It sets *unit to the unit
// that a bare number to its left would have.
func (p *intervalSum) number(s string, unit *byte, negative bool) (got uint64, fault timeFault) {
	whole, rest, fault := leadingInt(s, 64)
	if fault != timeOK {
		return 0, fault
	}
	part := 0.0
	if strings.HasPrefix(rest, "-") {
		months, rest, fault := leadingInt(rest[1:], 32)
		switch {
		case fault != timeOK || months < 0 || months > 11:
			return 0, timeOverflow
		case rest != "":
			return 0, timeSyntax
		case whole != int64(int32(whole)):
			return 0, timeOverflow
		case s[0] == '-':
			months = -months
		}
		whole, *unit = whole*12+months, 'M'
	} else if part, fault = fraction(rest); fault != timeOK || *unit == 0 {
		return 0, timeSyntax
	}
	if negative || s[0] == '-' {
		whole, part = min(whole, -whole), -part
	}
	p.add(whole, part, *unit)
	got = 1 << (*unit - 'A')
	switch {
	case *unit == 'h':
		*unit = 'd'
	case *unit == 's' && part != 0:
		got = unitBits("siu")
	}
	return got, timeOK
}

// iso reads what follows the P of ISO 8601: a date part, and time parts behind a T.
func (p *intervalSum) iso(s string) timeFault {
	designators, units := "YMWD", "yMwd"
	for more := true; more; {
		var part string
		if part, s, more = strings.Cut(s, "T"); more && units == "hms" && part != "" && !isLetter(part[len(part)-1]) {
			return timeSyntax
		}
		if fault := p.isoPart(part, designators, units); fault != timeOK || p.overflow {
			return fault
		}
		designators, units = "HMS", "hms"
	}
	return timeOK
}

// isoPart reads numbers with designators, or else three fields in their order, delimited or run together.
func (p *intervalSum) isoPart(s, designators, units string) timeFault {
	order, delimiter, width := "yMd", "-", 8
	if units == "hms" {
		order, delimiter, width = units, ":", 6
	}
	for field, designated := 0, false; s != ""; {
		whole, part, rest, fault := isoNumber(s)
		if fault != timeOK {
			return fault
		}
		isBeforeNextField := field != 2 && len(rest) > 1 && rest[:1] == delimiter
		switch digits := strings.TrimPrefix(s, "-"); {
		case field == 0 && rest != "" && strings.Contains(designators, rest[:1]):
			p.add(whole, part, units[strings.Index(designators, rest[:1])])
			designated = true
		case designated, rest != "" && !isBeforeNextField:
			return timeSyntax
		case field == 0 && rest == "" && skipWhile(digits, 0, isDigit, "") == width:
			p.add(whole/10000, 0, order[0])
			p.add(whole/100%100, 0, order[1])
			p.add(whole%100, part, order[2])
		default:
			p.add(whole, part, order[field])
			field++
		}
		s = rest[min(1, len(rest)):]
	}
	return timeOK
}

func isoNumber(s string) (whole int64, part float64, rest string, fault timeFault) {
	end := 0
	if s[0] == '-' || s[0] == '+' {
		end++
	}
	if end = skipWhile(s, end, isDigit, ""); strings.HasPrefix(s[end:], ".") {
		end = skipWhile(s, end+1, isDigit, "")
	}
	if strings.HasPrefix(s[end:], "E") {
		if _, after, _ := leadingInt(s[end+1:], 64); len(after) < len(s[end+1:]) {
			end = len(s) - len(after)
		}
	}
	n, err := strconv.ParseFloat(s[:end], 64)
	if err != nil {
		return 0, 0, "", timeSyntax
	}
	if math.Abs(n) > 1e15 {
		return 0, 0, "", timeOverflow
	}
	n, part = math.Modf(n)
	return int64(n), part, s[end:], timeOK
}
