package runner_test

import (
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
	nodetest.Exec(t, c, "CREATE TABLE e (n int) WITH (append_only)", "INSERT INTO e VALUES (1000000)", "SET statement_timeout = '4s'")
	created := make(chan error, 1)
	go func() {
		_, err := c.Exec(t.Context(), "CREATE MATERIALIZED VIEW slow AS SELECT max(md5(g::text)) FROM e, generate_series(1, n) g")
		created <- err
	}()
	nodetest.Eventually(t, writer, "SELECT state FROM miracledb_views", "backfilling")
	// The statement is canceled while the backfill takes these rows, and further ones wait.
	var seen []*views.Held[*version.Version]
	for len(created) == 0 {
		nodetest.Exec(t, writer, "INSERT INTO e VALUES (40000000)", "SELECT FROM e LIMIT 1")
		held, _ := s.Versions.Newest()
		seen = append(seen, held)
		_ = held.Release()
	}
	if err := <-created; err == nil {
		t.Fatal("the backfill was not canceled")
	}
	nodetest.Exec(t, writer, "INSERT INTO e VALUES (1)", "SELECT FROM e LIMIT 1")
	nodetest.Until(t, "all earlier versions to close", func() bool {
		return !slices.ContainsFunc(seen, (*views.Held[*version.Version]).IsOpen)
	})
}
