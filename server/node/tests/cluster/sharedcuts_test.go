package cluster_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/connectors/bus"
	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
	"github.com/miracledb/miracledb/server/runner"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
)

// jumpingClock runs with the machine's, and jumps ahead when told.
type jumpingClock struct{ ahead atomic.Int64 }

func (c *jumpingClock) Now() time.Time { return time.Now().Add(time.Duration(c.ahead.Load())) }

const (
	finalView       = "WITH (emit = 'on_window_close') AS "
	recomputedCount = "whole AS SELECT count(*) AS n, (WITH RECURSIVE r (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM r WHERE i < 2) SELECT max(i) FROM r) FROM e"
)

var (
	memberTables = []string{
		"CREATE TABLE t (id int PRIMARY KEY, k int, v int, j json, f float8)",
		"CREATE TABLE dim (k int PRIMARY KEY, w int)",
		"INSERT INTO dim SELECT i, i FROM generate_series(0, 3) i",
		"CREATE TABLE s (k int, v int, ts timestamptz) WITH (append_only, partitions = 2, event_time = 'ts', watermark = '1 second', idle_timeout = '3 seconds')",
		"CREATE TABLE e (k int, v int, ts timestamptz) WITH (append_only, event_time = 'ts', watermark = '1 second', retention = '8 seconds')",
	}
	// memberViews are created in this order, the later ones while rows are written.
	memberViews = []string{
		"sums AS SELECT k, sum(v) AS n, avg(f) AS f, max(j::text) AS j FROM t GROUP BY k",
		"ratio AS SELECT k, 100 / (n % 3) AS r FROM sums",
		"skipping WITH (on_fault = 'skip') AS SELECT id, 100 / v AS r FROM t",
		"priced " + finalView + "SELECT window_start, k, count(*) * w AS n FROM tumble(s, ts, '2 seconds') JOIN dim USING (k) GROUP BY window_start, k, w",
		"labeled " + finalView + "SELECT window_start, k, n, w FROM (SELECT window_start, k, count(*) AS n FROM tumble(s, ts, '2 seconds') GROUP BY 1, 2) c JOIN dim USING (k)",
		"looked AS SELECT e.k, sum(e.v * t.v) AS n FROM e JOIN lookup(t) ON t.id = e.k GROUP BY 1",
		"fine WITH (retention = '4 seconds') AS SELECT k, time_bucket('1 second', ts) AS ts, sum(v) AS n FROM e GROUP BY 1, 2",
		"coarse AS SELECT time_bucket('10 seconds', ts) AS ts, count(*) AS buckets, sum(n) AS n FROM fine GROUP BY 1",
		recomputedCount,
		"recent AS SELECT k, count(*) AS n FROM s WHERE ts > now() - interval '3 seconds' GROUP BY k",
		"young " + finalView + "SELECT window_start, count(*) AS n FROM tumble(s, ts, '2 seconds') WHERE ts > now() - interval '4 seconds' GROUP BY 1",
		"closed " + finalView + "SELECT window_start, k, sum(v) AS n FROM hop(s, ts, '1 second', '3 seconds') GROUP BY 1, 2",
		"paired " + finalView + "SELECT s.k, s.v, e.v AS ev FROM s LEFT JOIN e ON e.k = s.k AND e.ts BETWEEN s.ts - interval '1 second' AND s.ts",
		"ever AS SELECT k, count(*) AS n FROM e GROUP BY k",
		"bag AS SELECT k, v % 2 AS odd FROM t",
		"latest AS SELECT id, v FROM t ORDER BY v DESC, id LIMIT 3",
		"late WITH (retention = '5 seconds') AS SELECT time_bucket('1 second', ts) AS ts, count(*) AS n FROM s GROUP BY 1",
		"later AS SELECT time_bucket('5 seconds', ts) AS ts, count(*) AS buckets FROM late GROUP BY 1",
		"routed AS SELECT k, v, ts FROM e WHERE v <> 1",
		"merged WITH (retention = '5 seconds') AS SELECT k, v FROM routed UNION ALL SELECT k, v FROM s",
		"visits " + finalView + "SELECT k, window_start, count(*) AS n FROM session(s, ts, '1 second', k) GROUP BY 1, 2",
	}
	memberChanges = []string{
		"CREATE UNIQUE INDEX ON latest (v)",
		"CREATE OR REPLACE MATERIALIZED VIEW sums AS SELECT k, sum(v + 1) AS n, avg(f) AS f, max(j::text) AS j FROM t GROUP BY k",
		"CREATE OR REPLACE MATERIALIZED VIEW fine WITH (retention = '4 seconds') AS SELECT k, time_bucket('1 second', ts) AS ts, sum(v) AS n FROM e WHERE v <> 2 GROUP BY 1, 2",
		"ALTER MATERIALIZED VIEW ratio SET (on_fault = 'skip')",
		"CREATE OR REPLACE MATERIALIZED VIEW closed " + finalView + "SELECT window_start, k, sum(v) AS n FROM hop(s, ts, '1 second', '3 seconds') GROUP BY 1, 2 HAVING sum(v) <> 1",
		"CREATE OR REPLACE MATERIALIZED VIEW ever AS SELECT k, count(*) AS n FROM e GROUP BY k HAVING count(*) > 1",
		"ALTER TABLE e SET (retention = '3 seconds')",
	}
)

// memberHistory writes a random history through a leader.
type memberHistory struct {
	*fixture.FakeRoles
	t     *testing.T
	r     *rand.Rand
	conn  *pgx.Conn
	clock *jumpingClock
}

func (h *memberHistory) eventTime() string {
	return h.clock.Now().Add(-time.Duration(h.r.ExpFloat64() * h.r.ExpFloat64() * float64(2*time.Second))).Format(time.RFC3339Nano)
}

func (h *memberHistory) produce(topic, value string) {
	to, _ := h.Broker.Topic(topic)
	var b record.Builder
	b.Add(h.clock.Now().UnixMilli(), nil, []byte(value))
	batch, err := b.Build()
	fixture.MustSucceed(h.t, err)
	ticket, err := h.Broker.Produce(h.t.Context(), log.Append{Batches: []log.PartitionBatch{{Partition: log.Partition{Topic: to.ID, Index: h.r.Int32N(to.Partitions)}, Batch: batch}}})
	fixture.MustSucceed(h.t, err)
	fixture.MustSucceed(h.t, ticket.Wait(h.t.Context()))
}

func (h *memberHistory) write() {
	r, exec := h.r, func(format string, args ...any) {
		if _, err := h.conn.Exec(h.t.Context(), fmt.Sprintf(format, args...)); err != nil && !strings.Contains(err.Error(), "40001") { // ALTER may overtake it
			h.t.Fatal(err)
		}
	}
	switch stream, k, v := []string{"s", "e"}[r.IntN(2)], r.IntN(4), r.IntN(5); r.IntN(14) {
	case 0, 1:
		exec(`INSERT INTO t VALUES (%d, %d, %d, ' [%[3]d] ', %[3]d / 4.0) ON CONFLICT (id) DO UPDATE SET v = excluded.v, k = excluded.k`, r.IntN(12), k, v)
	case 2:
		exec("DELETE FROM t WHERE id = %d", r.IntN(12))
	case 3, 4:
		exec("UPDATE dim SET w = w + 1 WHERE k <> %d", k)
	case 5, 6:
		exec("INSERT INTO %s VALUES (%d, %d, '%s'), (%[3]d %% 4, %[2]d, '%[5]s')", stream, k, v, h.eventTime(), h.eventTime())
	case 7, 8, 9:
		h.produce(stream, fmt.Sprintf(`{"k": %d, "v": %d, "ts": %q}`, k, v, h.eventTime()))
	case 10:
		h.produce([]string{"t", stream}[r.IntN(2)], fmt.Sprintf(`{"id": %d, "k": 1, "v": %s}`, r.IntN(12), []string{"3", `"x"`}[r.IntN(2)]))
	case 11:
		if r.IntN(4) == 0 { // a large tick
			exec("INSERT INTO %s SELECT i %% 4, i %% 5, '%s' FROM generate_series(1, 30) i; UPDATE dim SET w = w + 1", stream, h.eventTime())
		}
	default:
		h.clock.ahead.Add(r.Int64N(int64(2500 * time.Millisecond)))
	}
}

// round writes while a definition is committed; "": none.
func (h *memberHistory) round(ddl *pgx.Conn, definition string) {
	done := make(chan error, 1)
	go func() {
		_, err := ddl.Exec(context.Background(), definition)
		done <- err
	}()
	for range 25 {
		h.write()
	}
	if err := <-done; err != nil && !strings.Contains(err.Error(), "23505") && !strings.Contains(err.Error(), "55000") { // the data may forbid it now
		h.t.Fatalf("%s: %v", definition, err)
	}
}

// Members that cut their ticks differently, decode records instead of taking attachments, and crash, agree at every shared cut.
func TestMembersAgreeAtSharedCuts(t *testing.T) {
	t.Parallel()
	seeds := uint64(1)
	if testenv.Conformance() {
		seeds = 40
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { membersAgree(t, seed) })
	}
}

func membersAgree(t *testing.T, seed uint64) {
	h := &memberHistory{t: t, r: rand.New(rand.NewPCG(seed, 1)), clock: &jumpingClock{}}
	h.FakeRoles = fixture.StartWithRoles(t, node.Config{Log: broker.Options{Clock: h.clock}, Spill: node.Spill{Tick: 20}, Pace: time.Microsecond})
	h.conn = h.Connect(t)
	ddl, definitions := h.Connect(t), []string{}
	nodetest.Exec(t, h.conn, memberTables...)
	for i, view := range memberViews {
		if view = "CREATE MATERIALIZED VIEW " + view; i < 8 || i < 13 && seed%2 == 0 {
			nodetest.Exec(t, h.conn, view)
		} else {
			definitions = append(definitions, view)
		}
	}
	pieces, faults := rand.New(rand.NewPCG(seed, 2)), rand.New(rand.NewPCG(seed, 3))
	gathering, crashing := startShadow(t, h.FakeRoles, func() int { return 1000 }), startShadow(t, h.FakeRoles, func() int { return 1 + pieces.IntN(4) })
	var before log.Position
	for _, definition := range slices.Concat(definitions, memberChanges, []string{"", ""}) {
		h.round(ddl, definition)
		at, err := h.Runner.Check(t.Context())
		fixture.MustSucceed(t, err)
		crashing.stumble(t, faults, log.Position{Epoch: at.Epoch, Sequence: at.Sequence - 1})
		for name, s := range map[string]*shadow{"gathering": gathering, "crashing": crashing} {
			s.reach(t, at)
			sameDigests(t, h.Runner, s.runner, at)
			for _, rel := range s.o.Catalog.Current().Relations() {
				if rel.AppendOnly && rel.Expires() { // as for a stream, a snapshot cannot be resumed once the leader has expired some of its rows
					continue
				}
				if rel.Kind == catalog.MaterializedView && !before.Less(s.o.Catalog.Created(rel)) && (s != crashing || rel.Name != "whole") || rel.Name == "t" || rel.Name == "s" {
					sameChanges(t, h.r, h.Bus, s.bus, rel, before, at)
					sameFrames(t, h.r, s, h.Bus.Feed, rel, before)
				}
			}
			if t.Failed() {
				t.Fatalf("the %s member differs at %v, after %q", name, at, definition)
			}
		}
		before = at
	}
	nodetest.Expect(t, h.conn, "SELECT (SELECT count(*) FROM e) < (SELECT sum(n) FROM ever), (SELECT count(*) FROM labeled) > 20", "t|t")
}

// A row of an append-only view may expire at the first cut after its arrival. A member that takes both in one tick must expire the row too.
func TestARowExpiresInTheTickOfItsArrival(t *testing.T) {
	t.Parallel()
	clock := &jumpingClock{}
	leader := fixture.StartWithRoles(t, node.Config{Log: broker.Options{Clock: clock}, Pace: time.Microsecond})
	conn := leader.Connect(t)
	nodetest.Exec(t, conn, "CREATE TABLE s (k int) WITH (append_only)", "CREATE MATERIALIZED VIEW v WITH (retention = '1 minute') AS SELECT k FROM s",
		"CREATE MATERIALIZED VIEW indexed WITH (retention = '1 minute') AS SELECT k FROM s", "CREATE INDEX ON indexed (k)")
	member := startShadow(t, leader, func() int { return 1000 })
	for range 3 {
		nodetest.Exec(t, conn, "INSERT INTO s VALUES (1)", "TABLE v", "INSERT INTO s VALUES (2)", "TABLE v") // the second row waits for its cut
		clock.ahead.Add(int64(time.Hour))
		nodetest.Eventually(t, conn, "SELECT (SELECT count(*) FROM v), (SELECT count(*) FROM indexed)", "0|0")
		at, err := leader.Runner.Check(t.Context())
		fixture.MustSucceed(t, err)
		member.reach(t, at)
		sameDigests(t, leader.Runner, member.runner, at)
	}
}

// A replay cannot run a view's query while the tables are ahead. The view must still notice that rows of its stream have expired there.
func TestARecomputedViewSeesAnExpirationInAReplay(t *testing.T) {
	t.Parallel()
	clock := &jumpingClock{}
	leader := fixture.StartWithRoles(t, node.Config{Log: broker.Options{Clock: clock}, Pace: time.Microsecond})
	conn := leader.Connect(t)
	nodetest.Exec(t, conn, "CREATE TABLE t (k int)", "CREATE TABLE e (k int) WITH (append_only, retention = '1 minute')",
		"CREATE MATERIALIZED VIEW "+recomputedCount, "INSERT INTO e VALUES (1)")
	member := startShadow(t, leader, func() int { return 1 })
	catchUp := func() log.Position {
		at, err := leader.Runner.Check(t.Context())
		fixture.MustSucceed(t, err)
		member.reach(t, at)
		return at
	}
	catchUp()
	fixture.MustSucceed(t, member.runner.Checkpoint(t.Context()))
	clock.ahead.Add(int64(time.Hour))
	nodetest.Eventually(t, conn, "SELECT n FROM whole", "0")
	nodetest.Exec(t, conn, "INSERT INTO t VALUES (1)")
	catchUp()
	fixture.MustSucceed(t, member.o.Tables.Flush())
	member.crash(t)
	sameDigests(t, leader.Runner, member.runner, catchUp())
}

// The column store does not have a stream before its first row. No row of such a stream has expired, so a replay may compute its views.
func TestAReplayComputesAViewOverAStreamWithoutRows(t *testing.T) {
	t.Parallel()
	leader := fixture.StartWithRoles(t, node.Config{Pace: time.Microsecond})
	conn := leader.Connect(t)
	nodetest.Exec(t, conn, "CREATE TABLE t (k int)", "CREATE TABLE e (k int) WITH (append_only, retention = '1 hour')",
		"CREATE MATERIALIZED VIEW ever AS SELECT k, count(*) AS n FROM e GROUP BY k", "INSERT INTO t VALUES (1)")
	member := startShadow(t, leader, func() int { return 1 })
	member.reach(t, leader.Broker.End())
	fixture.MustSucceed(t, member.o.Tables.Flush())
	member.crash(t)
	nodetest.Exec(t, conn, "INSERT INTO e VALUES (1)")
	at, err := leader.Runner.Check(t.Context())
	fixture.MustSucceed(t, err)
	member.reach(t, at)
	sameDigests(t, leader.Runner, member.runner, at)
}

// Rows that expired before a view was defined are no obstacle to computing it in a replay.
func TestAReplayComputesAViewOverAViewWhoseRowsHaveExpired(t *testing.T) {
	t.Parallel()
	clock := &jumpingClock{}
	leader := fixture.StartWithRoles(t, node.Config{Log: broker.Options{Clock: clock}, Pace: time.Microsecond})
	conn := leader.Connect(t)
	nodetest.Exec(t, conn, "CREATE TABLE t (k int)", "CREATE TABLE e (k int) WITH (append_only)",
		"CREATE MATERIALIZED VIEW recent WITH (retention = '1 minute') AS TABLE e", "INSERT INTO e VALUES (1)", "TABLE recent")
	clock.ahead.Add(int64(time.Hour))
	nodetest.Eventually(t, conn, "SELECT count(*) FROM recent", "0")
	member := startShadow(t, leader, func() int { return 1 })
	member.reach(t, leader.Broker.End())
	fixture.MustSucceed(t, member.runner.Checkpoint(t.Context()))
	nodetest.Exec(t, conn, "INSERT INTO e VALUES (2)", "CREATE MATERIALIZED VIEW total AS SELECT sum(k) FROM recent", "INSERT INTO t VALUES (1)")
	at, err := leader.Runner.Check(t.Context())
	fixture.MustSucceed(t, err)
	member.reach(t, at)
	fixture.MustSucceed(t, member.o.Tables.Flush())
	member.crash(t)
	nodetest.Exec(t, conn, "INSERT INTO e VALUES (3)")
	at, err = leader.Runner.Check(t.Context())
	fixture.MustSucceed(t, err)
	member.reach(t, at)
	sameDigests(t, leader.Runner, member.runner, at)
}

// Rows on both sides of the instant up to which rows expire may lie between the same two cuts. A restore, which has no cuts, tells them apart.
func TestTheRowsOfAViewDoNotExpireWithOlderOnesOfTheirCut(t *testing.T) {
	t.Parallel()
	now := clock.NewManual(fixture.NextHour())
	leader := fixture.StartWithRoles(t, node.Config{Log: broker.Options{Clock: now}})
	conn := leader.Connect(t)
	nodetest.Exec(t, conn, "CREATE TABLE e (k int) WITH (append_only)", "CREATE MATERIALIZED VIEW recent WITH (retention = '16 hours') AS TABLE e")
	const rows = 6
	for k := range rows {
		nodetest.Exec(t, conn, fmt.Sprintf("INSERT INTO e VALUES (%d)", k))
		now.Advance(2 * time.Hour)
	}
	now.Advance(5 * time.Hour)
	for k := range rows - 1 {
		nodetest.Eventually(t, conn, fmt.Sprintf("SELECT count(*) FROM recent WHERE k = %d", k), "0")
		nodetest.Expect(t, conn, "SELECT min(k) FROM recent", fmt.Sprint(k+1))
		now.Advance(2 * time.Hour)
	}
}

func sameDigests(t *testing.T, leader, member *runner.Runner, at log.Position) {
	t.Helper()
	want, err := leader.DigestsAt(t.Context(), at)
	fixture.MustSucceed(t, err)
	got, err := member.DigestsAt(t.Context(), at)
	fixture.MustSucceed(t, err)
	for i := range max(len(want), len(got)) {
		if got[i] != want[i] || got[i].Stopped != "" {
			t.Errorf("the member has %+v, the leader %+v", got[i], want[i])
		}
	}
}

// changesUpTo reads as a publication does. It returns nothing while the view has faults.
func changesUpTo(t *testing.T, b *bus.Bus, rel *catalog.Relation, from feed.Place, to log.Position) (texts []string, places []feed.Place, ok bool) {
	t.Helper()
	s, err := b.Subscribe(t.Context(), bus.Source{Relation: rel.ID, From: from})
	fixture.MustSucceed(t, err)
	defer s.Close()
	for {
		events, err := s.Next()
		if err != nil && strings.Contains(err.Error(), "has an error") {
			return nil, nil, false
		}
		if fixture.MustSucceed(t, err); len(events) == 0 {
			return texts, places, true
		}
		for _, e := range events {
			if !to.Less(e.Position) {
				texts, places = append(texts, fmt.Sprintf("%v %s %x %x %v", e.Position, e.Op, row.EncodeRow(nil, e.Before), row.EncodeRow(nil, e.After), e.Resume)), append(places, e.Resume)
			}
		}
	}
}

// sameChanges checks that a member continues the leader's changes from any place.
func sameChanges(t *testing.T, r *rand.Rand, leader, member *bus.Bus, rel *catalog.Relation, from, to log.Position) {
	t.Helper()
	place := feed.Place{After: from, Snapshot: r.IntN(3) == 0 && !from.IsZero()}
	want, places, ok := changesUpTo(t, leader, rel, place, to)
	if skip := r.IntN(len(want) + 1); skip > 0 && r.IntN(2) == 0 {
		want, place = want[skip:], places[skip-1]
	}
	if got, _, readable := changesUpTo(t, member, rel, place, to); ok && readable && !slices.Equal(got, want) {
		t.Errorf("changes of %s from %+v:\n%s\nthe leader has\n%s", rel.Name, place, strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

type memberFrame struct {
	Type, Op, End, Token string
	Key, Before, After   json.RawMessage
}

var jsonLines = &feed.Format{
	Begin: func(dst []byte, _ int, _ string, _ bool) []byte { return dst },
	End:   func(dst []byte, _ string) []byte { return append(dst, '\n') },
}

// firstSpan returns the frames of a subscription's first snapshot or transaction, and none if the view has faults.
func firstSpan(t *testing.T, f *feed.Feed, q feed.Request) (frames []memberFrame) {
	t.Helper()
	q.User = "miracledb"
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	s, err := f.Open(ctx, q)
	fixture.MustSucceed(t, err)
	err = s.Run(ctx, func(batches ...*feed.Batch) error {
		for _, b := range batches {
			for line := range strings.Lines(string(slices.Concat(b.Encoded(jsonLines)...))) {
				var frame memberFrame
				fixture.MustSucceed(t, json.Unmarshal([]byte(line), &frame))
				if frame.Type != "progress" || frame.End != "" {
					frames = append(frames, frame)
				}
				if frame.End != "" {
					return io.EOF
				}
			}
		}
		return nil
	})
	if !errors.Is(err, io.EOF) && !(errs.Is(err, errs.Conflict) && strings.Contains(err.Error(), "has an error")) {
		t.Fatalf("subscribing with %+v: %v", q, err)
	}
	return frames
}

// differsFrom reports whether a shadow's rows of a relation differ from those at a Position.
func differsFrom(t *testing.T, s *shadow, rel *catalog.Relation, from log.Position) (some bool) {
	t.Helper()
	if rel.Kind == catalog.Stream {
		events, _, _ := changesUpTo(t, s.bus, rel, feed.Place{After: from}, s.log.End())
		return len(events) > 0
	}
	store := s.o.Views
	if rel.Kind == catalog.Table {
		store = s.o.Tables
	}
	fixture.MustSucceed(t, store.Changes(rel.ID, from, s.log.End(), func(heap.Difference) error { some = true; return nil }))
	return some
}

// sameFrames interrupts a subscriber of one member inside a snapshot and inside a transaction, and resumes it on another.
func sameFrames(t *testing.T, r *rand.Rand, first *shadow, second *feed.Feed, rel *catalog.Relation, from log.Position) {
	t.Helper()
	if r.IntN(3) > 0 {
		return
	}
	q := feed.Request{Relation: rel.Name, Snapshot: true}
	if r.IntN(2) == 0 && rel.Name != "whole" && differsFrom(t, first, rel, from) {
		q = feed.Request{Relation: rel.Name, From: from.String()}
	}
	frames := firstSpan(t, first.bus.Feed, q)
	if len(frames) < 2 {
		return
	}
	seen := 1 + r.IntN(len(frames)-1)
	rest := firstSpan(t, second, feed.Request{Relation: rel.Name, From: frames[seen-1].Token})
	same := func(a, b memberFrame) bool {
		return a.Token == b.Token && a.End == b.End && string(a.Key)+string(a.Before)+string(a.After) == string(b.Key)+string(b.Before)+string(b.After)
	}
	if len(rest) > 0 && !slices.EqualFunc(frames[seen:], rest, same) {
		t.Errorf("%s after token %s:\n%s\nwant\n%s", rel.Name, frames[seen-1].Token, rest, frames[seen:])
	}
}
