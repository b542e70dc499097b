package publish_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

const keyedEvents = `CREATE TABLE e (k int, id int, at timestamptz) WITH (append_only, key = 'k', event_time = 'at', watermark = '0 seconds');
	INSERT INTO e SELECT i % 3, i, '2026-01-01Z'::timestamptz + i * interval '1 minute' FROM generate_series(1, 9) i;
	CREATE MATERIALIZED VIEW v AS SELECT k, id, at FROM e`

// publishThrice publishes v to a whole topic, to one that has lost its records, and in Debezium's format. It returns a check of their consumers.
func publishThrice(t *testing.T, s *nodetest.Server, c *pgx.Conn) (check func()) {
	nodetest.Exec(t, c, "CREATE PUBLICATION whole FOR TABLE v WITH (topic = 'whole', key = 'id')", "CREATE PUBLICATION cut FOR TABLE v WITH (topic = 'cut', key = 'id')",
		"CREATE PUBLICATION bag FOR TABLE v WITH (topic = 'bag', format = debezium)", "CREATE PUBLICATION keyless FOR TABLE v WITH (topic = 'keyless')")
	settle(t, c)
	expire(t, s, c, "cut")
	return func() {
		t.Helper()
		settle(t, c)
		cut := "(TABLE seen_cut UNION ALL SELECT _key, _value, _offset FROM cut) o"
		for _, sum := range []string{lastOfKeys("whole", ""), lastOfKeys(cut, ""), sumOfImages("bag", "")} {
			nodetest.Expect(t, c, differs(sum, "v"), "")
		}
	}
}

func TestAnErasureTakesTheRowsOfAViewBack(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, keyedEvents)
	check := publishThrice(t, s, c)
	id := nodetest.Text(t, c, "SELECT erase_key('e', 1)")
	nodetest.Exec(t, c, "INSERT INTO e VALUES (1, 10, '2026-01-02Z')", "SELECT erase_key('e', 2), erase_key('e', 7)")
	check()
	nodetest.Expect(t, c, "SELECT (SELECT count(*) FROM whole), (SELECT count(*) FROM keyless)", "16|10")
	nodetest.Expect(t, c, fmt.Sprintf(`SELECT s->'complete', s->'unreached' @> '[{"name": "keyless"}]' FROM erasure_status(%s) s`, id), "false|t")
}

func TestARepairTakesRowsBackOrIsRefused(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, keyedEvents)
	check := publishThrice(t, s, c)
	// The final view keeps the erasure from v, which then has rows that its query lacks.
	nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW final WITH (emit = 'on_window_close') AS SELECT window_start, count(*) FROM tumble(v, at, '1 minute') GROUP BY 1",
		"SET miracledb.partial_erasure = on", "SELECT erase_key('e', 1)", "DROP MATERIALIZED VIEW final")
	nodetest.Expect(t, c, "SELECT count(*) FROM v", "9")
	nodetest.Refused(t, c, "SELECT repair_relation('v')", "2BP01")
	nodetest.Exec(t, c, "DROP PUBLICATION keyless", "SELECT repair_relation('v')")
	nodetest.Expect(t, c, "SELECT count(*) FROM v", "6")
	check()
}

// A restored server repeats an erasure as it starts, and no publication may keep it from that.
func TestARepeatedErasureTakesRowsBackOrIsAnAlarm(t *testing.T) {
	s := nodetest.Start(t)
	c, repo := s.Connect(t), fixture.NewRepo(t)
	nodetest.Exec(t, c, keyedEvents)
	publishThrice(t, s, c)
	fixture.BackUp(t, s, repo)
	before := time.Now()
	nodetest.Exec(t, c, "SELECT erase_key('e', 1)")
	fixture.BackUp(t, s, repo)
	c = nodetest.StartOn(t, fixture.MustRestore(t, repo, before)).Connect(t)
	nodetest.Expect(t, c, "SELECT count(*) FROM v", "6")
	nodetest.Eventually(t, c, differs(lastOfKeys("whole", ""), "v"), "")
	nodetest.Expect(t, c, "SELECT name FROM miracledb_publications WHERE state = 'failing'", "cut")
}
