package formatting

import (
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr/calendar"
)

var (
	monthNames = strings.Fields("January February March April May June July August September October November December")
	dayNames   = strings.Fields("Sunday Monday Tuesday Wednesday Thursday Friday Saturday")
	romans     = strings.Fields("I II III IV V VI VII VIII IX X XI XII")
)

// timeWriter is to_char of a timestamp or an interval.
type timeWriter struct {
	calendar.Parts
	yearDay  int
	interval bool
	zone     string
	east     int
	out      []byte
}

// FormatTime is to_char of a timestamp, timestamptz or interval. zone is nil unless v is a timestamptz.
func FormatTime(template string, v row.Value, zone *time.Location) (row.Value, error) {
	if v.IsInf() != 0 || template == "" {
		return row.Null, nil
	}
	parts, err := splitTemplate(template, dateWords, true)
	if err != nil {
		return row.Null, err
	}
	w := timeWriter{interval: v.Kind() == row.KindInterval}
	if zone != nil {
		w.zone, w.east = time.UnixMicro(v.Int()).In(zone).Zone()
	}
	if w.interval {
		months, days, micros := v.Interval()
		w.Parts = calendar.ClockOf(micros)
		w.Year, w.Month, w.MonthDay = int(months/12), int(months%12), int(days)
		w.Day, w.yearDay = row.DateFromCivil(w.Year, w.Month, w.MonthDay), int(months)*30+int(days)
	} else {
		w.Parts = calendar.PartsOf(v.Int() + int64(w.east)*calendar.MicrosPerSecond)
		w.yearDay = int(w.Day-row.DateFromCivil(w.Year, 1, 1)) + 1
	}
	for _, p := range parts {
		from := len(w.out)
		switch {
		case p.word == "":
			w.out = append(w.out, p.text...)
		case w.clock(p) || w.calendar(p):
			if p.ordinal != "" && len(w.out) > from {
				w.out = append(w.out, ordinal(string(w.out[from:]), p.ordinal)...)
			}
		case w.named(p):
		case w.interval:
			return row.Null, errs.SQL(codes.InvalidDatetimeFormat, "invalid format specification for an interval value").
				WithHint("Intervals are not tied to specific calendar dates.")
		default:
			w.dated(p)
		}
	}
	return row.NewText(string(w.out)), nil
}

// number writes n, padded with zeros to a width that includes the sign. fill is the modifier FM, which suppresses the padding.
func (w *timeWriter) number(n, width int, fill bool) {
	if n < 0 {
		w.out, n, width = append(w.out, '-'), -n, width-1
	}
	var buffer [20]byte
	text := strconv.AppendInt(buffer[:0], int64(n), 10)
	for digits := len(text); digits < width && !fill; digits++ {
		w.out = append(w.out, '0')
	}
	w.out = append(w.out, text...)
}

// signed is width, and one more for the sign of a negative n.
func signed(width, n int) int {
	if n < 0 {
		return width + 1
	}
	return width
}

func (w *timeWriter) name(p templatePart, name string, width int) {
	w.out = append(w.out, cased(p.text, name)...)
	for n := len(name); n < width && !p.fill; n++ {
		w.out = append(w.out, ' ')
	}
}

// clock writes p if it is a numeric field of the time of day, and reports whether it is.
func (w *timeWriter) clock(p templatePart) bool {
	fraction := int(w.Micros % calendar.MicrosPerSecond)
	switch p.word {
	case "HH", "HH12":
		hour := w.Hour % 12
		if hour == 0 {
			hour = 12
		}
		w.number(hour, signed(2, w.Hour), p.fill)
	case "HH24":
		w.number(w.Hour, signed(2, w.Hour), p.fill)
	case "MI":
		w.number(w.Minute, signed(2, w.Minute), p.fill)
	case "SS":
		w.number(w.Second, signed(2, w.Second), p.fill)
	case "SSSS", "SSSSS":
		w.number(int(w.Micros/calendar.MicrosPerSecond), 0, true)
	case "MS", "US", "FF1", "FF2", "FF3", "FF4", "FF5", "FF6":
		digits := fractionDigits(p.word)
		w.number(fraction/int(math.Pow10(6-digits)), digits, false)
	default:
		return false
	}
	return true
}

func fractionDigits(word string) int {
	switch word {
	case "MS":
		return 3
	case "US":
		return 6
	}
	return int(word[2] - '0')
}

// shownYear counts years before Christ upwards.
func (w *timeWriter) shownYear(year int) int {
	if year <= 0 && !w.interval {
		return 1 - year
	}
	return year
}

// calendar writes p if it is a numeric field of the date, and reports whether it is. An interval has no day of the week.
func (w *timeWriter) calendar(p templatePart) bool {
	year := w.shownYear(w.Year)
	switch p.word {
	case "YYYY":
		w.number(year, signed(4, year), p.fill)
	case "YYY", "YY", "Y":
		w.yearEnd(p, year)
	case "IYYY", "IYY", "IY", "I":
		if iso, _ := calendar.ISOWeek(w.Day); p.word == "IYYY" {
			w.number(w.shownYear(iso), signed(4, year), p.fill)
		} else {
			w.yearEnd(p, w.shownYear(iso))
		}
	case "Y,YYY":
		w.number(year/1000, 0, true)
		w.out = append(w.out, ',')
		w.number(year%1000, 3, false)
	case "CC":
		century := calendar.Period(w.Year, 100)
		if w.interval {
			century = w.Year / 100
		}
		w.number(century, signed(2, century), p.fill)
	case "Q":
		if w.Month != 0 {
			w.number((w.Month-1)/3+1, 0, true)
		}
	case "MM":
		w.number(w.Month, signed(2, w.Month), p.fill)
	case "DD":
		w.number(w.MonthDay, 2, p.fill)
	case "DDD":
		w.number(w.yearDay, 3, p.fill)
	case "WW":
		w.number((w.yearDay-1)/7+1, 2, p.fill)
	case "W":
		w.number((w.MonthDay-1)/7+1, 0, true)
	case "IW":
		_, week := calendar.ISOWeek(w.Day)
		w.number(week, 2, p.fill)
	case "IDDD":
		_, week := calendar.ISOWeek(w.Day)
		w.number((week-1)*7+calendar.ISODayOfWeek(w.Day), 3, p.fill)
	case "J":
		w.number(int(w.Day-calendar.JulianEpoch), 0, true)
	case "D":
		w.number(calendar.DayOfWeek(w.Day)+1, 0, true)
		return !w.interval
	case "ID":
		w.number(calendar.ISODayOfWeek(w.Day), 0, true)
		return !w.interval
	default:
		return false
	}
	return true
}

func (w *timeWriter) yearEnd(p templatePart, year int) {
	digits := len(p.word)
	w.number(year%int(math.Pow10(digits)), signed(digits, w.shownYear(w.Year)), p.fill || digits == 1)
}

// named writes p if it is a textual field that is valid for intervals too, and reports whether it is.
func (w *timeWriter) named(p templatePart) bool {
	switch p.word {
	case "AM", "PM", "A.M.", "P.M.":
		if w.Hour%24 >= 12 {
			w.name(p, "P"+p.word[1:], 0)
		} else {
			w.name(p, "A"+p.word[1:], 0)
		}
	case "RM":
		switch {
		case w.Month > 0:
			w.name(p, romans[w.Month-1], 4)
		case w.Month < 0:
			w.name(p, romans[12+w.Month], 4)
		case w.Year > 0:
			w.name(p, "XII", 4)
		case w.Year < 0:
			w.name(p, "I", 4)
		}
	case "FX":
	default:
		return false
	}
	return true
}

// dated writes the fields that an interval lacks: the era, the names of months and days, and the time zone.
func (w *timeWriter) dated(p templatePart) {
	p.fill = p.fill || p.local && p.word != "OF"
	switch p.word {
	case "AD", "BC", "A.D.", "B.C.":
		eras := [2]string{"AD", "BC"}
		if len(p.word) > 2 {
			eras = [2]string{"A.D.", "B.C."}
		}
		if w.Year > 0 {
			w.name(p, eras[0], 0)
		} else {
			w.name(p, eras[1], 0)
		}
	case "MONTH":
		w.name(p, monthNames[w.Month-1], 9)
	case "MON":
		w.name(p, monthNames[w.Month-1][:3], 0)
	case "DAY":
		w.name(p, dayNames[calendar.DayOfWeek(w.Day)], 9)
	case "DY":
		w.name(p, dayNames[calendar.DayOfWeek(w.Day)][:3], 0)
	case "TZ":
		w.name(p, w.zone, 0)
	case "TZM":
		w.number(abs(w.east)/60%60, 2, false)
	case "TZH", "OF":
		sign := byte('+')
		if w.east < 0 {
			sign = '-'
		}
		w.out = append(w.out, sign)
		w.number(abs(w.east)/3600, 2, p.fill && p.word == "OF")
		if p.word == "OF" && w.east%3600 != 0 {
			w.out = append(w.out, ':')
			w.number(abs(w.east)/60%60, 2, false)
		}
	}
}

func abs(n int) int { return max(n, -n) }
