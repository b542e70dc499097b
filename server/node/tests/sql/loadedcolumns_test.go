package sql_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

var isolationLevels = []string{"READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"}

// outgrowing makes a COPY begin in memory, go to disk after its first batch, and end in a large tick.
var outgrowing = node.Config{Spill: node.Spill{Transaction: limit.MiB, Tick: 250}}

// featuredRows returns rows for the table of tableFeatures, as CSV and as statements that insert too few rows at a time for a load.
// The last row of a faulty load breaks some of the constraints that the table may have.
func featuredRows(r *rand.Rand, from, count int, faulty bool) (csv, inserts string) {
	var lines, statements []byte
	shuffled := r.IntN(5) == 0
	for i, other := range r.Perm(count) {
		a := from + i
		if shuffled {
			a = from + other
		}
		u, n, s := a, []string{"2", "3", "5"}[a%3], fmt.Sprintf("S%0100d", a)
		if twin := from + 2 - from%3; faulty && i == count-1 {
			u, n, s = []int{twin, -1}[r.IntN(2)], []string{"4", "5", "NULL"}[r.IntN(3)], fmt.Sprintf("s%0100d", twin)
		}
		separator := ","
		if i%500 == 0 {
			separator = ";INSERT INTO t VALUES "
		}
		lines = fmt.Appendf(lines, "%d,k,%d,%s,%s,{%d}\n", a, u, n, s, a%7)
		statements = fmt.Appendf(statements, "%s(%d,'k',%d,%s,'%s','{%d}')", separator, a, u, n, s, a%7)
	}
	return string(lines), string(statements)
}

// A COPY on disk and in columns does what inserts do row by row in memory, with each feature of a table and at each isolation level.
func TestLargeCopyEqualsInserts(t *testing.T) {
	t.Parallel()
	fast, general, refused := nodetest.StartWith(t, outgrowing).Connect(t), nodetest.Start(t).Connect(t), 0
	nodetest.Exec(t, general, "SET miracledb.route = row")
	afterwards := []string{"", "", "SELECT * FROM t WHERE a = # AND b = 'k'", "UPDATE t SET n = 7 WHERE a % 100 = #", "DELETE FROM t WHERE a % 100 = #",
		"UPDATE t SET n = n + 10", "INSERT INTO child VALUES (#, #, 'k')", "INSERT INTO t VALUES (#, 'k', NULL, 0) ON CONFLICT (a, b) DO NOTHING"}
	state := func(text string) string { return text[strings.Index(text+"SQLSTATE", "SQLSTATE"):] }
	for seed, feature := range tableFeatures {
		r := rand.New(rand.NewPCG(uint64(seed), 31))
		both := func(statement string) {
			if got, want := outcome(t, fast, statement), outcome(t, general, statement); got != want {
				t.Fatalf("with %s\n%s returns\n%s\nand after inserts\n%s", feature, statement, got, want)
			}
		}
		for _, c := range []*pgx.Conn{fast, general} {
			nodetest.Exec(t, c, fmt.Sprintf("CREATE SCHEMA s%d; SET search_path = s%[1]d", seed),
				`CREATE OR REPLACE FUNCTION public.skip() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
				CREATE OR REPLACE FUNCTION public.note() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
				CREATE TABLE t (a int, b char(3), u int, n int, s text, tags int[], PRIMARY KEY (a, b));
				CREATE TABLE child (id int PRIMARY KEY, a int, b char(3)); CREATE TABLE parent (id int PRIMARY KEY);`+feature)
		}
		if strings.Contains(feature, "REFERENCES parent") {
			both("INSERT INTO parent SELECT generate_series(0, 3000)")
		}
		for round := range 2 {
			csv, inserts := featuredRows(r, 1200*round, 1200, round == 1)
			both("BEGIN ISOLATION LEVEL " + isolationLevels[(seed+round)%3])
			_, err := fast.PgConn().CopyFrom(t.Context(), strings.NewReader(csv), "COPY t (a, b, u, n, s, tags) FROM STDIN (FORMAT csv, NULL 'NULL')")
			if want := outcome(t, general, inserts); state(fmt.Sprint(err)) != state(want) {
				t.Fatalf("with %s\nCOPY %d returns %v, and inserts return %s", feature, round, err, want)
			} else if err != nil {
				refused++
			}
			both(fillIn(r, afterwards[r.IntN(len(afterwards))]))
			both("COMMIT")
		}
		both("SELECT count(*), md5(string_agg(t::text, '' ORDER BY a)) FROM t")
		both("SELECT count(*), sum(sum) FROM sums")
		nodetest.Expect(t, fast, "SELECT check_relation('t'), count(*) > 700 FROM t", "[]|t")
	}
	if refused == 0 {
		t.Error("no load was refused")
	}
}

// The columns that a load brings equal its rows in the heap, for every type and whatever else the transaction does.
func TestLoadedColumnsEqualTheHeap(t *testing.T) {
	t.Parallel()
	c := nodetest.StartWith(t, outgrowing).Connect(t)
	columns, csv := everyTypeCSV(t, c, 600)
	half := strings.Index(csv, "\n300,") + 1
	low, high := csv[:half], csv[half:]
	for n, steps := range [][]string{
		{csv}, {high, low}, {"SAVEPOINT s", low, "ROLLBACK TO s", high}, {low, "COMMIT; BEGIN; TRUNCATE e", low},
		{low, "UPDATE e SET c25 = 'zzz' WHERE i = 299"}, {low, "ALTER TABLE e ADD later int DEFAULT 7"}, {low, "CREATE TABLE other AS SELECT i FROM e"},
	} {
		nodetest.Exec(t, c, fmt.Sprintf("CREATE SCHEMA s%d; SET search_path = s%[1]d", n), "CREATE TABLE e ("+columns+", PRIMARY KEY (i))",
			"CREATE MATERIALIZED VIEW total AS SELECT count(*), sum(i), max(c25) FROM e", "BEGIN ISOLATION LEVEL "+isolationLevels[n%3])
		for _, step := range append(steps, "COMMIT") {
			if !strings.HasSuffix(step, "\n") {
				nodetest.Exec(t, c, step)
			} else if got := copyLines(t, c, "e", step); !strings.HasPrefix(got, "COPY") {
				t.Fatal(n, got)
			}
		}
		nodetest.Expect(t, c, "SELECT check_relation('e'), check_relation('total'), count >= 300 FROM total", "[]|[]|t")
	}
}

// Loaded columns of user-defined types stay right when another session changes a type before the commit.
func TestLoadedColumnsMeetDefinitions(t *testing.T) {
	t.Parallel()
	s := nodetest.StartWith(t, outgrowing)
	c, other := s.Connect(t), s.Connect(t)
	nodetest.Exec(t, c, "CREATE TYPE mood AS ENUM ('sad'); CREATE TYPE pair AS (n int, s text); CREATE TABLE t (id int PRIMARY KEY, m mood, ms mood[], p pair)")
	for n, change := range []string{"", "ALTER TYPE mood ADD VALUE 'calm' BEFORE 'sad'", "COMMENT ON TABLE t IS 'new'"} {
		nodetest.Exec(t, c, "BEGIN", fmt.Sprintf("INSERT INTO t SELECT %d + g, 'sad', '{sad,NULL}', (g, 'x')::pair FROM generate_series(1, 5000) g", 5000*n))
		nodetest.Exec(t, other, change)
		nodetest.Exec(t, c, "COMMIT")
	}
	nodetest.Expect(t, c, "SELECT check_relation('t'), count(*) FROM t WHERE m > 'calm'", "[]|15000")
}

// Damage to the records that a load has encoded ahead fails its commit, and leaves no row.
func TestLoadedRecordsAreDamaged(t *testing.T) {
	t.Parallel()
	s := nodetest.StartWith(t, outgrowing)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, s text)", "CREATE MATERIALIZED VIEW total AS SELECT count(*), sum(id) FROM t",
		"BEGIN", "INSERT INTO t SELECT g, repeat('x', 1000) FROM generate_series(1, 16000) g")
	paths, _ := filepath.Glob(filepath.Join(s.Data, "spill", "records-*"))
	if len(paths) != 1 {
		t.Fatalf("the files of records are %q", paths)
	}
	content, err := os.ReadFile(paths[0])
	fixture.MustSucceed(t, err)
	content[len(content)/2] ^= 1
	fixture.MustSucceed(t, os.WriteFile(paths[0], content, 0o600))
	nodetest.Refused(t, c, "COMMIT", "58030")
	nodetest.Expect(t, c, "SELECT check_relation('t'), count FROM total", "[]|0")
}

// The first rows of a COPY, and the rows that were locked before it, stay locked when it goes to disk.
func TestCopyKeepsLocksWhenItOutgrowsMemory(t *testing.T) {
	t.Parallel()
	s := nodetest.StartWith(t, outgrowing)
	c, other := s.Connect(t), s.Connect(t)
	nodetest.Exec(t, other, "CREATE TABLE t (id int PRIMARY KEY, kind int, v text)", "INSERT INTO t VALUES (0)", "SET lock_timeout = '20ms'")
	for _, step := range []int{1, -1} {
		nodetest.Exec(t, c, "BEGIN", "SELECT FROM t WHERE id = 0 FOR UPDATE")
		if got := copyKeys(t, c, 5000, step, 4000); got != "ok" {
			t.Fatal(got)
		}
		nodetest.Refused(t, other, "INSERT INTO t VALUES (5000)", "55P03")
		nodetest.Refused(t, other, "DELETE FROM t WHERE id = 0", "55P03")
		nodetest.Refused(t, c, "INSERT INTO t VALUES (5000)", "23505")
		nodetest.Exec(t, c, "ROLLBACK")
		nodetest.Exec(t, other, "BEGIN; INSERT INTO t VALUES (5000); DELETE FROM t; ROLLBACK")
	}
}
