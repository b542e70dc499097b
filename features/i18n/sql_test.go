package i18n_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	_ "github.com/miracledb/miracledb/features/nlp" // a view of the upgrade has its functions
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestMain(m *testing.M) { nodetest.Main(m) }

// expect checks pairs of a query and its answer.
func expect(t *testing.T, c *pgx.Conn, pairs ...string) {
	t.Helper()
	for i := 0; i < len(pairs); i += 2 {
		if got := nodetest.Text(t, c, pairs[i]); got != pairs[i+1] {
			t.Errorf("%s:\n%s\nwant\n%s", pairs[i], got, pairs[i+1])
		}
	}
}

func TestOverloadsKeepDigits(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	expect(t, c,
		"SELECT format_number(1.5::float8, 'de'), format_number(0.1::real, 'de'), format_number('-inf'::float8, 'de'), format_percent(0.07::float8, 'en')", "1,5|0,1|-∞|7%",
		"SELECT format_currency(1e15::float8, 'USD', 'en'), format_number(NULL::float8, 'en') IS NULL", "$1,000,000,000,000,000.00|t",
		"SELECT format_number(9007199254740993, 'en'), format_number('9007199254740993.10', 'en')", "9,007,199,254,740,993|9,007,199,254,740,993.10",
		"SELECT unaccent('unaccent', 'Hôtel'), unaccent('public.unaccent', 'é')", "Hotel|e")
	nodetest.Exec(t, c, "CREATE FUNCTION bare(text) RETURNS text IMMUTABLE STRICT LANGUAGE sql AS $$SELECT public.unaccent('public.unaccent', $1)$$",
		"CREATE SCHEMA extensions", "CREATE TABLE places (name text PRIMARY KEY, plain text GENERATED ALWAYS AS (extensions.unaccent(name)) STORED)",
		"CREATE UNIQUE INDEX ON places (bare(name))", "DROP SCHEMA extensions", "INSERT INTO places VALUES ('Hôtel')")
	expect(t, c, "SELECT plain FROM places WHERE bare(name) = 'Hotel'", "Hotel")
	nodetest.Refused(t, c, "INSERT INTO places VALUES ('Hotél')", "23505")
	nodetest.Exec(t, c, "CREATE FUNCTION dumped(text) RETURNS text IMMUTABLE RETURN public.unaccent('public.unaccent'::regdictionary, $1)",
		"CREATE TABLE words (word text)", "CREATE UNIQUE INDEX ON words (dumped(word))", "INSERT INTO words VALUES ('é')")
	nodetest.Refused(t, c, "INSERT INTO words VALUES ('e')", "23505")
	nodetest.Refused(t, c, "SELECT extensions.unaccent('é')", "3F000")
	for _, sql := range []string{"CREATE COLLATION c (provider = icu, locale = 'und-u-ks-level2', deterministic = false)", "CREATE COLLATION c (locale = 'de_DE')",
		"CREATE COLLATION c (provider = icu, locale = 'en-u-kr-grek')", "SELECT format_date(current_date, 'th-u-ca-buddhist')"} {
		_, err := c.Exec(t.Context(), sql)
		if e := (*pgconn.PgError)(nil); !errors.As(err, &e) || e.Code != "0A000" {
			t.Errorf("%s: %v", sql, err)
		}
	}
}

// A build with catalog.CurrentMapping 2 wrote this directory. It sorted Å as A in Norwegian, and took the breve off й:
//
//	w (id, name COLLATE "nb-x-icu", note, bare GENERATED AS (unaccent(note))), with indexes on unaccent(note), on collation_key(name, …) and WHERE name > 'C'
//	the materialized views v1 (min, max), v2 (the first two), v3 (unaccent, format_currency), v4 (string_agg) and v5 (rank)
//	k (id, name COLLATE "nb-x-icu" CHECK (name < 'C'), bare GENERATED AS (unaccent(name))), with one produced record
func TestUpgrade(t *testing.T) {
	for _, stores := range [][]string{nil, {"tables", "views", "columnar", "circuits"}} {
		t.Run(fmt.Sprint("without ", stores), func(t *testing.T) {
			dir := t.TempDir()
			if out, err := exec.Command("tar", "-C", dir, "-xzf", "testdata/released.tar.gz").CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			for _, store := range stores {
				if err := os.RemoveAll(filepath.Join(dir, store)); err != nil {
					t.Fatal(err)
				}
			}
			c := nodetest.StartWith(t, node.Config{Data: dir, Log: broker.Options{Clock: clock.NewManual(time.Date(2026, 12, 26, 12, 0, 0, 0, time.UTC))}}).Connect(t)
			expect(t, c, "SELECT * FROM k", "1|Åsﬁ|Asﬁ", "SELECT bare FROM w WHERE id = 1", "чаиныи",
				"SELECT id FROM w WHERE unaccent(note) = 'final'", "2", "SELECT id FROM w WHERE unaccent(note) = 'чаиныи'", "",
				"SELECT id FROM w WHERE collation_key(name, 'nb-x-icu') = collation_key('Berg', 'nb-x-icu')", "3",
				"SELECT id FROM w WHERE name > 'C' AND id < 3 ORDER BY id", "1\n2",
				"SELECT * FROM v1", "Berg|Ås", "SELECT name FROM v2 ORDER BY 1", "Berg\nZahl", "SELECT u, m FROM v3 WHERE id = 1", "чайный|$12.50",
				"SELECT * FROM v4", "Berg,Zahl,Ødegård,Ås", "SELECT rank FROM v5 WHERE name = 'Ås'", "4")
			nodetest.Exec(t, c, "DELETE FROM w WHERE id IN (1, 3)", "INSERT INTO w VALUES (5, 'Ærø', 'ﬁn')")
			expect(t, c, "SELECT * FROM v1", "Zahl|Ødegård", "SELECT count(*) FROM v2 WHERE name IN ('Zahl', 'Ærø')", "2", "SELECT * FROM v4", "Zahl,Ærø,Ødegård",
				"SELECT bare FROM w WHERE id = 5", "fin")
		})
	}
}
