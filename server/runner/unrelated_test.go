package runner_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

func TestLoadWithADefinitionDelaysNoOtherDefinition(t *testing.T) {
	const load = "INSERT INTO ledger SELECT generate_series(1, 300)"
	const keyed = "CREATE TABLE ledger (id int) WITH (append_only, key = 'id')"
	for name, statements := range map[string][2]string{
		"new table":  {"", "CREATE TABLE ledger (id int PRIMARY KEY); " + load},
		"new stream": {"", keyed + "; " + load},
		"grant":      {keyed, load + "; GRANT SELECT ON ledger TO PUBLIC; COMMENT ON TABLE ledger IS 'full'"},
	} {
		for where, spill := range eventSpills {
			t.Run(name+" "+where, func(t *testing.T) {
				var held heldViews
				var isHeld atomic.Bool
				held.hold(0)
				s := nodetest.StartWith(t, node.Config{Spill: spill, BeforeStep: func(ctx context.Context, _ delta.RelationID) {
					isHeld.Store(true)
					held.wait(ctx, 0)
				}})
				t.Cleanup(held.open)
				c := latest(t, s)
				nodetest.Exec(t, c, statements[0])
				await := execLater(t, s, statements[1])
				nodetest.Until(t, "the relation to fall behind", isHeld.Load)
				finishes(t, s, "CREATE TABLE other (id int); INSERT INTO other VALUES (1)")
				held.open()
				await()
				for _, route := range []string{"row", "analytic"} {
					answers(t, c, "SET miracledb.route = '"+route+"'; SELECT count(*) FROM ledger, other", "300")
				}
			})
		}
	}
}

func TestErasureWaitsForNoOtherRelation(t *testing.T) {
	s, c, finish := holdLargeUpdate(t, node.Config{Spill: node.Spill{Tick: 50}})
	nodetest.Exec(t, c, "CREATE TABLE ledger (k int) WITH (append_only, key = 'k')", "INSERT INTO ledger VALUES (1), (2)", "INSERT INTO small VALUES (3)")
	finishes(t, s, "SELECT erase_key('ledger', 1), erase_key('small', 3)")
	answers(t, c, "SELECT k, count FROM ledger, other", "2|2")
	finish()
	expectLargeUpdate(t, c)
}

func TestNewObjectsWaitForNoTable(t *testing.T) {
	s, c, finish := holdLargeUpdate(t, node.Config{Spill: node.Spill{Tick: 50}})
	finishes(t, s, "CREATE SCHEMA team; CREATE TYPE team.mood AS ENUM ('calm')")
	finishes(t, s, "CREATE FUNCTION team.usual() RETURNS team.mood RETURN 'calm'::team.mood")
	answers(t, c, "SELECT team.usual()", "calm")
	finish()
	expectLargeUpdate(t, c)
}

func TestViewNamesTheTableThatItWaitsFor(t *testing.T) {
	_, c, finish := holdLargeUpdate(t, node.Config{Spill: node.Spill{Tick: 50}})
	defer finish()
	nodetest.Eventually(t, c, "SELECT name, waits_for FROM miracledb_views ORDER BY 1", "children|child\nother|\ntotal|big")
	nodetest.Exec(t, c, "CREATE ROLE reader", "GRANT SELECT ON total TO reader", "SET ROLE reader")
	answers(t, c, "SELECT name, waits_for FROM miracledb_views", "total|")
}

func TestModestCommitOvertakesManyLargeOnes(t *testing.T) {
	var held heldViews
	s := nodetest.StartWith(t, node.Config{Spill: node.Spill{Tick: 50, Commit: 5}, BeforeStep: held.wait})
	t.Cleanup(held.open)
	c := latest(t, s)
	for i := range 5 {
		name := fmt.Sprint("big", i)
		nodetest.Exec(t, c, "CREATE TABLE "+name+" (id int PRIMARY KEY)")
		big, _ := s.Catalog.Current().Lookup("public", name)
		held.hold(big.ID)
		defer execLater(t, s, "INSERT INTO "+name+" SELECT generate_series(1, 99)")()
		nodetest.Until(t, "the table to fall behind", func() bool { return s.Tables.IsBehind(big.ID) })
	}
	defer held.open()
	nodetest.Exec(t, c, "CREATE TABLE modest (id int PRIMARY KEY)", "CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM modest")
	finishes(t, s, "INSERT INTO modest SELECT generate_series(1, 9)")
	fixture.WantRows(t, c, "TABLE total", "9")
}
