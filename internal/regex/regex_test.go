package regex

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/testenv"
)

func query[T any](t *testing.T, conn *pgx.Conn, sql string, args ...any) []T {
	t.Helper()
	rows, _ := conn.Query(context.Background(), sql, args...)
	out, err := pgx.CollectRows(rows, pgx.RowTo[T])
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func TestAgainstPostgres(t *testing.T) {
	dsn := os.Getenv("MIRACLEDB_TEST_POSTGRES")
	if dsn == "" {
		dsn = testenv.Postgres(t)
	}
	conn, err := pgx.Connect(context.Background(), dsn)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(context.Background())
	t.Run("patterns", func(t *testing.T) { comparePatterns(t, conn) })
	t.Run("classes", func(t *testing.T) { compareClasses(t, conn) })
}

type generator struct{ *rand.Rand }

func (g generator) one(list ...string) string { return list[g.IntN(len(list))] }

func (g generator) some(most int, part func() string) (s string) {
	for range g.IntN(most + 1) {
		s += part()
	}
	return s
}

// pattern is valid, and has few letters, so that a text can be divided in many ways.
func (g generator) pattern(depth int) string {
	s := g.some(4, func() string {
		atom := g.one("a", "a", "b", "b", ".", "[ab]", "[^a]", `\w`, `\W`, `\d`, "é", "[[:upper:]]", `\s`)
		switch n := g.IntN(16); {
		case n == 0:
			return g.one("^", "$", `\m`, `\M`, `\y`, `\Y`, `\A`, `\Z`)
		case n < 8 && depth > 0:
			atom = g.one("(", "(", "(?:") + g.pattern(depth-1) + ")"
		}
		return atom + g.one("", "", "", "", "", "*", "*", "+", "?", "*?", "+?", "??", "{2}", "{0,2}", "{1,2}?", "{0,3}?", "{1,1}?", "{1,1}", "{2,}", "{0}", "{1}?")
	})
	if g.IntN(4) == 0 {
		s += "|" + g.pattern(depth-1)
	}
	return s
}

// scraps is often invalid.
func (g generator) scraps() string {
	return g.one("", "", "", "", "", "", "(?i)", "(?x)", "(?e)", "(?b)", "(?n)", "(?q)", "***=", "***:", "(?z)") + g.some(6, func() string {
		return g.one("a", "b", "É", "1", " ", "#", "\n", "(", ")", "(?:", "(?#", "[", "[", "]", "]", "[^", "-", "^", "$", ".", "*", "+", "?", "|", "{", "}", "{1", ",", "2}", "{256}",
			`\`, `\(`, `\)`, `\{1`, `\}`, `\<`, `\>`, `\d`, `\W`, `\S`, `\b`, `\B`, `\n`, `\141`, `\0`, `\1`, `\18`, `\x61`, `\u00e9`, `\u61`, `\ca`, `\q`, `\é`, `\-`, `\y`,
			"[:alpha:]", "[:lower:]", "[:no:]", "[[:<:]]", "[.a.]", "[=a=]", "a-é", "b-a", "[A-Z]")
	})
}

// describe writes all matches with their groups, as the function in comparePatterns does.
func describe(text, pattern, flags string) string {
	re, err := Compile(pattern, flags)
	if e := (*errs.Error)(nil); errors.As(err, &e) {
		return string(e.State)
	}
	matched, _ := re.Match(text, nil)
	out, last := fmt.Sprint(matched, " "), 0
	_ = re.Each(text, 0, true, nil, func(m []int) bool {
		out += text[last:m[0]] + "<" + text[m[0]:m[1]] + ">"
		last = m[1]
		return true
	})
	out += text[last:]
	_ = re.Each(text, 0, true, nil, func(m []int) bool {
		out += ";"
		for i := min(2, len(m)-2); i < len(m); i += 2 {
			if m[i] < 0 {
				out += "~,"
			} else {
				out += text[m[i]:m[i+1]] + ","
			}
		}
		return true
	})
	return out
}

func comparePatterns(t *testing.T, conn *pgx.Conn) {
	if _, err := conn.Exec(context.Background(), `create function pg_temp.describe(s text, p text, f text) returns text language plpgsql as $$ begin
		return regexp_like(s, p, f) || ' ' || regexp_replace(s, p, '<\&>', f || 'g') ||
			coalesce((select string_agg(';' || array_to_string(m, ',', '~') || ',', '') from regexp_matches(s, p, f || 'g') m), '');
		exception when others then return sqlstate; end $$`); err != nil {
		t.Fatal(err)
	}
	count := 6000
	if testenv.Conformance() {
		count = 60_000
	}
	g := generator{rand.New(rand.NewPCG(1, 2))}
	var texts, patterns, flags []string
	for i := range count {
		pattern, flag := g.pattern(2), g.one("", "", "", "i", "n", "p", "w")
		if i%2 == 0 {
			pattern, flag = g.scraps(), g.one("", "", "", "", "i", "x", "b", "e", "q", "qi", "qn", "n", "k")
		}
		for range 3 {
			if len(pattern) < 70 { // PostgreSQL needs seconds for some longer ones
				texts = append(texts, g.some(8, func() string {
					return g.one("a", "a", "a", "a", "b", "b", "b", "é", "É", "1", " ", "\n", "-", "*", "]")
				}))
				patterns, flags = append(patterns, pattern), append(flags, flag)
			}
		}
	}
	answers := query[string](t, conn, "select pg_temp.describe(s, p, f) from unnest($1::text[], $2::text[], $3::text[]) u(s, p, f)", texts, patterns, flags)
	differ, refused := 0, 0
	for i, want := range answers {
		if got := describe(texts[i], patterns[i], flags[i]); got == "0A000" {
			refused++
		} else if got != want {
			if differ++; differ < 25 {
				t.Errorf("%q ~ %q (%s): %q, PostgreSQL has %q", texts[i], patterns[i], flags[i], got, want)
			}
		}
	}
	if differ > 0 || refused > len(answers)/100 {
		t.Errorf("of %d matches %d differ and %d are refused", len(answers), differ, refused)
	}
}

func compareClasses(t *testing.T, conn *pgx.Conn) {
	// The C library and Go follow different versions of Unicode. Characters that only one of them knows are left out, and these,
	// which version 15 made alphabetic or lower case.
	const changed = "\u0c04\u0f82\u0f83\U00011080\U00011081\u10fc\ua7f2\ua7f3\ua7f4\uab69"
	known := query[string](t, conn, `select string_agg(chr(n), '') from generate_series(1, 131071) n
		where case when n between 55296 and 63743 then false else chr(n) ~ '[[:print:][:cntrl:][:space:]]' end`)[0]
	known = strings.Map(func(r rune) rune {
		if strings.ContainsRune(changed, r) || !isPrint(r) && !isSpace(r) && !unicode.IsControl(r) {
			return -1
		}
		return r
	}, known)
	if n := utf8.RuneCountInString(known); n < 70_000 {
		t.Fatalf("only %d characters are compared", n)
	}
	for name, class := range namedClasses {
		members := map[rune]bool{}
		for _, r := range query[string](t, conn, "select regexp_replace($1, $2, '', 'g')", known, "[^[:"+name+":]]+")[0] {
			members[r] = true
		}
		var differ []rune
		for _, r := range known {
			if class(r) != members[r] {
				differ = append(differ, r)
			}
		}
		if len(differ) > 0 {
			t.Errorf("[:%s:] differs in %d characters: %U", name, len(differ), differ[:min(len(differ), 12)])
		}
	}
}

func TestHostilePatterns(t *testing.T) {
	for _, pattern := range []string{"((a{255}){255}){255}", strings.Repeat("(", 100_000), strings.Repeat("a", 2_000_000), "(?i)" + strings.Repeat("[\u0100-\u1000]", 20_000)} {
		if got := describe("a", pattern, ""); got != "2201B" {
			t.Errorf("%.30s: %s", pattern, got)
		}
	}
	g := generator{rand.New(rand.NewPCG(3, 4))}
	var text strings.Builder
	for range 200_000 {
		text.WriteString(g.one("a", "b"))
	}
	// The first two have more states than are kept, and the last costs the square of the text's length.
	stop := errors.New("cancelled")
	for _, pattern := range []string{"^(.{200}a.*)$|c", "^([ab]*a[ab]{200})", "a|[ab]*c"} {
		re, err := Compile(pattern, "")
		if err != nil {
			t.Fatal(err)
		}
		var first, now runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&first)
		checks := 0
		err = re.Each(text.String(), 0, true, func() error {
			if checks++; checks < 60 {
				return nil
			}
			runtime.GC()
			runtime.ReadMemStats(&now)
			return stop
		}, func([]int) bool { return true })
		if grown := int64(now.HeapAlloc) - int64(first.HeapAlloc); err != stop || grown > 4*maxCached {
			t.Errorf("%s: %v, with %d bytes more", pattern, err, grown)
		}
	}
	// What takes exponential time by backtracking needs no check at all.
	re, _ := Compile("^(a*)*(a|aa)+b$", "")
	if matched, err := re.Match(strings.Repeat("a", 100_000), func() error { return stop }); matched || err != nil {
		t.Error(matched, err)
	}
}

func TestWorkIsBoundedWithoutACheck(t *testing.T) {
	re, _ := Compile("a|a*b", "")
	m := re.matcher(strings.Repeat("a", 1000), nil)
	m.work = maxUnchecked - 500
	if m.end(re.tree, 0, longest, 0, 1000, nil); !errs.Is(m.release(), errs.Limit) {
		t.Error("the match went on")
	}
}

// Discarding states in the middle of a text changes no result.
func TestManyStates(t *testing.T) {
	g := generator{rand.New(rand.NewPCG(5, 6))}
	var text strings.Builder
	for range 30_000 {
		text.WriteString(g.one("a", "b"))
	}
	const pattern = "^([ab]*)(a[ab]{20}b)([ab]{30}a[ab]*)$"
	re, _ := Compile(pattern, "")
	var got string
	err := re.Each(text.String(), 0, true, nil, func(m []int) bool { got = fmt.Sprint(m); return false })
	if want := fmt.Sprint(regexp.MustCompile(pattern).FindStringSubmatchIndex(text.String())); err != nil || got != want {
		t.Errorf("%s, %v; want %s", got, err, want)
	}
}

func BenchmarkMatch(b *testing.B) {
	const text = "GET https://www.example.com/shop/item.html?channel_id=1234&user=zoe@example.com 200"
	for name, pattern := range map[string]string{"literal": "user=", "address": `[a-z]+@[a-z]+\.com`, "groups": `(&|\?)channel_id=([^&]*)`} {
		re, _ := Compile(pattern, "")
		peer := regexp.MustCompile(pattern)
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if re.groups == 0 {
					_, _ = re.Match(text, nil)
				} else {
					_ = re.Each(text, 0, true, nil, func([]int) bool { return false })
				}
			}
		})
		b.Run(name+"/go", func(b *testing.B) {
			for b.Loop() {
				if re.groups == 0 {
					peer.MatchString(text)
				} else {
					peer.FindStringSubmatchIndex(text)
				}
			}
		})
	}
}
