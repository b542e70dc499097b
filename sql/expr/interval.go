package expr

import (
	"math"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr/calendar"
)

var (
	errIntervalRange  = errs.SQL(codes.DatetimeFieldOverflow, "interval out of range")
	errTimestampRange = errs.SQL(codes.DatetimeFieldOverflow, "timestamp out of range")
	errDateRange      = errs.SQL(codes.DatetimeFieldOverflow, "date out of range")
)

// The ranges of PostgreSQL's dates and timestamps, as days and microseconds since 1970.
const (
	firstDate      = calendar.JulianEpoch
	lastDate       = 2145042905
	firstTimestamp = -210866803200000000
)

func timestamp(micros int64) (row.Value, error) {
	if micros < firstTimestamp || micros >= row.EndTimestamp {
		return row.Null, errTimestampRange
	}
	return row.NewTimestamp(micros), nil
}

// shifted adds n units of so many microseconds to a timestamp.
func shifted(t row.Value, n, unit int64) (row.Value, error) {
	if t.IsInf() != 0 {
		return t, nil
	}
	micros, ok := mul64(n, unit)
	sum, fits := add64(t.Int(), micros)
	if !ok || !fits {
		return row.Null, errTimestampRange
	}
	return timestamp(sum)
}

func interval(months, days, micros int64) (row.Value, error) {
	if months != int64(int32(months)) || days != int64(int32(days)) {
		return row.Null, errIntervalRange
	}
	return row.NewInterval(int32(months), int32(days), micros), nil
}

func date(days int64) (row.Value, error) {
	if days < firstDate || days > lastDate {
		return row.Null, errDateRange
	}
	return row.NewDate(days), nil
}

func add64(a, b int64) (int64, bool) {
	s := a + b
	return s, (a^s)&(b^s) >= 0
}

func intervalAdd(a, b row.Value) (row.Value, error) {
	am, ad, au := a.Interval()
	bm, bd, bu := b.Interval()
	micros, ok := add64(au, bu)
	if !ok {
		return row.Null, errIntervalRange
	}
	return interval(int64(am)+int64(bm), int64(ad)+int64(bd), micros)
}

func intervalNeg(a row.Value) (row.Value, error) {
	m, d, u := a.Interval()
	if m == math.MinInt32 || d == math.MinInt32 || u == math.MinInt64 {
		return row.Null, errIntervalRange
	}
	return row.NewInterval(-m, -d, -u), nil
}

func intervalSub(a, b row.Value) (row.Value, error) {
	am, ad, au := a.Interval()
	bm, bd, bu := b.Interval()
	if (au^bu)&(au^(au-bu)) < 0 {
		return row.Null, errIntervalRange
	}
	return interval(int64(am)-int64(bm), int64(ad)-int64(bd), au-bu)
}

// roundMicro is PostgreSQL's TSROUND: to microseconds of what is counted in seconds or days.
func roundMicro(f float64) float64 { return math.RoundToEven(f*1e6) / 1e6 }

// intervalScale multiplies by factor, cascading fractions of months into days and of days into time, as interval_mul.
func intervalScale(v row.Value, scale func(float64) float64) (row.Value, error) {
	months, days, micros := v.Interval()
	m, d := scale(float64(months)), scale(float64(days))
	if !(min(m, d) >= math.MinInt32 && max(m, d) < -math.MinInt32) {
		return row.Null, errIntervalRange
	}
	outMonths, outDays := int64(m), int64(d)
	monthDays := roundMicro((m - float64(outMonths)) * 30)
	seconds := roundMicro((d - float64(outDays) + monthDays - math.Trunc(monthDays)) * 86400)
	if math.Abs(seconds) >= 86400 {
		whole := math.Trunc(seconds / 86400)
		outDays += int64(whole)
		seconds -= whole * 86400
	}
	outDays += int64(monthDays)
	u := math.RoundToEven(scale(float64(micros)) + seconds*1e6)
	if !(u >= math.MinInt64 && u < math.MaxInt64) {
		return row.Null, errIntervalRange
	}
	return interval(outMonths, outDays, int64(u))
}

func intervalMul(a, b row.Value) (row.Value, error) {
	factor := b.Float()
	return intervalScale(a, func(f float64) float64 { return f * factor })
}

func intervalDiv(a, b row.Value) (row.Value, error) {
	factor := b.Float()
	if factor == 0 {
		return row.Null, errDivision
	}
	return intervalScale(a, func(f float64) float64 { return f / factor })
}

// addMonths moves a day by months, keeping the day of the month or the month's last.
func addMonths(day int64, months int32) int64 {
	y, m, d := row.CivilFromDate(day)
	total := y*12 + m - 1 + int(months)
	y = floorDiv(total, 12)
	m = total - y*12 + 1
	return row.DateFromCivil(y, m, min(d, row.DaysInMonth(y, m)))
}

// addInterval adds the months and then the days on a zone's clock, and the time as it passes.
func addInterval(t, span row.Value, zone row.Zone) (_ row.Value, err error) {
	months, days, micros := span.Interval()
	for step, n := range [2]int32{months, days} {
		if n == 0 || t.IsInf() != 0 {
			continue
		}
		day, clock := calendar.DayAndTime(t.Int() + int64(zone.OffsetAt(t.Int()))*microsPerSecond)
		if step == 0 {
			day = addMonths(day, n)
		} else {
			day += int64(n)
		}
		if day < firstDate-1 || day >= row.EndTimestamp/microsPerDay {
			return row.Null, errTimestampRange
		}
		if t, err = instantOf(row.NewTimestamp(day*microsPerDay+clock), zone); err != nil {
			return row.Null, err
		}
	}
	return shifted(t, micros, 1)
}

func timestampAdd(a, b row.Value) (row.Value, error) { return addInterval(a, b, row.Zone{}) }

func zonedAdd(ctx *Ctx, args []row.Value) (row.Value, error) {
	return addInterval(args[0], args[1], row.ZoneOf(ctx.location()))
}

// negated makes f(a, -b) of f(a, b).
func negated(f evalFunc) evalFunc {
	return func(ctx *Ctx, args []row.Value) (row.Value, error) {
		n, err := intervalNeg(args[1])
		if err != nil {
			return row.Null, err
		}
		return f(ctx, []row.Value{args[0], n})
	}
}

func flippedContext(f evalFunc) evalFunc {
	return func(ctx *Ctx, args []row.Value) (row.Value, error) { return f(ctx, []row.Value{args[1], args[0]}) }
}

func flipped(f binaryFunc) binaryFunc {
	return func(a, b row.Value) (row.Value, error) { return f(b, a) }
}

func timestampSubInterval(a, b row.Value) (row.Value, error) {
	n, err := intervalNeg(b)
	if err != nil {
		return row.Null, err
	}
	return timestampAdd(a, n)
}

// timestampDiff is the time between two timestamps as days and time.
func timestampDiff(a, b row.Value) (row.Value, error) {
	if a.IsInf() != 0 || b.IsInf() != 0 {
		return row.Null, errs.SQL(codes.DatetimeFieldOverflow, "cannot subtract infinite timestamps")
	}
	span, ok := add64(a.Int(), -b.Int())
	if !ok {
		return row.Null, errIntervalRange
	}
	return row.NewInterval(0, int32(span/microsPerDay), span%microsPerDay), nil
}

func dateAddDays(a, b row.Value) (row.Value, error) {
	if a.IsInf() != 0 {
		return a, nil
	}
	return date(a.Int() + b.Int())
}

func dateSubDays(a, b row.Value) (row.Value, error) {
	if a.IsInf() != 0 {
		return a, nil
	}
	return date(a.Int() - b.Int())
}

func dateDiff(a, b row.Value) (row.Value, error) {
	if a.IsInf() != 0 || b.IsInf() != 0 {
		return row.Null, errs.SQL(codes.DatetimeFieldOverflow, "cannot subtract infinite dates")
	}
	return row.NewInt(a.Int() - b.Int()), nil
}

func dateAddInterval(a, b row.Value) (row.Value, error) {
	t, err := dateToTimestamp(a)
	if err != nil {
		return row.Null, err
	}
	return timestampAdd(t, b)
}

func dateSubInterval(a, b row.Value) (row.Value, error) {
	t, err := dateToTimestamp(a)
	if err != nil {
		return row.Null, err
	}
	return timestampSubInterval(t, b)
}

func dateAddTime(a, b row.Value) (row.Value, error) {
	t, err := dateToTimestamp(a)
	if err != nil || t.IsInf() != 0 {
		return t, err
	}
	return timestamp(t.Int() + b.Int())
}

func dateAddTimeTZ(a, b row.Value) (row.Value, error) {
	t, err := dateToTimestamp(a)
	if err != nil || t.IsInf() != 0 {
		return t, err
	}
	return timestamp(t.Int() + b.Int() + int64(b.West())*microsPerSecond)
}

func timeAdd(a, b row.Value) (row.Value, error) {
	_, _, micros := b.Interval()
	_, rest := calendar.DayAndTime(a.Int() + micros%microsPerDay)
	return row.NewTime(rest), nil
}

func timeSubInterval(a, b row.Value) (row.Value, error) {
	_, _, micros := b.Interval()
	_, rest := calendar.DayAndTime(a.Int() - micros%microsPerDay)
	return row.NewTime(rest), nil
}

func timeTZAdd(a, b row.Value) (row.Value, error) {
	t, err := timeAdd(a, b)
	return row.NewTimeTZ(t.Int(), a.West()), err
}

func timeTZSub(a, b row.Value) (row.Value, error) {
	t, err := timeSubInterval(a, b)
	return row.NewTimeTZ(t.Int(), a.West()), err
}

func timeDiff(a, b row.Value) (row.Value, error) { return row.NewInterval(0, 0, a.Int()-b.Int()), nil }

func wideInterval(v row.Value) (months, days, micros int64) {
	m, d, micros := v.Interval()
	return int64(m), int64(d), micros
}

func justifyHours(a row.Value) (row.Value, error) {
	months, days, micros := wideInterval(a)
	days += micros / microsPerDay
	micros %= microsPerDay
	if days > 0 && micros < 0 {
		days, micros = days-1, micros+microsPerDay
	} else if days < 0 && micros > 0 {
		days, micros = days+1, micros-microsPerDay
	}
	return interval(months, days, micros)
}

func justifyDays(a row.Value) (row.Value, error) {
	months, days, micros := wideInterval(a)
	months += days / 30
	days %= 30
	if months > 0 && days < 0 {
		months, days = months-1, days+30
	} else if months < 0 && days > 0 {
		months, days = months+1, days-30
	}
	return interval(months, days, micros)
}

func justifyInterval(a row.Value) (row.Value, error) {
	months, days, micros := wideInterval(a)
	days += micros / microsPerDay
	micros %= microsPerDay
	months += days / 30
	days %= 30
	if months > 0 && (days < 0 || days == 0 && micros < 0) {
		months, days = months-1, days+30
	} else if months < 0 && (days > 0 || days == 0 && micros > 0) {
		months, days = months+1, days-30
	}
	if days > 0 && micros < 0 {
		days, micros = days-1, micros+microsPerDay
	} else if days < 0 && micros > 0 {
		days, micros = days+1, micros-microsPerDay
	}
	return interval(months, days, micros)
}

// age is the symbolic difference a - b in years, months, days and time, over local timestamps.
func age(a, b row.Value) (row.Value, error) {
	if a.IsInf() != 0 || b.IsInf() != 0 {
		return row.Null, errs.SQL(codes.DatetimeFieldOverflow, "timestamp out of range")
	}
	neg := a.Int() < b.Int()
	if neg {
		a, b = b, a
	}
	ad, at := calendar.DayAndTime(a.Int())
	bd, bt := calendar.DayAndTime(b.Int())
	ay, am, aday := row.CivilFromDate(ad)
	by, bm, bday := row.CivilFromDate(bd)
	micros, days, months := at-bt, aday-bday, (ay-by)*12+am-bm
	if micros < 0 {
		micros, days = micros+microsPerDay, days-1
	}
	if days < 0 {
		// Borrow the length of the month of the earlier date, as PostgreSQL does.
		days += row.DaysInMonth(by, bm)
		months--
	}
	v := row.NewInterval(int32(months), int32(days), micros)
	if neg {
		return intervalNeg(v)
	}
	return v, nil
}

func intervalSign(v row.Value) int { return row.Compare(v, row.NewInterval(0, 0, 0)) }
