package row

import "strconv"

// IntervalStyle is how intervals are written: PostgreSQL's setting of that name.
type IntervalStyle uint8

// The styles. The zero value is PostgreSQL's default.
const (
	IntervalPostgres IntervalStyle = iota
	IntervalVerbose
	IntervalStandard
	IntervalISO
)

// append writes an interval in the style.
func (s IntervalStyle) append(dst []byte, v Value) []byte {
	months, days, micros := v.Interval()
	p := intervalParts{years: int64(months / 12), months: int64(months % 12), days: int64(days), micros: micros}
	switch s {
	case IntervalVerbose:
		return p.verbose(dst)
	case IntervalStandard:
		return p.standard(dst)
	case IntervalISO:
		return p.iso(dst)
	}
	return appendInterval(dst, v)
}

type intervalParts struct{ years, months, days, micros int64 }

func (p intervalParts) zero() bool { return p == intervalParts{} }

// clock splits the time of day into its fields, without their sign.
func (p intervalParts) clock() (hours, minutes, seconds, fraction int64) {
	u := absolute(p.micros)
	s := int64(u / uint64(microsPerSecond))
	return s / 3600, s / 60 % 60, s % 60, int64(u % uint64(microsPerSecond))
}

func (p intervalParts) iso(dst []byte) []byte {
	if p.zero() {
		return append(dst, "PT0S"...)
	}
	part := func(n int64, unit byte) {
		if n != 0 {
			dst = append(strconv.AppendInt(dst, n, 10), unit)
		}
	}
	dst = append(dst, 'P')
	part(p.years, 'Y')
	part(p.months, 'M')
	part(p.days, 'D')
	if p.micros == 0 {
		return dst
	}
	dst = append(dst, 'T')
	h, m, s, frac := p.clock()
	sign := int64(1)
	if p.micros < 0 {
		sign = -1
	}
	part(sign*h, 'H')
	part(sign*m, 'M')
	if s != 0 || frac != 0 {
		if sign < 0 {
			dst = append(dst, '-')
		}
		dst = append(appendFraction(strconv.AppendInt(dst, s, 10), frac), 'S')
	}
	return dst
}

// verbose turns all signs around, and says "ago", when the first part is negative.
func (p intervalParts) verbose(dst []byte) []byte {
	dst = append(dst, '@')
	if p.zero() {
		return append(dst, " 0"...)
	}
	h, m, s, frac := p.clock()
	sign := int64(1)
	for _, n := range []int64{p.years, p.months, p.days, p.micros} {
		if n != 0 {
			if n < 0 {
				sign = -1
			}
			break
		}
	}
	part := func(n int64, fraction int64, negative bool, unit string) {
		if n == 0 && fraction == 0 {
			return
		}
		dst = append(dst, ' ')
		if negative {
			dst = append(dst, '-')
		}
		dst = append(appendFraction(strconv.AppendInt(dst, n, 10), fraction), ' ')
		dst = append(dst, unit...)
		if n != 1 || fraction != 0 || negative && unit != "sec" {
			dst = append(dst, 's')
		}
	}
	whole := func(n int64, unit string) { part(int64(absolute(n)), 0, n*sign < 0, unit) }
	whole(p.years, "year")
	whole(p.months, "mon")
	whole(p.days, "day")
	negative := p.micros < 0 != (sign < 0)
	part(h, 0, negative, "hour")
	part(m, 0, negative, "min")
	part(s, frac, negative, "sec")
	if sign < 0 {
		dst = append(dst, " ago"...)
	}
	return dst
}

// standard is SQL's own form. Values that it does not have, of mixed signs or of months and days, get a sign at every part.
func (p intervalParts) standard(dst []byte) []byte {
	yearMonth, dayTime := p.years != 0 || p.months != 0, p.days != 0 || p.micros != 0
	negative := p.years < 0 || p.months < 0 || p.days < 0 || p.micros < 0
	positive := p.years > 0 || p.months > 0 || p.days > 0 || p.micros > 0
	signed := func(n int64) []byte {
		if n < 0 {
			return append(dst, '-')
		}
		return append(dst, '+')
	}
	clock := func() []byte {
		h, m, s, frac := p.clock()
		dst = strconv.AppendInt(dst, h, 10)
		dst = append2(append(dst, ':'), m)
		dst = append2(append(dst, ':'), s)
		return appendFraction(dst, frac)
	}
	magnitude := func(n int64) []byte { return strconv.AppendUint(dst, absolute(n), 10) }
	if !negative && !positive {
		return append(dst, '0')
	}
	if negative && positive || yearMonth && dayTime {
		dst = signed(min(p.years, p.months))
		dst = magnitude(p.years)
		dst = append(dst, '-')
		dst = magnitude(p.months)
		dst = append(dst, ' ')
		dst = signed(p.days)
		dst = magnitude(p.days)
		dst = append(dst, ' ')
		dst = signed(p.micros)
		return clock()
	}
	if negative {
		dst = append(dst, '-')
	}
	switch {
	case yearMonth:
		dst = append(magnitude(p.years), '-')
		return magnitude(p.months)
	case p.days != 0:
		dst = append(magnitude(p.days), ' ')
	}
	return clock()
}
