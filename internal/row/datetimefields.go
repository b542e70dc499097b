package row

import (
	"math"
	"strings"
)

// This file follows the tokenizer in reading the text of a date or time. As in PostgreSQL, the meaning of a token depends on the fields
// that earlier tokens have stated. Most methods read one token into the timeReader, and return the set of fields that it states.

// timeFields is a set of the things that the text of a date or time can state. It may state each once.
type timeFields uint16

const (
	hasYear timeFields = 1 << iota
	hasMonth
	hasDay
	hasYearDay
	hasHour
	hasMinute
	hasSecond
	hasFraction
	hasZone
	hasSummer     // the word dst
	hasSummerZone // that word, or an abbreviation that includes it
	hasMeridiem
	hasEra
	hasWeekday
	hasSpecial

	hasDate = hasYear | hasMonth | hasDay
	hasTime = hasHour | hasMinute | hasSecond | hasFraction
)

// timeReader gives each token its meaning, by its shape and by the fields that are known already.
type timeReader struct {
	f         Format
	tokens    []timeToken
	clockOnly bool // for time and timetz

	has              timeFields
	year, month, day int // With hasYearDay, day is the day of the year.
	clock            clockFields
	zone             Zone
	// label is a word that says what the next number is, such as j for a Julian day.
	label string
	// special is epoch or an infinity.
	special, unknownZone                           string
	shortYear, namedMonth, beforeChrist, afternoon bool
	// computed is set when the year is not as written, and readsClock when it depends on today.
	computed, readsClock bool
}

// timeLabels maps each word that labels the following number to its short form. "?" is for keywords after which a number is an error.
var timeLabels = map[string]string{"y": "y", "m": "m", "d": "d", "h": "h", "mm": "mm", "s": "s", "j": "j", "jd": "j", "julian": "j", "t": "t",
	"dow": "?", "doy": "?", "isodow": "?", "isoyear": "?"}

func isTimeKeyword(w string) bool {
	switch w {
	case "ad", "bc", "am", "pm", "at", "on", "dst", "allballs", "epoch", "infinity", "now", "today", "tomorrow", "yesterday":
		return true
	}
	return timeLabels[w] != "" || monthNames[w] != 0 || weekdays[w]
}

func (p *timeReader) read() timeFault {
	for i, t := range p.tokens {
		var got timeFields
		var fault timeFault
		switch {
		case t.shape == wordToken:
			got, fault = p.word(i)
		case t.shape == signedToken:
			got, fault = p.numericZone(t.text)
		case t.shape == clockToken:
			got, fault = p.timeOfDay(t.text)
		case t.shape == dateToken:
			got, fault = p.delimited(i)
		case p.label != "":
			got, fault = p.labelled(t.text)
		default:
			got, fault = p.bareNumber(i)
		}
		if fault != timeOK {
			return fault
		}
		if got&p.has != 0 {
			return timeSyntax
		}
		p.has |= got
	}
	return p.check()
}

func (p *timeReader) numericZone(s string) (timeFields, timeFault) {
	east, fault := readOffset(s)
	p.zone = FixedZone(east)
	return hasZone, fault
}

func (p *timeReader) timeOfDay(s string) (got timeFields, fault timeFault) {
	if !p.clockOnly {
		if p.label != "" && p.label != "t" {
			return 0, timeSyntax
		}
		p.label = ""
	}
	if p.clock, fault = readClock(s, false); fault != timeOK {
		return hasTime, fault
	}
	if p.clock.hour > math.MaxInt32 || !p.clockOnly && p.clock.exceedsDay() {
		return hasTime, timeOverflow
	}
	return hasTime, timeOK
}

// delimited reads a date, or else a time with an offset, or the name of a zone.
func (p *timeReader) delimited(i int) (timeFields, timeFault) {
	s, known, label := p.tokens[i].text, p.has, ""
	if p.clockOnly {
		if i == 0 && p.beginsWithDate() {
			return p.date(s)
		}
		known |= hasDate
	} else if label, p.label = p.label, ""; label == "" && p.has&(hasMonth|hasDay) != hasMonth|hasDay {
		return p.date(s)
	}
	switch dash := strings.IndexByte(s, '-'); {
	case label == "j":
		n, rest, fault := leadingInt(s, 32)
		if fault != timeOK {
			return 0, fault
		}
		p.setDay(n + minDate)
		_, fault = p.numericZone(rest)
		return hasDate | hasTime | hasZone, fault
	case label == "" && !isDigit(s[0]):
		loc, ok := LoadZone(s)
		p.zone = ZoneOf(loc)
		if !ok {
			p.unknownZone = s
			return 0, timeUnknownZone
		}
		return hasZone, timeOK
	case label != "" && label != "t" || p.has&hasTime == hasTime || dash < 0:
		return 0, timeSyntax
	default:
		if _, fault := p.numericZone(s[dash:]); fault != timeOK {
			return 0, fault
		}
		got, fault := p.runTogether(s[:dash], known)
		return got | hasZone, fault
	}
}

// beginsWithDate reports whether the first token of a time is a date, given that it has delimiters. That is so if a time follows it, or
// if the last token has delimiters too, as the name of a zone has.
func (p *timeReader) beginsWithDate() bool {
	if len(p.tokens) <= 1 {
		return false
	}
	second, last := p.tokens[1], p.tokens[len(p.tokens)-1]
	return second.shape == clockToken || last.shape == dateToken
}

func (p *timeReader) setDay(days int64) {
	p.year, p.month, p.day = CivilFromDate(days)
	p.computed = true
}

// date reads a whole date. A month's name counts before the numbers, wherever it stands.
func (p *timeReader) date(s string) (got timeFields, fault timeFault) {
	var numbers []string
	for i := 0; i < len(s); i++ {
		start := skipWhile(s, i, func(c byte) bool { return !isAlnum(c) }, "")
		if start == len(s) {
			return 0, timeSyntax
		}
		if isDigit(s[start]) {
			i = skipWhile(s, start, isDigit, "")
			numbers = append(numbers, s[start:i])
			continue
		}
		i = skipWhile(s, start, isLetter, "")
		if p.month = monthNames[s[start:i]]; p.month == 0 || (p.has|got)&hasMonth != 0 {
			return 0, timeSyntax
		}
		got = hasMonth
	}
	named := got != 0
	for _, n := range numbers {
		more, fault := p.number(n, p.has|got, named)
		if fault != timeOK {
			return 0, fault
		}
		if more&(p.has|got) != 0 {
			return 0, timeSyntax
		}
		got |= more
	}
	if (p.has|got)&^(hasYearDay|hasZone) != hasDate {
		return 0, timeSyntax
	}
	return got, timeOK
}

func (p *timeReader) bareNumber(i int) (timeFields, timeFault) {
	s := p.tokens[i].text
	point := strings.IndexByte(s, '.')
	lacksDate, lacksTime := p.has&hasDate == 0, p.has&hasTime == 0
	hasSeveralFields := point > 2 || len(s) >= 6 && (lacksDate || lacksTime) // such as 040506.7 or 990108
	switch {
	case !p.clockOnly && point >= 0 && lacksDate:
		return p.date(s)
	case !p.clockOnly && hasSeveralFields:
		return p.runTogether(s, p.has)
	case !p.clockOnly:
		return p.number(s, p.has, p.namedMonth)
	case point >= 0 && i == 0 && p.tokens[len(p.tokens)-1].shape == dateToken:
		return p.date(s)
	}
	return p.runTogether(s, p.has|hasDate)
}

// number reads one field of a date. Which field it is follows from the known fields, the number's length and the session's DateStyle.
func (p *timeReader) number(s string, known timeFields, namedMonth bool) (got timeFields, fault timeFault) {
	whole, rest, fault := leadingInt(s, 32)
	switch {
	case fault != timeOK:
		return 0, fault
	case rest == s:
		return 0, timeSyntax
	case rest != "" && len(s)-len(rest) > 2:
		return p.runTogether(s, known|hasDate)
	case rest != "":
		if p.clock.micros, fault = fractionMicros(rest); fault != timeOK {
			return 0, fault
		}
	}
	n, long := int(whole), len(s) > 2
	date := known & hasDate
	isFirstNumber := date == 0 || date == hasMonth && namedMonth
	switch {
	case date == hasDate:
		return p.runTogether(s, known)
	case date == hasYear|hasDay:
		return 0, timeSyntax
	case date == hasYear && len(s) == 3 && n >= 1 && n <= 366:
		p.day = n
		return hasYearDay | hasMonth | hasDay, timeOK
	case date == hasYear|hasMonth && namedMonth && long && p.shortYear: // what was taken for the year is the day
		p.day, p.year, p.shortYear = p.year, n, false
		return hasDay, timeOK
	case date == hasMonth|hasDay, isFirstNumber && (long || p.f.Dates == YearMonthDay):
		p.year, p.shortYear = n, !long
		return hasYear, timeOK
	case date&hasMonth != 0, date == 0 && p.f.Dates == DayMonthYear:
		p.day = n
		return hasDay, timeOK
	}
	p.month = n
	return hasMonth, timeOK
}

// runTogether reads a date or a time without delimiters.
func (p *timeReader) runTogether(s string, known timeFields) (timeFields, timeFault) {
	part := func(s string) int64 {
		n, _, fault := leadingInt(s, 32)
		if fault != timeOK {
			return math.MaxInt32
		}
		return n
	}
	if point := strings.IndexByte(s, '.'); point >= 0 {
		var fault timeFault
		if p.clock.micros, fault = fractionMicros(s[point:]); fault != timeOK {
			return 0, fault
		}
		s = s[:point]
	} else if n := len(s); known&hasDate != hasDate && n >= 6 {
		p.year, p.month, p.day, p.shortYear = int(part(s[:n-4])), int(part(s[n-4:n-2])), int(part(s[n-2:])), p.shortYear || n == 6
		return hasDate, timeOK
	}
	if known&hasTime == hasTime || len(s) != 4 && len(s) != 6 {
		return 0, timeSyntax
	}
	p.clock.hour, p.clock.minute, p.clock.second = part(s[:2]), part(s[2:4]), part(s[4:])
	return hasTime, timeOK
}

// labelled reads the number behind a label.
func (p *timeReader) labelled(s string) (got timeFields, fault timeFault) {
	n, rest, fault := leadingInt(s, 32)
	label := p.label
	if fault != timeOK {
		return 0, fault
	}
	p.label, p.special = "", ""
	if rest != "" && label != "j" && label != "t" && label != "s" {
		return 0, timeSyntax
	}
	switch {
	case label == "y":
		p.year, got = int(n), hasYear
	case label == "mm", label == "m" && p.has&(hasMonth|hasHour) == hasMonth|hasHour:
		p.clock.minute, got = n, hasMinute
	case label == "m":
		p.month, got = int(n), hasMonth
	case label == "d":
		p.day, got = int(n), hasDay
	case label == "h":
		p.clock.hour, got = min(n, 1<<24), hasHour
	case label == "s":
		p.clock.second, got = n, hasSecond
		if rest != "" {
			p.clock.micros, fault = fractionMicros(rest)
			got |= hasFraction
		}
	case label == "j":
		p.setDay(n + minDate)
		got = hasDate
		if rest != "" {
			part, _ := fraction(rest)
			micros := int64(part * float64(microsPerDay))
			seconds := micros / microsPerSecond
			p.clock, got = clockFields{seconds / 3600, seconds / 60 % 60, seconds % 60, micros % microsPerSecond}, hasDate|hasTime
		}
	case label == "t":
		return p.runTogether(s, p.has|hasDate)
	default:
		fault = timeSyntax
	}
	return got, fault
}

func (p *timeReader) word(i int) (timeFields, timeFault) {
	w := p.tokens[i].text
	if a, ok := zoneAbbreviations[w]; ok {
		p.zone = a.zone()
		if a.Summer && a.history == "" {
			return hasZone | hasSummerZone, timeOK
		}
		return hasZone, timeOK
	}
	switch w {
	case "at", "on":
		return 0, timeOK
	case "am", "pm":
		p.afternoon = w == "pm"
		return hasMeridiem, timeOK
	case "ad", "bc":
		p.beforeChrist = w == "bc"
		return hasEra, timeOK
	case "dst":
		p.zone.east += 3600
		return hasSummer | hasSummerZone, timeOK
	case "allballs":
		p.clock, p.zone, p.special = clockFields{}, Zone{}, ""
		return hasTime | hasZone, timeOK
	case "now":
		return p.now(), timeOK
	case "t":
		// ISO 8601's T comes after a whole date, and before a time in any of its shapes.
		lacksDate := !p.clockOnly && p.has&hasDate != hasDate
		mayTimeFollow := i+1 < len(p.tokens) && p.tokens[i+1].shape <= clockToken
		if lacksDate || !mayTimeFollow {
			return 0, timeSyntax
		}
	}
	if label := timeLabels[w]; label != "" {
		p.label = label
		return 0, timeOK
	}
	if !p.clockOnly {
		if got := p.dayWord(w); got != 0 {
			return got, timeOK
		}
	}
	loc, ok := LoadZone(w)
	p.zone = ZoneOf(loc)
	if !ok {
		return 0, timeSyntax
	}
	return hasZone, timeOK
}

func (p *timeReader) now() timeFields {
	day, micros := floorDiv(UTCToLocal(p.f.Now, p.f.Location), microsPerDay)
	seconds := micros / microsPerSecond
	p.clock, p.readsClock, p.special = clockFields{seconds / 3600, seconds / 60 % 60, seconds % 60, micros % microsPerSecond}, true, ""
	if p.clockOnly {
		return hasTime
	}
	p.year, p.month, p.day = CivilFromDate(day)
	p.zone = FixedZone(ZoneOffset(p.f.Now, p.f.Location))
	return hasDate | hasTime | hasZone
}

// dayWord reads a word that concerns the date, and returns 0 for another.
func (p *timeReader) dayWord(w string) timeFields {
	switch w {
	case "epoch", "infinity", "+infinity", "-infinity":
		p.special = w
		return hasSpecial
	case "yesterday", "today", "tomorrow":
		day, _ := floorDiv(UTCToLocal(p.f.Now, p.f.Location), microsPerDay)
		p.year, p.month, p.day = CivilFromDate(day + map[string]int64{"yesterday": -1, "tomorrow": 1}[w])
		p.readsClock, p.special = true, ""
		return hasDate
	}
	if weekdays[w] {
		return hasWeekday
	}
	month, got := monthNames[w], hasMonth
	if month == 0 {
		return 0
	}
	if p.has&(hasMonth|hasDay) == hasMonth && !p.namedMonth && p.month >= 1 && p.month <= 31 { // what was taken for the month is the day
		p.day, got = p.month, hasDay
	}
	p.month, p.namedMonth = month, true
	return got
}
