package runner_test

import (
	"strings"
	"testing"

	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// Each transaction defines the relation big and fills it with the numbers from 1 to 300. The disk is copied while big is behind.
func TestNewRelationFallsBehind(t *testing.T) {
	const (
		table = "CREATE TABLE big (id int PRIMARY KEY, n int);"
		fill  = "INSERT INTO big SELECT i, i FROM generate_series(1, 300) i;"
		view  = "CREATE MATERIALIZED VIEW total AS SELECT sum(id) FROM big;"
	)
	for name, test := range map[string]struct{ before, large string }{
		"from a query":   {"", "CREATE TABLE big AS SELECT i AS id, i AS n FROM generate_series(1, 300) i;" + view},
		"indexed":        {"", table + fill + "CREATE UNIQUE INDEX ON big (n);" + view},
		"rewritten":      {table + fill + view + "CREATE INDEX ON big (n)", "ALTER TABLE big ALTER n TYPE text"},
		"with a new key": {"CREATE TABLE big (id int, n int);" + fill + view, "ALTER TABLE big ADD PRIMARY KEY (n)"},
		"swapped":        {table, strings.ReplaceAll(table+fill, "big", "next") + "DROP TABLE big; ALTER TABLE next RENAME TO big;" + view},
		"keyed stream":   {"", "CREATE TABLE big (id int, n int) WITH (append_only, key = 'n');" + fill + view},
		"stream with a watermark": {"", `CREATE TABLE big (id int, n int, ts timestamptz) WITH (append_only, event_time = 'ts', watermark = '1 s');
			INSERT INTO big SELECT i, i, to_timestamp(i) FROM generate_series(1, 300) i; INSERT INTO big (ts) VALUES (to_timestamp(5000));
			CREATE MATERIALIZED VIEW total WITH (emit = 'on_window_close') AS SELECT sum(id), window_start FROM tumble(big, ts, '1 hour') GROUP BY 2`},
	} {
		t.Run(name, func(t *testing.T) {
			h := startHeldBackground(t, node.Config{Spill: eventSpills["on disk"]})
			c := h.c
			nodetest.Exec(t, c, test.before)
			finish := h.hold(t, test.large, "TABLE big")
			crashed := flushAndCopy(t, h.Server, h.disk)
			finish()

			const query = "SELECT sum(id) FROM big; SELECT id FROM big WHERE n = '7'; SELECT sum FROM total"
			answers(t, c, query, "45150\n7\n45150")
			c = latest(t, nodetest.StartOn(t, crashed))
			answers(t, c, query, "45150\n7\n45150")
			nodetest.Exec(t, c, "SET miracledb.route = analytic")
			answers(t, c, "SELECT sum(id) FROM big", "45150")
		})
	}
}

// The log has all records of a new topic, so the stores need no flush, whose cost grows with the number of relations.
func TestCreatingAndFillingARelationFlushesNothing(t *testing.T) {
	s := nodetest.Start(t)
	c := latest(t, s)
	saveCheckpoint(t, s)
	before := s.Columnar.DurablePosition()
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t SELECT generate_series(1, 9)",
		"CREATE TABLE e (id int) WITH (append_only); INSERT INTO e TABLE t")
	answers(t, c, "SELECT count(*) FROM t JOIN e USING (id)", "9")
	if after := s.Columnar.DurablePosition(); after != before {
		t.Errorf("the column store was flushed at %v", after)
	}
}
