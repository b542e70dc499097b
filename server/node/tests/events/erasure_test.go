package events_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// erased sorts first, so that it is a bound of files too.
const erased, kept = "Adalbertine", "Zacharias"

func awaitErasure(t *testing.T, c *pgx.Conn, id string) {
	t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); ; time.Sleep(100 * time.Millisecond) {
		pending := nodetest.Text(t, c, "SELECT erasure_status("+id+")->'pending'")
		if pending == "[]" {
			return
		} else if time.Now().After(deadline) {
			t.Fatal("the erasure is incomplete:", pending)
		}
	}
}

// populate spreads two persons over a stream, a table, rejected records and views.
func populate(t *testing.T, c *pgx.Conn, kafka string) {
	nodetest.Exec(t, c, "CREATE TABLE people (name text PRIMARY KEY, mail text UNIQUE, age int)",
		"CREATE MATERIALIZED VIEW upcast AS SELECT k, id, _revision AS revision FROM e", "CREATE INDEX ON upcast (id)",
		"CREATE MATERIALIZED VIEW latest AS SELECT k, max(id), count(*) FROM upcast GROUP BY k",
		"CREATE MATERIALIZED VIEW by_key AS SELECT k, max(id), count(DISTINCT id) FROM e GROUP BY k",
		"CREATE MATERIALIZED VIEW folded AS SELECT k, string_agg(id, ',' ORDER BY _revision) FROM e GROUP BY k",
		"CREATE MATERIALIZED VIEW joined AS SELECT mail, count FROM people JOIN latest ON k = name",
		"CREATE MATERIALIZED VIEW faulty WITH (on_fault = 'skip') AS SELECT mail::int FROM people")
	p := fixture.NewProducer(t, kafka, kgo.ProducerBatchCompression(kgo.GzipCompression()))
	for _, name := range []string{erased, kept} {
		of := strings.NewReplacer("@", name).Replace
		nodetest.Exec(t, c, of("INSERT INTO e SELECT '@', '@' || i, i, '{@}' FROM generate_series(1, 1100) i"),
			of("INSERT INTO people VALUES ('@', 'old @')"), of("UPDATE people SET mail = 'to @' WHERE name = '@'"))
		fixture.Send(t, p, event(0, of(`{"k": "@", "id": "@ @ @ @ @ @"}`), ""),
			&kgo.Record{Topic: "people", Value: []byte(of(`{"name": "@", "age": "@"}`))},
			&kgo.Record{Topic: "people", Value: []byte(of(`{"name": "@", "ag`))},
			&kgo.Record{Topic: "people", Key: []byte(name), Value: []byte("garbage")})
	}
	nodetest.Eventually(t, c, "SELECT count(*) FROM people__rejected", "6")
	nodetest.Exec(t, c, "SET miracledb.route = analytic", "SELECT count(*) FROM e JOIN latest USING (k)", "RESET miracledb.route")
}

const (
	eraseBoth = "SELECT greatest(erase_key('e', '" + erased + "'), erase_key('people', '" + erased + "'))"
	remains   = "SELECT j.*, (SELECT count(*) FROM e), (SELECT count(*) FROM upcast), (SELECT count(*) FROM people__rejected), (SELECT name FROM people) FROM joined j"
	remaining = "to " + kept + "|1101|1101|1101|3|" + kept
)

// The checkpoints have images of partitions, the steps since, and packs of earlier checkpoints.
func TestErasureLeavesNoBytesInPartitions(t *testing.T) {
	t.Setenv(nodetest.DividedEnv, "1")
	TestErasureLeavesNoBytes(t)
}

func TestErasureLeavesNoBytes(t *testing.T) {
	s, c := start(t)
	populate(t, c, s.Kafka)
	s.Stop(t) // every store has files now
	p := nodetest.StartProcess(t, s.Data)
	c = p.Connect(t)
	nodetest.Exec(t, c, "BEGIN", eraseBoth)
	nodetest.Expect(t, c, "SELECT count(*) FROM e", "1101")
	nodetest.Refused(t, c, "INSERT INTO e VALUES ('"+erased+"')", "55000")
	nodetest.Exec(t, c, "ROLLBACK")
	nodetest.Expect(t, c, "SELECT count(*), erasures('e') FROM e", "2202|[]")
	id := nodetest.Text(t, c, eraseBoth)
	nodetest.Expect(t, c, remains, remaining)
	p.Kill()
	p = p.Restart(t).Await(t)
	awaitErasure(t, p.Connect(t), id)
	p.Kill()
	wantErased(t, s.Data)
	p = p.Restart(t).Await(t)
	nodetest.Expect(t, p.Connect(t), remains, remaining)
	c = fixture.RestartFromLog(t, p, s.Data).Connect(t)
	nodetest.Expect(t, c, remains, remaining)
	nodetest.Expect(t, c, "INSERT INTO e VALUES ('"+erased+"', '"+erased+"1') RETURNING _revision", "1")
}

func TestRestoreAndUndoEraseAgain(t *testing.T) {
	s, c := start(t)
	populate(t, c, s.Kafka)
	repo, before, position := fixture.NewRepo(t), time.Now(), s.Log.End().String()
	fixture.BackUp(t, s, repo)
	id := nodetest.Text(t, c, eraseBoth)
	undo := "SELECT undo_table('people', '" + position + "')"
	nodetest.Exec(t, c, "DELETE FROM people", undo)
	nodetest.Expect(t, c, remains, remaining)
	nodetest.Expect(t, c, "SELECT erasure_status("+id+")->'unreached'->0->>'kind'", "backup")
	nodetest.Eventually(t, c, "SELECT erasure_status("+id+")->'pending'->0->>'reason' LIKE 'the next backup%'", "t")
	fixture.BackUp(t, s, repo)
	awaitErasure(t, c, id)
	nodetest.Exec(t, c, "DELETE FROM people", undo)
	nodetest.Expect(t, c, remains, remaining)
	fresh := fixture.NewRepo(t)
	fixture.BackUp(t, s, fresh)
	for _, dir := range []string{fixture.MustRestore(t, repo, before), fixture.MustRestore(t, fresh, time.Time{})} {
		restored := nodetest.StartOn(t, dir)
		c = restored.Connect(t)
		nodetest.Expect(t, c, "SELECT e->'purged', e->'complete', e->'unreached'->0->>'kind' FROM jsonb_array_elements(erasures('e')) e", "true|false|backup")
		nodetest.Expect(t, c, remains, remaining)
		awaitErasure(t, c, nodetest.Text(t, c, "SELECT greatest(erasures('e')->0->>'id', erasures('people')->0->>'id')"))
		restored.Stop(t)
		wantErased(t, dir)
	}
}

func TestRestoreLeavesOutAMistakenErasure(t *testing.T) {
	s, c := start(t)
	nodetest.Exec(t, c, "CREATE TABLE people (name text PRIMARY KEY)", "INSERT INTO people VALUES ('meant'), ('mistaken'), ('other')")
	repo, before := fixture.NewRepo(t), time.Now()
	fixture.BackUp(t, s, repo)
	nodetest.Exec(t, c, "SELECT erase_key('people', 'meant')")
	id := nodetest.Text(t, c, "SELECT erase_key('people', 'mistaken')")
	mistake, err := backup.ParseTime(nodetest.Text(t, c, "SELECT erasure_status("+id+")->>'time'"))
	fixture.MustSucceed(t, err)
	nodetest.Until(t, "the log lists the erasures", func() bool { return len(log.Erasures(s.Log.Properties().Values)) == 2 })
	fixture.BackUp(t, s, repo)

	o := backup.RestoreOptions{Store: repo, Data: filepath.Join(t.TempDir(), "copy"), Target: backup.Target{Latest: true}, WithoutErasures: []time.Time{mistake}}
	if _, err := node.Restore(t.Context(), o); !errs.Is(err, errs.NotFound) {
		t.Fatalf("a target after the erasure: %v", err)
	}
	o.Target = backup.Target{Time: before}
	_, err = node.Restore(t.Context(), o)
	fixture.MustSucceed(t, err)
	for range 2 {
		restored := nodetest.StartOn(t, o.Data)
		c = restored.Connect(t)
		nodetest.Expect(t, c, "SELECT string_agg(name, ' ' ORDER BY name) FROM people", "mistaken other")
		nodetest.Until(t, "one entry in the audit log", func() bool {
			count, _ := nodetest.TextErr(t.Context(), c, "SELECT count(*) FROM __audit WHERE _value LIKE '%has left out the erasure%'")
			return count == "1"
		})
		restored.Stop(t)
	}
}

func TestUndoSkipsRowsOfAnErasedParent(t *testing.T) {
	s, c := start(t)
	nodetest.Exec(t, c, "CREATE TABLE buyers (id int PRIMARY KEY)", "CREATE TABLE orders (id int PRIMARY KEY, buyer int8 REFERENCES buyers ON DELETE CASCADE)",
		"CREATE TABLE items (of int REFERENCES orders ON DELETE CASCADE)", "INSERT INTO buyers VALUES (1), (2), (3)",
		"INSERT INTO orders VALUES (10, 1), (20, 2), (30, 1)", "INSERT INTO items VALUES (10), (20), (30)")
	before := s.Log.End().String()
	nodetest.Exec(t, c, "UPDATE orders SET buyer = 3 WHERE id = 30", "SELECT erase_key('buyers', 1)", "DELETE FROM buyers WHERE id = 2", "DELETE FROM items",
		"SELECT undo_tables('{items,orders,buyers}', '"+before+"')")
	nodetest.Expect(t, c, "SELECT b.id, o.id, i.of FROM buyers b FULL JOIN orders o ON o.buyer = b.id FULL JOIN items i ON i.of = o.id ORDER BY 1", "2|20|20\n3|30|30")
}

func TestErasedPastIsTooOld(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (k int PRIMARY KEY)", "CREATE MATERIALIZED VIEW v AS TABLE t", "INSERT INTO t VALUES (1), (2)", "TABLE v")
	before := nodetest.Text(t, c, "SELECT clock_timestamp()")
	awaitErasure(t, c, nodetest.Text(t, c, "SELECT erase_key('t', 1)"))
	nodetest.Exec(t, c, "SET miracledb.as_of = '"+before+"'")
	nodetest.Refused(t, c, "TABLE v", "72000")
	nodetest.Exec(t, c, "RESET miracledb.as_of")
}

func TestErasureNamesCopies(t *testing.T) {
	hook := httptest.NewServer(http.NotFoundHandler())
	defer hook.Close()
	c := nodetest.StartWith(t, node.Config{WebhookHosts: []string{hook.Listener.Addr().String()}}).Connect(t)
	nodetest.Exec(t, c, createEvents)
	nodetest.Exec(t, c, "CREATE TABLE v (k int, ts timestamptz) WITH (append_only, key = 'k', event_time = 'ts', watermark = '0 seconds')",
		fmt.Sprintf(fixture.CreateFinal, "minutes", "SELECT k, window_start, count(*) FROM tumble(v, ts, '1 minute') GROUP BY 1, 2"),
		"CREATE MATERIALIZED VIEW copied AS SELECT k FROM v", "CREATE MATERIALIZED VIEW counts AS SELECT k, count(*) FROM v GROUP BY k",
		"CREATE PUBLICATION p FOR TABLE v, copied, counts WITH (topic = 'out_{table}')",
		"INSERT INTO v VALUES (1, '2026-01-01'), (2, '2026-01-02')", "CREATE ROLE clerk", "GRANT SELECT, INSERT ON v TO clerk", "SET ROLE clerk")
	nodetest.Refused(t, c, "SELECT erase_key('v', 1)", "42501")
	nodetest.Refused(t, c, "SELECT expect_no_events('e', '{a}', 0)", "42501")
	nodetest.Exec(t, c, "RESET ROLE")
	nodetest.Refused(t, c, "SELECT erase_key('v', 'x')", "22P02")
	nodetest.Refused(t, c, "SELECT erase_key('v', NULL)", "22023")
	nodetest.Refused(t, c, "SELECT erase_key('counts', 1)", "42809")

	nodetest.Exec(t, c, "CREATE PUBLICATION w FOR TABLE e WITH (webhook = '"+hook.URL+"')", "SELECT erase_key('e', 'nobody')")
	nodetest.Expect(t, c, `SELECT erasures('e')->0->'unreached' @> '[{"name": "w.dead"}, {"kind": "webhook"}]'`, "t")
	nodetest.Refused(t, c, "SELECT erase_key('v', 1)", "55000")
	nodetest.Expect(t, c, "SELECT count(*), erasures('v') FROM v", "2|[]")
	nodetest.Exec(t, c, "DROP PUBLICATION w", "SET miracledb.partial_erasure = on")
	id := nodetest.Text(t, c, "SELECT erase_key('v', 1)")
	nodetest.Expect(t, c, "SELECT string_agg(u->>'name', ' ' ORDER BY u->>'name') FROM jsonb_array_elements(erasure_status("+id+")->'unreached') u",
		"out_copied out_counts out_v public.minutes")
	nodetest.Exec(t, c, "INSERT INTO v VALUES (1, '2026-01-02')")
	awaitErasure(t, c, id)
	awaitErasure(t, c, nodetest.Text(t, c, "SELECT erase_key('v', 99)")) // publications that have nothing to send hold nothing up
	nodetest.Expect(t, c, "SELECT k, _revision FROM v", "2|1\n1|1")
	nodetest.Eventually(t, c, "SELECT (SELECT count(*) FROM out_v), (SELECT count(*) FROM out_copied), (SELECT count(*) FROM out_counts)", "3|3|4")
	nodetest.Eventually(t, c, "SELECT count(*) FROM __audit WHERE _value LIKE '%erasure "+id+" %'", "1")
	nodetest.Exec(t, c, "DROP MATERIALIZED VIEW minutes") // it differs from a replay
}

func TestErasureNamesTheTopicsOfEarlierPublications(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY)", "CREATE MATERIALIZED VIEW v AS TABLE t", "INSERT INTO t VALUES (1)",
		"CREATE PUBLICATION p FOR TABLE t WITH (topic = 'first')", "CREATE PUBLICATION q FOR TABLE v WITH (topic = 'viewed')")
	nodetest.Eventually(t, c, "SELECT count(*) FROM first, viewed", "1")
	nodetest.Exec(t, c, "ALTER PUBLICATION p SET (topic = 'second')", "DROP PUBLICATION p", "DROP MATERIALIZED VIEW v")
	s.Stop(t)
	c = nodetest.StartOn(t, s.Data).Connect(t)
	id := nodetest.Text(t, c, "SELECT erase_key('t', 1)")
	unreached := "SELECT string_agg(u->>'name', ' ' ORDER BY u->>'name') FROM jsonb_array_elements(erasure_status(" + id + ")->'unreached') u"
	nodetest.Expect(t, c, unreached, "first second viewed")
	nodetest.Exec(t, c, "DROP FOREIGN TABLE first, second, viewed")
	nodetest.Eventually(t, c, "SELECT erasure_status("+id+")->>'complete'", "true")
}

func TestErasureSparesOtherKeys(t *testing.T) {
	s, c := start(t)
	nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW input AS SELECT k FROM e", "CREATE MATERIALIZED VIEW recent WITH (retention = '1 day') AS SELECT k FROM input",
		"CREATE MATERIALIZED VIEW sent AS SELECT k FROM e", "CREATE PUBLICATION p FOR TABLE sent WITH (topic = 'out')", "ALTER PUBLICATION p SET (enabled = false)",
		"SET miracledb.partial_erasure = on", "INSERT INTO e VALUES ('gone', '1')", "INSERT INTO e VALUES ('a', '2')", "INSERT INTO e VALUES ('a', '3')")
	var token string
	for events := fixture.SubscribeEvents(t, s.HTTP, "relation=e&from=0/0"); token == ""; {
		line, err := events.ReadString('\n')
		if fixture.MustSucceed(t, err); strings.Contains(line, `"id":"2"`) {
			token = regexp.MustCompile(`"token":"([^"]*)"`).FindStringSubmatch(line)[1]
		}
	}
	nodetest.Refused(t, c, "SELECT erase_key('e', 'gone')", "55006")
	nodetest.Exec(t, c, "ALTER PUBLICATION p SET (enabled = true)")
	nodetest.Eventually(t, c, "SELECT count(*) FROM out", "3")
	nodetest.Refused(t, c, "SELECT erase_key('e', 'gone'); INSERT INTO e VALUES ('a')", "0A000")
	nodetest.Exec(t, c, "SELECT erase_key('e', 'gone')", "INSERT INTO e VALUES ('a', '4')")
	nodetest.Expect(t, c, `SELECT erasures('e')->0->'unreached' @> '[{"name": "public.input"}]', (SELECT count(*) FROM recent WHERE k = 'a'), count(*) FROM sent`, "t|3|3")
	nodetest.Eventually(t, c, "SELECT count(*) FROM out", "4")
	fixture.AwaitLine(t, fixture.SubscribeEvents(t, s.HTTP, "relation=e&from="+token), `"id":"3"`)
	nodetest.Exec(t, c, "DROP MATERIALIZED VIEW input CASCADE") // it differs from a replay
}

func TestErasureAfterMigrations(t *testing.T) {
	s, c := start(t)
	nodetest.Exec(t, c, "CREATE TABLE b (id int PRIMARY KEY, ext text, name text)", "INSERT INTO b VALUES (1, '2', '"+erased+"'), (2, '1', 'bob')")
	nodetest.Exec(t, c, "CREATE TABLE rekeyed (id int PRIMARY KEY, k int)", "INSERT INTO rekeyed VALUES (1, 2), (2, 1)")
	repo, before := fixture.NewRepo(t), time.Now()
	nodetest.Exec(t, c, "ALTER TABLE rekeyed DROP CONSTRAINT rekeyed_pkey, ADD PRIMARY KEY (k)")
	nodetest.Exec(t, c, "ALTER TABLE b RENAME ext TO legacy", "ALTER TABLE b RENAME id TO ext", "ALTER TABLE b ALTER ext TYPE text")
	fixture.BackUp(t, s, repo)
	nodetest.Exec(t, c, "SELECT erase_key('rekeyed', 1)")
	nodetest.Expect(t, c, "SELECT erasures('rekeyed')->0->'unreached'->0->>'kind'", "earlier primary key")
	id := nodetest.Text(t, c, "SELECT erase_key('b', 1)")
	fixture.BackUp(t, s, repo)
	awaitErasure(t, c, id)
	if s.Stop(t); filesWith(t, s.Data, erased) != nil || filesWith(t, s.Data, `"id":2,"ext":"1"`) == nil {
		t.Error("the purge has read old records by the new names")
	}
	c = restoreWithErasedRows(t, repo, before, nodetest.StartOn(t, s.Data).Connect(t), "rekeyed").Connect(t)
	nodetest.Expect(t, c, "SELECT name, (SELECT id FROM rekeyed WHERE k = 2) FROM b", "bob|1")
}

// A rewrite gives the table another id, while its rejected records stay in their relation.
func TestErasureBeforeARewriteReachesRejectedRecords(t *testing.T) {
	const erase, rewrite = "SELECT erase_key('b', '" + erased + "')", "ALTER TABLE b ALTER age TYPE text"
	for name, statements := range map[string][]string{"together": {"BEGIN", erase, rewrite, "COMMIT"}, "apart": {erase, rewrite}} {
		t.Run(name, func(t *testing.T) {
			s, c := start(t)
			nodetest.Exec(t, c, "CREATE TABLE b (name text PRIMARY KEY, age int)")
			fixture.Send(t, fixture.NewProducer(t, s.Kafka), &kgo.Record{Topic: "b", Value: []byte(`{"name": "` + erased + `", "age": "old"}`)})
			nodetest.Eventually(t, c, "SELECT count(*) FROM b__rejected", "1")
			nodetest.Exec(t, c, statements...)
			nodetest.Expect(t, c, "SELECT count(*) FROM b__rejected", "0")
			awaitErasure(t, c, fmt.Sprint(s.Catalog.Erasures()[0].ID))
			s.Stop(t)
			if files := filesWith(t, s.Data, erased); files != nil {
				t.Errorf("the key remains in %v", files)
			}
		})
	}
}

func TestErasureWithoutViews(t *testing.T) {
	s, c := start(t)
	populate(t, c, s.Kafka)
	s.Stop(t)
	s = nodetest.StartWith(t, node.Config{Data: s.Data, WithoutViews: true})
	id := nodetest.Text(t, s.Connect(t), eraseBoth)
	s.Stop(t)
	s = nodetest.StartOn(t, s.Data)
	awaitErasure(t, s.Connect(t), id)
	s.Stop(t)
	wantErased(t, s.Data)
}
