package cluster_test

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// wantTerminated waits for the 57P01 of an idle connection.
func wantTerminated(t *testing.T, c *pgx.Conn) {
	t.Helper()
	if _, err := c.WaitForNotification(t.Context()); fixture.StateOfError(err) != "57P01" {
		t.Errorf("the connection ends with %v, want 57P01", err)
	}
}

func TestChangeOfRole(t *testing.T) {
	t.Parallel()
	f := fixture.StartWithRoles(t, node.Config{})
	c := f.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id serial PRIMARY KEY, v int UNIQUE); CREATE MATERIALIZED VIEW n AS SELECT count(*) FROM t", "INSERT INTO t (v) VALUES (1)",
		"CREATE TEMP TABLE scratch AS SELECT 1; SELECT pg_advisory_lock(1)", "BEGIN; INSERT INTO t (v) VALUES (2)")
	sleeper, slept := f.Connect(t), make(chan error)
	go func() {
		_, err := sleeper.Exec(t.Context(), "SELECT pg_sleep(600)")
		slept <- err
	}()
	nodetest.Eventually(t, f.Connect(t), "SELECT count(*) FROM pg_stat_activity WHERE query LIKE 'SELECT pg_sleep%'", "1")

	f.Follow(t)
	wantTerminated(t, c)
	if err := <-slept; fixture.StateOfError(err) != "57P01" {
		t.Errorf("a running statement ends with %v, want 57P01", err)
	}
	c = f.Connect(t)
	const status = "SELECT pg_is_in_recovery(), current_setting('in_hot_standby'), current_setting('transaction_read_only'), current_setting('default_transaction_read_only')"
	nodetest.Expect(t, c, status+"; TABLE t; TABLE n; SELECT last_value FROM t_id_seq", "t|on|on|off\n1|1\n1\n32")
	if got := c.PgConn().ParameterStatus("in_hot_standby"); got != "on" {
		t.Errorf("in_hot_standby is reported as %q", got)
	}
	fixture.AwaitStatus(t, f.HTTP, "/readyz?leader", http.StatusServiceUnavailable)

	// A follower keeps its clients through an election.
	events := fixture.SubscribeEvents(t, f.HTTP, "relation=t")
	f.Change(log.Member{})
	f.Change(log.Member{ID: 3, Addresses: log.Addresses{PG: "third.invalid:5432"}})
	if _, err := c.Exec(t.Context(), "DELETE FROM t"); fixture.StateOfError(err) != "25006" || !strings.Contains(fixture.ErrorText(err), "third.invalid:5432") {
		t.Errorf("a write on a follower: %s", fixture.ErrorText(err))
	}
	topic, _ := f.Log.Topic("t")
	if _, err := log.Commit(t.Context(), f.Broker, log.Append{Batches: []log.PartitionBatch{{Partition: log.Partition{Topic: topic.ID}, Batch: fixture.BatchOf(t, `{"id":-1,"v":77}`)}}}); err != nil {
		t.Fatal(err)
	}
	fixture.AwaitLine(t, events, `"v":77`)

	f.Lead(t)
	wantTerminated(t, c)
	c = f.Connect(t)
	nodetest.Expect(t, c, status+"; SHOW miracledb.age; SELECT pg_try_advisory_lock(1); INSERT INTO t (v) VALUES (2) RETURNING id", "f|off|off|off\n0\nt\n33")
	nodetest.Refused(t, c, "INSERT INTO t (v) VALUES (77)", "23505")

	// Leading again in a later term is another term, and produced records pass its sequencer.
	nodetest.Exec(t, c, "BEGIN; INSERT INTO t (v) VALUES (3)")
	f.Lead(t)
	wantTerminated(t, c)
	c = f.Connect(t)
	nodetest.Exec(t, c, "BEGIN; UPDATE t SET v = 10 WHERE id = 1")
	fixture.ProduceValues(t, f.Kafka, "t", `{"id":1,"v":11}`)
	nodetest.Refused(t, c, "COMMIT", "40001")
	nodetest.Expect(t, c, "SET miracledb.read = latest; SELECT v FROM t ORDER BY 1; TABLE n", "2\n11\n77\n3")
}

// A commit under way learns its outcome although its connection ends.
func TestCommitOutcomes(t *testing.T) {
	t.Parallel()
	f := fixture.StartWithRoles(t, node.Config{})
	nodetest.Exec(t, f.Connect(t), "CREATE TABLE t (id int PRIMARY KEY)")
	fixture.Request(t, f.Server, "", "POST", "/v1/query", `{"sql": "SELECT 1"}`)
	fixture.Request(t, f.Server, "", "GET", "/v1/history", "") // its topic exists now, so that only the test's commits are held
	overPG := func(text string, args ...any) func() string {
		c := f.Connect(t)
		return func() string {
			_, err := c.Exec(t.Context(), text, args...)
			return fixture.StateOfError(err)
		}
	}
	overHTTP := func(path, body string) func() string {
		return func() string {
			resp, err := http.Post("http://"+f.HTTP+path, "application/json", strings.NewReader(body))
			if err != nil {
				return err.Error()
			}
			defer func() { _ = resp.Body.Close() }()
			answer, _ := io.ReadAll(resp.Body)
			return string(answer)
		}
	}
	for _, c := range []struct {
		name                string
		open                func() func() string
		replaced, undecided string
	}{
		{"simple", func() func() string { return overPG("INSERT INTO t VALUES (1)") }, "40001", "08007"},
		{"extended", func() func() string { return overPG("INSERT INTO t VALUES ($1)", 1) }, "40001", "08007"},
		{"block", func() func() string { return overPG("BEGIN; INSERT INTO t VALUES (1); COMMIT") }, "40001", "08007"},
		{"roles", func() func() string { return overPG("DROP ROLE IF EXISTS r; CREATE ROLE r; INSERT INTO t VALUES (1)") }, "08007", "08007"},
		{"query", func() func() string { return overHTTP("/v1/query", `{"sql": "INSERT INTO t VALUES (1)"}`) }, "40001", "08007"},
		{"append", func() func() string {
			return overHTTP("/v1/append", `{"records": [{"topic": "t", "value": {"id": 1}}]}`)
		}, "not the leader", "08007"},
	} {
		for outcome, want := range map[error]string{log.ErrNotLeader: c.replaced, log.ErrUndecided: c.undecided} {
			idle, write, held, answer := f.Connect(t), c.open(), make(chan *log.Ticket), make(chan string, 1)
			f.Held.Store(&held)
			go func() { answer <- write() }()
			ticket := <-held
			f.Held.Store(nil)
			f.Change(fixture.OtherLeader)
			wantTerminated(t, idle)
			ticket.Complete(outcome)
			if got := <-answer; !strings.Contains(got, want) {
				t.Errorf("%s, %v: %q, want %s", c.name, outcome, got, want)
			}
			f.Lead(t)
		}
	}
	nodetest.Expect(t, f.Connect(t), "TABLE t", "")
}

func TestAgeOfAFollower(t *testing.T) {
	t.Parallel()
	f := fixture.StartWithRoles(t, node.Config{MaxAge: 2 * time.Second})
	nodetest.Exec(t, f.Connect(t), "CREATE TABLE t AS SELECT 1 AS id")
	f.Follow(t)
	c, dump := f.Connect(t), f.Connect(t)
	nodetest.Expect(t, c, "SELECT current_setting('miracledb.age')::interval < '2 s', setting::int < 2000 FROM pg_settings WHERE name = 'miracledb.age'", "t|t")
	nodetest.Exec(t, dump, "BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE t")
	f.CutOff.Store(true)
	fixture.AwaitStatus(t, f.HTTP, "/readyz", http.StatusServiceUnavailable)
	nodetest.Exec(t, c, "SET miracledb.read = session")
	nodetest.Refused(t, c, "TABLE t", "57P03")
	nodetest.Expect(t, dump, "TABLE t", "1")
	nodetest.Exec(t, c, "SHOW miracledb.age", "SET miracledb.max_age = 0")
	nodetest.Expect(t, c, "SELECT id, current_setting('miracledb.age')::interval >= '2 s' FROM t", "1|t")
	nodetest.Exec(t, c, "SET statement_timeout = 100", "SET miracledb.read = latest")
	nodetest.Refused(t, c, "TABLE t", "57014")
	nodetest.Exec(t, c, "RESET statement_timeout")
	if _, err := pgx.Connect(t.Context(), f.DSN()); fixture.StateOfError(err) != "57P03" {
		t.Errorf("a login: %v, want 57P03", err)
	}
	for path, want := range map[string]int{"/v1/schema": 503, "/v1/subscribe?relation=t": 503, "/healthz": 200, "/metrics": 200, "/v1/health": 200} {
		if status, answer := fixture.Request(t, f.Server, "", "GET", path, ""); status != want || path == "/v1/health" && !strings.Contains(answer, "no contact") {
			t.Errorf("%s: %d %.300s, want %d", path, status, answer, want)
		}
	}
	f.CutOff.Store(false)
	nodetest.Expect(t, c, "TABLE t", "1")
	fixture.AwaitStatus(t, f.HTTP, "/readyz", http.StatusOK)

	// A leader that is cut off does not know it yet.
	f.Lead(t)
	c = f.Connect(t)
	f.CutOff.Store(true)
	nodetest.Exec(t, c, "SET miracledb.read = session", "TABLE t", "SET statement_timeout = 100", "RESET miracledb.read")
	nodetest.Refused(t, c, "TABLE t", "57014")
}

// A view without tables is no constant, because it may have been replaced.
func TestAQueryOfAViewNeedsTheLeader(t *testing.T) {
	t.Parallel()
	f := fixture.StartWithRoles(t, node.Config{})
	c := f.Connect(t)
	nodetest.Exec(t, c, "CREATE VIEW v AS SELECT 1", "SET statement_timeout = 100")
	f.CutOff.Store(true)
	nodetest.Refused(t, c, "TABLE v", "57014")
}
