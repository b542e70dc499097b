package live

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/coder/websocket"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// startWithHeldViews starts a server whose views take no step from when isHeld is set until resume is closed.
func startWithHeldViews(t *testing.T) (_ *nodetest.Server, isHeld *atomic.Bool, resume chan struct{}) {
	isHeld, resume = &atomic.Bool{}, make(chan struct{})
	s := nodetest.StartWith(t, node.Config{BeforeStep: func(ctx context.Context, _ delta.RelationID) {
		if isHeld.Load() {
			select {
			case <-resume:
			case <-ctx.Done():
			}
		}
	}})
	return s, isHeld, resume
}

func TestRequestsThatWaitForAViewDelayNoOthers(t *testing.T) {
	s, isHeld, resume := startWithHeldViews(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY)", "CREATE MATERIALIZED VIEW v AS SELECT count(*) AS n FROM t", "TABLE v")
	isHeld.Store(true)
	nodetest.Exec(t, c, "INSERT INTO t VALUES (1)")
	p := openPage(t, s.HTTP, "")
	const waiting = 50
	for i := range waiting {
		p.subscribe(fmt.Sprintf("SELECT n FROM v WHERE n > -%d", i/2))
	}
	p.await(p.subscribe("TABLE t"), `{"id":1}`)
	nodetest.Until(t, "all subscriptions", func() bool { return s.LiveQueries().Subscriptions == waiting+1 })
	fixture.MustSucceed(t, p.conn.Write(t.Context(), websocket.MessageText, []byte(`{"type": "unsubscribe", "id": "0"}`)))
	nodetest.Until(t, "the end of one", func() bool { return s.LiveQueries().Subscriptions == waiting })
	close(resume)
	for _, r := range p.results[1:waiting] {
		p.await(r, `{"n":"1"}`)
	}
}

func TestAConnectionServesCommandsWhileAViewIsBehind(t *testing.T) {
	s, isHeld, resume := startWithHeldViews(t)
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
