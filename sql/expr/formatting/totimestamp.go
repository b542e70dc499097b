package formatting

import (
	"cmp"
	"math"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr/calendar"
)

// blanks are the white space of C's isspace.
const blanks = " \t\n\v\f\r"

// timeReader reads a text by a template, for to_timestamp and to_date. A field of 0 counts as not given.
type timeReader struct {
	text, rest string
	// spare counts the blanks skipped since the last field, beyond those of the template.
	spare int
	exact bool // FX
	// standard demands that the text match the whole template and its separators, as in a jsonpath.
	standard bool

	century, year, yearDigits, bc, month, day, yearDay, julian int
	week, monthWeek, weekday                                   int
	hour, pm, minute, second, daySeconds, millis, micros       int
	zoneSign, zoneHour, zoneMinute                             int
	precision                                                  int
	twelve, iso, gregorian                                     bool
}

func badFormat(format string, args ...any) *errs.Error {
	return errs.SQL(codes.InvalidDatetimeFormat, format, args...)
}

func isSeparator(c byte) bool {
	isVisibleASCII := c > ' ' && c < 0x7f
	isLetter := c|0x20 >= 'a' && c|0x20 <= 'z'
	return isVisibleASCII && !isLetter && !isDigit(c)
}

func (r *timeReader) skipBlanks() {
	if !r.exact {
		before := len(r.rest)
		r.rest = strings.TrimLeft(r.rest, blanks)
		r.spare += before - len(r.rest)
	}
}

func (r *timeReader) skipCharacter() {
	_, n := utf8.DecodeRuneInString(r.rest)
	r.rest = r.rest[n:]
}

func (r *timeReader) read(template string) error {
	parts, err := splitTemplate(template, dateWords, true)
	for i := 0; err == nil && i < len(parts) && (r.rest != "" || r.standard); i++ {
		p := parts[i]
		if r.standard && !r.mayMatch(p) {
			return badFormat("the input does not match \"%s\" of the datetime format", p.text)
		}
		if p.word != "FX" && (p.word != "" || i == 0) {
			r.skipBlanks()
		}
		if p.word == "" {
			r.literal(p)
			continue
		}
		// A number takes a fixed width only where digits follow at once.
		fixed := !p.fill && p.ordinal == "" && i+1 < len(parts) && parts[i+1].numeric()
		err = r.field(p, fixed)
		r.spare = 0
		r.skipBlanks()
	}
	if err == nil && r.standard && strings.TrimLeft(r.rest, blanks) != "" {
		return badFormat("trailing characters remain in input string after datetime format")
	}
	return err
}

// mayMatch reports whether input is left for a part of the template, and begins with the part's text if the part is a literal.
func (r *timeReader) mayMatch(p templatePart) bool {
	isLiteral := p.word == ""
	return r.rest != "" && (!isLiteral || strings.HasPrefix(r.rest, p.text))
}

func (p templatePart) numeric() bool {
	switch p.word {
	case "":
		return isDigit(p.text[0])
	case "MONTH", "MON", "DAY", "DY", "AM", "PM", "A.M.", "P.M.", "AD", "BC", "A.D.", "B.C.", "RM", "TZ", "TZH", "OF", "FX":
		return false
	}
	return true
}

// literal skips one character, whatever it is. Without FX, a separator skips only a separator, and other text may stand for a skipped blank.
func (r *timeReader) literal(p templatePart) {
	separates := func(s string) bool { return s != "" && (isSeparator(s[0]) || strings.IndexByte(blanks, s[0]) >= 0) }
	switch {
	case r.exact:
		r.skipCharacter()
	case !p.quoted && separates(p.text):
		if separates(r.rest) {
			r.rest = r.rest[1:]
		} else {
			r.spare--
		}
	case r.spare > 0:
		r.spare--
	default:
		r.skipCharacter()
	}
}

func setField(field *int, n int, p templatePart) error {
	if *field != 0 && *field != n {
		return badFormat("conflicting values for \"%s\" field in formatting string", p.text).
			WithDetail("This value contradicts a previous setting for the same field type.")
	}
	*field = n
	return nil
}

// integerLength is the length of the integer with which s begins, or 0.
func integerLength(s string) int {
	digits := s
	if s != "" && (s[0] == '-' || s[0] == '+') {
		digits = s[1:]
	}
	if rest := strings.TrimLeft(digits, "0123456789"); len(rest) < len(digits) {
		return len(s) - len(rest)
	}
	return 0
}

// number reads a field and returns the characters that it took.
func (r *timeReader) number(field *int, p templatePart, width int, fixed bool) (int, error) {
	s := strings.TrimLeft(r.rest, blanks)
	length := integerLength(s)
	if fixed {
		if len(s) < width {
			return 0, badFormat("source string too short for \"%s\" formatting field", p.text).
				WithHint("If your source string is not fixed-width, try using the \"FM\" modifier.")
		}
		length = integerLength(s[:width])
	}
	if length == 0 || fixed && length < width {
		return 0, badFormat("invalid value \"%.*s\" for \"%s\"", width, s, p.text).WithDetail("Value must be an integer of %d characters.", width)
	}
	n, err := strconv.ParseInt(s[:length], 10, 32)
	if err != nil {
		return 0, errs.SQL(codes.DatetimeFieldOverflow, "value for \"%s\" in source string is out of range", p.text)
	}
	taken := len(r.rest) - len(s) + length
	r.rest = s[length:]
	r.skipOrdinal(p)
	return taken, setField(field, int(n), p)
}

func (r *timeReader) skipOrdinal(p templatePart) {
	if p.ordinal != "" && !strings.HasPrefix(p.word, "TZ") {
		r.skipCharacter()
		r.skipCharacter()
	}
}

// name reads the longest of the names that matches, comparing at most length letters of each. It sets field to first plus the name's index.
func (r *timeReader) name(field *int, p templatePart, names []string, length, first int) error {
	found, longest := -1, 0
	for i, name := range names {
		if n := min(len(name), length); n > longest && len(r.rest) >= n && strings.EqualFold(r.rest[:n], name[:n]) {
			found, longest = i, n
		}
	}
	if found < 0 {
		word, _, _ := strings.Cut(r.rest, " ")
		return badFormat("invalid value \"%s\" for \"%s\"", word, p.text).WithDetail("The given value did not match any of the allowed values for this field.")
	}
	r.rest = r.rest[longest:]
	return setField(field, first+found, p)
}

func (r *timeReader) field(p templatePart, fixed bool) (err error) {
	switch p.word {
	case "IDDD", "ID", "IW", "IYYY", "IYY", "IY", "I":
		r.iso = true
	case "DDD", "DD", "D", "MM", "MONTH", "MON", "RM", "WW", "W", "Y,YYY", "YYYY", "YYY", "YY", "Y":
		r.gregorian = true
	}
	if r.iso && r.gregorian {
		return badFormat("invalid combination of date conventions").WithHint("Do not mix Gregorian and ISO week date conventions in a formatting template.")
	}
	switch p.word {
	case "FX":
		r.exact = true
	case "AM", "PM":
		r.twelve = true
		return r.name(&r.pm, p, []string{"am", "pm"}, 2, 0)
	case "A.M.", "P.M.":
		r.twelve = true
		return r.name(&r.pm, p, []string{"a.m.", "p.m."}, 4, 0)
	case "AD", "BC":
		return r.name(&r.bc, p, []string{"ad", "bc"}, 2, 0)
	case "A.D.", "B.C.":
		return r.name(&r.bc, p, []string{"a.d.", "b.c."}, 4, 0)
	case "MONTH":
		return r.name(&r.month, p, monthNames, 9, 1)
	case "MON":
		return r.name(&r.month, p, monthNames, 3, 1)
	case "RM":
		return r.name(&r.month, p, romans, 4, 1)
	case "DAY":
		err = r.name(&r.weekday, p, dayNames, 9, 0)
		r.weekday++
	case "DY":
		err = r.name(&r.weekday, p, dayNames, 3, 0)
		r.weekday++
	case "TZ", "OF":
		return errs.SQL(codes.FeatureNotSupported, "formatting field \"%s\" is only supported in to_char", p.text)
	case "Y,YYY":
		return r.yearWithComma(p)
	default:
		return r.numberField(p, fixed)
	}
	return err
}

func (r *timeReader) yearWithComma(p templatePart) error {
	thousands, rest, ok := strings.Cut(strings.TrimLeft(r.rest, blanks), ",")
	rest = strings.TrimLeft(rest, blanks)
	length := integerLength(rest[:min(len(rest), 3)])
	high, badHigh := strconv.ParseInt(thousands, 10, 21)
	low, badLow := strconv.Atoi(rest[:length])
	if !ok || badHigh != nil || badLow != nil {
		return badFormat("invalid input string for \"Y,YYY\"")
	}
	r.rest, r.yearDigits = rest[length:], 4
	r.skipOrdinal(p)
	return setField(&r.year, int(high)*1000+low, p)
}

// place returns the field of a numeric pattern, and its width.
func (r *timeReader) place(word string) (field *int, width int) {
	switch word {
	case "HH", "HH12", "HH24":
		return &r.hour, 2
	case "MI":
		return &r.minute, 2
	case "SS":
		return &r.second, 2
	case "SSSS", "SSSSS":
		return &r.daySeconds, len(word)
	case "MS":
		return &r.millis, 3
	case "US", "FF1", "FF2", "FF3", "FF4", "FF5", "FF6":
		return &r.micros, fractionDigits(word)
	case "TZH":
		return &r.zoneHour, 2
	case "TZM":
		return &r.zoneMinute, 2
	case "CC":
		return &r.century, 2
	case "MM":
		return &r.month, 2
	case "DD":
		return &r.day, 2
	case "DDD", "IDDD":
		return &r.yearDay, 3
	case "D", "ID":
		return &r.weekday, 1
	case "WW", "IW":
		return &r.week, 2
	case "W":
		return &r.monthWeek, 1
	case "J":
		return &r.julian, 1
	case "Q":
		return new(int), 1
	}
	return &r.year, len(word)
}

func (r *timeReader) numberField(p templatePart, fixed bool) error {
	if p.word == "TZH" {
		r.readZoneSign()
	}
	field, width := r.place(p.word)
	taken, err := r.number(field, p, width, fixed)
	switch {
	case p.word == "HH", p.word == "HH12":
		r.twelve = true
	case p.word == "ID":
		r.weekday++
		if r.weekday > 7 {
			r.weekday = 1
		}
	case p.word == "TZM":
		r.zoneSign = cmp.Or(r.zoneSign, 1)
	case field == &r.millis:
		r.millis *= int(math.Pow10(max(3-taken, 0)))
	case field == &r.micros:
		r.micros *= int(math.Pow10(max(6-taken, 0)))
		if p.word != "US" {
			r.precision = width
		}
	case field == &r.year:
		r.yearDigits = width
		if width < 4 && taken < 4 {
			r.year = yearNear2020(r.year)
		}
	}
	return err
}

// readZoneSign reads the sign of TZH. The minus may have been consumed already, as a separator beyond those of the template.
func (r *timeReader) readZoneSign() {
	sign, done := byte('+'), len(r.text)-len(r.rest)
	if r.rest != "" && strings.IndexByte("+- ", r.rest[0]) >= 0 {
		sign, r.rest = r.rest[0], r.rest[1:]
	} else if r.spare > 0 {
		sign = r.text[done-1]
	}
	r.zoneSign = 1
	if sign == '-' {
		r.zoneSign = -1
	}
}

// yearNear2020 completes a year of fewer than four digits to the nearest one to 2020, as PostgreSQL does.
func yearNear2020(year int) int {
	switch {
	case year < 70, year >= 100 && year < 520:
		return year + 2000
	case year < 100:
		return year + 1900
	case year < 1000:
		return year + 1000
	}
	return year
}

// fullYear is the year by its century, its digits and its era, astronomically: 1 BC is 0.
func (r *timeReader) fullYear() int {
	year, century := r.year, r.century
	if r.bc != 0 {
		century = -century
	}
	switch {
	case year != 0 && (century == 0 || r.yearDigits > 2):
		if r.bc != 0 {
			year = -year
		}
		if year < 0 {
			year++
		}
		return year
	case century == 0:
		return 0
	case century < 0 && year%100 == 0:
		return century*100 + 1
	case century < 0:
		return (century+1)*100 - year%100 + 1
	case year != 0 && year%100 == 0:
		return century * 100
	}
	return (century-1)*100 + cmp.Or(year%100, 1)
}

func isoYearStart(year int) int64 {
	fourth := row.DateFromCivil(year, 1, 4)
	return fourth - int64(calendar.ISODayOfWeek(fourth)-1)
}

func (r *timeReader) outOfRange() error {
	return errs.SQL(codes.DatetimeFieldOverflow, "date/time field value out of range: \"%s\"", r.text)
}

// date is the day that the fields name, in days since 1970. Month and day replace what a week or a Julian day says, and a day of the
// year fills in those that are missing.
func (r *timeReader) date() (int64, error) {
	year, month, day, yearDay := r.fullYear(), 1, 1, r.yearDay
	if r.julian != 0 {
		year, month, day = row.CivilFromDate(int64(r.julian) + calendar.JulianEpoch)
	}
	if r.week != 0 && r.iso {
		weekday := 0 // from Monday
		if r.weekday > 1 {
			weekday = r.weekday - 2
		} else if r.weekday != 0 {
			weekday = 6
		}
		year, month, day = row.CivilFromDate(isoYearStart(year) + int64((r.week-1)*7+weekday))
	} else if r.week != 0 {
		yearDay = (r.week-1)*7 + 1
	}
	month, day = cmp.Or(r.month, month), cmp.Or(r.day, day)
	if r.monthWeek != 0 {
		day = (r.monthWeek-1)*7 + 1
	}
	if yearDay != 0 && (month <= 1 || day <= 1) {
		y, m, d := row.CivilFromDate(row.DateFromCivil(year, 1, yearDay))
		switch {
		case year == 0 && r.bc == 0:
			return 0, badFormat("cannot calculate day of year without year information")
		case r.iso:
			return isoYearStart(year) + int64(yearDay-1), nil
		case y != year:
			return 0, r.outOfRange()
		}
		if month <= 1 {
			month = m
		}
		if day <= 1 {
			day = d
		}
	}
	if month < 1 || month > 12 || day < 1 || day > row.DaysInMonth(year, month) {
		return 0, r.outOfRange()
	}
	return row.DateFromCivil(year, month, day), nil
}

// parse returns the day, and the microseconds since its midnight.
func (r *timeReader) parse(text, template string) (day, micros int64, err error) {
	r.text, r.rest = text, text
	if err := r.read(template); err != nil {
		return 0, 0, err
	}
	hour, minute, second := cmp.Or(r.hour, r.daySeconds/3600), cmp.Or(r.minute, r.daySeconds/60%60), cmp.Or(r.second, r.daySeconds%60)
	if r.twelve {
		if hour < 1 || hour > 12 {
			return 0, 0, badFormat("hour \"%d\" is invalid for the 12-hour clock", hour).WithHint("Use the 24-hour clock, or give an hour between 1 and 12.")
		}
		hour = hour%12 + 12*r.pm
	}
	if day, err = r.date(); err != nil {
		return 0, 0, err
	}
	fraction := r.millis*1000 + r.micros
	if min(hour, minute, second, fraction) < 0 || hour > 23 || minute > 59 || second > 59 || fraction > 999_999 {
		return 0, 0, r.outOfRange()
	}
	if min(r.zoneHour, r.zoneMinute) < 0 || r.zoneHour > 15 || r.zoneMinute > 59 {
		return 0, 0, errs.SQL(codes.InvalidTimeZoneDisplacementValue, "time zone displacement out of range: \"%s\"", text)
	}
	return day, int64(hour*3600+minute*60+second)*calendar.MicrosPerSecond + int64(fraction), nil
}

// Time is a local date and time that was read by a template. Its day may be beyond the range of any SQL type.
type Time struct {
	// Day counts from 1970, and Micros from its midnight.
	Day, Micros int64
	// Zoned says that the text has a time zone, and East is its offset in seconds.
	Zoned bool
	East  int
	// Precision is the digit of a pattern FF1 to FF6, or 0. Micros is not rounded to it.
	Precision int
}

// ParseTime reads a text as to_timestamp and to_date do.
func ParseTime(text, template string) (Time, error) {
	var r timeReader
	return r.parseTime(text, template)
}

// ParseStandardTime reads a text as a jsonpath does: it must match the whole template and its separators.
func ParseStandardTime(text, template string) (Time, error) {
	r := timeReader{exact: true, standard: true}
	return r.parseTime(text, template)
}

func (r *timeReader) parseTime(text, template string) (Time, error) {
	day, micros, err := r.parse(text, template)
	return Time{Day: day, Micros: micros, Zoned: r.zoneSign != 0, East: r.zoneSign * (r.zoneHour*3600 + r.zoneMinute*60), Precision: r.precision}, err
}
