package question

import (
	"slices"
	"strconv"
	"strings"
	"time"
)

// span is a half-open range of time. A zero from or to leaves that side unbounded.
type span struct{ from, to time.Time }

func (s span) format(t time.Time) string {
	if t.Hour() == 0 && t.Minute() == 0 && t.Second() == 0 {
		return t.Format("2006-01-02")
	}
	return t.Format("2006-01-02 15:04:05")
}

var monthNames = []string{"january", "february", "march", "april", "may", "june", "july", "august", "september", "october", "november", "december"}

func monthOf(w string) time.Month {
	for i, m := range monthNames {
		if w == m || len(w) >= 3 && len(w) <= 4 && strings.HasPrefix(m, w) {
			return time.Month(i + 1)
		}
	}
	return 0
}

func add(t time.Time, unit string, n int) time.Time {
	switch unit {
	case "hour":
		return t.Add(time.Duration(n) * time.Hour)
	case "week":
		return t.AddDate(0, 0, 7*n)
	case "month":
		return t.AddDate(0, n, 0)
	case "quarter":
		return t.AddDate(0, 3*n, 0)
	case "year":
		return t.AddDate(n, 0, 0)
	}
	return t.AddDate(0, 0, n)
}

// truncate returns the start of the unit (hour, day, ...) that contains t. Weeks begin on Monday, as in date_trunc.
func truncate(t time.Time, unit string) time.Time {
	y, m, d := t.Date()
	switch unit {
	case "hour":
		return time.Date(y, m, d, t.Hour(), 0, 0, 0, t.Location())
	case "week":
		d -= (int(t.Weekday()) + 6) % 7
	case "month":
		d = 1
	case "quarter":
		m, d = (m-1)/3*3+1, 1
	case "year":
		m, d = 1, 1
	}
	return time.Date(y, m, d, 0, 0, 0, 0, t.Location())
}

var timeUnits = []string{"hour", "day", "week", "month", "quarter", "year"}

func spanOf(unit string, at time.Time) span {
	from := truncate(at, unit)
	return span{from, add(from, unit, 1)}
}

// readTime parses a time at the beginning of ts, and returns it with the number of tokens that it consumes. That number
// is 0 if ts does not begin with a time.
func readTime(ts []token, now time.Time) (span, int) {
	for _, read := range []func([]token, time.Time) (span, int){readNumeric, readNamed, readRelative} {
		if s, n := read(ts, now); n > 0 {
			return s, n
		}
	}
	return span{}, 0
}

// readNumeric reads ISO dates, years, and quarters such as Q3 2024.
func readNumeric(ts []token, now time.Time) (span, int) {
	w := strings.Replace(ts[0].word, "t", " ", 1)
	for _, layout := range []string{"2006-1-2 15:04:05", "2006-1-2 15:04"} {
		if t, err := time.ParseInLocation(layout, w, now.Location()); err == nil {
			return span{t, t.Add(time.Second)}, 1
		}
	}
	if t, err := time.ParseInLocation("2006-1-2", w, now.Location()); err == nil {
		return spanOf("day", t), 1
	}
	if y := yearOf(ts[0]); y > 0 {
		return spanOf("year", time.Date(y, 1, 1, 0, 0, 0, 0, now.Location())), 1
	}
	if len(ts) > 1 && len(ts[0].word) == 2 && ts[0].word[0] == 'q' && ts[0].word[1] >= '1' && ts[0].word[1] <= '4' {
		if y := yearOf(ts[1]); y > 0 {
			return spanOf("quarter", time.Date(y, time.Month(int(ts[0].word[1]-'1')*3+1), 1, 0, 0, 0, 0, now.Location())), 2
		}
	}
	return span{}, 0
}

func yearOf(t token) int {
	if y, err := strconv.Atoi(t.text); err == nil && len(t.text) == 4 && y >= 1900 && y < 2100 {
		return y
	}
	return 0
}

func dayOf(t token) int {
	w := t.word
	for _, end := range []string{"st", "nd", "rd", "th"} {
		w = strings.TrimSuffix(w, end)
	}
	if d, err := strconv.Atoi(w); err == nil && d >= 1 && d <= 31 {
		return d
	}
	return 0
}

// readNamed reads dates with the name of a month and a year, in any of the usual orders.
func readNamed(ts []token, now time.Time) (span, int) {
	day, i := 0, 0
	if len(ts) > 1 && monthOf(ts[0].word) == 0 {
		if day = dayOf(ts[0]); day == 0 {
			return span{}, 0
		}
		i++
		if ts[i].word == "of" {
			i++
		}
	}
	if i >= len(ts) {
		return span{}, 0
	}
	month := monthOf(ts[i].word)
	if month == 0 {
		return span{}, 0
	}
	i++
	if day == 0 && i < len(ts) && yearOf(ts[i]) == 0 {
		if day = dayOf(ts[i]); day > 0 {
			i++
		}
	}
	if i < len(ts) && ts[i].word == "," {
		i++
	}
	if i >= len(ts) || yearOf(ts[i]) == 0 {
		return span{}, 0 // a date without a year is ambiguous
	}
	at := time.Date(yearOf(ts[i]), month, max(day, 1), 0, 0, 0, 0, now.Location())
	switch {
	case at.Month() != month:
		return span{}, 0 // the day does not exist, as in 31 June
	case day > 0:
		return spanOf("day", at), i + 1
	}
	return spanOf("month", at), i + 1
}

// readRelative parses a time that is relative to now, such as "yesterday", "last week" or "the last 7 days". The last
// example means seven whole days, without today.
func readRelative(ts []token, now time.Time) (span, int) {
	switch ts[0].word {
	case "today":
		return spanOf("day", now), 1
	case "yesterday":
		return spanOf("day", now.AddDate(0, 0, -1)), 1
	case "tomorrow":
		return spanOf("day", now.AddDate(0, 0, 1)), 1
	}
	if len(ts) > 2 && parseCount(ts[0]) > 0 && slices.Contains(timeUnits, ts[1].stem) && ts[2].word == "ago" {
		return spanOf(ts[1].stem, add(truncate(now, ts[1].stem), ts[1].stem, -parseCount(ts[0]))), 3
	}
	step, ok := map[string]int{"last": -1, "past": -1, "previous": -1, "this": 0, "current": 0, "next": 1}[ts[0].word]
	if !ok || len(ts) < 2 {
		return span{}, 0
	}
	if ts[0].word == "past" && slices.Contains(timeUnits, ts[1].word) { // the past week: seven days
		start := truncate(now, "day")
		if ts[1].word == "hour" {
			start = now.Truncate(time.Second)
		}
		return span{add(start, ts[1].word, -1), start}, 2
	}
	if slices.Contains(timeUnits, ts[1].word) {
		return spanOf(ts[1].word, add(truncate(now, ts[1].word), ts[1].word, step)), 2
	}
	if len(ts) < 3 || parseCount(ts[1]) == 0 || step == 0 || !slices.Contains(timeUnits, ts[2].stem) {
		return span{}, 0
	}
	n, unit := parseCount(ts[1]), ts[2].stem
	start := truncate(now, "day")
	if unit == "hour" {
		start = now.Truncate(time.Second)
	}
	if step < 0 {
		return span{add(start, unit, -n), start}, 3
	}
	return span{start, add(start, unit, n)}, 3
}

// parseCount returns the token's value if it is a whole number from 1 to 10,000, as in "3 days", and otherwise 0.
func parseCount(t token) int {
	if n, err := strconv.Atoi(t.number); err == nil && n > 0 && n <= 1e4 {
		return n
	}
	return 0
}
