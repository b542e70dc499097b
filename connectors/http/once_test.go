package http_test

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

func TestRequestWithAKeyRunsOnce(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (n int) WITH (append_only)", "CREATE USER ann PASSWORD 'secret'", "GRANT ALL ON t TO ann")
	post := func(path, key, body string) string {
		status, answer := fixture.Ask(s.HTTP, "POST", path, body, "Idempotency-Key", key)
		return fmt.Sprint(status, " ", answer)
	}
	const insert = `{"sql": "SELECT pg_sleep(0.2); INSERT INTO t VALUES (1) RETURNING random()"}`
	for i, request := range [][2]string{{"/v1/query", insert}, {"/v1/append", `{"records": [{"topic": "t", "value": {"n": 1}}]}`},
		{"/v1/query", `{"sql": "BEGIN; INSERT INTO t VALUES (1); COMMIT; SELECT 1 / 0"}`}} {
		var answers [3]string
		var racing sync.WaitGroup
		for n := range 2 {
			racing.Go(func() { answers[n] = post(request[0], fmt.Sprint(i), request[1]) })
		}
		racing.Wait()
		if answers[2] = post(request[0], fmt.Sprint(i), request[1]); answers[0] != answers[1] || answers[0] != answers[2] {
			t.Errorf("%s has the answers %q", request, answers)
		}
	}
	nodetest.Eventually(t, c, "SELECT count(*) FROM t", "3")
	if answer := post("/v1/query", "0", `{"sql": "SELECT 1"}`); !strings.Contains(answer, "22023") {
		t.Errorf("another request under a key: %s", answer)
	}
	fixture.MustAsk(t, "ann:secret@"+s.HTTP, "POST", "/v1/query", insert, "Idempotency-Key", "0")
	nodetest.Eventually(t, c, "SELECT count(*) FROM t", "4")

	for key, size := range map[string]int{"large": 2 << 20, "displaced": 900 << 10} {
		body := fmt.Sprintf(`{"sql": "INSERT INTO t VALUES (2) RETURNING repeat('x', %d)"}`, size)
		post("/v1/query", key, body)
		for i := range 20 {
			post("/v1/query", fmt.Sprint(key, i), `{"sql": "SELECT repeat('x', 900000)"}`)
		}
		if answer := post("/v1/query", key, body); !strings.HasPrefix(answer, "409") || !strings.Contains(answer, "08007") {
			t.Errorf("the repeat of a request whose answer is %s: %.200s", key, answer)
		}
	}
	nodetest.Eventually(t, c, "SELECT count(*) FROM t WHERE n = 2", "2")
}

func TestRepeatGetsNoErasedRow(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, name text)", "INSERT INTO t VALUES (1, 'Ann')")
	fixture.MustAsk(t, s.HTTP, "POST", "/v1/query", `{"sql": "TABLE t"}`, "Idempotency-Key", "k")
	nodetest.Exec(t, c, "SELECT erase_key('t', 1)")
	if _, answer := fixture.Ask(s.HTTP, "POST", "/v1/query", `{"sql": "TABLE t"}`, "Idempotency-Key", "k"); !strings.Contains(answer, "08007") {
		t.Errorf("the repeat: %s", answer)
	}
}

// A browser sends a request again after 408, and libraries do after 503.
func TestCanceledStatementInvitesNoRepeat(t *testing.T) {
	s := nodetest.Start(t)
	for _, accept := range []string{"application/json", "application/x-ndjson"} {
		status, answer := fixture.Ask(s.HTTP, "POST", "/v1/query", `{"sql": "SELECT pg_cancel_backend(pg_backend_pid()), pg_sleep(60)"}`, "Accept", accept)
		if status != 400 || !strings.Contains(answer, "57014") {
			t.Errorf("as %s: %d %s", accept, status, answer)
		}
	}
}

func TestStatementsShareTheParameters(t *testing.T) {
	s := nodetest.Start(t)
	nodetest.Exec(t, s.Connect(t), "CREATE TABLE t (n int)")
	for body, want := range map[string]string{
		`{"sql": "SELECT $1::int; SELECT 7; SELECT $3::int + $2::int AS sum", "params": [1, 2, 3]}`: `{"sum":5}`,
		`{"sql": "INSERT INTO t VALUES ($1); COMMIT; SELECT $2::int", "params": [1]}`:               "08P01",
		`{"sql": "SELECT $1::int; SELECT 2", "params": [1, 2]}`:                                     "08P01",
	} {
		if _, answer := do(t, s, "POST", "/v1/query", body); !strings.Contains(answer, want) {
			t.Errorf("%s: %s, want %s", body, answer, want)
		}
	}
	nodetest.Expect(t, s.Connect(t), "SELECT count(*) FROM t", "0")
}

func TestKeysOfWritesOutlastARestart(t *testing.T) {
	s := nodetest.Start(t)
	nodetest.Exec(t, s.Connect(t), "CREATE TABLE t (n int)", "CREATE TABLE e (n int) WITH (append_only)", "CREATE TABLE drawn (n serial)")
	writes := [][2]string{{"/v1/query", `{"sql": "INSERT INTO t VALUES (1)"}`}, {"/v1/query", `{"sql": "INSERT INTO t VALUES (1); COMMIT; SELECT 1 / 0"}`},
		{"/v1/query", `{"sql": "CREATE TABLE made (n int)"}`}, {"/v1/append", `{"records": [{"topic": "t", "value": {"n": 1}}]}`},
		{"/v1/append", `{"records": [{"topic": "e", "value": {"n": 1}}]}`}, {"/v1/append", `{"records": [{"topic": "drawn", "value": {}}]}`},
		{"/v1/query", `{"sql": "CREATE ROLE made"}`}, {"/v1/query", `{"sql": "SELECT setval('drawn_n_seq', 7)"}`},
		{"/v1/query", `{"sql": "DELETE FROM t WHERE n = 2"}`}, {"/v1/query", `{"sql": "DO $$BEGIN DROP TABLE IF EXISTS later; END$$"}`}}
	for i, w := range writes {
		fixture.Ask(s.HTTP, "POST", w[0], w[1], "Idempotency-Key", fmt.Sprint(i))
	}
	fixture.MustAsk(t, s.HTTP, "POST", "/v1/query", `{"sql": "SELECT 1"}`, "Idempotency-Key", "read")
	s.Stop(t)
	s = nodetest.StartOn(t, s.Data)
	for i, w := range writes {
		if status, answer := fixture.Ask(s.HTTP, "POST", w[0], w[1], "Idempotency-Key", fmt.Sprint(i)); status != 409 || !strings.Contains(answer, "08007") {
			t.Errorf("the repeat of %s: %d %s", w[1], status, answer)
		}
	}
	if _, answer := fixture.Ask(s.HTTP, "POST", "/v1/query", `{"sql": "SELECT 2"}`, "Idempotency-Key", "0"); !strings.Contains(answer, "22023") {
		t.Errorf("another request under a key: %s", answer)
	}
	fixture.MustAsk(t, s.HTTP, "POST", "/v1/query", `{"sql": "SELECT 1"}`, "Idempotency-Key", "read")
	c := s.Connect(t)
	nodetest.Expect(t, c, "SELECT count(*), (TABLE e), (TABLE drawn) FROM t", "3|1|1")
	fixture.WantAnswer(t, s, "", "POST /v1/append", `{"records": [{"topic": "__request_keys", "value": "x"}]}`, 403, "internal")

	// The key is no part of what an undo must reverse.
	var appended struct{ Position string }
	fixture.MustSucceed(t, json.Unmarshal([]byte(fixture.MustAsk(t, s.HTTP, "POST", writes[3][0], writes[3][1], "Idempotency-Key", "undone")), &appended))
	if answer := fixture.MustAsk(t, s.HTTP, "POST", "/v1/query", `{"sql": "SELECT undo_transaction('`+appended.Position+`')"}`); strings.Contains(answer, "__request_keys") {
		t.Errorf("the undo: %s", answer)
	}
	nodetest.Eventually(t, c, "SELECT count(*) FROM t", "3")
}

func TestKeysOfWritesOutlastAFailover(t *testing.T) {
	cluster := nodetest.StartCluster(t, nodetest.ClusterOptions{Voters: 3})
	nodetest.Exec(t, cluster.Connect(t), "CREATE TABLE t (n int)")
	const insert = `{"sql": "INSERT INTO t VALUES (1)"}`
	leader := cluster.Leader(t)
	fixture.MustAsk(t, cluster.Others(leader)[0].HTTP, "POST", "/v1/query", insert, "Idempotency-Key", "k")
	leader.Kill()
	if status, answer := fixture.Ask(cluster.Leader(t).HTTP, "POST", "/v1/query", insert, "Idempotency-Key", "k"); status != 409 || !strings.Contains(answer, "08007") {
		t.Errorf("the repeat: %d %s", status, answer)
	}
	nodetest.Expect(t, cluster.Connect(t), "SELECT count(*) FROM t", "1")
}

func TestRequestWithAKeyMayTakeLong(t *testing.T) {
	t.Parallel()
	fixture.MustAsk(t, nodetest.Start(t).HTTP, "POST", "/v1/query", `{"sql": "SELECT pg_sleep(5.5)"}`, "Idempotency-Key", "k")
}

func TestKeyOfALargeCommitOutlastsARestart(t *testing.T) {
	config := node.Config{Data: filepath.Join(t.TempDir(), "data")}
	config.Spill.Transaction = 64 << 10
	s := nodetest.StartWith(t, config)
	nodetest.Exec(t, s.Connect(t), "CREATE TABLE t (n int)")
	const insert = `{"sql": "INSERT INTO t SELECT generate_series(1, 20000)"}`
	fixture.MustAsk(t, s.HTTP, "POST", "/v1/query", insert, "Idempotency-Key", "k")
	s.Stop(t)
	s = nodetest.StartWith(t, config)
	if status, answer := fixture.Ask(s.HTTP, "POST", "/v1/query", insert, "Idempotency-Key", "k"); status != 409 {
		t.Errorf("the repeat: %d %s", status, answer)
	}
	nodetest.Expect(t, s.Connect(t), "SELECT count(*) FROM t", "20000")
}
