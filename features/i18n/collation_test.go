package i18n

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/views/catalog"
)

func postgres(t *testing.T) func(sql string, args ...any) []string {
	conn, err := pgx.Connect(t.Context(), testenv.Postgres(t))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.PgConn().Conn().Close() })
	return func(sql string, args ...any) []string {
		t.Helper()
		rows, _ := conn.Query(t.Context(), sql, args...)
		list, err := pgx.CollectRows(rows, pgx.RowTo[string])
		if err != nil {
			t.Fatalf("%s: %v", sql, err)
		}
		return list
	}
}

// pieces are what words of any language are made of, besides the texts that its order treats specially.
var pieces = strings.Fields(`a A á â ä å æ b c ch Ch e é è ê l ll o ô ö ø s ß z Z 0 1 9 10 007 ٣ - _ . ' $ а е ё и й Я α ά ω क ख ि ् あ ア ー か が 日 本 가 각 나 ا أ ب ة َ א ב
	ก เ แ า ่ 😀 ` + "\u0301 \u0308 \u0323 \ue000 \u00ad")

// wordsFor returns seeded words of which many differ in one piece only.
func wordsFor(c *collator, random *rand.Rand) (words []string) {
	var special []string
	for high, page := range c.own.pages {
		for low := 0; page != nil && low < 256; low++ {
			if r := rune(high<<8 | low); page[low].present && r != 0 {
				special = append(special, string(r))
			}
		}
	}
	for text, e := range c.own.longer {
		if e.present {
			special = append(special, text)
		}
	}
	slices.Sort(special)
	piece := func() string {
		if len(special) > 0 && random.IntN(2) == 0 {
			return special[random.IntN(len(special))]
		}
		return pieces[random.IntN(len(pieces))]
	}
	for range 150 {
		start, end := piece(), piece()
		words = append(words, start, start+end, start+piece()+end, start+piece()+end, strings.ToUpper(start)+end, start+" "+end)
	}
	return words
}

// TestCollationOrder compares each order, and each option, with PostgreSQL's.
func TestCollationOrder(t *testing.T) {
	query := postgres(t)
	locales := strings.Fields(`en-u-kn de-u-kf-upper da-u-kf-lower da-u-kf-false und-u-ks-level1 und-u-ks-level2 en-u-ka-shifted en-u-ka-shifted-ks-level4 th-u-ka-noignore
		fr-u-kb de-AT-u-co-phonebk de@collation=phonebook en@colNumeric=yes sv-SE nb-NO zh-TW ru_RU und-u-kk`)
	seen := map[string]bool{}
	for _, name := range slices.Sorted(maps.Keys(orderFiles())) {
		if file := orderFiles()[name]; !seen[file] {
			seen[file], locales = true, append(locales, strings.Replace(name, "@", "-u-co-", 1))
		}
	}
	random, pairs, wrong := rand.New(rand.NewPCG(1, 2)), 0, 0
	for i, locale := range locales {
		c, _, err := newCollator(locale)
		if err != nil {
			t.Fatal(err)
		}
		query(fmt.Sprintf("CREATE COLLATION pg_temp.c%d (provider = icu, locale = '%s')", i, locale))
		want, before := query(fmt.Sprintf("SELECT w FROM unnest($1::text[]) w ORDER BY w COLLATE pg_temp.c%d", i), wordsFor(c, random)), wrong
		for k := 1; k < len(want); k++ {
			if pairs++; bytes.Compare(c.key(want[k-1]), c.key(want[k])) > 0 {
				wrong++
				t.Logf("%s: PostgreSQL has %+q before %+q", locale, want[k-1], want[k])
			}
		}
		if wrong-before > len(want)/100 {
			t.Errorf("%s: %d of %d neighbours are in another order", locale, wrong-before, len(want))
		}
	}
	if t.Logf("%d of %d neighbours in %d orders differ", wrong, pairs, len(locales)); wrong > pairs/5000 {
		t.Error("too many")
	}
}

func TestCollationNames(t *testing.T) {
	for _, name := range postgres(t)("SELECT collname::text FROM pg_collation WHERE collprovider = 'i'") {
		if _, err := key("a", name); err != nil || !expr.HasCollation(name) {
			t.Errorf("%s: %v", name, err)
		}
	}
	for _, name := range []string{"de", "xx-x-icu", "de-XX-x-icu", "en-u-kr-grek@1", ""} {
		if _, err := key("a", name); err == nil {
			t.Errorf("%q is a collation", name)
		}
	}
}

func TestUnaccent(t *testing.T) {
	query := postgres(t)
	query("CREATE EXTENSION IF NOT EXISTS unaccent")
	for i, want := range query("SELECT unaccent('x' || chr(i)) FROM generate_series(1, 55295) i ORDER BY i") {
		if got := call(t, unaccent, row.NewText("x"+string(rune(i+1)))); got != want {
			t.Errorf("%U: %q, want %q", i+1, got, want)
		}
	}
}

// TestReleasedResults: the definitions of earlier releases are replayed with the results of those.
func TestReleasedResults(t *testing.T) {
	for released, want := range map[bool]string{true: "true чаиныи", false: "false чайный"} {
		mapping := map[bool]catalog.Semantics{true: catalog.TextSemantics, false: catalog.CurrentMapping}[released]
		ctx, name := expr.ForDefinition(&catalog.Relation{Kind: catalog.Table, Version: 1, Mapping: mapping}), row.NewText("nb-x-icu")
		a, _ := collationKey(ctx, []row.Value{row.NewText("Ås"), name})
		b, _ := collationKey(ctx, []row.Value{row.NewText("Berg"), name})
		bare, _ := unaccent(ctx, []row.Value{row.NewText("чайный")})
		if got := fmt.Sprint(a.Str() < b.Str(), " ", bare.Str()); got != want {
			t.Errorf("released %v: %s", released, got)
		}
	}
}
