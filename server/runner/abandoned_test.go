package runner_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/version"
)

// An open version keeps the files of all stores, and the purge of an erasure waits for it.
func TestCanceledBackfillKeepsNoVersion(t *testing.T) {
	s := nodetest.StartWith(t, node.Config{})
	c, writer := s.Connect(t), s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE e (id int) WITH (append_only)", "INSERT INTO e VALUES (1)")
	inFirstStep, endFirstStep := gate(t, 1)
	inSecondStep, endSecondStep := gate(t, 2)
	pid := c.PgConn().PID()
	created := background(c, "CREATE MATERIALIZED VIEW slow AS SELECT max(id) FROM e WHERE "+inFirstStep+" AND "+inSecondStep)
	nodetest.Eventually(t, writer, "SELECT state FROM miracledb_views", "backfilling")
	var seen []*views.Held[*version.Version]
	// The statement is canceled while the backfill takes the first of these rows, and further ones wait.
	for id := 2; id < 20; id++ {
		nodetest.Exec(t, writer, fmt.Sprintf("INSERT INTO e VALUES (%d)", id), "SELECT FROM e LIMIT 1")
		held, _ := s.Versions.Newest()
		seen = append(seen, held)
		_ = held.Release()
		endFirstStep()
	}
	answers(t, writer, fmt.Sprintf("SELECT pg_cancel_backend(%d)", pid), "t")
	endSecondStep()
	if err := <-created; err == nil {
		t.Fatal("the backfill was not canceled")
	}
	nodetest.Exec(t, writer, "INSERT INTO e VALUES (1)", "SELECT FROM e LIMIT 1")
	nodetest.Until(t, "all earlier versions to close", func() bool {
		return !slices.ContainsFunc(seen, (*views.Held[*version.Version]).IsOpen)
	})
}

// The gate ignores the cancellation, as a long call of a built-in function does.
func TestCanceledBackfillHoldsUpNoView(t *testing.T) {
	s := nodetest.StartWith(t, node.Config{})
	c, creator := beside(t, s), s.Connect(t)
	held, open := gate(t, 1)
	nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW highest AS SELECT max(id) FROM t", "SET statement_timeout = '10s'")
	nodetest.Exec(t, creator, "SET statement_timeout = 300")
	// The second attempt finds the backfill of the first.
	for attempt := range 2 {
		fails(t, creator, "CREATE OR REPLACE MATERIALIZED VIEW highest AS SELECT max(id + 1) FROM t WHERE "+held, "57014")
		nodetest.Exec(t, c, fmt.Sprintf("UPDATE t SET v = %d", attempt))
		answers(t, c, "SELECT max(n) FROM good", fmt.Sprint(attempt))
	}
	open()
	nodetest.Exec(t, c, "CREATE OR REPLACE MATERIALIZED VIEW highest AS SELECT max(id + 2) FROM t")
	answers(t, c, "TABLE highest", "5")
}
