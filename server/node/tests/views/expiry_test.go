package views_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// The replacement is allowed because no event has expired, and its running totals need the events until it has committed.
func TestNoRowExpiresBetweenAReplacementAndItsCommit(t *testing.T) {
	p := startPipeline(t, "partitions = 1, retention = '1 hour'")
	const totals = "SELECT count(*) OVER (ORDER BY ts) n FROM s WHERE k < %d"
	p.exec("CREATE TABLE other (k int) WITH (append_only, retention = '1 hour')", fmt.Sprintf(replaceFinal, "totals", fmt.Sprintf(totals, 10)),
		"INSERT INTO other VALUES (1)")
	p.insert(1, 60, 120, 180)
	p.exec("TABLE totals")
	replacing := p.s.Connect(t)
	nodetest.Exec(t, replacing, "BEGIN", fmt.Sprintf(replaceFinal, "totals", fmt.Sprintf(totals, 11)))
	p.now.Advance(2 * time.Hour)
	nodetest.Eventually(t, p.c, "SELECT count(*) FROM other", "0")
	nodetest.Exec(t, replacing, "COMMIT")
	p.insert(1, 240, 300)
	nodetest.Expect(t, p.c, "TABLE totals ORDER BY 1", "1\n2\n3\n4")
	nodetest.Eventually(t, p.c, "SELECT count(*) FROM s", "2")
}

func TestAReadOfThePastFailsForExpiredRows(t *testing.T) {
	p := startPipeline(t, "retention = '1 minute'")
	p.exec("CREATE MATERIALIZED VIEW recent WITH (retention = '1 minute') AS TABLE s", "INSERT INTO s VALUES (1)", "TABLE recent")
	reader := p.s.Connect(t)
	const counts = "SELECT count(*), (SELECT count(*) FROM recent) FROM s"
	nodetest.Exec(t, reader, fmt.Sprintf("SET miracledb.as_of = '%v'", p.s.Log.End()))
	nodetest.Expect(t, reader, counts, "1|1")
	p.now.Advance(2 * time.Minute)
	nodetest.Eventually(t, p.c, counts, "0|0")
	nodetest.Refused(t, reader, "SELECT count(*) FROM s", "72000")
	nodetest.Refused(t, reader, "SELECT count(*) FROM recent", "72000")
	p.exec("INSERT INTO s VALUES (2)", "TABLE recent")
	nodetest.Exec(t, reader, fmt.Sprintf("SET miracledb.as_of = '%v'", p.s.Log.End()))
	nodetest.Expect(t, reader, counts, "1|1")
}

// A group whose input has expired keeps a stored NULL, because that may stand for a column which the view did not have yet.
func TestAKeptGroupFailsIfAComputedColumnStaysNull(t *testing.T) {
	p := startPipeline(t, "retention = '1 minute'")
	const tier = `CREATE OR REPLACE MATERIALIZED VIEW tier WITH (retention = '100 years') AS
		SELECT time_bucket('1 day', ts), count(*), CASE WHEN count(*) > 1 THEN 'many' END AS size FROM s WHERE k < %d GROUP BY 1`
	p.exec(fmt.Sprintf(tier, 10))
	p.insert(1, 60)
	p.exec("TABLE tier")
	p.now.Advance(2 * time.Minute)
	nodetest.Eventually(t, p.c, "SELECT count(*) FROM s", "0")
	p.exec(fmt.Sprintf(tier, 11))
	nodetest.Expect(t, p.c, "SELECT count FROM tier", "1")
	p.insert(1, 120)
	nodetest.Refused(t, p.c, "TABLE tier", "55000")
	p.exec(accepting(fmt.Sprintf(tier, 11)))
	p.insert(1, 180)
	nodetest.Expect(t, p.c, "SELECT count FROM tier", "3")
}
