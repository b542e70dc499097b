package row

import (
	"math"
	"strconv"
	"strings"
)

// maxTimeTokens bounds the tokens in the text of a date, a time or an interval, as in PostgreSQL.
const maxTimeTokens = 25

// timeToken is a piece of such a text, in lower case. Its shape says what it can be.
type timeToken struct {
	shape tokenShape
	text  string
}

type tokenShape uint8

const (
	numberToken tokenShape = iota // 19990108, 1.5
	dateToken                     // 1999-01-08, 08-jan-99, 040506-08, europe/berlin
	clockToken                    // 04:05:06.7
	signedToken                   // -08:00, +1.5
	wordToken                     // january, -infinity
)

// timeFault is a way in which such a text can be wrong.
type timeFault uint8

const (
	timeOK timeFault = iota
	timeSyntax
	timeOverflow
	timeDisplacement
	timeUnknownZone
)

// skipWhile returns the first index from i on whose byte is neither of the class nor in also.
func skipWhile(s string, i int, class func(byte) bool, also string) int {
	for i < len(s) && (class(s[i]) || strings.IndexByte(also, s[i]) >= 0) {
		i++
	}
	return i
}

func isAlnum(c byte) bool { return isDigit(c) || isLetter(c) }

// timeTokens splits a text by the rules of appendix B.1 of PostgreSQL's manual, and appends to tokens. It reports false for an invalid
// text, or if the tokens, with a terminator each, take more than room bytes.
func timeTokens(tokens []timeToken, s string, room int) ([]timeToken, bool) {
	for i := 0; i < len(s); {
		c, start, sign := s[i], i, ""
		shape := numberToken
		switch {
		case isDigit(c):
			shape, i = digitsToken(s, i)
		case c == '.':
			i = skipWhile(s, i+1, isDigit, "")
		case isLetter(c):
			shape, i = lettersToken(s, i)
		case c == '+' || c == '-':
			sign, start = s[i:i+1], skipWhile(s, i+1, isSpace, "")
			shape, i = wordToken, skipWhile(s, start, isLetter, "")
			if start < len(s) && isDigit(s[start]) {
				shape, i = signedToken, skipWhile(s, start, isDigit, ":.-")
			}
			if i == start {
				return nil, false
			}
		case isSpace(c) || c > ' ' && c < 0x7f:
			i++
			continue
		default:
			return nil, false
		}
		if room -= len(sign) + i - start + 1; room < 0 || len(tokens) == maxTimeTokens {
			return nil, false
		}
		tokens = append(tokens, timeToken{shape, sign + strings.ToLower(s[start:i])})
	}
	return tokens, true
}

func digitsToken(s string, i int) (tokenShape, int) {
	switch i = skipWhile(s, i, isDigit, ""); {
	case i < len(s) && s[i] == ':':
		return clockToken, skipWhile(s, i, isDigit, ":.")
	case i == len(s) || strings.IndexByte("-/.", s[i]) < 0:
		return numberToken, i
	}
	delimiter := s[i : i+1]
	switch end := skipWhile(s, i+1, isDigit, ""); {
	case end == i+1:
		return dateToken, skipWhile(s, end, isAlnum, delimiter)
	case strings.HasPrefix(s[end:], delimiter):
		return dateToken, skipWhile(s, end, isDigit, delimiter)
	case delimiter == ".":
		return numberToken, end
	default:
		return dateToken, end
	}
}

func lettersToken(s string, start int) (tokenShape, int) {
	i := skipWhile(s, start, isLetter, "")
	if i >= len(s) {
		return wordToken, i
	}
	isDelimiter := strings.IndexByte("-/.", s[i]) >= 0
	// A plus or a digit continues the name of a zone, as in utc+3, but begins a new token after a keyword, as in j2451187.
	mayContinueZone := s[i] == '+' || isDigit(s[i])
	if isDelimiter || mayContinueZone && !isTimeKeyword(strings.ToLower(s[start:i])) {
		return dateToken, skipWhile(s, i, isAlnum, "+-/_.:")
	}
	return wordToken, i
}

// leadingInt reads an integer of so many bits, with or without a sign. Without digits it is 0, and rest is s.
func leadingInt(s string, bits int) (n int64, rest string, fault timeFault) {
	start := 0
	if s != "" && (s[0] == '+' || s[0] == '-') {
		start++
	}
	end := skipWhile(s, start, isDigit, "")
	if end == start {
		return 0, s, timeOK
	}
	n, err := strconv.ParseInt(s[:end], 10, bits)
	if err != nil {
		return 0, s[end:], timeOverflow
	}
	return n, s[end:], timeOK
}

// fraction reads nothing, or a point and the digits behind it.
func fraction(s string) (float64, timeFault) {
	if s == "" {
		return 0, timeOK
	}
	if s[0] != '.' || skipWhile(s, 1, isDigit, "") < len(s) {
		return 0, timeSyntax
	}
	f, _ := strconv.ParseFloat("0"+s, 64)
	return f, timeOK
}

func fractionMicros(s string) (int64, timeFault) {
	f, fault := fraction(s)
	return int64(math.RoundToEven(f * 1e6)), fault
}

// clockFields are the parts of a time of day, or of an interval that is written as one.
type clockFields struct{ hour, minute, second, micros int64 }

func (c clockFields) total() int64 {
	return (c.hour*3600+c.minute*60+c.second)*microsPerSecond + c.micros
}

func (c clockFields) exceedsDay() bool {
	return c.hour > 24 || c.minute > 59 || c.second > 60 || c.total() > microsPerDay
}

// readClock reads h:m, h:m:s[.f] or m:s.f. With minutesFirst, two numbers are minutes and seconds.
func readClock(s string, minutesFirst bool) (c clockFields, fault timeFault) {
	if c.hour, s, fault = leadingInt(s, 64); fault != timeOK {
		return c, fault
	}
	if !strings.HasPrefix(s, ":") {
		return c, timeSyntax
	}
	if c.minute, s, fault = leadingInt(s[1:], 32); fault != timeOK {
		return c, fault
	}
	if strings.HasPrefix(s, ":") {
		if c.second, s, fault = leadingInt(s[1:], 32); fault != timeOK {
			return c, fault
		}
	} else if s != "" || minutesFirst {
		c = clockFields{minute: c.hour, second: c.minute}
	}
	if c.micros, fault = fractionMicros(s); fault != timeOK {
		return c, fault
	}
	if c.minute < 0 || c.minute > 59 || c.second < 0 || c.second > 60 {
		return c, timeOverflow
	}
	return c, timeOK
}

// readOffset reads ±h, ±hhmm or ±h:m[:s] as seconds east.
func readOffset(s string) (east int, fault timeFault) {
	if s == "" || s[0] != '+' && s[0] != '-' {
		return 0, timeSyntax
	}
	var n [3]int64
	rest, parts := s, 0
	for ; parts == 0 || parts < 3 && strings.HasPrefix(rest, ":"); parts++ {
		if n[parts], rest, fault = leadingInt(rest[1:], 32); fault != timeOK || n[parts] < 0 {
			return 0, timeDisplacement
		}
	}
	if parts == 1 && rest == "" && len(s) > 3 {
		n[0], n[1] = n[0]/100, n[0]%100
	}
	east = int(n[0]*3600 + n[1]*60 + n[2])
	switch {
	case n[0] > 15 || n[1] > 59 || n[2] > 59:
		return 0, timeDisplacement
	case rest != "":
		return 0, timeSyntax
	case s[0] == '-':
		east = -east
	}
	return east, timeOK
}

// ParseOffset reads a numeric zone as the text of a timestamp has it. numeric is false for another text, and valid for an offset in range.
func ParseOffset(s string) (z Zone, numeric, valid bool) {
	east, fault := readOffset(s)
	return FixedZone(east), fault != timeSyntax, fault == timeOK
}
