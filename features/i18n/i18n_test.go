package i18n

import (
	"bufio"
	"os"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

// answers calls f for each line of intl.txt: what ICU answers for a seeded sample of locales, values and currencies.
func answers(t *testing.T, f func(kind, locale, value, want string)) {
	t.Helper()
	file, err := os.Open("testdata/intl.txt")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = file.Close() }()
	for s := bufio.NewScanner(file); s.Scan(); {
		c := strings.Split(s.Text(), "\t")
		f(c[0], c[1], c[2], c[3])
	}
}

func numeric(t *testing.T, s string) row.Value {
	t.Helper()
	v, err := row.NumericFromString(s)
	if err != nil {
		t.Fatal(err)
	}
	return v
}

func call(t *testing.T, f scalar, args ...row.Value) string {
	t.Helper()
	v, err := f(&expr.Ctx{}, args)
	if err != nil {
		t.Errorf("%v", err)
		return ""
	}
	return v.Str()
}

func TestNumberFormat(t *testing.T) {
	answers(t, func(kind, locale, value, want string) {
		got, l := "", row.NewText(locale)
		switch kind {
		case "number":
			got = call(t, formatNumber, numeric(t, value), l)
		case "percent":
			got = call(t, formatPercent, numeric(t, value), l)
		case "short", "medium", "long", "full":
			return
		default:
			got = call(t, formatCurrency, numeric(t, value), row.NewText(kind), l)
		}
		if got != want {
			t.Errorf("%s of %s in %s: %q, ICU %q", kind, value, locale, got, want)
		}
	})
}

func TestDateFormat(t *testing.T) {
	answers(t, func(kind, locale, value, want string) {
		switch kind {
		case "short", "medium", "long", "full":
		default:
			return
		}
		day, err := row.ParseText(row.T(row.Date), value)
		if err != nil {
			t.Fatal(err)
		}
		if got := call(t, formatDate, day, row.NewText(locale), row.NewText(kind)); got != want {
			t.Errorf("%s of %s in %s: %q, ICU %q", kind, value, locale, got, want)
		}
	})
}

// What was written can be read.
func TestParseNumber(t *testing.T) {
	answers(t, func(kind, locale, value, written string) {
		if kind != "number" {
			return
		}
		v, err := parseNumber(nil, []row.Value{row.NewText(written), row.NewText(locale)})
		if err != nil || row.Compare(v, numeric(t, value)) != 0 {
			t.Errorf("%q in %s: %s, %v; want %s", written, locale, v.AppendNumeric(nil), err, value)
		}
	})
	for _, c := range [][2]string{{"1.5", "de"}, {"1,5", "en"}, {"12.34.567", "de"}, {"1,,000", "en"}, {"", "en"}, {"-", "en"}, {"1.", "en"}, {"1 2", "en"},
		{"0x10", "en"}, {"1e5", "en"}, {".", "en"}} {
		if v, err := parseNumber(nil, []row.Value{row.NewText(c[0]), row.NewText(c[1])}); !errs.Is(err, errs.Invalid) {
			t.Errorf("%q in %s: %v, %v", c[0], c[1], v, err)
		}
	}
}

func TestExactDigits(t *testing.T) {
	long := "12345678901234567890.12345678901234567890"
	if got := call(t, formatNumber, numeric(t, long), row.NewText("en")); got != "12,345,678,901,234,567,890.12345678901234567890" {
		t.Error(got)
	}
	if got := call(t, formatNumber, numeric(t, "NaN"), row.NewText("de")); got != "NaN" {
		t.Error(got)
	}
}

func TestLocaleNames(t *testing.T) {
	for name, want := range map[string]string{"de-DE": "de", "de_AT.UTF-8": "de-AT", "EN_us": "en", "zh-Hant-TW": "zh-TW", "zh-Hant": "zh-TW", "no": "nb", "iw": "he",
		"sr_RS@latin": "sr-Latn", "es-JP": "es", "ar_EG-u-nu-latn": "ar-EG-u-nu-latn", "de-u-nu-latn": "de"} {
		if l, err := localeNamed(name); err != nil || l != cldr().Rules[cldr().Locales[want]] {
			t.Errorf("%s: %v", name, err)
		}
	}
	for _, name := range []string{"", "xx", "../de", "deutsch"} {
		if _, err := localeNamed(name); !errs.Is(err, errs.Invalid) {
			t.Errorf("%q: %v", name, err)
		}
	}
}
