package views_test

import (
	"context"
	"fmt"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// heldView is a server with the streams input and brief, of which the second expires. Its first view takes no step while isHeld is set.
type heldView struct {
	s      *nodetest.Server
	c      *pgx.Conn
	now    *clock.Manual
	id     atomic.Uint32
	isHeld atomic.Bool
	steps  atomic.Int32
}

func startHeldView(t *testing.T, query string) *heldView {
	t.Parallel()
	h := &heldView{now: clock.NewManual(fixture.NextHour())}
	h.s = nodetest.StartWith(t, node.Config{Memory: 512 * limit.MiB, Log: broker.Options{Clock: h.now}, BeforeStep: h.beforeStep})
	t.Cleanup(func() { h.isHeld.Store(false) })
	h.c = h.s.Connect(t)
	nodetest.Exec(t, h.c, fixture.ReadsLatest, "CREATE TABLE input (n int) WITH (append_only)",
		"CREATE TABLE brief (n int) WITH (append_only, retention = '1 minute')", "CREATE MATERIALIZED VIEW held AS "+query, "TABLE held")
	return h
}

func (h *heldView) beforeStep(ctx context.Context, id delta.RelationID) {
	h.id.CompareAndSwap(0, uint32(id))
	if h.id.Load() != uint32(id) {
		return
	}
	h.steps.Add(1)
	for h.isHeld.Load() && ctx.Err() == nil {
		time.Sleep(time.Millisecond)
	}
}

func (h *heldView) produce(t *testing.T, topics ...string) {
	for _, topic := range topics {
		fixture.ProduceValues(t, h.s.Kafka, topic, `{"n": 1}`)
	}
	h.s.CatchUp(t)
}

// floodRecords is more than a step merges at first, with the memory of a heldView.
const floodRecords = 3000

func (h *heldView) flood(t *testing.T, topic string) {
	records := make([]*kgo.Record, floodRecords)
	for i := range records {
		records[i] = &kgo.Record{Topic: topic, Value: []byte(`{"n": 1}`)}
	}
	fixture.Send(t, fixture.NewProducer(t, h.s.Kafka), records...)
	h.s.CatchUp(t)
}

// expire lets the one row of a relation expire.
func (h *heldView) expire(t *testing.T, relation string) {
	nodetest.Eventually(t, h.c, "SELECT count(*) FROM "+relation, "1")
	h.now.Advance(2 * time.Minute)
	nodetest.Eventually(t, h.c, "SELECT count(*) FROM "+relation, "0")
}

// expectMerging holds the view while its input gets a row before each call of disturb, and expects it to catch up with fewer steps.
func (h *heldView) expectMerging(t *testing.T, disturb func()) {
	const rounds = 20
	h.isHeld.Store(true)
	h.steps.Store(0)
	for range rounds {
		h.produce(t, "input")
		time.Sleep(20 * time.Millisecond) // A view counts as slow once its step has lasted for a while.
		disturb()
	}
	h.isHeld.Store(false)
	nodetest.Eventually(t, h.c, "TABLE held", strconv.Itoa(rounds))
	if steps := h.steps.Load(); steps >= rounds {
		t.Errorf("the view took %d steps for %d rows", steps, rounds)
	}
}

// A view whose steps take long at any size would never catch up if it had to end one whenever rows of other relations expire.
func TestASlowViewPassesTheExpirationsOfOtherRelations(t *testing.T) {
	for _, relation := range []string{"brief", "recent"} {
		t.Run(relation, func(t *testing.T) {
			h := startHeldView(t, "SELECT count(*) FROM input")
			if relation == "recent" {
				nodetest.Exec(t, h.c, "CREATE MATERIALIZED VIEW recent WITH (retention = '1 minute') AS TABLE brief")
			}
			h.produce(t, "brief")
			h.expire(t, relation)
			h.expectMerging(t, func() {
				h.produce(t, "brief")
				h.expire(t, relation)
			})
		})
	}
}

// No checkpoint completes beside a view that is behind, and the inputs of a new view keep their rows until one has.
func TestANewViewBesideASlowViewKeepsNoOtherRowsFromExpiring(t *testing.T) {
	h := startHeldView(t, "SELECT count(*) FROM input")
	h.isHeld.Store(true)
	h.produce(t, "input")
	nodetest.Exec(t, h.c, "CREATE TABLE other (n int) WITH (append_only, retention = '1 minute')",
		"CREATE MATERIALIZED VIEW unsaved AS SELECT count(*) FROM other")
	h.produce(t, "brief")
	h.expire(t, "brief")
}

// These views end a step between most appends, because their rows depend on the order of those.
func TestASlowViewPassesTheStepsOfOrderedViews(t *testing.T) {
	const events = "CREATE TABLE %s (n int, ts timestamptz) WITH (append_only, event_time = 'ts', watermark = '1 s');"
	for name, definitions := range map[string]string{
		"temporal join": `CREATE TABLE a (n int) WITH (append_only); CREATE TABLE b (n int) WITH (append_only);
			CREATE MATERIALIZED VIEW counts AS SELECT n, count(*) FROM b GROUP BY n;
			CREATE MATERIALIZED VIEW ordered AS SELECT n FROM a JOIN lookup(counts) USING (n)`,
		"merged watermarks": fmt.Sprintf(events, "a") + fmt.Sprintf(events, "b") + `CREATE MATERIALIZED VIEW copy AS TABLE a;
			CREATE MATERIALIZED VIEW merged AS TABLE copy UNION ALL TABLE b;` +
			fmt.Sprintf(fixture.CreateFinal, "ordered", "SELECT window_start, count(*) FROM tumble(merged, ts, '1 min') GROUP BY 1"),
	} {
		t.Run(name, func(t *testing.T) {
			h := startHeldView(t, "SELECT count(*) FROM input")
			nodetest.Exec(t, h.c, definitions, "TABLE ordered")
			h.expectMerging(t, func() {
				h.produce(t, "a", "b")
				nodetest.Exec(t, h.c, "TABLE ordered")
			})
		})
	}
}

// The size of a step is bounded, but only the view's own input may count towards that.
func TestASlowViewPassesTheRecordsOfOtherStreams(t *testing.T) {
	h := startHeldView(t, "SELECT count(*) FROM input")
	h.expectMerging(t, func() { h.flood(t, "brief") })
}

func TestASlowViewTakesItsOwnRecordsInBoundedSteps(t *testing.T) {
	h := startHeldView(t, "SELECT count(*) FROM input")
	h.isHeld.Store(true)
	h.steps.Store(0)
	const rounds = 20
	for range rounds {
		h.flood(t, "input")
	}
	h.isHeld.Store(false)
	nodetest.Eventually(t, h.c, "TABLE held", strconv.Itoa(rounds*floodRecords))
	if steps := h.steps.Load(); steps < rounds/2 {
		t.Errorf("the view took %d steps for %d times what a step may merge", steps, rounds)
	}
}

func TestARecomputedViewSeesAnExpirationWithinAStep(t *testing.T) {
	h := startHeldView(t, "SELECT count(*) + (WITH RECURSIVE r (i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM r WHERE i < 0) SELECT max(i) FROM r) FROM brief")
	h.produce(t, "brief")
	nodetest.Eventually(t, h.c, "TABLE held", "1")
	h.isHeld.Store(true)
	h.produce(t, "brief")
	nodetest.Eventually(t, h.c, "SELECT count(*) FROM brief", "2")
	h.now.Advance(2 * time.Minute)
	nodetest.Eventually(t, h.c, "SELECT count(*) FROM brief", "0")
	h.produce(t, "input")
	nodetest.Eventually(t, h.c, "SELECT count(*) FROM input", "1")
	h.isHeld.Store(false)
	nodetest.Expect(t, h.c, "TABLE held", "0")
}
