package views_test

import (
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestTypesOfOneNameStayApart(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE SCHEMA a", "CREATE SCHEMA b", "CREATE TYPE a.size AS ENUM ('s', 'l')", "CREATE TYPE b.size AS ENUM ('l', 'm', 's')",
		"CREATE TYPE a.pair AS (x int, y text)", "CREATE TYPE b.pair AS (x text, y int)", "CREATE TABLE t (id int PRIMARY KEY, s text, p text)")
	queries := map[string]string{
		"grouped": "SELECT s::a.size AS x, s::b.size AS y, count(*) FROM t GROUP BY 1, 2",
		"least":   "SELECT min(s::a.size) AS x, min(s::b.size) AS y FROM t",
		"ranked":  "SELECT id, rank() OVER (ORDER BY s::a.size) AS x, rank() OVER (ORDER BY s::b.size) AS y FROM t",
		"arrays":  "SELECT id, ARRAY[s]::a.size[] AS x, ARRAY[s]::b.size[] AS y FROM t",
		"records": "SELECT DISTINCT to_jsonb(p::a.pair) AS x, to_jsonb(p::b.pair) AS y FROM t",
		"plain":   "SELECT id, s::a.size AS x, s::b.size AS y FROM t",
	}
	for name, query := range queries {
		nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW "+name+" AS "+query)
	}
	nodetest.Exec(t, c, "INSERT INTO t VALUES (1, 's', '(1,2)'), (2, 'l', '(3,4)'), (3, 'l', NULL)")
	for name, query := range queries {
		nodetest.Expect(t, c, "SELECT v::text FROM "+name+" v ORDER BY 1", nodetest.Text(t, c, "SELECT v::text FROM ("+query+") v ORDER BY 1"))
	}
	// A replacement takes over the state of the operators that have not changed.
	nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW first AS SELECT min(s::a.size)::text AS x FROM t",
		"CREATE OR REPLACE MATERIALIZED VIEW first AS SELECT min(s::b.size)::text AS x FROM t", "INSERT INTO t VALUES (4, 'm', NULL)")
	nodetest.Expect(t, c, "TABLE first", "l")
}

func TestEventsWithoutAnIDRepeatNoOther(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	const query = "SELECT n FROM deduplicate(e, ts, '1 minute', site, id) WHERE n < 9"
	nodetest.Exec(t, c, "CREATE TABLE e (n int, site text, id int, ts timestamptz) WITH (append_only, partitions = 1, event_time = 'ts', watermark = '1 second')",
		"CREATE MATERIALIZED VIEW live AS "+query, "CREATE MATERIALIZED VIEW final WITH (emit = 'on_window_close') AS "+query,
		`INSERT INTO e SELECT n, site, id, timestamptz '2026-01-01' + n * interval '1 second'
			FROM (VALUES (1, NULL, NULL), (2, NULL, NULL), (3, NULL, 7), (4, NULL, 7), (5, 'a', 7), (6, 'a', 7), (99, 'a', 8)) v (n, site, id)`)
	for _, read := range []string{query, "TABLE live", "TABLE final"} {
		nodetest.Expect(t, c, read+" ORDER BY 1", "1\n2\n3\n5")
	}
}
