package session_test

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

const swapLabels = "ALTER TYPE m RENAME VALUE 'a' TO 'x'; ALTER TYPE m RENAME VALUE 'b' TO 'a'; ALTER TYPE m RENAME VALUE 'x' TO 'b'"

// Another session sees a change of an enum at its commit, also in a statement that it has prepared. A cursor keeps its labels.
func TestEnumsOfOtherSessions(t *testing.T) {
	s := nodetest.Start(t)
	c, other := s.Connect(t), s.Connect(t)
	nodetest.Exec(t, c, "CREATE TYPE m AS ENUM ('a', 'b'); CREATE TABLE t (id int PRIMARY KEY, x m); INSERT INTO t VALUES (1, 'a'), (2, 'b')")
	nodetest.Exec(t, other, "CREATE TEMP TABLE own AS TABLE t", "DECLARE k CURSOR WITH HOLD FOR SELECT x FROM t ORDER BY id")
	find := func(label string, want int) {
		t.Helper()
		var id int
		var x string
		if err := other.QueryRow(t.Context(), "SELECT id, x FROM t WHERE x = $1", label).Scan(&id, &x); err != nil || id != want || x != label {
			t.Errorf("%s finds row %d with %s (%v), want row %d", label, id, x, err, want)
		}
	}
	find("a", 1)
	before := nodetest.Text(t, c, "SELECT clock_timestamp()")
	nodetest.Exec(t, c, "BEGIN", swapLabels, "ALTER TYPE m ADD VALUE 'c'")
	find("a", 1)
	nodetest.Refused(t, other, "SELECT 'c'::m", "22P02")
	nodetest.Exec(t, c, "COMMIT", "INSERT INTO t VALUES (3, 'c')")
	find("a", 2)
	find("c", 3)
	nodetest.Expect(t, other, "FETCH ALL k", "a\nb")
	nodetest.Expect(t, other, "SELECT x FROM own ORDER BY id", "b\na")
	nodetest.Exec(t, other, "SET miracledb.as_of = '"+before+"'")
	nodetest.Expect(t, other, "SELECT x FROM t ORDER BY id", "b\na")
}

// Streams, views and produced records keep their values through renames, a restart and a replay.
func TestEnumsInStoresAndViews(t *testing.T) {
	dir := t.TempDir()
	s := nodetest.StartOn(t, dir)
	c := s.Connect(t)
	nodetest.Exec(t, c, "SET miracledb.read = latest", "CREATE TYPE m AS ENUM ('a', 'b')", "CREATE TABLE s (n int, x m, xs m[]) WITH (append_only)",
		"INSERT INTO s VALUES (1, 'a', '{a,b}')", "ALTER TABLE s ADD later m DEFAULT 'a'",
		"CREATE MATERIALIZED VIEW v AS SELECT xs, count(*), max(x), array_agg(x ORDER BY n) FROM s WHERE x <> 'b'::m GROUP BY xs",
		"CREATE MATERIALIZED VIEW texts AS SELECT x::text FROM s")
	k, err := kgo.NewClient(kgo.SeedBrokers(s.Kafka), kgo.DefaultProduceTopic("s"))
	if err != nil {
		t.Fatal(err)
	}
	defer k.Close()
	produce := func(value string) {
		t.Helper()
		if err := k.ProduceSync(t.Context(), kgo.StringRecord(value)).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	produce(`{"n": 2, "x": "a", "xs": ["a", "b"]}`)
	nodetest.Exec(t, c, "ALTER TYPE m ADD VALUE 'c'")
	produce(`{"n": 3, "x": "c", "xs": ["c"]}`)
	nodetest.Expect(t, c, "SELECT * FROM texts ORDER BY 1", "a\na\nc")
	nodetest.Exec(t, c, "DROP MATERIALIZED VIEW texts")
	for _, query := range []string{"SELECT x::text FROM s", "SELECT to_jsonb(s) FROM s", "SELECT json_agg(x ORDER BY n) FROM s", "SELECT n FROM s WHERE x || '' = 'a'",
		"SELECT array_to_string(xs, ',') FROM s"} {
		nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW texts AS "+query)
		for range 2 {
			nodetest.Exec(t, c, swapLabels)
			nodetest.Expect(t, c, "SELECT t::text FROM texts t ORDER BY 1", nodetest.Text(t, c, "SELECT t::text FROM ("+query+") t ORDER BY 1"))
		}
		nodetest.Exec(t, c, "DROP MATERIALIZED VIEW texts")
	}
	nodetest.Exec(t, c, swapLabels, "ALTER TYPE m RENAME TO mood")
	produce(`{"n": 4, "x": "b", "xs": ["b", "a"]}`)
	produce(`{"n": 5, "x": "a"}`)
	for range 2 {
		for _, route := range []string{"auto", "row", "analytic"} {
			nodetest.Exec(t, c, "SET miracledb.read = latest; SET miracledb.route = "+route)
			nodetest.Expect(t, c, "SELECT *, x::text FROM s ORDER BY n", "1|b|{b,a}|b|b\n2|b|{b,a}|b|b\n3|c|{c}|b|c\n4|b|{b,a}|b|b\n5|a||b|a")
		}
		nodetest.Exec(t, c, "RESET miracledb.route")
		nodetest.Expect(t, c, "SELECT *, verify_view('v') FROM v ORDER BY xs", "{b,a}|3|b|{b,b,b}|t\n{c}|1|c|{c}|t")
		s.Stop(t)
		s = nodetest.StartOn(t, dir)
		c = s.Connect(t)
	}
}

// A transaction may use the labels that it adds to its own enum.
func TestLabelsOfOwnEnum(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, `BEGIN; CREATE TYPE m AS ENUM ('a'); CREATE TABLE t (x m PRIMARY KEY, xs m[]); INSERT INTO t VALUES ('a', '{a}');
		CREATE MATERIALIZED VIEW v AS TABLE t; ALTER TYPE m ADD VALUE 'b'; INSERT INTO t VALUES ('b', '{b}'); COMMIT`)
	nodetest.Expect(t, c, "SELECT * FROM v ORDER BY x", "a|{a}\nb|{b}")
}
