package expr

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/row"
)

// compose joins up to most pieces with one of the separators between each two.
func compose(rng *rand.Rand, most int, pieces []string, separators ...string) string {
	s := pieces[rng.IntN(len(pieces))]
	for range rng.IntN(most) {
		s += separators[rng.IntN(len(separators))] + pieces[rng.IntN(len(pieces))]
	}
	return s
}

var (
	datePieces = bars(`1999-01-08 | 1/8/1999 | 18/1/99 | 01/02/03 | 8.1.1999 | 1999-Jan-08 | Jan-08-99 | 08-jan-1999 | 99-01-08 | January 8, 1999 | 8 Jan 99 | 99 Jan 8 | 1999 8 Jan |
		19990108 | 990108 | 1999.008 | 1999 366 | J2451187 | J2451187.5 | 2024-03-31 | 2024-10-27 | 2012-06-01 | 2011-03-27 | 2023-02-29 | 0000-01-01 | 4714-11-24 | 12345-06-07 |
		5874898-01-01 | 2024-1-5 | today | tomorrow | epoch | infinity | -infinity | y2001m02d04 | Fri Jan 8 | 1999-01`)
	clockPieces = bars(`04:05 | 04:05:06.789 | 02:30:00 | 02:00 | 4:5:6 | 040506 | 0405 | 040506.5 | 12:00 am | 04:05 PM | 13:00 pm | 24:00:00 | 24:00:01 | 23:59:60 | 23:59:59.9999995 |
		05:06.5 | 25:00 | 04:60 | allballs | 04:05:06. | 04: | h04mm05s06.5 | 04:05:06,5`)
	zonePieces = bars(`Z | UTC | -8 | +05:30 | -0800 | +530 | -08:00:30 | +16 | - 3 | PST | cest | MSK | VET | CET DST | America/New_York | europe/moscow | Japan | Etc/GMT+3 | GMT+3 |
		PST8PDT | Mars/Olympus | xyz | BC | AD | 1999 | Monday | at`)
	spanPieces = bars(`1 | -1 | +2 | 1.5 | -.5 | 1 day | -1 day | 2.5 weeks | 1.55 years | -1.5 mon | 3 h | 90 min | 1.0000005 s | 2 ms | 7 us | 1 decade | 1 century | 2 millenniums | 1d2h | 1-2 |
		-1-2 | 1-12 | 04:05 | -04:05:06.7 | +100:00 | 1:2.5 | 0:60 | 0:0:60 | ago | @ | day | 2147483647 days | -2147483648 mons | 178956971 years | 2562047788 hours |
		-9223372036854775808 us | 99999999999999999999 | 1 quarter | 1 fortnight`)
	isoPieces = words("1Y -2M 1.5M 3W 4D 0.5D T T T 5H -6M 7.25S 1e2S 0001 0001-02 0001-02-03 00010203 04:05 04:05:06.5 040506 3000000000D -")

	pathPieces = bars(`$ | @.a | $x | 1.50 | -2 | .5e1 | "a\n\u00e9" | null | (1 + $) | -$."b c" | (2).type() | $[0, 1 to last - 1] | $ | $.a | strict | LAX | .b | .* | [*] | [1] |
		.** | .**{2} | .**{0 to last} | .size() | .datetime("HH") | .abs | ? (@ > 1) | ? (exists (@.x)) | ? ((@ < 1) is unknown) | like_regex "a+" | like_regex "(" | flag "mi" |
		starts with "a" | == | && | + | * | ( | ) | 00 | 1a | last | TRUE | "\u0000" | "\ud83d" | /* x */`)

	// otherTexts are tried as values of every type.
	otherTexts = append(bars(`12 |  1.5  | +7 | -0 | 1. | .5 | . | 1e3 | 1e | 1E+400 | 1e-400 | 1e-40 | 1e-320 | 0x10 | 1_000 | 32768 | 2147483648 | 4294967296 | -2147483649 | 99999999999x |
		NaN | -nan | inf | +Infinity | -INF | infinit | true | ye | of | o | {1,2} | { 1 , NULL } | {"1",2 3} | {{1},{2,3}} | {{1},2} | {{}} | {1,} | {,} | {a\,b} | {"a"b} | {1}x | [1:2]={1,2} |
		[1:3]={1,2} | [2]={1,2} | [1:1][1:2]={1,2} | [0:1]={1,2} | [1:x]={1} | {{{{{{{1}}}}}}} | {a0eebc99-9c0b4ef8-bb6d6bb9-bd380a11} | A0EEBC999C0B4EF8BB6D6BB9BD380A11 | a0eebc99-9c0b | \x4 | \x 41 |
		\xzz | \101\\ | \400 | \000 | {"b":1, "a":2, "b":3} | [1,] | 01 | "\u0000" | "\ud83d" | "\x" | nul | (1,2) | '(1,2)' | (1,65536) | 10.1 | 10.0.0.1/33 | 10.1.2.3/8 | ::1 | 1 2`), "", " ", "é", "\t1\n")
)

// input compares the input functions, those of times under each DateStyle and IntervalStyle.
func (o *oracle) input(t *testing.T) {
	var trials []trial
	try := func(text, name string) {
		typ, ok := row.TypeByName(name)
		if !ok {
			t.Fatal("no type ", name)
		}
		trials = append(trials, o.cast(argument{&Const{Value: row.NewText(text), Typ: row.T(row.Unknown)}, quoteLiteral(text)}, typ, name))
	}
	for _, name := range words(`bool int2 int4 int8 oid float4 float8 numeric bytea uuid json jsonb tid inet cidr "char" int4[] text[] oidvector date interval`) {
		for _, text := range otherTexts {
			try(text, name)
		}
	}
	rng := seeded("input")
	for range sampled(1500) {
		try(compose(rng, 5, pathPieces, " ", ""), "jsonpath")
		try("$ ? ("+compose(rng, 3, pathPieces[:12], " + ", " * ", " - ")+" <> "+compose(rng, 2, pathPieces[:12], " && 1 < ", " || !(@ == 1) && 2 >= ")+")", "jsonpath")
	}
	o.compare(t, trials)
	trials = nil
	one := func(list ...string) string { return list[rng.IntN(len(list))] }
	for i, settings := range [][2]string{{"ymd", "iso_8601"}, {"dmy", "sql_standard"}, {"mdy", "postgres_verbose"}, {"mdy", "postgres"}} {
		o.exec(t, "set datestyle = "+settings[0]+"; set intervalstyle = "+settings[1])
		o.ctx.Dates = []row.DateOrder{row.YearMonthDay, row.DayMonthYear, row.MonthDayYear, row.MonthDayYear}[i]
		o.ctx.Style.Interval = []row.IntervalStyle{row.IntervalISO, row.IntervalStandard, row.IntervalVerbose, row.IntervalPostgres}[i]
		for range sampled(1000) {
			date, clock, zone := one(datePieces...), one(" ", " ", "T", " T ")+one(clockPieces...), one(" ", " ", "")+compose(rng, 2, zonePieces, " ")
			try(one(date, date+clock, date+clock+zone, date+clock+zone, date+zone, clock+" "+date), one("date", "timestamp", "timestamptz", "timestamptz"))
			try(one(clock, clock+zone, date+clock+zone), one("time", "timetz"))
			try(compose(rng, 4, spanPieces, " "), one("interval", "interval", "interval", "interval", "interval year", "interval day to hour", "interval minute to second", "interval(2)"))
			try("P"+compose(rng, 4, isoPieces, ""), "interval")
		}
		o.compare(t, trials)
		trials = nil
	}
}

// templates compares random templates, and reads back what they write, unchanged or damaged.
func (o *oracle) templates(t *testing.T) {
	rng := seeded("templates")
	text := func(s string) argument { return o.arguments(t, row.T(row.Text), []string{s})[1] }
	var trials []trial
	call := func(name string, args ...argument) string {
		f := Lookup(name, args[0].Typ.OID, row.Text)
		trials = append(trials, o.scalar(&Call{Func: f, Typ: row.T(f.Ret)}, args))
		return trials[len(trials)-1].ours
	}
	damaged := func(s string) argument {
		at := rng.IntN(len(s) + 1)
		return text([]string{s, s, s, s[:at], s[:at] + " " + s[at:], s[:at] + "1" + s[at:], s[:at] + "-" + s[at:], strings.ReplaceAll(s, " ", "")}[rng.IntN(8)])
	}
	dates := words(`YYYY YYYY YYYY MM MM DD DD YY YYY Y,YYY CC Mon MONTH RM Dy Day DDD D W WW Q J IYYY IW ID IDDD HH24 HH12 AM MI SS SSSS MS US FF1 FF3 BC TZH TZM FMMM FMDD DDth FX "T"`)
	times := o.arguments(t, row.T(row.TimestampTZ), bars("2024-03-01 10:00:00.1239 | 1999-12-31 23:59:59.999999 | 0044-03-15 12:00 BC | 2021-01-03 00:07:08 | 2024-10-27 02:30"))[1:]
	numbers := o.arguments(t, row.T(row.Numeric), words("0 1 -1 0.5 -0.05 12 -123.456 1000 1234567.1 0.001 10.10 NaN"))[1:]
	for range sampled(2500) {
		template := text(compose(rng, 5, dates, "", " ", " ", "-", ":", "  "))
		if s, ok := strings.CutPrefix(call("to_char", times[rng.IntN(len(times))], template), "="); ok {
			call([]string{"to_date", "to_timestamp", "to_timestamp"}[rng.IntN(3)], damaged(s), template)
		}
		template = text(compose(rng, 6, words("9 9 9 99 99 999 0 0 00 . . D , G S MI PL SG PR FM FM L V th x"), ""))
		if s, ok := strings.CutPrefix(call("to_char", numbers[rng.IntN(len(numbers))], template), "="); ok {
			call("to_number", damaged(s), template)
		}
	}
	o.compare(t, trials)
}
