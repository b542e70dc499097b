package runner_test

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// The joins are small before and after each transaction, but all new rows of one side match all old rows of the other.
func TestChangeOfBothSidesOfAJoinStopsNoView(t *testing.T) {
	for name, c := range map[string]struct {
		rows  int
		views int
		spill node.Spill
	}{
		"pieces of a step": {2000, 5, node.Spill{Circuit: circuit.Sizes{Piece: 50_000}}},
		"parts of views":   {2000, 5, node.Spill{Tick: 500, Circuit: circuit.Sizes{Piece: 20_000}}},
		"parts of tables":  {17_000, 1, node.Spill{Tick: 10_000}},
	} {
		t.Run(name, func(t *testing.T) {
			conn := latest(t, nodetest.StartWith(t, node.Config{Memory: node.LeastMemory, Spill: c.spill}))
			nodetest.Exec(t, conn, "CREATE TABLE t (id int PRIMARY KEY, k int); CREATE TABLE u (id int PRIMARY KEY, k int)",
				fmt.Sprintf("INSERT INTO t SELECT generate_series(1, %d), 1; INSERT INTO u SELECT id, 2 FROM t", c.rows),
				"CREATE MATERIALIZED VIEW vt AS TABLE t", "CREATE MATERIALIZED VIEW vu AS SELECT id, max(k) AS k FROM u GROUP BY 1")
			joins := []string{"t a JOIN u b USING (k)", "t a FULL JOIN u b USING (k)", "t a JOIN t b ON a.k = b.k + 1", "vt a JOIN vu b USING (k)", "u a JOIN vt b USING (k)"}
			for i, join := range joins[:c.views] {
				nodetest.Exec(t, conn, fmt.Sprintf("CREATE MATERIALIZED VIEW v%d AS SELECT a.id, b.id AS other, repeat('x', 2000 + (a.id + b.id) %% 2) FROM %s", i, join))
			}
			for _, by := range []int{1, -1} {
				nodetest.Exec(t, conn, fmt.Sprintf("UPDATE t SET k = k + %d; UPDATE u SET k = k + %[1]d", by))
				for i, want := range []int{0, 2 * c.rows, 0, 0, 0}[:c.views] {
					answers(t, conn, fmt.Sprint("SELECT count(*) FROM v", i), fmt.Sprint(want))
				}
			}
		})
	}
}

// Both sides of each join are computed. Their keys change places, so the join is empty before and after, but not in between.
func TestExchangedKeysOfComputedSidesStopNoView(t *testing.T) {
	for name, spill := range map[string]node.Spill{"pieces": {Circuit: circuit.Sizes{Piece: 50_000}}, "parts": {Tick: 500, Circuit: circuit.Sizes{Piece: 20_000}}} {
		t.Run(name, func(t *testing.T) {
			c := latest(t, nodetest.StartWith(t, node.Config{Memory: node.LeastMemory, Spill: spill}))
			nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, k int); CREATE TABLE u (id int PRIMARY KEY, k int); CREATE TABLE w (id int PRIMARY KEY)",
				"INSERT INTO t SELECT generate_series(1, 2000), 1; INSERT INTO u SELECT id, 2 FROM t; INSERT INTO w SELECT id FROM t")
			sides := []string{"(SELECT id, max(k) AS k FROM %s GROUP BY id)", "(SELECT id, k FROM w LEFT JOIN %s USING (id))", "(SELECT DISTINCT id, k FROM %s)",
				"(SELECT DISTINCT ON (id) id, k FROM %s ORDER BY id, k)", "(SELECT id, sum(k) OVER (PARTITION BY id) AS k FROM %s)"}
			for i, side := range sides {
				nodetest.Exec(t, c, fmt.Sprintf("CREATE MATERIALIZED VIEW v%d AS SELECT a.id, b.id AS other, repeat('x', 2000 + (a.id + b.id) %% 2) FROM %s a JOIN %s b USING (k)",
					i, fmt.Sprintf(side, "t"), fmt.Sprintf(side, "u")))
			}
			nodetest.Exec(t, c, "UPDATE t SET k = 3 - k; UPDATE u SET k = 3 - k", "UPDATE t SET k = 3 - k WHERE id = 1")
			for i := range sides {
				answers(t, c, fmt.Sprint("SELECT count(*) FROM v", i), "2000")
			}
		})
	}
}

// The sum is large between two pieces, and 3 after the step.
func TestTableFunctionSeesNoPartialSum(t *testing.T) {
	c := latest(t, nodetest.StartWith(t, node.Config{Memory: node.LeastMemory, Spill: node.Spill{Circuit: circuit.Sizes{Piece: 2000}}}))
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, n int)", "CREATE MATERIALIZED VIEW v AS SELECT repeat('x', 2000) || generate_series(1, sum(n)) FROM t",
		"INSERT INTO t SELECT i, CASE WHEN i = 0 THEN 3 WHEN i <= 1000 THEN 20000 ELSE -20000 END FROM generate_series(0, 2000) i")
	answers(t, c, "SELECT count(*) FROM v", "3")
}

// Each change fits into a piece, but the rows that the first join makes of it do not.
func TestChangeOfBothSidesOfALaterJoinStopsNoView(t *testing.T) {
	c := latest(t, nodetest.StartWith(t, node.Config{Memory: node.LeastMemory}))
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, k int); CREATE TABLE u (id int PRIMARY KEY, k int); CREATE TABLE w (id int PRIMARY KEY, note text)",
		"INSERT INTO t SELECT generate_series(1, 2000), 1; INSERT INTO u SELECT id, 2 FROM t; INSERT INTO w SELECT id, repeat('x', 2000) FROM t",
		"CREATE MATERIALIZED VIEW v AS SELECT t.id, u.id AS other, note FROM t JOIN w USING (id) JOIN u USING (k)", "UPDATE t SET k = 2; UPDATE u SET k = 3")
	answers(t, c, "SELECT count(*) FROM v", "0")
}

// An update that keeps the keys must not leave the rows of an outer join without their partners in between: a later join would multiply them.
func TestUpdateOfBothSidesOfAnOuterJoinStopsNoView(t *testing.T) {
	for name, spill := range map[string]node.Spill{"one step": {}, "pieces": {Circuit: circuit.Sizes{Piece: 50_000}}, "parts": {Tick: 500, Circuit: circuit.Sizes{Piece: 20_000}}} {
		t.Run(name, func(t *testing.T) {
			c := latest(t, nodetest.StartWith(t, node.Config{Memory: node.LeastMemory, Spill: spill}))
			for k, name := range []string{"w", "t", "u"} {
				nodetest.Exec(t, c, fmt.Sprintf("CREATE TABLE %s (id int PRIMARY KEY, k int, x text); INSERT INTO %[1]s SELECT i, %d, md5(i::text) FROM generate_series(1, 2000) i", name, k))
			}
			nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW vt AS TABLE t", "CREATE MATERIALIZED VIEW tu AS SELECT id, vt.k, vt.x || u.x AS x FROM vt JOIN u USING (id)")
			joins := []string{"w a LEFT JOIN t b USING (id) JOIN u c ON c.k = coalesce(b.k, 2)", "u b RIGHT JOIN t a USING (id) JOIN w c ON c.k = coalesce(b.k, 0)",
				"w a LEFT JOIN tu b USING (id) JOIN w c ON c.k = coalesce(b.k, 0)"}
			for i, join := range joins {
				nodetest.Exec(t, c, fmt.Sprintf("CREATE MATERIALIZED VIEW v%d AS SELECT repeat(a.x || c.x, 10), b.x FROM %s", i, join))
			}
			nodetest.Exec(t, c, "UPDATE t SET x = reverse(x); UPDATE u SET x = reverse(x)")
			for i := range joins {
				answers(t, c, fmt.Sprint("SELECT count(*) FROM v", i), "0")
			}
		})
	}
}

func TestReorderedChangesGiveTheRowsOfTheQuery(t *testing.T) {
	c := latest(t, nodetest.StartWith(t, node.Config{Spill: node.Spill{Tick: 7, Circuit: circuit.Sizes{Piece: 150}}}))
	table(t, c, 30)
	nodetest.Exec(t, c, "CREATE TABLE u (k int, n numeric, tags text[], unread jsonb NOT NULL DEFAULT '1')", "CREATE TABLE e (k int) WITH (append_only)",
		"CREATE MATERIALIZED VIEW vt AS TABLE t", "CREATE MATERIALIZED VIEW vu AS TABLE u")
	queries := []string{"SELECT id, n, tags FROM vt FULL JOIN vu USING (k)", "SELECT k, min(v), max(n), count(*) FROM vt LEFT JOIN u USING (k) GROUP BY k",
		"SELECT id FROM t WHERE NOT EXISTS (SELECT FROM vu WHERE k = t.k AND n > 2)", "SELECT id, count(*) FROM vt JOIN e USING (k) GROUP BY 1",
		"SELECT count(*) FROM vt, vu", "SELECT a.id, b.v FROM vt a JOIN vt b ON a.k = b.id", "SELECT id, n, count FROM v0 JOIN v3 USING (id)",
		"SELECT id, (SELECT v FROM vt WHERE id + 1 = t.k) FROM t", "SELECT id, n FROM vt JOIN u USING (k) WHERE u.k = 3",
		"SELECT id, 6 / (SELECT count(*) FROM vu) AS part FROM vt WHERE 1000 / (v + 1) >= 0", "WITH w AS (TABLE t) SELECT a.id, b.v FROM w a LEFT JOIN w b ON a.k = b.id"}
	nodetest.Exec(t, c, "INSERT INTO u VALUES (1, 1)")
	for i, q := range queries {
		nodetest.Exec(t, c, fmt.Sprintf("CREATE MATERIALIZED VIEW v%d AS %s", i, q))
	}
	nodetest.Exec(t, c, "UPDATE t SET v = -1; UPDATE u SET n = 2")
	fails(t, c, "TABLE v9", "division by zero")
	random := rand.New(rand.NewPCG(4, 6))
	for range 4 {
		nodetest.Exec(t, c, fmt.Sprintf(`UPDATE t SET k = nullif((id + %d) %% 9, 0), v = v + 1 + id %% 2; DELETE FROM t WHERE id = %[1]d;
			UPDATE u SET k = (k + %d) %% 9; DELETE FROM u WHERE k = %[2]d; INSERT INTO e SELECT generate_series(1, 9) / 2;
			INSERT INTO u SELECT i / 2, i / 4 * 1.50, ARRAY[NULL, 'a'] FROM generate_series(1, 12) i`, random.IntN(30), random.IntN(9)))
		for i, q := range queries {
			equals(t, c, fmt.Sprint("v", i), q)
		}
	}
}

// The count changes with each piece of the step, but the join must see only its last value.
func TestAnAggregateReachesAJoinOncePerStep(t *testing.T) {
	work := func(piece limit.Bytes) uint64 {
		c := latest(t, nodetest.StartWith(t, node.Config{Spill: node.Spill{Circuit: circuit.Sizes{Piece: piece}}}))
		nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, v int); CREATE TABLE u AS SELECT generate_series(1, 2000) AS id", "SET miracledb.route = row",
			"CREATE MATERIALIZED VIEW v AS SELECT id, (SELECT count(*) FROM t WHERE v > 0) AS n, (SELECT max(v) FROM t) AS last FROM u")
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		nodetest.Exec(t, c, "INSERT INTO t SELECT i, i FROM generate_series(1, 10000) i", "UPDATE t SET v = v + 1")
		answers(t, c, "SELECT n, last, count(*) FROM v GROUP BY 1, 2", "10000|10001|2000")
		runtime.ReadMemStats(&after)
		return after.TotalAlloc - before.TotalAlloc
	}
	if whole, pieces := work(64*limit.MiB), work(limit.KiB); pieces > 4*whole {
		t.Errorf("the changes allocate %d bytes in pieces, and %d at once", pieces, whole)
	}
}

// Allocated bytes stand for the work, because reading a row allocates.
func TestCreatingAViewWithACorrelatedSubqueryTakesLinearWork(t *testing.T) {
	c := latest(t, nodetest.StartWith(t, node.Config{}))
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, k int, x text)", "INSERT INTO t SELECT i, i, md5(i::text) FROM generate_series(1, 2000) i", "SET miracledb.route = row")
	work := func(query string) uint64 {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW v AS "+query)
		runtime.ReadMemStats(&after)
		answers(t, c, "SELECT count(x) FROM v", "2000")
		nodetest.Exec(t, c, "DROP MATERIALIZED VIEW v")
		return after.TotalAlloc - before.TotalAlloc
	}
	join := work("SELECT u.id, t.x FROM t u LEFT JOIN t USING (k)")
	for _, query := range []string{"SELECT id, (SELECT x FROM t WHERE k = u.k) FROM t u", "SELECT id, ARRAY(SELECT x FROM t WHERE k = u.k ORDER BY x) AS x FROM t u",
		"SELECT id, l.x FROM t u, LATERAL (SELECT x FROM t WHERE k = u.k ORDER BY x LIMIT 2) l"} {
		if got := work(query); got > 10*join {
			t.Errorf("%s allocates %d bytes, and a join %d", query, got, join)
		}
	}
	fails(t, c, "UPDATE t SET k = 1; CREATE MATERIALIZED VIEW v AS SELECT id, (SELECT x FROM t WHERE k = u.k) FROM t u", "21000")
	fails(t, c, "CREATE MATERIALIZED VIEW v AS SELECT id, (SELECT x FROM t WHERE k / 2 = u.k) FROM t u", "21000")
}
