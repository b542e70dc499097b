package events_test

import (
	"strconv"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

const chainAggregate = `CREATE FUNCTION link(text, int) RETURNS text LANGUAGE sql IMMUTABLE AS 'SELECT md5($1 || coalesce($2, 0))';
	CREATE AGGREGATE chain(int) (sfunc = link, stype = text, initcond = '')`

func TestFoldByRevisionKeepsOneStateForEachKey(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	const query = "SELECT k, chain(n ORDER BY _revision) FROM ledger GROUP BY k"
	nodetest.Exec(t, c, chainAggregate, "CREATE TABLE ledger (k int, n int) WITH (append_only, key = 'k', partitions = 3)",
		"INSERT INTO ledger VALUES (1, NULL), (1, 2)", "CREATE MATERIALIZED VIEW forwards AS "+query,
		"CREATE MATERIALIZED VIEW backwards AS SELECT k, chain(n ORDER BY _revision DESC) FROM ledger WHERE k = 1 GROUP BY k")
	sizes := map[int]string{}
	for round := range 20 {
		nodetest.Exec(t, c, "INSERT INTO ledger SELECT i % 50, i FROM generate_series(1, 1000) i", "TABLE forwards")
		sizes[round] = nodetest.Text(t, c, "SELECT state_bytes FROM miracledb_views WHERE name = 'forwards'")
	}
	nodetest.Expect(t, c, "SELECT "+sizes[19]+" <= 1.5 * "+sizes[4], "t")
	nodetest.Expect(t, c, "SELECT name FROM miracledb_views v WHERE v::text LIKE '%for ever%'", "backwards")
	s.Stop(t)
	c = nodetest.StartProcess(t, s.Data).Connect(t)
	nodetest.Exec(t, c, "SELECT erase_key('ledger', 2)", "INSERT INTO ledger VALUES (1, 5), (2, 6)")
	nodetest.Expect(t, c, "TABLE forwards ORDER BY k", nodetest.Text(t, c, query+" ORDER BY k"))
	nodetest.Expect(t, c, "SELECT verify_view('backwards')", "t")
}

func TestFoldByRevisionTakesALargeTransactionInPieces(t *testing.T) {
	t.Parallel()
	c := nodetest.StartWith(t, node.Config{Spill: node.Spill{Circuit: circuit.Sizes{Piece: 16 << 10}}}).Connect(t)
	const query = "SELECT k, chain(n ORDER BY _revision) FROM ledger GROUP BY k"
	nodetest.Exec(t, c, chainAggregate, "CREATE TABLE ledger (k int, n int) WITH (append_only, key = 'k', partitions = 3)",
		"CREATE MATERIALIZED VIEW folded AS "+query, "INSERT INTO ledger SELECT i % 7, -i FROM generate_series(1, 30000) i")
	nodetest.Expect(t, c, "TABLE folded ORDER BY k", nodetest.Text(t, c, query+" ORDER BY k"))
	nodetest.Expect(t, c, "SELECT state_bytes FROM miracledb_views WHERE state_bytes > 1e6", "")
}

// Other aggregates on disk take a large change sorted by group, which does not keep the order within a group.
func TestFoldByRevisionKeepsItsOrderOnDisk(t *testing.T) {
	t.Parallel()
	c := nodetest.StartWith(t, node.Config{Spill: node.Spill{State: true, Circuit: circuit.Sizes{Piece: 16 << 10}}}).Connect(t)
	const query = "SELECT k, chain(n ORDER BY _revision), string_agg(n::text, ',' ORDER BY n) FROM ledger GROUP BY k"
	const load = "INSERT INTO ledger SELECT i % 7, -i FROM generate_series(1, 3000) i"
	nodetest.Exec(t, c, chainAggregate, "CREATE TABLE ledger (k int, n int) WITH (append_only, key = 'k')",
		"CREATE MATERIALIZED VIEW stepped AS "+query, load, load, "CREATE MATERIALIZED VIEW filled AS "+query)
	nodetest.Expect(t, c, "SELECT verify_view('stepped'), verify_view('filled')", "t|t")
}

func TestErasureReadsNoEventsOfOtherKeys(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	nodetest.Exec(t, c, chainAggregate)
	for i, keyType := range []string{"int", "text", "numeric", "char(4)"} {
		of := strings.NewReplacer("#", strconv.Itoa(i), "TYPE", keyType).Replace
		nodetest.Exec(t, c, of("CREATE TABLE s# (n int, k TYPE) WITH (append_only, key = 'k'); INSERT INTO s# SELECT i, i % 5 FROM generate_series(1, 100) i"),
			of("CREATE MATERIALIZED VIEW folded# AS SELECT n % 2 AS odd, k, chain(n ORDER BY _revision), count(DISTINCT n % 7) FROM s# WHERE n > 3 GROUP BY 1, 2"),
			of("CREATE MATERIALIZED VIEW top# AS SELECT max(total) FROM (SELECT sum(n) AS total FROM s# GROUP BY k) sums"),
			of("CREATE MATERIALIZED VIEW mixed# AS SELECT k, sum(n) FROM s# GROUP BY ROLLUP (k)"), of("SELECT erase_key('s#', '0')"))
		verify := of("SELECT verify_view('folded#'), verify_view('top#'), verify_view('mixed#')")
		nodetest.Expect(t, c, verify, "t|t|t")
		nodetest.Until(t, "only the view with a total of all keys to have read events", func() bool {
			read := map[string]int64{}
			for _, v := range s.Runner.Status() {
				read[v.Relation.Name] = v.Read
			}
			return read[of("folded#")] == 0 && read[of("top#")] == 0 && read[of("mixed#")] == 80
		})
		nodetest.Exec(t, c, of("INSERT INTO s# VALUES (7, '0'), (8, '2')"))
		nodetest.Expect(t, c, verify, "t|t|t")
		nodetest.Exec(t, c, of("BEGIN; INSERT INTO s# VALUES (9, '2'); SELECT erase_key('s#', '1'); COMMIT"))
		nodetest.Expect(t, c, verify, "t|t|t")
	}
}

func TestFoldByRevisionIsFilledWithoutHoldingItsEvents(t *testing.T) {
	testenv.OnlyInConformance(t)
	t.Parallel()
	_, c := start(t)
	const query = "SELECT k, mix(n ORDER BY _revision) FROM ledger GROUP BY k"
	nodetest.Exec(t, c, "CREATE FUNCTION stir(int, int) RETURNS int LANGUAGE sql IMMUTABLE AS 'SELECT (31 * $1 + 999999 / $2) % 1000003'",
		"CREATE AGGREGATE mix(int) (sfunc = stir, stype = int, initcond = '0')", "CREATE TABLE ledger (k int, n int) WITH (append_only, key = 'k', partitions = 3)",
		"CREATE MATERIALIZED VIEW stepped AS "+query, "INSERT INTO ledger SELECT i % 7, i FROM generate_series(1, 60000) i", "CREATE MATERIALIZED VIEW filled AS "+query)
	for _, view := range []string{"stepped", "filled"} {
		nodetest.Expect(t, c, "TABLE "+view+" ORDER BY k", nodetest.Text(t, c, query+" ORDER BY k"))
	}
	nodetest.Expect(t, c, "SELECT name, state_bytes FROM miracledb_views WHERE state_bytes > 1.5e6", "")

	nodetest.Exec(t, c, "INSERT INTO ledger SELECT i % 7, i FROM generate_series(0, 20000) i")
	if _, err := c.Exec(t.Context(), "TABLE filled"); err == nil || !strings.Contains(err.Error(), "division by zero") {
		t.Errorf("a view whose fold fails in the middle of a transaction is read with %v", err)
	}
	nodetest.Exec(t, c, "SELECT erase_key('ledger', 0)")
	nodetest.Expect(t, c, "TABLE filled ORDER BY k", nodetest.Text(t, c, query+" ORDER BY k"))
}
