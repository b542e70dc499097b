package row

import (
	"math"
	"math/big"
	"strconv"
	"time"
)

// Format is what a session's settings change in text forms. The zero Format is UTC.
type Format struct {
	// Location is the session's TimeZone; nil is UTC.
	Location *time.Location
	// Dates is how 03/04/05 is read.
	Dates DateOrder
	// Now is the transaction's time in microseconds since 1970, for the input words now, today, tomorrow and yesterday;
	// 0: they are refused (0A000).
	Now int64
	// Objects knows the names that reg* values are written by; nil: they are numbers.
	Objects Objects
	// Former lets an enum's value be written as a name that its label had before.
	Former bool
	// Growth bounds all values that are parsed with this Format; nil: each is bounded by itself.
	Growth *Growth
	Style  Style
	// Released reads dates, times, intervals, arrays and jsonpath as earlier releases did, so that a replay gives their records the same rows.
	Released bool
	// stored selects the text form of StoredText, in which an enum's label keeps its spelling when it is renamed.
	stored bool
}

// Style is how values are written. The zero Style is that of PostgreSQL's defaults.
type Style struct {
	Interval IntervalStyle
	// Digits is the number of significant digits of a float8, for an extra_float_digits of 0 or less. A float4 has nine fewer. If it is 0,
	// floats have the fewest digits that read back exactly.
	Digits int8
	// EscapedBytes is bytea_output = escape.
	EscapedBytes bool
}

// DateOrder is the order of a date's numbers where the text alone leaves it open: the second part of DateStyle.
type DateOrder uint8

// The orders; the zero value is PostgreSQL's default.
const (
	MonthDayYear DateOrder = iota
	DayMonthYear
	YearMonthDay
)

// Objects is a catalog as the reg* types see it.
type Objects interface {
	// ObjectName is the text of a value of reg* type t: its object's name, or its number when there is none.
	ObjectName(t OID, n int64) string
	// ObjectID reads the text of a value of reg* type t. Errors: PostgreSQL's (42P01, 42704, 42883...).
	ObjectID(t OID, name string) (int64, error)
}

// AppendText appends the text of v, of type t, as PostgreSQL's output function gives it in UTC. NULL appends nothing.
func AppendText(dst []byte, t Type, v Value) []byte { return Format{}.AppendText(dst, t, v) }

// Text is AppendText as a string.
func (v Value) Text(t Type) string { return string(AppendText(nil, t, v)) }

// AppendText appends the text of v, of type t, as PostgreSQL's output function gives it with DateStyle ISO. NULL appends
// nothing.
func (f Format) AppendText(dst []byte, t Type, v Value) []byte {
	switch {
	case v.kind == KindNull:
		return dst
	case v.kind == KindInt && (t.OID == Int4 || t.OID == Int8):
		return strconv.AppendInt(dst, v.n, 10)
	case v.kind == KindText && t.OID != Char:
		return append(dst, v.s...)
	}
	d, t := DescribeValue(t, v)
	return d.text.append(f, dst, t, v)
}

// appendFloat appends the shortest digits that read back the same, with an exponent from 10^whole on, as PostgreSQL does.
func appendFloat(dst []byte, x float64, bits, whole int) []byte {
	switch {
	case math.IsNaN(x):
		return append(dst, "NaN"...)
	case math.IsInf(x, 1):
		return append(dst, "Infinity"...)
	case math.IsInf(x, -1):
		return append(dst, "-Infinity"...)
	case x == 0:
		if math.Signbit(x) {
			dst = append(dst, '-')
		}
		return append(dst, '0')
	case math.Abs(x) >= 1e-3 && math.Abs(x) < 1e5: // no exponent for either width
		return strconv.AppendFloat(dst, x, 'f', -1, bits)
	}
	from := len(dst)
	dst = strconv.AppendFloat(dst, x, 'e', -1, bits)
	if math.Abs(x) >= 1<<53 || bits == 32 && math.Abs(x) >= 1<<24 {
		dst = untie(dst, from, x, bits)
	}
	for i := len(dst) - 1; i > from; i-- {
		if dst[i] != 'e' {
			continue
		}
		exp, _ := strconv.Atoi(string(dst[i+1:]))
		if exp >= -4 && exp < whole {
			return strconv.AppendFloat(dst[:from], x, 'f', -1, bits)
		}
		break
	}
	return dst
}

// untie lengthens the shortest digits, from dst[from] on, when they stand exactly half way to a neighbouring float: they read
// back right only by rounding to even, and PostgreSQL does not use them (1e23 is 9.999999999999999e+22). Only floats without
// fraction have such digits.
func untie(dst []byte, from int, x float64, bits int) []byte {
	neighbour := func(to float64) float64 {
		if bits == 32 {
			return float64(math.Nextafter32(float32(x), float32(to)))
		}
		return math.Nextafter(x, to)
	}
	value := func(f float64) *big.Rat { r := new(big.Rat); r.SetFloat64(f); return r }
	tie := func() bool {
		d, ok := new(big.Rat).SetString(string(dst[from:]))
		if !ok {
			return false
		}
		d.Add(d, d)
		for _, to := range []float64{math.Inf(1), math.Inf(-1)} {
			n := neighbour(to)
			if !math.IsInf(n, 0) && d.Cmp(new(big.Rat).Add(value(x), value(n))) == 0 {
				return true
			}
		}
		return false
	}
	for digits := 1; tie() && digits < 17; digits++ {
		next := strconv.AppendFloat(nil, x, 'e', digits, bits)
		if back, err := strconv.ParseFloat(string(next), bits); err == nil && back == x {
			dst = append(dst[:from], next...)
		}
	}
	return dst
}

// appendRounded appends a float with a number of digits, as C's %g does.
func appendRounded(dst []byte, x float64, t OID, digits int) []byte {
	if x == 0 || math.IsNaN(x) || math.IsInf(x, 0) {
		return appendFloat(dst, x, 64, 15)
	}
	if t == Float4 {
		digits -= 9
	}
	return strconv.AppendFloat(dst, x, 'g', max(digits, 1), 64)
}

// appendOctal writes bytes as text, with a backslash and three octal digits for those that are not printable.
func appendOctal(dst []byte, s string) []byte {
	for _, c := range []byte(s) {
		switch {
		case c == '\\':
			dst = append(dst, c, c)
		case c < 0x20 || c > 0x7e:
			dst = append(dst, '\\', '0'+c>>6, '0'+c>>3&7, '0'+c&7)
		default:
			dst = append(dst, c)
		}
	}
	return dst
}

func appendHex(dst []byte, s string) []byte {
	for i := range len(s) {
		dst = append(dst, hexDigits[s[i]>>4], hexDigits[s[i]&15])
	}
	return dst
}

func append2(dst []byte, n int64) []byte { return append(dst, byte('0'+n/10%10), byte('0'+n%10)) }

func appendYMD(dst []byte, days int64) (out []byte, bc bool) {
	y, m, d := CivilFromDate(days)
	if y <= 0 {
		y, bc = 1-y, true
	}
	if y >= 10000 {
		dst = strconv.AppendInt(dst, int64(y/10000), 10)
	}
	dst = append2(append2(dst, int64(y/100%100)), int64(y%100))
	dst = append2(append(dst, '-'), int64(m))
	return append2(append(dst, '-'), int64(d)), bc
}

func appendDate(dst []byte, days int64) []byte {
	switch days {
	case math.MaxInt32:
		return append(dst, "infinity"...)
	case math.MinInt32:
		return append(dst, "-infinity"...)
	}
	dst, bc := appendYMD(dst, days)
	if bc {
		dst = append(dst, " BC"...)
	}
	return dst
}

// appendClock appends HH:MM:SS[.ffffff] without trailing zeros.
func appendClock(dst []byte, micros int64) []byte {
	s, frac := micros/microsPerSecond, micros%microsPerSecond
	h := s / 3600
	if h < 100 {
		dst = append2(dst, h)
	} else {
		dst = strconv.AppendInt(dst, h, 10)
	}
	dst = append2(append(dst, ':'), s/60%60)
	dst = append2(append(dst, ':'), s%60)
	return appendFraction(dst, frac)
}

func appendFraction(dst []byte, frac int64) []byte {
	if frac == 0 {
		return dst
	}
	dst = append2(append2(append2(append(dst, '.'), frac/10000), frac/100), frac)
	for dst[len(dst)-1] == '0' {
		dst = dst[:len(dst)-1]
	}
	return dst
}

// appendZone appends an offset in seconds east as ±HH[:MM[:SS]].
func appendZone(dst []byte, east int) []byte {
	sign := byte('+')
	if east < 0 {
		sign, east = '-', -east
	}
	dst = append2(append(dst, sign), int64(east/3600))
	if east%3600 != 0 {
		dst = append2(append(dst, ':'), int64(east/60%60))
	}
	if east%60 != 0 {
		dst = append2(append(dst, ':'), int64(east%60))
	}
	return dst
}

func appendTimestamp(dst []byte, micros int64, zone bool, loc *time.Location) []byte {
	switch micros {
	case math.MaxInt64:
		return append(dst, "infinity"...)
	case math.MinInt64:
		return append(dst, "-infinity"...)
	}
	off := ZoneOffset(micros, loc)
	days, rest := floorDiv(micros, microsPerDay)
	if rest += int64(off) * microsPerSecond; rest < 0 || rest >= microsPerDay {
		q, r := floorDiv(rest, microsPerDay)
		days, rest = days+q, r
	}
	dst, bc := appendYMD(dst, days)
	dst = appendClock(append(dst, ' '), rest)
	if zone {
		dst = appendZone(dst, off)
	}
	if bc {
		dst = append(dst, " BC"...)
	}
	return dst
}

// appendInterval appends IntervalStyle postgres: "1 year 2 mons -3 days +04:05:06".
func appendInterval(dst []byte, v Value) []byte {
	months, days, micros := v.Interval()
	from, before := len(dst), false
	part := func(n int64, unit string) {
		if n == 0 {
			return
		}
		if len(dst) > from {
			dst = append(dst, ' ')
		}
		if before && n > 0 {
			dst = append(dst, '+')
		}
		dst = append(strconv.AppendInt(dst, n, 10), ' ')
		dst = append(dst, unit...)
		if n != 1 {
			dst = append(dst, 's')
		}
		before = n < 0
	}
	part(int64(months/12), "year")
	part(int64(months%12), "mon")
	part(int64(days), "day")
	if micros == 0 && len(dst) > from {
		return dst
	}
	if len(dst) > from {
		dst = append(dst, ' ')
	}
	switch {
	case micros < 0:
		dst = append(dst, '-')
	case before:
		dst = append(dst, '+')
	}
	u := absolute(micros)
	s, frac := int64(u/uint64(microsPerSecond)), int64(u%uint64(microsPerSecond))
	if h := s / 3600; h < 10 {
		dst = append2(dst, h)
	} else {
		dst = strconv.AppendInt(dst, h, 10)
	}
	dst = append2(append(dst, ':'), s/60%60)
	dst = append2(append(dst, ':'), s%60)
	return appendFraction(dst, frac)
}

func (f Format) appendVector(dst []byte, t Type, v Value) []byte {
	for i, x := range v.List() {
		if i > 0 {
			dst = append(dst, ' ')
		}
		dst = f.AppendText(dst, t.Element(), x)
	}
	return dst
}

func (f Format) appendList(dst []byte, t Type, v Value) []byte {
	e := t.Element()
	dst = append(dst, '{')
	for i, x := range v.List() {
		if i > 0 {
			dst = append(dst, ',')
		}
		switch x.kind {
		case KindNull:
			dst = append(dst, "NULL"...)
		case KindList:
			dst = f.appendList(dst, t, x)
		default:
			from := len(dst)
			dst = f.AppendText(dst, e, x)
			if needsQuotes(dst[from:], true) {
				dst = appendQuoted(dst[:from], string(dst[from:]), false)
			}
		}
	}
	return append(dst, '}')
}

// needsQuotes reports whether an element of an array, or else a field of a record, must be quoted.
func needsQuotes(s []byte, array bool) bool {
	if len(s) == 0 || array && len(s) == 4 && equalFold(string(s), "null") {
		return true
	}
	for _, c := range s {
		switch c {
		case '"', '\\', ',':
			return true
		case '{', '}':
			if array {
				return true
			}
		case '(', ')':
			if !array {
				return true
			}
		default:
			if isSpace(c) {
				return true
			}
		}
	}
	return false
}

// appendQuoted appends s in quotes. It doubles quotes and backslashes if double is set, as a record does, and else escapes them.
func appendQuoted(dst []byte, s string, double bool) []byte {
	dst = append(dst, '"')
	for i := range len(s) {
		if s[i] == '"' || s[i] == '\\' {
			if double {
				dst = append(dst, s[i])
			} else {
				dst = append(dst, '\\')
			}
		}
		dst = append(dst, s[i])
	}
	return append(dst, '"')
}
