package expr

import (
	"math"
	"slices"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr/calendar"
)

// Buckets divides a time line as time_bucket does. A point of the line is microseconds since 1970, or an integer. A point's
// bucket is the last one that starts at or before it, so buckets neither overlap nor leave holes when clocks change.
type Buckets struct {
	// Either Months or Width is the length of a bucket; the other is 0.
	Months, Width int64
	// Origin is the start of one bucket: a point, or with Months the number of a month (12 × year + month - 1).
	Origin int64
	// Zone, when not nil, is the clock on which Origin and the length are read.
	Zone *time.Location
	// Days move each start on that clock, and Elapsed microseconds move it after that.
	Days, Elapsed int64
	// least is the smallest point of the type; below is the error for a bucket that starts before it.
	least int64
	below error
}

// bucketOrigin is a Monday, so that buckets of weeks start on one. Months count from the same January.
var bucketOrigin = row.DateFromCivil(2000, 1, 3) * microsPerDay

// maxBucketYears bounds widths and offsets, which keeps the arithmetic of calendars within 64 bits.
const maxBucketYears = 100_000

var errBucketWidth = errs.SQL(codes.InvalidParameterValue, "bucket width must be greater than zero")

// NewBuckets checks the arguments of time_bucket over a type. The options are a zone, an origin and an offset, told apart by
// their kinds; a NULL option is left out.
func NewBuckets(typ row.OID, width row.Value, options ...row.Value) (Buckets, error) {
	if width.Kind() == row.KindInt {
		return integerBuckets(typ, width.Int(), options)
	}
	b := Buckets{Origin: bucketOrigin, least: firstTimestamp, below: errTimestampRange}
	origin, offset := row.Null, row.NewInterval(0, 0, 0)
	for _, o := range options {
		switch o.Kind() {
		case row.KindText:
			var err error
			if b.Zone, err = steadyZone(o.Str()); err != nil {
				return b, err
			}
		case row.KindInterval:
			offset = o
		case row.KindDate, row.KindTimestamp:
			origin = dateAsTimestamp(o)
		}
	}
	if tooLong(width) || tooLong(offset) {
		return b, errIntervalRange
	}
	months, days, micros := width.Interval()
	b.Months, b.Width = int64(months), int64(days)*microsPerDay+micros
	switch {
	case months != 0 && (days != 0 || micros != 0):
		return b, errs.SQL(codes.FeatureNotSupported, "a bucket width of months cannot also have days or a time")
	case b.Months <= 0 && b.Width <= 0:
		return b, errBucketWidth
	case b.Zone != nil && days != 0 && micros != 0:
		return b, errs.SQL(codes.FeatureNotSupported, "with a time zone, a bucket width of days cannot also have a time").
			WithHint("Write the width in hours.")
	case origin.IsInf() != 0 || origin.Int() > maxBucketYears*365*microsPerDay:
		return b, errs.SQL(codes.DatetimeFieldOverflow, "origin out of range")
	}
	b.align(origin, offset, micros != 0)
	return b, nil
}

func tooLong(interval row.Value) bool {
	months, days, micros := interval.Interval()
	return math.Abs(float64(months))/12+(math.Abs(float64(days))+math.Abs(float64(micros/microsPerDay)))/365 > maxBucketYears
}

// align applies origin and offset. elapsed says that the width has hours or smaller units. Such buckets have a fixed length, so they need
// the zone only to find the origin, and Zone is cleared.
func (b *Buckets) align(origin, offset row.Value, elapsed bool) {
	if !origin.IsNull() {
		b.Origin = b.clock(origin.Int())
	}
	months, days, micros := offset.Interval()
	if b.Months != 0 {
		b.Origin, b.Days, b.Elapsed = monthNumber(b.Origin)+int64(months), int64(days), micros
		return
	}
	day, clock := calendar.DayAndTime(b.Origin)
	b.Origin = (addMonths(day, months)+int64(days))*microsPerDay + clock
	switch {
	case b.Zone != nil && !elapsed:
		b.Elapsed = micros
	case !origin.IsNull() && months == 0 && days == 0: // the clock may show the origin's time twice
		b.Origin, b.Zone = origin.Int()+micros, nil
	default:
		b.Origin, b.Zone = b.instant(b.Origin)+micros, nil
	}
}

func integerBuckets(typ row.OID, width int64, offset []row.Value) (Buckets, error) {
	b := Buckets{Width: width, least: math.MinInt64, below: errInt8Range}
	switch typ {
	case row.Int2:
		b.least, b.below = math.MinInt16, errInt2Range
	case row.Int4:
		b.least, b.below = math.MinInt32, errInt4Range
	}
	if len(offset) > 0 {
		b.Origin = offset[0].Int()
	}
	if width <= 0 {
		return b, errBucketWidth
	}
	return b, nil
}

// Even reports whether all buckets are Width long.
func (b *Buckets) Even() bool { return b.Months == 0 && b.Zone == nil }

// Floor is the start of the bucket of a finite point.
func (b *Buckets) Floor(point int64) (int64, error) {
	var start int64
	var ok bool
	if b.Even() {
		start, ok = add64(point, -floorMod(floorMod(point, b.Width)-floorMod(b.Origin, b.Width), b.Width))
	} else if n, found := b.number(point); found {
		start, ok = b.start(n), true
	}
	if !ok || start < b.least {
		return 0, b.below
	}
	return start, nil
}

// Next is the start of the bucket after the one that begins at start; math.MaxInt64 when there is none.
func (b *Buckets) Next(start int64) int64 {
	if b.Even() {
		if next, ok := add64(start, b.Width); ok {
			return next
		}
	} else if n, ok := b.number(start); ok {
		return b.start(n + 1)
	}
	return math.MaxInt64
}

// lastCalendarDay is the last day, since 1970, whose times fit into 64 bits in every zone.
const lastCalendarDay = math.MaxInt64/microsPerDay - 8

// number counts the calendar's buckets from the origin to a point; ok is false at the end of the range of timestamps.
func (b *Buckets) number(point int64) (n int64, ok bool) {
	moved, ok := add64(point, -b.Elapsed-b.Days*microsPerDay)
	if !ok || max(moved, point)/microsPerDay >= lastCalendarDay {
		return 0, false
	}
	if local := b.clock(moved); b.Months != 0 {
		n = (monthNumber(local) - b.Origin) / b.Months
	} else {
		n = local/b.Width - b.Origin/b.Width
	}
	// The estimate is off by rounding and by changes of the clock.
	for b.start(n) > point {
		n--
	}
	for b.start(n+1) <= point {
		n++
	}
	return n, true
}

// start is where the calendar's bucket n begins; math.MaxInt64 when that is beyond all timestamps.
func (b *Buckets) start(n int64) int64 {
	var day, rest int64
	if b.Months != 0 {
		day = row.DateFromCivil(0, int(b.Origin+n*b.Months)+1, 1) + b.Days
	} else {
		day, rest = calendar.DayAndTime(b.Origin)
		day += n * (b.Width / microsPerDay)
	}
	if max(day, day+b.Elapsed/microsPerDay) > lastCalendarDay {
		return math.MaxInt64
	}
	return b.instant(day*microsPerDay+rest) + b.Elapsed
}

// clock is the time that the zone's clocks show at a point.
func (b *Buckets) clock(point int64) int64 {
	if b.Zone == nil {
		return point
	}
	return row.UTCToLocal(point, b.Zone)
}

// instant is the first point at which the zone's clocks show a time. PostgreSQL's casts take the second of two, which would
// leave the first hour of such a day in the day before.
func (b *Buckets) instant(local int64) int64 {
	if b.Zone == nil {
		return local
	}
	if first := local - int64(row.ZoneOffset(local-microsPerDay, b.Zone))*microsPerSecond; b.clock(first) == local {
		return first
	}
	return row.LocalToUTC(local, b.Zone)
}

func monthNumber(micros int64) int64 {
	day, _ := calendar.DayAndTime(micros)
	y, m, _ := row.CivilFromDate(day)
	return int64(y*12 + m - 1)
}

func floorMod(a, b int64) int64 {
	if a %= b; a < 0 {
		return a + b
	}
	return a
}

// Point is the place of an integer, a date or a timestamp on the line of Buckets.
func Point(v row.Value) int64 { return dateAsTimestamp(v).Int() }

// ValueAt is the value of a type at a finite point.
func ValueAt(typ row.OID, point int64) row.Value {
	switch typ {
	case row.Date:
		day, _ := calendar.DayAndTime(point)
		return row.NewDate(day)
	case row.Timestamp, row.TimestampTZ:
		return row.NewTimestamp(point)
	}
	return row.NewInt(point)
}

// timeBucket is time_bucket(width, time [, zone] [, origin] [, offset]). Only the forms with a zone are called with NULLs.
func timeBucket(_ []row.Type, result row.Type) evalFunc {
	return func(_ *Ctx, args []row.Value) (row.Value, error) {
		hasNullZone := len(args) > 2 && args[2].IsNull()
		if args[0].IsNull() || args[1].IsNull() || hasNullZone {
			return row.Null, nil
		}
		b, err := NewBuckets(result.OID, args[0], args[2:]...)
		if err != nil {
			return row.Null, err
		}
		return b.bucketOf(result.OID, args[1])
	}
}

func (b *Buckets) bucketOf(typ row.OID, v row.Value) (row.Value, error) {
	if v.IsNull() || v.IsInf() != 0 {
		return v, nil
	}
	if typ == row.Date && v.Int() > lastCalendarDay {
		return row.Null, errDateRange
	}
	start, err := b.Floor(Point(v))
	return ValueAt(typ, start), err
}

// compileFixedBuckets compiles a call of time_bucket whose buckets are constant, so that they are checked once; nil for other calls.
func compileFixedBuckets(call *Call, args []Evaluator) Evaluator {
	if call.Func.Name != "time_bucket" {
		return nil
	}
	var values []row.Value
	for _, e := range slices.Concat(call.Args[:1], call.Args[2:]) {
		k, ok := e.(*Const)
		if !ok || k.Value.IsNull() {
			return nil
		}
		values = append(values, k.Value)
	}
	b, err := NewBuckets(call.Typ.OID, values[0], values[1:]...)
	if err != nil {
		return nil
	}
	return func(ctx *Ctx, r row.Row) (row.Value, error) {
		v, err := args[1](ctx, r)
		if err != nil {
			return row.Null, err
		}
		return b.bucketOf(call.Typ.OID, v)
	}
}
