package live

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/coder/websocket"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

func TestAConnectionServesCommandsWhileAViewIsBehind(t *testing.T) {
	var isHeld atomic.Bool
	resume := make(chan struct{})
	s := nodetest.StartWith(t, node.Config{BeforeStep: func(ctx context.Context, _ delta.RelationID) {
		if isHeld.Load() {
			select {
			case <-resume:
			case <-ctx.Done():
			}
		}
	}})
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY)", "CREATE MATERIALIZED VIEW v AS SELECT count(*) AS n FROM t")
	leaving, closing, joining, witness := openPage(t, s.HTTP, ""), openPage(t, s.HTTP, ""), openPage(t, s.HTTP, ""), openPage(t, s.HTTP, "")
	for _, p := range []*page{leaving, closing, joining} {
		p.subscribe("TABLE t")
		p.subscribe("TABLE v")
		p.settle()
	}
	seen := witness.subscribe("TABLE t")
	isHeld.Store(true)
	nodetest.Exec(t, c, "INSERT INTO t VALUES (1)")
	witness.await(seen, `{"id":1}`)
	awaitSubscriptions := func(n int) {
		t.Helper()
		nodetest.Until(t, "the number of subscriptions", func() bool { return s.LiveQueries().Subscriptions == n })
	}

	fixture.MustSucceed(t, leaving.conn.Write(t.Context(), websocket.MessageText, []byte(`{"type": "unsubscribe", "id": "1"}`)))
	awaitSubscriptions(6)
	leaving.await(leaving.results[0], `{"id":1}`)
	closing.close()
	awaitSubscriptions(4)

	// This subscription begins after the Position that its connection waits for, so it must not be a part of that commit.
	nodetest.Exec(t, c, "INSERT INTO t VALUES (2)")
	late := joining.subscribe("SELECT count(*) AS n FROM t")
	awaitSubscriptions(5)
	witness.await(witness.subscribe(late.query), `{"n":"2"}`)
	joining.committed = func(at string, _ []*result) {
		if view := joining.results[1]; late.current && late.String() != view.String() {
			t.Errorf("at %s the table has %s and its view %s", at, late, view)
		}
	}
	close(resume)
	joining.await(late, `{"n":"2"}`)
}
