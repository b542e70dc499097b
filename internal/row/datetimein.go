package row

import (
	"math"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

// EndTimestamp is the first microsecond since 1970 that is too late for a timestamp. It is a midnight in the year 294247.
const EndTimestamp = maxTimestamp / microsPerDay * microsPerDay

// parseDateTime reads a date, a time or a timestamp in any form of PostgreSQL's.
func (f Format) parseDateTime(oid OID, s string) (Value, error) {
	if f.Released {
		return f.releasedDateTime(oid, s)
	}
	if v, ok := f.ParseISO(oid, s); ok {
		return v, nil
	}
	// These are the sizes of PostgreSQL's buffers for the tokens, so that the same texts are too long.
	room := 129
	if KindOf(oid) == KindTimestamp {
		room += maxTimeTokens - 1
	}
	var buffer [8]timeToken
	tokens, ok := timeTokens(buffer[:0], s, room)
	p := timeReader{f: f, tokens: tokens, clockOnly: oid == Time || oid == TimeTZ}
	fault := timeSyntax
	if ok {
		fault = p.read()
	}
	switch {
	case fault == timeSyntax:
		return Null, errs.SQL(codes.InvalidDatetimeFormat, "invalid input syntax for type %s: \"%s\"", dateTimeNames[oid], s)
	case fault == timeOverflow:
		return Null, errs.SQL(codes.DatetimeFieldOverflow, "date/time field value out of range: \"%s\"", s)
	case fault == timeDisplacement:
		return Null, errs.SQL(codes.InvalidTimeZoneDisplacementValue, "time zone displacement out of range: \"%s\"", s)
	case fault == timeUnknownZone:
		return Null, errs.SQL(codes.InvalidParameterValue, "time zone \"%s\" not recognized", p.unknownZone)
	case p.readsClock && f.Now == 0:
		return Null, errs.SQL(codes.FeatureNotSupported, "date/time input \"%s\" is not supported here", s)
	}
	if v, ok := p.value(oid); ok {
		return v, nil
	}
	if oid == Date {
		return Null, errs.SQL(codes.DatetimeFieldOverflow, "date out of range: \"%s\"", s)
	}
	return Null, errs.SQL(codes.DatetimeFieldOverflow, "timestamp out of range: \"%s\"", s)
}

// ParseISO is the shortcut for valid dates and timestamps in the form that programs send. It reports false for other text, which
// ParseText may still accept. It applies no precision.
func (f *Format) ParseISO(oid OID, s string) (Value, bool) {
	switch n, ok := f.ISONumber(oid, s); {
	case !ok:
		return Null, false
	case oid == Date:
		return NewDate(n), true
	default:
		return NewTimestamp(n), true
	}
}

// ISONumber is ParseISO, but returns the days of a date or the microseconds of a timestamp.
func (f *Format) ISONumber(oid OID, s string) (int64, bool) {
	var c calendarFields
	if f.Released || oid == Time || oid == TimeTZ || !c.fast(s) {
		return 0, false
	}
	if c.m < 1 || c.m > 12 || c.d < 1 || c.d > DaysInMonth(c.y, c.m) {
		return 0, false
	}
	days := DateFromCivil(c.y, c.m, c.d)
	switch local := days*microsPerDay + c.micros; {
	case oid == Date:
		return days, true
	case oid == Timestamp:
		return local, true
	case c.hasZone:
		return local - int64(c.east)*microsPerSecond, true
	default:
		return LocalToUTC(local, f.Location), true
	}
}

// value returns the fields that were read as a value of a type. It reports false if that is out of range.
func (p *timeReader) value(oid OID) (Value, bool) {
	days := DateFromCivil(p.year, p.month, p.day)
	switch {
	case oid == Time:
		return NewTime(p.clock.total()), true
	case oid == TimeTZ:
		if p.has&hasDate == 0 {
			days, _ = floorDiv(UTCToLocal(p.f.Now, p.f.Location), microsPerDay)
		}
		return NewTimeTZ(p.clock.total(), int32(-p.offset(min(days, EndTimestamp/microsPerDay-2)*microsPerDay+p.clock.total()))), true
	case p.special == "epoch":
		return Value{kind: KindOf(oid)}, true
	case p.special != "":
		v := NewTimestamp(math.MaxInt64)
		if oid == Date {
			v = NewDate(math.MaxInt32)
		}
		if p.special[0] == '-' {
			v.n = ^v.n // The complement of the largest number is the smallest.
		}
		return v, true
	case oid == Date:
		return NewDate(days), days >= minDate && days <= maxDate
	case days < minDate-7 || days > EndTimestamp/microsPerDay:
		return Null, false
	}
	micros := days*microsPerDay + p.clock.total() // what overflows is far below minTimestamp
	if oid == TimestampTZ {
		micros -= int64(p.offset(micros)) * microsPerSecond
	}
	return NewTimestamp(micros), micros >= minTimestamp && micros < EndTimestamp
}

func (p *timeReader) offset(local int64) int {
	if p.has&hasZone == 0 {
		return ZoneOf(p.f.Location).OffsetOfLocal(local)
	}
	return p.zone.OffsetOfLocal(local)
}

// check completes the fields when all tokens are read.
func (p *timeReader) check() timeFault {
	if fault := p.checkDate(); fault != timeOK {
		return fault
	}
	if p.has&hasMeridiem != 0 {
		if p.clock.hour > 12 {
			return timeOverflow
		}
		p.clock.hour %= 12
		if p.afternoon {
			p.clock.hour += 12
		}
	}
	date := p.has & hasDate
	switch {
	case p.special != "":
	case p.clockOnly && p.clock.exceedsDay():
		return timeOverflow
	case p.clockOnly && p.has&hasTime != hasTime, !p.clockOnly && date != hasDate:
		return timeSyntax
	case p.has&hasSummer != 0 && (p.has&hasZone == 0 || p.zone.loc != nil):
		return timeSyntax
	case date == hasDate:
	case p.zone.abbreviation == "" && !p.zone.constant(): // the offset depends on the day
		return timeSyntax
	case date != 0 && (p.has&hasZone == 0 || p.zone.abbreviation != ""):
		return timeSyntax
	}
	return timeOK
}

func (p *timeReader) checkDate() timeFault {
	switch {
	case p.has&hasYear == 0 || p.computed:
	case p.shortYear && !p.beforeChrist:
		if p.year < 70 {
			p.year += 2000
		} else if p.year < 100 {
			p.year += 1900
		}
	case p.year <= 0:
		return timeOverflow
	case p.beforeChrist:
		p.year = 1 - p.year
	}
	if p.has&hasYearDay != 0 {
		p.year, p.month, p.day = CivilFromDate(DateFromCivil(p.year, 1, p.day))
	}
	switch {
	case p.has&hasMonth != 0 && (p.month < 1 || p.month > 12):
		return timeOverflow
	case p.has&hasDay != 0 && (p.day < 1 || p.day > 31):
		return timeOverflow
	case p.has&hasDate == hasDate && p.day > DaysInMonth(p.year, p.month):
		return timeOverflow
	}
	return timeOK
}
