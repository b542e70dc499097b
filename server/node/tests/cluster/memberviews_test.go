package cluster_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/connectors/publish"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
	"github.com/miracledb/miracledb/server/runner/maintain"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// leaderAndShadow is a leader with a shadow that takes all that it is given in as few ticks as it may.
type leaderAndShadow struct {
	*memberHistory
	shadow *shadow
}

func startWithShadow(t *testing.T, statements ...string) leaderAndShadow {
	t.Helper()
	h := &memberHistory{t: t, clock: &jumpingClock{}}
	h.FakeRoles = fixture.StartWithRoles(t, node.Config{Log: broker.Options{Clock: h.clock}})
	h.conn = h.Connect(t)
	nodetest.Exec(t, h.conn, statements...)
	return leaderAndShadow{h, startShadow(t, h.FakeRoles, func() int { return 1000 })}
}

// cut runs statements, and brings the shadow to a shared cut behind them.
func (p leaderAndShadow) cut(statements ...string) log.Position {
	p.t.Helper()
	nodetest.Exec(p.t, p.conn, statements...)
	at, err := p.Runner.Check(p.t.Context())
	fixture.MustSucceed(p.t, err)
	p.shadow.reach(p.t, at)
	return at
}

func (p leaderAndShadow) relation(name string) *catalog.Relation {
	rel, _ := p.Catalog.Current().Lookup("public", name)
	return rel
}

// stopped returns why a view does not run on the shadow.
func (p leaderAndShadow) stopped(at log.Position, view string) string {
	p.t.Helper()
	list, err := p.shadow.runner.DigestsAt(p.t.Context(), at)
	fixture.MustSucceed(p.t, err)
	return list[slices.IndexFunc(list, func(c maintain.Checked) bool { return c.ID == p.relation(view).ID })].Stopped
}

const (
	eventsTable = "CREATE TABLE s (k int, ts timestamptz) WITH (append_only, event_time = 'ts', watermark = '1 second')"
	closedView  = "MATERIALIZED VIEW closed " + finalView + "SELECT window_start, k, count(*) FROM tumble(s, ts, '1 minute') GROUP BY 1, 2"
)

func eventAt(minute int) string {
	return fmt.Sprintf("INSERT INTO s VALUES (1, '2020-01-01 10:%02d:30')", minute)
}

// A member retries a view that has stopped for memory. It has no past of the view for that time, and says so.
func TestMemberRetriesAStoppedView(t *testing.T) {
	t.Parallel()
	p := startWithShadow(t, "CREATE TABLE t (id int PRIMARY KEY, v text)", "CREATE MATERIALIZED VIEW m AS SELECT DISTINCT v FROM t", "INSERT INTO t VALUES (0, 'a')")
	p.shadow.stop(true)
	p.shadow.memory = &limit.Pool{Name: "views", Size: 2 * limit.MiB}
	p.shadow.start(t)
	before := p.cut()
	during := p.cut("INSERT INTO t VALUES (1000, 'b'), (1001, 'c'), (1002, repeat('d', 3600000))") // one row cannot be taken in pieces
	if why := p.stopped(during, "m"); !strings.Contains(why, "out of memory") {
		t.Fatalf("the view is stopped by %q", why)
	}
	nodetest.Exec(t, p.conn, "DELETE FROM t WHERE id > 1001")
	p.cut()
	p.clock.ahead.Add(int64(time.Minute))
	after, m := p.cut(), p.relation("m")
	sameDigests(t, p.Runner, p.shadow.runner, after)
	if _, err := p.shadow.bus.Feed.Resume(t.Context(), m, during.String()); !errs.Is(err, errs.NotFound) {
		t.Errorf("a token of the time of the stop: %v", err)
	}
	if err := p.shadow.bus.Feed.Continues(m, feed.Place{After: before, Within: during, Skip: 1}); !errs.Is(err, errs.NotFound) {
		t.Errorf("a place of the time of the stop: %v", err)
	}
	if events, _, _ := changesUpTo(t, p.shadow.bus, m, feed.Place{After: before}, after); len(events) != 2 {
		t.Errorf("%d changes lead over the stop, want 2", len(events))
	}
}

// A view with final rows that is computed again would count the late rows that the other members have dropped.
func TestMemberDoesNotRecomputeAPast(t *testing.T) {
	t.Parallel()
	p := startWithShadow(t, eventsTable, "CREATE "+closedView, "CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM s", eventAt(1), eventAt(5), eventAt(1))
	p.cut()
	p.shadow.stop(true)
	folders, err := p.shadow.fs.List("circuits")
	fixture.MustSucceed(t, err)
	for _, folder := range folders {
		_ = p.shadow.fs.Remove(fmt.Sprintf("circuits/%s/%d.circuit", folder, p.relation("closed").ID))
	}
	p.shadow.start(t)
	if at := p.cut(eventAt(7)); !strings.Contains(p.stopped(at, "closed"), "other members") || p.stopped(at, "total") != "" {
		t.Fatalf("the views are stopped by %q and %q", p.stopped(at, "closed"), p.stopped(at, "total"))
	}
	sameDigests(t, p.Runner, p.shadow.runner, p.cut("CREATE OR REPLACE "+closedView+" HAVING count(*) > 0"))
}

// The leader acknowledges a definition after its own checkpoint. A member that crashes before its own computes the view at the same Position.
func TestMemberCrashesAtADefinition(t *testing.T) {
	t.Parallel()
	for _, rowsKept := range []bool{false, true} {
		p := startWithShadow(t, eventsTable, eventAt(1), eventAt(5))
		p.cut()
		fixture.MustSucceed(t, p.shadow.runner.Checkpoint(t.Context()))
		earlier := p.shadow.fs.CrashClone(crashOnlySynced)
		nodetest.Exec(t, p.conn, "CREATE "+closedView)
		p.shadow.reach(t, p.Catalog.Created(p.relation("closed")))
		defined := p.shadow.fs.CrashClone(crashOnlySynced)
		p.cut(eventAt(1), eventAt(7))
		p.shadow.stop(true)
		p.shadow.takeFolder(t, earlier, "circuits")
		if !rowsKept {
			defined = earlier
		}
		p.shadow.takeFolder(t, defined, "views")
		p.shadow.takeFolder(t, defined, "columnar")
		p.shadow.start(t)
		sameDigests(t, p.Runner, p.shadow.runner, p.cut(eventAt(9)))
	}
}

// The leader fills a new view before its definition, and a follower after it. A statement that fails leaves nothing on the follower.
func TestMemberComputesANewView(t *testing.T) {
	t.Parallel()
	p := startWithShadow(t, "CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t SELECT generate_series(1, 100)")
	p.cut()
	filling := func() bool {
		return slices.ContainsFunc(p.shadow.runner.Status(), func(s version.Status) bool { return s.Backfilling })
	}
	nodetest.Exec(t, p.conn, "CREATE MATERIALIZED VIEW m AS SELECT id FROM t")
	at := p.cut()
	sameDigests(t, p.Runner, p.shadow.runner, at)
	sameChanges(t, withSeed(1), p.Bus, p.shadow.bus, p.relation("m"), log.Position{}, at)

	nodetest.Exec(t, p.conn, "INSERT INTO t SELECT generate_series(101, 100100)") // too many for a trial before the backfill
	nodetest.Refused(t, p.conn, "CREATE MATERIALIZED VIEW failing AS SELECT 1 / (id - 1) FROM t", "22012")
	if p.cut(); filling() {
		t.Error("the follower keeps the backfill of a failed statement")
	}
}

func TestClusterRefusesWhatMembersWouldDisagreeOn(t *testing.T) {
	t.Parallel()
	p := startWithShadow(t, "CREATE TABLE t (id int PRIMARY KEY)", "CREATE VIEW noisy AS SELECT id, random() FROM t")
	for _, statements := range []string{
		"CREATE MATERIALIZED VIEW m AS SELECT random() FROM t",
		"CREATE MATERIALIZED VIEW m AS SELECT id FROM t WHERE id < (SELECT extract(second FROM clock_timestamp()))",
		"CREATE MATERIALIZED VIEW m AS TABLE noisy",
		"CREATE TABLE u (id int PRIMARY KEY); CREATE MATERIALIZED VIEW m AS SELECT gen_random_uuid() FROM u",
	} {
		nodetest.Refused(t, p.conn, statements, "0A000")
	}
	nodetest.Exec(t, p.conn, "CREATE MATERIALIZED VIEW m AS SELECT id, now() FROM t", "CREATE TABLE c (id int PRIMARY KEY, v int) WITH (keep_topic)", "INSERT INTO c VALUES (1, 1)", "DROP TABLE c")
	topic, _ := p.Broker.Topic("c")
	fixture.MustSucceed(t, p.Database().AlterTopic(t.Context(), topic, func(t *log.Topic) error {
		t.Config = map[string]string{"cleanup.policy": "compact"}
		return nil
	}))
	for _, columns := range []string{"(id int, v int) WITH (append_only)", "(id int PRIMARY KEY, v int UNIQUE)", "(id int PRIMARY KEY, v int REFERENCES t)"} {
		nodetest.Refused(t, p.conn, "CREATE TABLE c "+columns, "0A000")
	}
	nodetest.Exec(t, p.conn, "CREATE TABLE c (id int PRIMARY KEY, v int)")
}

// A follower keeps the undo records from the leader's place on, and no older ones.
func TestFollowerKeepsWhatPublicationsNeed(t *testing.T) {
	t.Parallel()
	p := startWithShadow(t, "CREATE TABLE t (id int PRIMARY KEY)", "CREATE MATERIALIZED VIEW m AS TABLE t", "CREATE PUBLICATION p FOR TABLE m WITH (topic = 'out')")
	p.cut()
	follower, err := publish.Open(publish.Options{Log: p.Broker, Catalog: p.shadow.o.Catalog, Bus: p.shadow.bus})
	fixture.MustSucceed(t, err)
	written := p.cut("INSERT INTO t VALUES (1)")
	nodetest.Eventually(t, p.conn, "SELECT changes FROM miracledb_publications", "1")
	nodetest.Exec(t, p.conn, "ALTER PUBLICATION p SET (enabled = false)")
	nodetest.Eventually(t, p.conn, "SELECT state FROM miracledb_publications", "disabled")
	unwritten := p.cut("INSERT INTO t VALUES (2)")
	m := p.relation("m")
	_, places, _ := changesUpTo(t, p.shadow.bus, m, feed.Place{}, written)
	var holders views.Holders
	follower.RegisterHolds(&holders)
	if floor, _ := holders.Floor(views.UndoRecords, 0); floor.Less(places[0].After) || !floor.Less(unwritten) {
		t.Errorf("the follower keeps history from %v on; the first row is at %v, and the second not after %v", floor, places[0].After, unwritten)
	}
}

// as_of reads a view at the last shared cut, also where this member has ended a tick since.
func TestAsOfReadsSharedCuts(t *testing.T) {
	t.Parallel()
	p := startWithShadow(t, "CREATE TABLE t (id int PRIMARY KEY)", "CREATE MATERIALIZED VIEW m AS SELECT count(*) FROM t", "INSERT INTO t VALUES (1)")
	p.cut()
	p.Runner.Lead(nil)
	nodetest.Exec(t, p.conn, "INSERT INTO t VALUES (2)")
	nodetest.Expect(t, p.conn, "TABLE m", "2")
	readAsOf(t, p.conn, p.Broker.End())
	nodetest.Expect(t, p.conn, "TABLE m", "1")
	nodetest.Expect(t, p.conn, "SELECT count(*) FROM t", "2")
}

func readAsOf(t *testing.T, c *pgx.Conn, at log.Position) {
	t.Helper()
	nodetest.Exec(t, c, fmt.Sprintf("SET miracledb.as_of = '%v'", at))
}
