package formatting

import (
	"strings"
	"unicode/utf8"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// templatePart is one pattern of to_char and its relatives (PostgreSQL 9.8) with its modifiers, or one literal character.
type templatePart struct {
	word    string // in upper case; "" for a literal
	text    string // as written
	quoted  bool
	fill    bool   // FM
	local   bool   // TM
	ordinal string // TH or th
}

// templateWords maps the spellings of patterns to their upper case. Each of upper may also be written in lower case.
func templateWords(upper, others string) map[string]string {
	words := map[string]string{}
	for w := range strings.FieldsSeq(upper + " " + strings.ToLower(upper) + " " + others) {
		words[w] = strings.ToUpper(w)
	}
	return words
}

var (
	dateWords = templateWords(`A.D. A.M. AD AM B.C. BC CC DAY DDD DD DY D FF1 FF2 FF3 FF4 FF5 FF6 FX HH24 HH12 HH IDDD ID IW IYYY IYY IY I J
		MI MM MONTH MON MS OF P.M. PM Q RM SSSSS SSSS SS TZH TZM TZ US WW W Y,YYY YYYY YYY YY Y`, "Day Dy Month Mon")
	numberWords = templateWords(", . 0 9 B C D EEEE FM G L MI PL PR RN SG SP S TH V", "")
)

// maxTemplate bounds a template, whose parts take 64 times its size.
const maxTemplate = 1 << 16

// splitTemplate divides a template into patterns and literal characters, taking the longest pattern of words at each place. modifiers allows
// the prefixes FM and TM and the suffixes TH and SP, which only the patterns of dates have.
func splitTemplate(s string, words map[string]string, modifiers bool) ([]templatePart, error) {
	if len(s) > maxTemplate {
		return nil, errs.SQL(codes.ProgramLimitExceeded, "a format template may have %d bytes", maxTemplate)
	}
	parts := make([]templatePart, 0, min(len(s), 16))
	literal := func(quoted bool) {
		_, n := utf8.DecodeRuneInString(s)
		parts, s = append(parts, templatePart{text: s[:n], quoted: quoted}), s[n:]
	}
	cut := func(upper, lower string) (found string) {
		if modifiers && (strings.HasPrefix(s, upper) || strings.HasPrefix(s, lower)) {
			found, s = s[:2], s[2:]
		}
		return found
	}
	for s != "" {
		p := templatePart{fill: cut("FM", "fm") != ""}
		p.local = !p.fill && cut("TM", "tm") != ""
		for n := min(len(s), 5); n > 0 && p.word == ""; n-- {
			p.word, p.text = words[s[:n]], s[:n]
		}
		switch {
		case p.word != "":
			s = s[len(p.text):]
			if p.ordinal = cut("TH", "th"); p.ordinal == "" {
				cut("SP", "SP") // SP is accepted and has no effect.
			}
			parts = append(parts, p)
		case strings.HasPrefix(s, `"`):
			s = s[1:]
			for s != "" && s[0] != '"' {
				if s[0] == '\\' && len(s) > 1 {
					s = s[1:]
				}
				literal(true)
			}
			s = strings.TrimPrefix(s, `"`)
		case s != "":
			if strings.HasPrefix(s, `\"`) {
				s = s[1:]
			}
			literal(false)
		}
	}
	return parts, nil
}

// cased writes a name in the case of its pattern.
func cased(pattern, name string) string {
	switch {
	case pattern[0] >= 'a':
		return strings.ToLower(name)
	case pattern[len(pattern)-1] < 'a':
		return strings.ToUpper(name)
	}
	return name
}

// ordinal is the suffix of a number's digits, in the case of the pattern.
func ordinal(digits, pattern string) string {
	n, suffix := len(digits), "th"
	if last := digits[n-1]; last >= '1' && last <= '3' && (n == 1 || digits[n-2] != '1') {
		suffix = [...]string{"st", "nd", "rd"}[last-'1']
	}
	return cased(pattern, suffix)
}

// TypeOf returns the type that has the fields of a template, or 0 if no type has.
func TypeOf(template string) (row.OID, error) {
	const dated, timed, zoned = 1, 2, 4
	parts, err := splitTemplate(template, dateWords, true)
	fields := 0
	for _, p := range parts {
		switch strings.TrimRight(p.word, "0123456789") {
		case "":
			if !p.quoted && !strings.Contains("-./,':; ", p.text) {
				return 0, badFormat("invalid datetime format separator: \"%s\"", p.text)
			}
		case "FX":
		case "TZ", "TZH", "TZM", "OF":
			fields |= zoned
		case "HH", "MI", "SS", "SSSS", "SSSSS", "MS", "US", "FF", "AM", "PM", "A.M.", "P.M.":
			fields |= timed
		default:
			fields |= dated
		}
	}
	return [...]row.OID{dated: row.Date, timed: row.Time, timed | zoned: row.TimeTZ, dated | timed: row.Timestamp, dated | timed | zoned: row.TimestampTZ}[fields], err
}
