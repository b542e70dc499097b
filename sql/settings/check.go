package settings

import (
	"slices"
	"strconv"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

// checks are for settings whose values need more than a type. Their errors become the DETAIL of one that names the setting: 0A000 for
// a value that would change results in PostgreSQL and cannot be obeyed here, and 22023 for any other.
var checks = map[string]func(value string) (string, error){
	"client_encoding":             encoding,
	"DateStyle":                   dateStyle,
	"TimeZone":                    timeZone,
	"standard_conforming_strings": obeysOnly("on", "Strings take backslashes only as E'...'."),
	"backslash_quote":             backslashQuote,
	"array_nulls":                 obeysOnly("on", "NULL without quotes is always a null element of an array."),
	"transform_null_equals":       obeysOnly("off", "Write IS NULL instead of = NULL."),
	"quote_all_identifiers":       obeysOnly("off", "A name is quoted only where it needs quotes."),
	"timezone_abbreviations":      obeysOnly("Default", "Abbreviations of time zones always have their default meaning."),
	"exit_on_error":               obeysOnly("off", "An error never ends the session."),
	"lc_monetary":                 plainLocale(),
	"lc_numeric":                  plainLocale("en_US"),
	"lc_time":                     plainLocale("en_US"),
	"default_table_access_method": accessMethod,
	"default_with_oids":           only("off", "Tables have no OID column."),
	"default_tablespace":          only("pg_default", "The only tablespace is pg_default."),
	"temp_tablespaces":            only("pg_default", "The only tablespace is pg_default."),
}

// accessMethod also takes columnar, which pg_dump sets before each stream. The option append_only decides what a table is.
func accessMethod(v string) (string, error) {
	if v == "columnar" {
		return v, nil
	}
	return only("heap", "Table access method is always heap.")(v)
}

// backslashQuote takes on and safe_encoding, which are alike in UTF8.
func backslashQuote(v string) (string, error) {
	if v == "on" || v == "safe_encoding" {
		return v, nil
	}
	return "", notObeyed(`E'...' always takes \' for a quote.`)
}

// only returns a check that accepts one value, and the empty string.
func only(value, reason string) func(string) (string, error) {
	return func(v string) (string, error) {
		if v == "" || strings.Trim(v, `"`) == value {
			return v, nil
		}
		return "", errs.SQL(codes.InvalidParameterValue, "%s", reason)
	}
}

func notObeyed(reason string) error { return errs.SQL(codes.FeatureNotSupported, "%s", reason) }

// obeysOnly returns a check that accepts one value, in any case.
func obeysOnly(value, reason string) func(string) (string, error) {
	return func(v string) (string, error) {
		if strings.EqualFold(v, value) {
			return value, nil
		}
		return "", notObeyed(reason)
	}
}

// plainLocale returns a check that accepts the server's own locale, which is C, and the locales that give the same results.
func plainLocale(alike ...string) func(string) (string, error) {
	return func(v string) (string, error) {
		if name, _, _ := strings.Cut(v, "."); slices.Contains(alike, name) || name == "" || name == "C" || name == "POSIX" {
			return v, nil
		}
		return "", notObeyed("Numbers, amounts and the names of days and months always follow the locale C.")
	}
}

func encoding(v string) (string, error) {
	// Only the letters and digits of a name count.
	words := strings.FieldsFunc(strings.ToUpper(v), func(c rune) bool { return (c < 'A' || c > 'Z') && (c < '0' || c > '9') })
	switch strings.Join(words, "") {
	case "UTF8", "UNICODE", "SQLASCII":
		return "UTF8", nil
	}
	return "", notObeyed("Text is always UTF8: set PGCLIENTENCODING=UTF8, or the encoding of the driver.")
}

// dateStyle reads the two words of DateStyle. The output format must be ISO. The order of day, month and year applies to input.
func dateStyle(v string) (string, error) {
	order := "MDY"
	for _, word := range strings.FieldsFunc(strings.ToLower(v), func(c rune) bool { return c == ',' || c == ' ' || c == '"' }) {
		switch {
		case word == "iso", word == "default":
		case word == "mdy", word == "us", strings.HasPrefix(word, "noneuro"):
			order = "MDY"
		case word == "dmy", strings.HasPrefix(word, "euro"):
			order = "DMY"
		case word == "ymd":
			order = "YMD"
		case word == "sql", word == "german", strings.HasPrefix(word, "postgres"):
			return "", notObeyed("Dates are always written in ISO 8601 format. With 'ISO, DMY' they are read with the day first.")
		default:
			return "", errs.SQL(codes.InvalidParameterValue, "Unrecognized key word: %q.", word)
		}
	}
	return "ISO, " + order, nil
}

// timeZone takes names, and numbers of hours to the east.
func timeZone(v string) (string, error) {
	if hours, err := strconv.ParseFloat(v, 64); err == nil {
		loc, err := expr.HoursZone(hours)
		if err != nil {
			return "", err
		}
		return loc.String(), nil
	}
	loc, err := expr.Zone(v)
	if err != nil {
		return "", err
	}
	return loc.String(), nil
}

// Style gives what the session's settings change in text forms.
func (s *Session) Style() (row.DateOrder, row.Style) {
	if s.styled {
		return s.order, s.style
	}
	var order row.DateOrder
	var style row.Style
	switch s.value("datestyle") {
	case "ISO, DMY":
		order = row.DayMonthYear
	case "ISO, YMD":
		order = row.YearMonthDay
	}
	style.Interval = map[string]row.IntervalStyle{"postgres_verbose": row.IntervalVerbose, "sql_standard": row.IntervalStandard,
		"iso_8601": row.IntervalISO}[s.value("intervalstyle")]
	style.EscapedBytes = s.value("bytea_output") == "escape"
	if n, err := strconv.Atoi(s.value("extra_float_digits")); err == nil && n <= 0 {
		style.Digits = int8(max(15+n, 1)) // A float8 has 15 reliable digits.
	}
	s.order, s.style, s.styled = order, style, true
	return order, style
}
