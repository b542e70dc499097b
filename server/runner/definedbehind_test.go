package runner_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
)

// heldBackground is a server on a disk in memory, whose background writes of tables and streams can be held. It has a table small, and a
// view other that counts its rows.
type heldBackground struct {
	*nodetest.Server
	c    *pgx.Conn
	disk *vfs.MemFS
	// holding is the server's catalog while writes are held, and isBehind is set once one has been.
	holding  atomic.Pointer[catalog.Catalog]
	isBehind atomic.Bool
}

func startHeldBackground(t *testing.T, config node.Config) *heldBackground {
	h := &heldBackground{disk: vfs.NewCrashableMem()}
	config.Data, config.Host.FS, config.BeforeStep = "/data", h.disk, h.wait
	h.Server = nodetest.StartWith(t, config)
	t.Cleanup(func() { h.holding.Store(nil) })
	h.c = latest(t, h.Server)
	nodetest.Exec(t, h.c, "CREATE TABLE small (id int)", "CREATE MATERIALIZED VIEW other AS SELECT count(*) FROM small")
	return h
}

func (h *heldBackground) wait(ctx context.Context, id delta.RelationID) {
	for c := h.holding.Load(); c != nil && clock.Sleep(ctx, time.Millisecond); c = h.holding.Load() {
		if rel, ok := c.Current().ByID(id); ok && rel.Kind == catalog.MaterializedView {
			return
		}
		h.isBehind.Store(true)
	}
}

// createTopic creates the topic big, which has no schema.
func (h *heldBackground) createTopic(t *testing.T) *kadm.Client {
	admin := kadm.NewClient(newProducer(t, h.Server))
	_, err := admin.CreateTopic(t.Context(), 1, 1, nil, "big")
	fixture.MustSucceed(t, err)
	return admin
}

// hold runs a statement that makes the relation big fall behind, and checks that a query of it waits, but no other relation. finish lets
// the statement end.
func (h *heldBackground) hold(t *testing.T, statement, query string) (finish func()) {
	t.Helper()
	saveCheckpoint(t, h.Server)
	h.holding.Store(h.Catalog)
	await := execLater(t, h.Server, statement)
	nodetest.Until(t, "the relation to fall behind", h.isBehind.Load)
	nodetest.Exec(t, h.c, "INSERT INTO small VALUES (1)")
	answers(t, h.c, "TABLE other", "1")
	waits(t, h.c, query)
	return func() {
		h.holding.Store(nil)
		await()
	}
}

// saveCheckpoint makes the next start replay only what follows.
func saveCheckpoint(t *testing.T, s *nodetest.Server) {
	t.Helper()
	fixture.MustSucceed(t, s.Runner.Checkpoint(t.Context()))
}

// copyCrashed returns a directory with what a crash would leave of a server. The analytical engine needs real files.
func copyCrashed(t *testing.T, disk *vfs.MemFS) string {
	t.Helper()
	crashed := t.TempDir()
	_, err := vfs.Clone(disk.CrashClone(vfs.CrashCloneCfg{}), vfs.Default, "/data", crashed)
	fixture.MustSucceed(t, err)
	return crashed
}

// flushAndCopy is copyCrashed after a flush of all stores.
func flushAndCopy(t *testing.T, s *nodetest.Server, disk *vfs.MemFS) string {
	t.Helper()
	fixture.MustSucceed(t, errors.Join(s.Tables.Flush(), s.Views.Flush(), s.Columnar.Flush()))
	return copyCrashed(t, disk)
}

// produceNumbers produces the numbers of a range to the topic big, and a record that is rejected.
func produceNumbers(t *testing.T, s *nodetest.Server, from, to int) {
	t.Helper()
	values := []string{`{"id": "none"}`}
	for i := from; i <= to; i++ {
		values = append(values, fmt.Sprintf(`{"id": %d, "n": %[1]d, "ts": %q}`, i, time.Unix(int64(i), 0).UTC().Format(time.RFC3339)))
	}
	_, err := produce(t.Context(), s, "big", values)
	fixture.MustSucceed(t, err)
}

func TestDeclaredRelationFallsBehind(t *testing.T) {
	const total = "CREATE MATERIALIZED VIEW total AS SELECT sum(id) FROM big"
	for name, declare := range map[string]string{
		"table":       "CREATE TABLE big (id int PRIMARY KEY, n int);" + total,
		"constrained": "CREATE TABLE big (id int PRIMARY KEY, n int UNIQUE REFERENCES big);" + total,
		"stream":      "CREATE TABLE big (id int, n int) WITH (append_only);" + total,
		"stream with a watermark": `CREATE TABLE big (id int, n int, ts timestamptz) WITH (append_only, event_time = 'ts', watermark = '0 s');
			CREATE MATERIALIZED VIEW steps WITH (emit = 'on_window_close') AS SELECT id, lag(n) OVER (ORDER BY ts) FROM big;` + total,
	} {
		for size, spill := range map[string]node.Spill{"small": {}, "large": {Tick: 50, Batch: 4096, Changes: 100}} {
			t.Run(name+"/"+size, func(t *testing.T) {
				h := startHeldBackground(t, node.Config{Spill: spill})
				admin := h.createTopic(t)
				produceNumbers(t, h.Server, 1, 150)
				produceNumbers(t, h.Server, 151, 290)
				finish := h.hold(t, declare, "TABLE big")
				produceNumbers(t, h.Server, 291, 300)
				amid := flushAndCopy(t, h.Server, h.disk)
				finish()

				// Nothing keeps a stream's first records for a replay, so their rows must be durable when the statement returns.
				if strings.Contains(declare, "append_only") {
					var first kadm.Offsets
					first.AddOffset("big", 0, 151, -1)
					deleted, err := admin.DeleteRecords(t.Context(), first)
					fixture.MustSucceed(t, errors.Join(err, deleted.Error()))
				}
				after := copyCrashed(t, h.disk)

				const query = "SELECT sum(id) FROM big; SELECT id FROM big WHERE n = 7; SELECT count(*) FROM big__rejected; TABLE total"
				answers(t, h.c, query, "45150\n7\n3\n45150")
				for _, crashed := range []string{amid, after} {
					c := latest(t, nodetest.StartOn(t, crashed))
					answers(t, c, query, "45150\n7\n3\n45150")
					nodetest.Exec(t, c, "SET miracledb.route = analytic")
					answers(t, c, "SELECT sum(id) FROM big", "45150")
				}
			})
		}
	}
}

// Beside a new type, the session does not build an index over an expression. The applier then fills it, as it does on a follower.
func TestTableFallsBehindItsNewIndex(t *testing.T) {
	const index = "CREATE TYPE e AS ENUM (); CREATE UNIQUE INDEX ON big (abs(n));"
	for name, statement := range map[string]string{
		"alone": "UPDATE big SET n = 300 WHERE id = 300; COMMIT;" + index,
		// Two rows have the entry that the update releases.
		"among changes":   "UPDATE big SET n = 300 WHERE id = 300;" + index,
		"beside a staged": "UPDATE big SET n = 300 WHERE id = 300; COMMIT; CREATE INDEX ON big (n);" + index,
		"beside a dropped": "UPDATE big SET n = 300 WHERE id = 300; COMMIT;" + index +
			"CREATE INDEX gone ON big (abs(id)); DROP INDEX gone",
	} {
		t.Run(name, func(t *testing.T) {
			h := startHeldBackground(t, node.Config{})
			nodetest.Exec(t, h.c, "CREATE TABLE big (id int PRIMARY KEY, n int)", "CREATE MATERIALIZED VIEW total AS SELECT sum(n) FROM big",
				"INSERT INTO big SELECT i, CASE i WHEN 300 THEN -7 ELSE i END FROM generate_series(1, 300) i")
			finish := h.hold(t, statement, "SELECT id FROM big WHERE abs(n) = 7")
			if name == "alone" || name == "beside a staged" { // The others write the table, or lock it against readers.
				answers(t, h.c, "SELECT n FROM big WHERE id = 300; TABLE total; SET LOCAL miracledb.route = analytic; SELECT sum(n) FROM big", "300\n45150\n45150")
			}
			crashed := flushAndCopy(t, h.Server, h.disk)
			finish()

			for _, s := range []*nodetest.Server{h.Server, nodetest.StartOn(t, crashed)} {
				_, err := produce(t.Context(), s, "big", []string{`{"id": 301, "n": -7}`, `{"id": 302, "n": -9000}`, `{"id": 303, "n": 9001}`})
				fixture.MustSucceed(t, err)
				c := latest(t, s)
				answers(t, c, "SELECT id FROM big WHERE abs(n) IN (7, 300, 9000) ORDER BY 1", "7\n300\n302")
				answers(t, c, "SELECT count(*) FROM big__rejected; TABLE total; SELECT check_relation('big')", "1\n45151\n[]")
			}
		})
	}
}

// The producer sends far more than the background has room for.
func TestProducerOfADeclaredRelationHoldsUpNobody(t *testing.T) {
	for name, declare := range map[string]string{
		"table":  "CREATE TABLE big (id int PRIMARY KEY, text text)",
		"stream": "CREATE TABLE big (id int, text text) WITH (append_only)",
	} {
		t.Run(name, func(t *testing.T) {
			const batches, records = 60, 100
			h := startHeldBackground(t, node.Config{Memory: node.LeastMemory})
			h.createTopic(t)
			produceNumbers(t, h.Server, -1, -1)
			finish := h.hold(t, declare, "TABLE big")
			var sent atomic.Int32
			produced := make(chan error, 1)
			go func() {
				var err error
				for ; sent.Load() < batches && err == nil; sent.Add(1) {
					var values []string
					for i := range records {
						values = append(values, fmt.Sprintf(`{"id": %d, "text": %q}`, int(sent.Load())*records+i, strings.Repeat("x", 1000)))
					}
					_, err = produce(context.Background(), h.Server, "big", values)
				}
				produced <- err
			}()
			for before := int32(-1); before != sent.Load(); time.Sleep(300 * time.Millisecond) {
				before = sent.Load()
			}
			inserted := background(h.Connect(t), "INSERT INTO small VALUES (2); COMMIT; CREATE TABLE later (id int); COMMIT; TABLE other")
			select {
			case err := <-inserted:
				fixture.MustSucceed(t, err)
			case <-time.After(20 * time.Second):
				t.Error("unrelated statements wait")
			}
			finish()
			fixture.MustSucceed(t, <-produced)
			answers(t, h.c, "SELECT count(*) FROM big", fmt.Sprint(batches*records+1))
		})
	}
}

func TestTableThatItsCommitFillsFallsBehind(t *testing.T) {
	h := startHeldBackground(t, node.Config{Spill: node.Spill{Commit: 50}})
	h.hold(t, "CREATE TABLE big AS SELECT generate_series(1, 100) AS id", "TABLE big")()
	answers(t, h.c, "SELECT sum(id) FROM big", "5050")
}

func TestCancelEndsTheWaitForADeclaredRelation(t *testing.T) {
	h := startHeldBackground(t, node.Config{})
	h.createTopic(t)
	produceNumbers(t, h.Server, 1, 10)
	h.holding.Store(h.Catalog)
	nodetest.Exec(t, h.c, "SET statement_timeout = '1 s'")
	select {
	case err := <-background(h.c, "CREATE TABLE big (id int PRIMARY KEY)"):
		fixture.MustSucceed(t, err)
	case <-time.After(20 * time.Second):
		t.Fatal("the statement still waits")
	}
	h.holding.Store(nil)
	answers(t, latest(t, h.Server), "SELECT sum(id) FROM big", "55")
}

// Each backfill ends within the timeout, but both together do not.
func TestBackfillsOfOneCommitShareItsTimeout(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	table(t, c, 1)
	first, openFirst := gate(t, 1)
	second, openSecond := gate(t, 1)
	nodetest.Exec(t, c, "SET statement_timeout = '1 s'")
	time.AfterFunc(700*time.Millisecond, openFirst)
	time.AfterFunc(1400*time.Millisecond, openSecond)
	nodetest.Refused(t, c, "CREATE MATERIALIZED VIEW a AS SELECT id FROM t WHERE "+first+"; CREATE MATERIALIZED VIEW b AS SELECT id FROM t WHERE "+second, "57014")
	nodetest.Exec(t, c, "RESET statement_timeout")
	nodetest.Expect(t, c, "SELECT count(*) FROM pg_matviews", "0")
}

func TestExpirationOfRejectedRecordsHoldsUpNobody(t *testing.T) {
	h := startHeldBackground(t, node.Config{})
	h.createTopic(t)
	produceNumbers(t, h.Server, 1, 9)
	produceNumbers(t, h.Server, 10, 19)
	nodetest.Exec(t, h.c, "CREATE TABLE quick (id int) WITH (append_only, partitions = 1)")
	_, err := produce(t.Context(), h.Server, "quick", []string{`{"id": "none"}`})
	fixture.MustSucceed(t, err)
	answers(t, h.c, "SELECT count(*) FROM quick__rejected", "1")
	finish := h.hold(t, "CREATE TABLE big (id int, n int) WITH (append_only)", "TABLE big")

	// The order covers the first record of each stream.
	orders := tick.Orders{Rejected: map[delta.RelationID]map[int32]int64{}}
	for _, rel := range h.Catalog.Current().Relations() {
		if rel.Kind == catalog.Stream {
			orders.Rejected[rel.ID] = map[int32]int64{0: 1}
		}
	}
	_, err = orders.Submit(t.Context(), h.Log, time.Now())
	fixture.MustSucceed(t, err)
	nodetest.Exec(t, h.c, "SET statement_timeout = '20s'", "INSERT INTO small VALUES (2)")
	answers(t, h.c, "TABLE other; SELECT count(*) FROM quick__rejected", "2\n0")
	amid := flushAndCopy(t, h.Server, h.disk)
	finish()

	const query = "SELECT count(*) FROM big__rejected; SELECT count(*) FROM quick__rejected; SELECT count(*) FROM big"
	answers(t, h.c, query, "1\n0\n19")
	answers(t, latest(t, nodetest.StartOn(t, amid)), query, "1\n0\n19")
}
