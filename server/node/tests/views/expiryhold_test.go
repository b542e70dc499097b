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
