package expr

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr/calendar"
)

func (c *Ctx) now() row.Value { return row.NewTimestamp(c.Now.UnixMicro()) }

func nowFunc(ctx *Ctx, _ []row.Value) (row.Value, error) { return ctx.now(), nil }

func statementTime(ctx *Ctx, _ []row.Value) (row.Value, error) {
	return row.NewTimestamp(ctx.StatementTime.UnixMicro()), nil
}

func clockTime(ctx *Ctx, args []row.Value) (row.Value, error) {
	if ctx.Clock == nil {
		return statementTime(ctx, args)
	}
	return row.NewTimestamp(ctx.Clock().UnixMicro()), nil
}

// Zone finds a session's time zone: by its name in any case, as a POSIX specification, which counts west of Greenwich ("UTC+3" is three
// hours behind), or else as an abbreviation with its present meaning. Error: 22023.
func Zone(name string) (*time.Location, error) {
	if loc, ok := row.LoadZone(name); ok && !strings.EqualFold(name, "utc") && !strings.EqualFold(name, "gmt") {
		return loc, nil
	}
	return steadyZone(name)
}

// steadyZone is Zone with abbreviations first, as for the arguments of functions. They have their present meaning at all times.
func steadyZone(name string) (*time.Location, error) {
	lower := strings.ToLower(name)
	if lower == "utc" || lower == "gmt" || lower == "z" || lower == "zulu" {
		return time.UTC, nil
	}
	if east, ok := row.AbbreviatedZone(lower); ok {
		return time.FixedZone(strings.ToUpper(name), east), nil
	}
	if loc, ok := row.LoadZone(name); ok {
		return loc, nil
	}
	return nil, errs.SQL(codes.InvalidParameterValue, "time zone \"%s\" not recognized", name)
}

// HoursZone is the zone that SET TIME ZONE makes of a number of hours to the east.
func HoursZone(hours float64) (*time.Location, error) {
	if !(math.Abs(hours) <= 167) {
		return nil, errs.SQL(codes.InvalidParameterValue, "time zone of %g hours is out of range", hours)
	}
	east := int(math.Round(hours * 3600))
	sign, opposite := "+", "-"
	if east < 0 {
		sign, opposite = "-", "+"
	}
	n := max(east, -east)
	text := fmt.Sprintf("%02d", n/3600)
	if n%3600 != 0 {
		text += fmt.Sprintf(":%02d", n/60%60)
	}
	if n%60 != 0 {
		text += fmt.Sprintf(":%02d", n%60)
	}
	loc, _ := row.LoadZone("<" + sign + text + ">" + opposite + text)
	return loc, nil
}

func zoneOf(v row.Value) (row.Zone, error) {
	if v.Kind() != row.KindInterval {
		return row.FindZone(v.Str())
	}
	months, days, micros := v.Interval()
	if months != 0 || days != 0 {
		return row.Zone{}, errs.SQL(codes.InvalidParameterValue, "interval time zone \"%s\" must not include months or days", v.Text(row.T(row.Interval)))
	}
	if micros/microsPerSecond != int64(int32(micros/microsPerSecond)) {
		return row.Zone{}, errIntervalRange
	}
	return row.FixedZone(int(micros / microsPerSecond)), nil
}

// toZone is timezone(zone, timestamptz): the local time there.
func toZone(name, t row.Value) (row.Value, error) {
	zone, err := zoneOf(name)
	if err != nil && t.IsInf() == 0 {
		return row.Null, err
	}
	return localOf(t, zone)
}

// fromZone is timezone(zone, timestamp): when it is that local time there.
func fromZone(name, t row.Value) (row.Value, error) {
	zone, err := zoneOf(name)
	if err != nil && t.IsInf() == 0 {
		return row.Null, err
	}
	return instantOf(t, zone)
}

func timeTZToZone(ctx *Ctx, args []row.Value) (row.Value, error) {
	zone, err := zoneOf(args[0])
	if err != nil {
		return row.Null, err
	}
	offset := int64(zone.OffsetAt(ctx.now().Int()))
	if magnitude(offset) >= 16*3600 { // no text or record could hold the result
		return row.Null, errs.SQL(codes.InvalidTimeZoneDisplacementValue, "time zone displacement out of range")
	}
	_, rest := calendar.DayAndTime(args[1].Int() + int64(args[1].West())*microsPerSecond + offset*microsPerSecond)
	return row.NewTimeTZ(rest, int32(-offset)), nil
}

func makeDate(args []row.Value) (row.Value, error) {
	y, m, d := int(args[0].Int()), int(args[1].Int()), int(args[2].Int())
	if y < 0 {
		y++ // 1 BC is -1
	} else if y == 0 {
		m = 0
	}
	if m < 1 || m > 12 || d < 1 || d > row.DaysInMonth(y, m) {
		return row.Null, errs.SQL(codes.DatetimeFieldOverflow, "date field value out of range: %d-%02d-%02d", args[0].Int(), args[1].Int(), args[2].Int())
	}
	return date(row.DateFromCivil(y, m, d))
}

func makeTime(args []row.Value) (row.Value, error) {
	h, m, s := args[0].Int(), args[1].Int(), math.RoundToEven(args[2].Float()*1e6)
	micros := h*microsPerHour + m*60*microsPerSecond + int64(s)
	secondsFit := s >= 0 && s <= 60e6 // NaN fails this test too.
	if h < 0 || h > 24 || m < 0 || m > 59 || !secondsFit || micros > microsPerDay {
		return row.Null, errs.SQL(codes.DatetimeFieldOverflow, "time field value out of range: %d:%02d:%02g", h, m, args[2].Float())
	}
	return row.NewTime(micros), nil
}

func makeTimestamp(args []row.Value) (row.Value, error) {
	d, err := makeDate(args[:3])
	if err != nil {
		return row.Null, err
	}
	t, err := makeTime(args[3:6])
	if err != nil {
		return row.Null, err
	}
	return dateAddTime(d, t)
}

func makeTimestampTZ(ctx *Ctx, args []row.Value) (row.Value, error) {
	t, err := makeTimestamp(args)
	if err != nil {
		return row.Null, err
	}
	if len(args) == 6 {
		return localToZoned(ctx, t)
	}
	// A number is an offset east here, as in a timestamp's text; AT TIME ZONE reads it as POSIX does, west.
	switch zone, numeric, valid := row.ParseOffset(args[6].Str()); {
	case valid:
		return instantOf(t, zone)
	case numeric || args[6].Str() != "" && isDigit(args[6].Str()[0]):
		return row.Null, errs.SQL(codes.InvalidParameterValue, "invalid numeric time zone: \"%s\"", args[6].Str())
	}
	return fromZone(args[6], t)
}

// makeInterval takes years, months, weeks, days, hours, mins, secs; missing ones are 0.
func makeInterval(args []row.Value) (row.Value, error) {
	var n [6]int64
	for i := range min(len(args), 6) {
		n[i] = args[i].Int()
	}
	secs := 0.0
	if len(args) > 6 {
		secs = args[6].Float()
	}
	fraction := math.RoundToEven(secs * 1e6)
	micros, ok := mul64(n[4]*60+n[5], 60*microsPerSecond)
	micros, fits := add64(micros, int64(fraction))
	if !ok || !fits || !(math.Abs(fraction) < math.MaxInt64) {
		return row.Null, errIntervalRange
	}
	return interval(n[0]*12+n[1], n[2]*7+n[3], micros)
}

func epochToTimestamp(a row.Value) (row.Value, error) {
	f := a.Float()
	switch {
	case math.IsNaN(f):
		return row.Null, errs.SQL(codes.DatetimeFieldOverflow, "timestamp cannot be NaN")
	case math.IsInf(f, 1):
		return plusInfinity, nil
	case math.IsInf(f, -1):
		return minusInfinity, nil
	case math.Abs(f) > 9.223372e12:
		return row.Null, errs.SQL(codes.DatetimeFieldOverflow, "timestamp out of range: \"%g\"", f)
	}
	// PostgreSQL computes from the year 2000, which decides how the last digit is rounded.
	const epoch = 946684800
	return timestamp(int64(math.RoundToEven((f-epoch)*1e6)) + epoch*microsPerSecond)
}

// dateBin is the start of t's interval of the stride's length counted from origin.
func dateBin(args []row.Value) (row.Value, error) {
	months, days, micros := args[0].Interval()
	t, origin := args[1], args[2]
	if t.IsInf() != 0 {
		return t, nil
	}
	if origin.IsInf() != 0 {
		return row.Null, errs.SQL(codes.DatetimeFieldOverflow, "origin out of range")
	}
	if months != 0 {
		return row.Null, errs.SQL(codes.FeatureNotSupported, "timestamps cannot be binned into intervals containing months or years")
	}
	stride, ok := mul64(int64(days), microsPerDay)
	stride, fits := add64(stride, micros)
	if !ok || !fits {
		return row.Null, errIntervalRange
	}
	if stride <= 0 {
		return row.Null, errs.SQL(codes.DatetimeFieldOverflow, "stride must be greater than zero")
	}
	diff, ok := add64(t.Int(), -origin.Int())
	if !ok {
		return row.Null, errIntervalRange
	}
	past := diff % stride
	if past < 0 {
		past += stride
	}
	return shifted(t, -past, 1)
}

// overlaps is (s1, e1) OVERLAPS (s2, e2) with PostgreSQL's treatment of NULL and of swapped ends.
func overlaps(args []row.Value) (row.Value, error) {
	s1, e1, s2, e2 := args[0], args[1], args[2], args[3]
	order := func(s, e row.Value) (row.Value, row.Value, bool) {
		switch {
		case s.IsNull() && e.IsNull():
			return s, e, false
		case s.IsNull() || !e.IsNull() && row.Compare(s, e) > 0:
			return e, s, true
		}
		return s, e, true
	}
	var ok1, ok2 bool
	if s1, e1, ok1 = order(s1, e1); !ok1 {
		return row.Null, nil
	}
	if s2, e2, ok2 = order(s2, e2); !ok2 {
		return row.Null, nil
	}
	switch c := row.Compare(s1, s2); {
	case c == 0:
		if e1.IsNull() || e2.IsNull() {
			return row.Null, nil
		}
		return row.NewBool(true), nil
	case c > 0:
		e1, s2, e2 = e2, s1, e1
	}
	// The first has the earlier start now: they overlap when the first does not end before s2.
	if e1.IsNull() {
		return row.Null, nil
	}
	if row.Compare(s2, e1) < 0 {
		return row.NewBool(true), nil
	}
	if e2.IsNull() {
		return row.Null, nil
	}
	return row.NewBool(false), nil
}

// overlapsBy computes ends given as intervals before overlaps.
func overlapsBy(first, second bool, add evalFunc) evalFunc {
	return func(ctx *Ctx, args []row.Value) (row.Value, error) {
		a := append([]row.Value(nil), args...)
		for i, by := range []bool{first, second} {
			if !by {
				continue
			}
			s, e := a[2*i], a[2*i+1]
			if s.IsNull() || e.IsNull() {
				a[2*i+1] = row.Null
				continue
			}
			v, err := add(ctx, []row.Value{s, e})
			if err != nil {
				return row.Null, err
			}
			a[2*i+1] = v
		}
		return overlaps(a)
	}
}

func plainAdd(_ *Ctx, args []row.Value) (row.Value, error) { return timestampAdd(args[0], args[1]) }

func isFinite(a row.Value) (row.Value, error) { return row.NewBool(a.IsInf() == 0), nil }

func zonedAge(ctx *Ctx, args []row.Value) (row.Value, error) {
	return age(zonedToLocal(args[0], ctx.location()), zonedToLocal(args[1], ctx.location()))
}

// today is midnight of the current date.
func (c *Ctx) today() row.Value {
	day, _ := calendar.DayAndTime(row.UTCToLocal(c.now().Int(), c.location()))
	return row.NewTimestamp(day * microsPerDay)
}

func isDigit(c byte) bool { return c >= '0' && c <= '9' }
