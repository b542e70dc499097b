package schemachange_test

import (
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

const optionsOfV = "SELECT array(SELECT unnest(reloptions) ORDER BY 1) FROM pg_class WHERE relname = 'v'"

func TestReplacementKeepsTheOptionsThatItDoesNotName(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	const replace, query = "CREATE OR REPLACE MATERIALIZED VIEW v ", " AS SELECT ts::date AS day, sum(12 / n), max(s::date) FROM t WHERE "
	nodetest.Exec(t, c, "CREATE TABLE t (ts timestamptz, n int, s text)", "INSERT INTO t VALUES ('2026-01-01 20:00Z', 3, '01/02/2026'), (now(), 0, NULL)",
		replace+"WITH (time_zone = 'Asia/Tokyo', date_order = 'dmy', retention = '200y', on_fault = 'skip', row_security = 'on')"+query+"n < 5 GROUP BY 1",
		"SET TimeZone = 'America/Lima'", replace+query+"n < 6 GROUP BY 1")
	nodetest.Expect(t, c, "TABLE v", "2026-01-02|4|2026-02-01")
	nodetest.Expect(t, c, optionsOfV, "{date_order=dmy,on_fault=skip,retention=200y,row_security=on,time_zone=Asia/Tokyo}")

	nodetest.Exec(t, c, "ALTER MATERIALIZED VIEW v RESET (on_fault)", "RESET TimeZone",
		replace+"WITH (time_zone = DEFAULT, retention = '100y', row_security = 'off')"+query+"n > 0 GROUP BY 1")
	nodetest.Expect(t, c, "TABLE v", "2026-01-01|4|2026-02-01")
	nodetest.Expect(t, c, optionsOfV, "{date_order=dmy,retention=100y}")
}

func TestReplacementKeepsAViewFinal(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	const query = " AS SELECT window_end, count(*) FROM tumble(s, ts, '1 min') WHERE "
	nodetest.Exec(t, c, "CREATE TABLE s (ts timestamptz, n int) WITH (append_only, event_time = 'ts', watermark = '1s')",
		"CREATE MATERIALIZED VIEW v WITH (emit = 'on_window_close')"+query+"n > 0 GROUP BY 1", "CREATE OR REPLACE MATERIALIZED VIEW v"+query+"n > 1 GROUP BY 1",
		"INSERT INTO s VALUES ('2026-01-01 10:00Z', 2), ('2026-01-01 10:05Z', 2)")
	nodetest.Eventually(t, c, "TABLE v", "2026-01-01 10:01:00+00|1")
}

func TestOptionsWithoutAnEffectAreRefused(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (ts timestamptz)", "CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM t",
		"CREATE MATERIALIZED VIEW v WITH (retention = '1 day') AS SELECT time_bucket('1 hour', ts) AS ts, count(*) FROM t GROUP BY 1")
	const ungrouped = " AS SELECT ts, count(*) FROM t GROUP BY 1"
	for _, statement := range []string{
		"CREATE MATERIALIZED VIEW w WITH (retention = '1 day') AS SELECT count(*) FROM t",
		"ALTER MATERIALIZED VIEW total SET (retention = '1 day')",
		"CREATE OR REPLACE MATERIALIZED VIEW v" + ungrouped,
		"CREATE TABLE u (n int) WITH (retention = '1 day')",
		"ALTER TABLE t SET (retention = '1 day')",
		"CREATE TEMPORARY TABLE u (n int) WITH (topic = 'u')",
		"CREATE TEMPORARY TABLE u (n int); ALTER TABLE u SET (keep_topic)",
	} {
		nodetest.Refused(t, c, statement, "22023")
	}
	nodetest.Exec(t, c, "CREATE OR REPLACE MATERIALIZED VIEW v WITH (retention = DEFAULT)"+ungrouped)
	nodetest.Expect(t, c, optionsOfV, "{}")
}

func TestDatabaseRefusesAnOrderThatItCannotObey(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	for _, option := range []string{"LOCALE 'en_US.UTF-8'", "LC_COLLATE 'de_DE'", "LOCALE 'C' LOCALE_PROVIDER icu ICU_LOCALE 'sv'"} {
		nodetest.Refused(t, c, "CREATE DATABASE d "+option, "0A000")
	}
	nodetest.Exec(t, c, "CREATE DATABASE d LC_COLLATE 'C.UTF-8' LC_CTYPE 'en_US.UTF-8'")
}
