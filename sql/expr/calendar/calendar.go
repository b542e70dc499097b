package calendar

import "github.com/miracledb/miracledb/internal/row"

// The lengths of the units of time.
const (
	MicrosPerSecond = int64(1_000_000)
	MicrosPerHour   = 3600 * MicrosPerSecond
	MicrosPerDay    = 24 * MicrosPerHour
)

// JulianEpoch is day 0 of the Julian dates, which is the first date of SQL.
const JulianEpoch = -2440588

// Parts are a local date and time taken apart.
type Parts struct {
	Day                   int64 // since 1970
	Year, Month, MonthDay int
	Micros                int64 // since midnight
	Hour, Minute, Second  int
}

// ClockOf has no date, and any number of hours.
func ClockOf(micros int64) Parts {
	return Parts{Micros: micros, Hour: int(micros / MicrosPerHour), Minute: int(micros / (60 * MicrosPerSecond) % 60), Second: int(micros / MicrosPerSecond % 60)}
}

// On returns the same time on a day.
func (p Parts) On(day int64) Parts {
	p.Day = day
	p.Year, p.Month, p.MonthDay = row.CivilFromDate(day)
	return p
}

// PartsOf takes a local timestamp apart.
func PartsOf(local int64) Parts {
	day, micros := DayAndTime(local)
	return ClockOf(micros).On(day)
}

// DayAndTime splits microseconds into days, rounded down, and the rest.
func DayAndTime(micros int64) (day, rest int64) {
	day, rest = micros/MicrosPerDay, micros%MicrosPerDay
	if rest < 0 {
		day, rest = day-1, rest+MicrosPerDay
	}
	return day, rest
}

// DayOfWeek is 0 for Sunday.
func DayOfWeek(day int64) int { return int(((day+4)%7 + 7) % 7) }

// ISODayOfWeek is 1 for Monday and 7 for Sunday.
func ISODayOfWeek(day int64) int { return (DayOfWeek(day)+6)%7 + 1 }

// ISOWeek is the ISO 8601 year and week of a day.
func ISOWeek(day int64) (year, week int) {
	thursday := day + int64(4-ISODayOfWeek(day))
	year, _, _ = row.CivilFromDate(thursday)
	return year, int(thursday-row.DateFromCivil(year, 1, 1))/7 + 1
}

// Period is the century or millennium of a year: the first has year 1, there is no zeroth.
func Period(year, length int) int {
	if year > 0 {
		return (year + length - 1) / length
	}
	return -((length - 1 - (year - 1)) / length)
}
