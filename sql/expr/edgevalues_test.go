package expr

import (
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
)

var (
	words = strings.Fields
	// bars splits at a bar with a blank on each side.
	bars = func(s string) []string { return strings.Split(strings.ReplaceAll(s, " |\n\t\t", " | "), " | ") }

	documents = bars(`{"a":1,"b":[1,2,{"c":null}]} | [1,"a",null,true] | "a" | null | {"a": {"b":"x"}, "n":1.50} | {} | [] | 5 | {"a":1} | true |
		[[1,2],[],{"a":null}] |  { "a" : null , "a" : [ 1 ] }  | {"é":"\u00e9\n\ud83d\ude00","":0} | 1e3 | -0.0 | ["a","a","1"] | {"1":2,"b":"a"} | 1.5`)
	timestamps = bars(`2020-02-29 12:34:56.789 | 1999-12-31 23:59:59.999999 | infinity | -infinity | 0001-01-01 00:00:00 BC | 0044-03-15 12:00:00.5 BC |
		4714-11-24 12:00:00 BC | 200000-06-15 01:02:03 | 2024-03-31 02:30:00 | 2024-10-27 02:30:00 | 2024-03-30 02:30:00 | 2024-01-31 02:30:00 | 2021-01-03 00:00:00 |
		1890-01-01 00:00:00 | 2012-06-01 12:00:00 | 2000-12-31 00:00:00 | 2011-03-27 02:00:00 | 2014-10-26 01:30:00`)
)

// edges are the values that functions are tried with, by type; NULL is added.
var edges = map[row.OID][]string{
	row.Bool:   words("t f"),
	row.Int2:   words("0 1 -1 32767 -32768 7"),
	row.Int4:   words("0 1 -1 2 3 -3 12 31 64 233 2020 2147483647 -2147483648"),
	row.Int8:   words("0 1 -1 42 -10240 1000000007 4294967296 9007199254740993 9223372036854775807 -9223372036854775808"),
	row.Float4: words("0 -0 1.5 -2.5 0.1 16777216 1e30 3.4e38 1e-45 NaN Infinity -Infinity"),
	row.Float8: words("0 -0 1 -1 0.5 1.5 -2.25 0.1 30 90 -180 270 59.9999999 709.9 1000 123456789.987 2147483647.5 0.7 -0.003 45 1e15 9223372036854775807 1e300 -1.7e308 5e-324 NaN Infinity -Infinity"),
	row.Numeric: words(`0 0.00 1 -1 2 -1.50 0.5 2.5 10 3.14159 0.0000001 0.9999 -0.004 99.995 12345.678 32767.5 2147483647.5 99999999999999999999 -9223372036854775808.5
		123456789012345678901234567890.5 1e320 -1e-330 NaN Infinity -Infinity`),
	row.Text: append(bars(`abc | ABC | Hello, World | äöü€😀 | a.b.c | 1 | -1 | %b_ |   x  | a b c | x'y"z | a | b | , | \ | a\ | İıßẞǅﬁΣς | e`+"\u0301x \u0661y"+` | select`),
		"", " ", "a\nb\tc"),
	row.VarChar:     {"abc", "x ", ""},
	row.BPChar:      {"abc", "abc  ", "", " é ", "ab\t"},
	row.Name:        {"abc", "public", "", "É"},
	row.Char:        {"a", "", "Z", `\351`},
	row.Bytea:       {`\x`, `\x00ff`, `\x616263`, `\x5c`, `\x25`, `\xc3a9`, strings.Repeat("x", 57), strings.Repeat("y", 120)},
	row.Date:        bars("2020-02-29 | 1999-12-31 | infinity | -infinity | 0044-03-15 BC | 0001-12-31 BC | 2024-03-31 | 2021-01-03 | 4714-11-24 BC | 5874897-12-31"),
	row.Time:        words("00:00:00 12:34:56.789 23:59:59.999999 24:00:00"),
	row.TimeTZ:      words("12:34:56.5+02 10:34:56.5+00 00:00:00-05:30 24:00:00+15:59"),
	row.Timestamp:   timestamps,
	row.TimestampTZ: append(bars("2024-10-27 00:30:00+00 | 2024-03-31 01:00:00+00"), timestamps...),
	row.Interval: bars(`1 day | -1 month 2 days 03:04:05.678 | 0 | 13 months | 1 year 2 mons 40 days 30:00:00 | 15 minutes | -1 day -02:00:00.5 | 1 mon -1 sec | -25 years -7 mons |
		2 months 1 day | 24 hours | 2147483647 days 48 hours | -2147483648 days | 2147483647 months 30 days | 2562047788:00:54.775807 | -5:30`),
	row.UUID:      words("a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11 00000000-0000-0000-0000-000000000000"),
	row.JSON:      append(bars(`{"a":"x\u0000y"} | ["\ud83d"]`), documents...),
	row.JSONB:     documents,
	row.JSONPath:  {"$", "$.a", "strict $[*]", "$.** ? (@ > $a)", "$.a == 1"},
	row.Oid:       words("0 25 4294967295"),
	row.OidVector: {"1 2", "", "3"},
	row.XID:       words("1 2"),
	row.TID:       words("(0,1) (4294967295,65535)"),
	row.LSN:       row.Describe(row.LSN).Samples,
	row.Inet:      row.Describe(row.Inet).Samples,
	row.CIDR: append(words("10.1.128.0/17 1::/16 ::/48 0:1::/32 1:0:0:2::/80 1:0:2::/127 ::ffff:1.2.3.0/120 ::ffff:1.0.0.0/104 ::1.2.3.4/128"),
		row.Describe(row.CIDR).Samples...),
	row.ArrayOf(row.Int4): words("{} {1,2,3} {3,NULL,1} {2} {NULL} {0} {2,-1} {1,2,3,4} {{1,2},{3,4}} {{1,2,3,4}} {{1},{2},{3},{4}} {{1,NULL}} {{{1},{2}}} {1,1,1,1,1,1,1}"),
	row.ArrayOf(row.Text): bars(`{} | {a,b} | {a,NULL,"c d"} | {b} | {a} | {NULL} | {b,2,c} | {b,-1} | {0} | {-9} | {1,0} | {""} | {" 1"} | {a,b,c,d} | {{a,b},{c,d}} | {{a,1,x},{b,2,y}} |
		{{a},{b}} | {{{a,b}}} | {a=1,b}`),
	row.ArrayOf(row.Float8):   words("{0.1,0.5,0.9} {} {0,1,NULL} {{0.25,0.5},{0.75,1}} {2} {NaN}"),
	row.ArrayOf(row.Numeric):  words("{1.0,1.00,NaN} {} {2.5,NULL} {1}"),
	row.ArrayOf(row.Interval): {`{"1 day","24 hours"}`},
}

var (
	units = words(`microseconds milliseconds second minute hour day week month quarter year decade century millennium dow isodow doy isoyear julian epoch
		timezone timezone_hour timezone_minute HOURS mon ms millenniums j fortnight`)
	zones = append(words(`UTC Europe/Berlin america/new_york Australia/Lord_Howe us/eastern etc/gmt+5 antarctica/mcmurdo CET cest MSK VET EST5EDT utc+3 +05:30 -8 3
		<+03>-3 CET-1CEST,M3.5.0,M10.5.0/3 Mars/Olympus z`), "")
	regexpPatterns = append(bars(`b | b* | (a)(x)?(.) | ^ | $ | \s+ | [[:upper:]] | \w+? | ( | . | \m | (?i)É|B | \W`), "")
	regexpFlags    = append(words("g i gi n x q z"), "")
	likePatterns   = append(bars(`% | _ | a% | %C | _b_ | \% | %\_ | a\\ | a\ | %_%_ | İ% | %ς | abc_ | #%b#_ | a#`), "")
	similar        = append(bars(`% | a%|x | (a|b)*c | %#"b#"% | %#"_ | #"%#"#"% | [a-c]+ | []%]_ | [[:alpha:]%]% | [^]^]% | a.b% | _{3} | \d | a\ | %\"b_\"%`), "")
	escapes        = []string{"#", "", `\`, "é", "ab"}
)

// particular replaces the edges of a text argument where only few texts mean anything.
func particular(f *Func, i int) []string {
	is := func(names string) bool { return slices.Contains(words(names), f.Name) }
	switch {
	case i == 0 && is("extract date_part date_trunc"):
		return units
	case i == 0 && is("timezone"), is("date_trunc make_timestamptz"):
		return zones
	case i == 1 && is("to_char") && category(f.Args[0]) == 'N':
		return numberTemplates
	case i == 1 && is("to_char"):
		return dateTemplates
	case i == 1 && is("~~ !~~ ~~* !~~* like notlike"), i == 0 && is("like_escape"):
		return likePatterns
	case i == 1 && is("substring") && len(f.Args) == 3, i == 0 && is("similar_to_escape"):
		return similar
	case i > 0 && is("like_escape similar_to_escape"), i == 2 && is("substring"):
		return escapes
	case i == 1 && (is("~ !~ ~* !~* substring") || strings.HasPrefix(f.Name, "regexp_")):
		return regexpPatterns
	case i == 2 && is("regexp_replace"):
		return []string{"", "-", `[\&]`, `\2\1\\`, `\x\`, `\0`}
	case i > 1 && strings.HasPrefix(f.Name, "regexp_"):
		return regexpFlags
	case i == 0 && is("format"):
		return bars(`plain | %s | %I %L | %2$s %1$s %s | %-5s|%5s| | %*s| | %1$*2$s| | %% | % | %d | %0$s | %3$s | %-L | %*0$s | %99999999999s | %1$ | %*1s`)
	case i == 0 && is("decode"):
		return append(bars(`YWJj | YQ== | YQ | Y Q = = | YR== | YQ==YQ== | = | 61 62 | 6 1 | 616 | zz | a\\b\001 | \x61 | \9 | é`), "")
	case i == 1 && is("encode decode"):
		return words("hex base64 escape HEX rot13")
	case i == len(f.Args)-1 && is("digest hmac"):
		return words("md5 sha1 SHA256 none")
	case i == 1 && is("normalize"):
		return words("NFC nfd NFKC NFKD none")
	case i == 1 && is("convert_to convert_from"):
		return words("UTF8 utf-8 LATIN1 SQL_ASCII WIN1252 none")
	case is("pg_size_bytes"):
		return append(bars("1 | 1.5 kB | -1e3MB | 10 bytes |  2 tb  | 1 PB | 9000 PB | 1 B | kB | .5GB | 1e | +.kB"), "")
	case is("parse_ident"):
		return append(bars(`a.B."C d" | É.x | a. | .a | "" | a b | a$1._x | 1a | "a""b" | "a |  a . b  | f(x)`), "")
	}
	return nil
}

var (
	dateTemplates = append(bars(`YYYY-MM-DD HH24:MI:SS | Dy, DD Mon YYYY | FMDay, FMDDth FMMonth YYYY | Month TMMonth| | HH12:MI:SS.MS AM p.m. | YY/Q/WW/IW/IYYY |
		DDD IDDD J | D ID | US MS FF1 FF3 FMFF6 SSSS | TZ tz OF FMOF TZH:TZM | "at \"x\"" HH24"h" \"y \Y | RM FMrm | CC Y,YYY YYY Y IYY IY I | BC a.d. | day DAY Dy dy |
		mon MON Mon | W Wth MMTH | FMHH24 FMMI FMSS FMMM FMYYYY FMDDD | FXyyyy Yy mOnth é FM | DDSP HH "open`), "")
	numberTemplates = append(bars(`999 | FM999 | 000 | 999.99 | FM999.99 | 9,999,999 | S999 | 999S | MI99 | 99MI | PL99 | SG99 | 99PR | FM99PR | 0999.9 | FM0999.90 |
		9.99EEEE | 9EEEE | RN | FMrn | 99th | FM9999TH | 999D99 | 9G999 | 99V9 | L99 | $99.9 | 99999999999999999999 | 9999999999.9999999999 | "size \"L\"" 9 | .99 | FM.9 | 99. |
		FM90.99 | S9.9 | 9.9S | FM9.9MI | 9.9PR | é9 9 | B99 | 9..9 | S9S | 9PR9 | S9MI | 9EEEE9 | FM9EEEE | 9V9.9 | x`), "")
)
