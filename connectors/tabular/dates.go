package tabular

import (
	"regexp"
	"strconv"
	"strings"
	"time"
)

// order is the order of year, month and day in a date that is written with numbers only.
type order int

const (
	ymd order = iota
	dmy
	mdy
)

var orders = map[string]order{"ymd": ymd, "dmy": dmy, "mdy": mdy}

// moment is a parsed date, time of day, or both, with each part in ISO 8601 form.
type moment struct {
	date string // 2024-03-04; "" for a time alone
	time string // 12:34:56.789; "" for a date alone
	zone string // +02:00; "" for none
}

var (
	numeric = regexp.MustCompile(`^(\d{1,4})([-/.])(\d{1,2})([-/.])(\d{1,4})$`)
	// shortDate matches, anywhere in a value, a date of numbers only that does not begin with a four-digit year.
	shortDate = regexp.MustCompile(`(^|[^-/.:\d])\d{1,2}[-/. ]\d{1,2}[-/. ]\d`)
	dayMonth  = regexp.MustCompile(`^(\d{1,2})[ -]([A-Za-z]{3,9})\.?,?[ -](\d{4}|\d{2})$`)
	monthDay  = regexp.MustCompile(`^([A-Za-z]{3,9})\.? (\d{1,2}),? (\d{4})$`)
	clock     = regexp.MustCompile(`^(\d{1,2}):(\d{2})(?::(\d{2})([.,]\d{1,9})?)?(?: ?([AaPp])\.?[Mm]\.?)?(?: ?(Z|UTC|[+-]\d{2}(?::?\d{2})?))?$`)
)

// readMoment parses a date, a time of day, or both. A date of numbers only is read in the order o. told is set when the
// user has chosen that order; otherwise spellings that are unusual for the order are rejected.
func readMoment(s string, o order, told bool) (m moment, ok bool) {
	if len(s) < 4 || len(s) > 45 || s[0] != '-' && !strings.ContainsAny(s[1:], "-/.: ") {
		return m, false
	}
	date, rest := s, ""
	if i := strings.IndexByte(s, 'T'); i == 10 && s[9] <= '9' && s[9] >= '0' {
		date, rest = s[:i], s[i+1:]
	} else if colon := strings.IndexByte(s, ':'); colon >= 0 {
		if i = strings.LastIndexByte(s[:colon], ' '); i < 0 { // there is no date: no space precedes the first colon
			date, rest = "", s
		} else {
			date, rest = strings.TrimRight(s[:i], ", "), s[i+1:]
		}
	}
	if rest != "" {
		if m.time, m.zone, ok = readClock(rest); !ok {
			return m, false
		}
	}
	if date != "" {
		m.date, ok = readDate(date, o, told)
	}
	return m, ok
}

func readDate(s string, o order, told bool) (string, bool) {
	var y, mo, d string
	if p := numeric.FindStringSubmatch(s); p != nil {
		if p[2] != p[4] {
			return "", false
		}
		switch {
		case len(p[1]) == 4:
			y, mo, d = p[1], p[3], p[5]
		case o == ymd && len(p[1]) == 2 && len(p[5]) <= 2 && (told || p[2] == "-" && len(s) == 8):
			y, mo, d = p[1], p[3], p[5]
		case len(p[5]) != 4 && len(p[5]) != 2, len(p[1]) > 2, o == ymd:
			return "", false
		// Month-first dates are not written with dots (12.31.2024), and 1.2.10 is a version number.
		case !told && p[2] == "." && (o == mdy || len(p[5]) == 2 && len(s) < 8):
			return "", false
		// 6.1.7601 is a version number too, while 31.12.9999 is a common date for "never".
		case !told && p[2] == "." && len(p[5]) == 4 && p[5] >= "2200" && len(s) < 10:
			return "", false
		case o == dmy:
			d, mo, y = p[1], p[3], p[5]
		default:
			mo, d, y = p[1], p[3], p[5]
		}
	} else if p := dayMonth.FindStringSubmatch(s); p != nil && (len(p[3]) == 4 || o != ymd || !told) {
		d, mo, y = p[1], p[2], p[3]
	} else if p := monthDay.FindStringSubmatch(s); p != nil {
		mo, d, y = p[1], p[2], p[3]
	} else {
		return "", false
	}
	month, err := strconv.Atoi(mo)
	if err != nil {
		if month = monthOf(mo); month == 0 {
			return "", false
		}
	}
	year, _ := strconv.Atoi(y)
	day, _ := strconv.Atoi(d)
	if len(y) == 2 { // a two-digit year means 1970 to 2069, as in PostgreSQL
		if year += 1900; year < 1970 {
			year += 100
		}
	}
	t := time.Date(year, time.Month(month), day, 0, 0, 0, 0, time.UTC)
	return t.Format(time.DateOnly), year > 0 && t.Day() == day && int(t.Month()) == month
}

// monthOf returns the number of an English month name or abbreviation, or 0 if s is neither.
func monthOf(s string) int {
	for m := time.January; m <= time.December; m++ {
		if strings.EqualFold(s, m.String()) || strings.EqualFold(s, m.String()[:3]) || strings.EqualFold(s, "Sept") && m == time.September {
			return int(m)
		}
	}
	return 0
}

func readClock(s string) (clockText, zone string, ok bool) {
	p := clock.FindStringSubmatch(s)
	if p == nil {
		return "", "", false
	}
	hour, _ := strconv.Atoi(p[1])
	minute, _ := strconv.Atoi(p[2])
	second, _ := strconv.Atoi(p[3])
	if p[5] != "" {
		if hour < 1 || hour > 12 {
			return "", "", false
		}
		hour %= 12
		if strings.EqualFold(p[5], "p") {
			hour += 12
		}
	}
	if hour > 23 || minute > 59 || second > 59 {
		return "", "", false
	}
	out := time.Date(0, 1, 1, hour, minute, second, 0, time.UTC).Format(time.TimeOnly) + strings.ReplaceAll(p[4], ",", ".")
	if zone = p[6]; zone == "Z" || zone == "UTC" {
		zone = "+00"
	}
	return out, zone, true
}

// dependsOnOrder reports whether a value begins like a date of numbers only whose first part has one or two digits.
// Only such a date can be read differently in different orders.
func dependsOnOrder(s string) bool {
	n := 0
	for n < len(s) && s[n] >= '0' && s[n] <= '9' {
		n++
	}
	return (n == 1 || n == 2) && n < len(s) && strings.IndexByte("-/.", s[n]) >= 0
}

func (m moment) String() string { return strings.TrimSpace(m.date + " " + m.time + m.zone) }
