package events_test

import (
	"errors"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
	"github.com/miracledb/miracledb/sql/ingest"
)

// produce appends one batch to the stream e, as a Kafka producer would. Each value may be followed by " @" and its expected revision.
func produce(t *testing.T, s *nodetest.Server, values ...string) error {
	var b record.Builder
	for _, text := range values {
		var headers []record.Header
		value, expected, conditional := strings.Cut(text, " @")
		if conditional {
			headers = []record.Header{{Key: []byte(ingest.ExpectedRevisionHeader), Value: []byte(expected)}}
		}
		b.Add(time.Now().UnixMilli(), nil, []byte(value), headers...)
	}
	batch, err := b.Build()
	fixture.MustSucceed(t, err)
	topic, _ := s.Log.Topic("e")
	ticket, err := s.Log.Produce(t.Context(), log.Append{Batches: []log.PartitionBatch{{Partition: log.Partition{Topic: topic.ID}, Batch: batch}}})
	if err != nil {
		return err
	}
	return ticket.Wait(t.Context())
}

func wantConflict(t *testing.T, c *pgx.Conn, statements string, revision int) {
	t.Helper()
	_, err := c.Exec(t.Context(), statements)
	if e, ok := errors.AsType[*pgconn.PgError](err); !ok || e.Code != "23505" || e.Detail != fmt.Sprintf("Current revision: %d.", revision) {
		t.Errorf("%s: %#v, want a conflict at revision %d", statements, err, revision)
	}
}

func TestCommandStoredInPartIsAConflict(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	const (
		stored = `{"topic": "e", "key": "a", "value": {"id": "1"}, "expected_revision": 0}`
		again  = "INSERT INTO e (k, id, _revision) VALUES ('a', '1', 1)"
	)
	nodetest.Exec(t, c, again, "INSERT INTO e VALUES ('a', '2')")
	for _, records := range []string{
		stored + `, {"topic": "e", "key": "a", "value": {"id": "3"}}`,
		stored + `, {"topic": "e", "key": "a", "value": {"id": "3"}, "expected_revision": 2}`,
		`{"topic": "e", "key": "a", "value": {}}, ` + stored,
		`{"topic": "e", "key": "b", "value": {"id": "3"}}, ` + stored,
		`{"topic": "e", "key": "a", "value": {"id": "1"}, "expect_no_events": [{"tags": ["x"], "after": 0}]}, {"topic": "e", "key": "b", "value": {}}`,
	} {
		post(t, s, records, 409, `"code":"23505"`)
		post(t, s, records, 409, `"current_revision":2`)
	}
	post(t, s, `{"topic": "e", "key": "new", "value": {"id": "3"}, "expected_revision": 0}, {"topic": "e", "key": "new", "value": {"id": "3"}}`, 409, `"current_revision":0`)
	wantConflict(t, c, again+", ('a', '3', NULL)", 2)
	wantConflict(t, c, again+"; INSERT INTO e VALUES ('b', '3')", 2)
	wantConflict(t, c, "INSERT INTO e VALUES ('a', '3'); "+again, 2)
	wantConflict(t, c, "INSERT INTO e VALUES ('a', '1'), ('a', '3'); SELECT expect_no_events('e', '{x}', NULL)", 2)
	fixture.WantAnswer(t, s, "", "POST /v1/query", `{"sql": "`+again+`, ('a', '3', NULL)"}`, 409, `"current_revision":2`)
	err := produce(t, s, `{"k": "a", "id": "1"} @0`, `{"k": "a", "id": "3"}`)
	if refused, ok := errors.AsType[*log.RecordError](err); !ok || !strings.Contains(refused.Message, "current revision is 2 (SQLSTATE 23505)") {
		t.Errorf("a Kafka batch that is stored in part: %v", err)
	}
	nodetest.Expect(t, c, "SELECT count(*) FROM e", "2")

	post(t, s, stored+`, {"topic": "e", "key": "a", "value": {"id": "2"}}`, 200, `"revision":2,"duplicate":true`)
	post(t, s, `{"topic": "e", "key": "a", "value": {"id": "1"}}, {"topic": "e", "key": "a", "value": {"id": "3"}}`, 200, `"revision":3`)
	fixture.MustSucceed(t, produce(t, s, `{"k": "a", "id": "1"} @0`, `{"k": "a", "id": "4"} @3`))
	nodetest.Exec(t, c, again+", ('a', '5', 5) ON CONFLICT DO NOTHING", "BEGIN; SAVEPOINT s; "+again+"; ROLLBACK TO s; INSERT INTO e VALUES ('a', '6'); COMMIT")
	nodetest.Expect(t, c, "SELECT string_agg(id, '' ORDER BY _revision), (SELECT count(*) FROM e__rejected) FROM e", "123456|0")
}

func TestOtherEventUnderAStoredID(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	nodetest.Exec(t, c, "ALTER TABLE e ADD at timestamptz DEFAULT '2020-01-01'", "ALTER TABLE e ALTER at SET DEFAULT now()", "INSERT INTO e VALUES ('a', '1', 1)")
	post(t, s, `{"topic": "e", "key": "a", "value": {"id": "1", "n": 1}}`, 200, `"duplicate":true}`)
	post(t, s, `{"topic": "e", "key": "a", "value": {"id": "1", "n": 2}, "expected_revision": 1}`, 409, `"current_revision":1`)
	post(t, s, `{"topic": "e", "key": "a", "value": {"id": "1"}}`, 409, "has the same id")
	post(t, s, `{"topic": "e", "key": "b", "value": {"id": "2", "n": 1}}, {"topic": "e", "key": "b", "value": {"id": "2", "n": 3}}`, 409, "has the same id")
	if refused, ok := errors.AsType[*log.RecordError](produce(t, s, `{"k": "a", "id": "1", "n": 4}`)); !ok || !strings.Contains(refused.Message, "23505") {
		t.Errorf("a Kafka record that reuses an id: %v", refused)
	}
	fixture.MustSucceed(t, produce(t, s, `{"k": "a", "id": "1", "n": 1}`))
	wantConflict(t, c, "INSERT INTO e VALUES ('a', '1', 9)", 1)
	nodetest.Refused(t, c, "INSERT INTO e VALUES ('c', '3', NULL), ('c', '3', 6)", "23505")
	nodetest.Exec(t, c, "INSERT INTO e VALUES ('a', '1', 1)", "INSERT INTO e VALUES ('a', '1', 7) ON CONFLICT DO NOTHING")
	nodetest.Expect(t, c, "SELECT k, n, (SELECT count(*) FROM e__rejected) FROM e", "a|1|0")
}

func TestEventsOfAnAppendKeepTheOrderOfWriting(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	repo := fixture.NewRepo(t)
	fixture.BackUp(t, s, repo)
	subscribe := func(s *nodetest.Server, query string) func(first, last int) {
		events := fixture.SubscribeEvents(t, s.HTTP, url.Values{"query": {query}, "from": {"0/0"}}.Encode())
		return func(first, last int) { wantEvents(t, events, first, last) }
	}
	nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW copied AS SELECT n FROM e")
	live, ofView := subscribe(s, "SELECT n FROM e"), subscribe(s, "TABLE copied")
	var records []string
	for n := 1; n <= 20; n++ {
		records = append(records, fmt.Sprintf(`{"topic": "e", "key": "k%d", "value": {"n": %d}}`, n%7, n))
	}
	answer := fixture.MustAsk(t, s.HTTP, "POST", "/v1/append", `{"records": [`+strings.Join(records, ",")+`]}`)
	places := nodetest.Text(t, c, `SELECT string_agg(format('{"topic":"e","partition":%s,"offset":%s,"revision":%s}', _partition, _offset, _revision), ',' ORDER BY n) FROM e`)
	if !strings.Contains(answer, places) {
		t.Errorf("the answer is %s, and the events are at %s", answer, places)
	}
	const last = 5000 // a transaction of that size is encoded in pieces
	nodetest.Exec(t, c, "INSERT INTO e (k, n) SELECT 'k' || n % 7, n FROM generate_series(21, 40) n",
		fmt.Sprintf("INSERT INTO e (k, n) SELECT 'k' || n %% 7, n FROM generate_series(41, %d) n", last))
	live(1, last)
	ofView(1, last)
	nodetest.Expect(t, c, "SELECT count(*) FROM (SELECT n, row_number() OVER () FROM changes('e', '0/0', follow => false)) c WHERE n = row_number", fmt.Sprint(last))
	fixture.BackUp(t, s, repo)
	subscribe(nodetest.StartOn(t, fixture.MustRestore(t, repo, time.Time{})), "SELECT n FROM e")(1, last)
	s.Stop(t)
	subscribe(nodetest.StartOn(t, s.Data), "SELECT n FROM e")(1, last)
}

func TestCircuitKeepsTheOrderOfWritingAcrossKeys(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	nodetest.Exec(t, c, "CREATE TABLE one (k text, n int) WITH (append_only, key = 'k')", "CREATE TABLE wanted AS SELECT unnest('{a,b}'::text[]) AS k",
		"INSERT INTO one VALUES ('a', 1), ('a', 2), ('b', 3)")
	query := url.Values{"query": {"SELECT n FROM one WHERE k IN (TABLE wanted)"}, "from": {"0/0"}}
	wantEvents(t, fixture.SubscribeEvents(t, s.HTTP, query.Encode()), 1, 3)
}

func TestAppendTakesWhatAQueryReturns(t *testing.T) {
	t.Parallel()
	s, _ := start(t)
	const event = `{"topic": "e", "key": "a", "value": {"tags": ["x"]}, `
	post(t, s, event+`"expected_revision": "0", "expect_no_events": [{"tags": ["x"], "after": null}]}`, 200, `"revision":1`)
	post(t, s, event+`"expected_revision": "0"}`, 409, `"current_revision":1`)
	post(t, s, event+`"expect_no_events": [{"tags": ["x"], "after": null}]}`, 409, "23505")
	post(t, s, event+fmt.Sprintf(`"expected_revision": "1", "expect_no_events": [{"tags": ["x"], "after": "%d"}]}`, s.Log.End().Sequence), 200, `"revision":2`)
	for _, invalid := range []string{`"-1"`, `-1`, `"x"`, `1.5`, `""`} {
		post(t, s, event+`"expected_revision": `+invalid+`}`, 422, "expected_revision")
	}
}

func TestConditionUnderRowSecurity(t *testing.T) {
	t.Parallel()
	_, c := start(t)
	nodetest.Exec(t, c, "CREATE ROLE ann", "GRANT SELECT ON e TO ann", "ALTER TABLE e ENABLE ROW LEVEL SECURITY", "SET ROLE ann")
	_, err := c.Exec(t.Context(), "SELECT expect_no_events('e', '{x}', NULL)")
	if e, ok := errors.AsType[*pgconn.PgError](err); !ok || e.Code != "42501" || !strings.Contains(e.Hint, "SECURITY DEFINER") {
		t.Errorf("%#v", err)
	}
}

func TestAppendGivesWayToATransactionInADeadlock(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	nodetest.Exec(t, c, "BEGIN", "INSERT INTO e (k, n) VALUES ('b', 1)")
	appended := make(chan struct{})
	go func() {
		defer close(appended)
		post(t, s, `{"topic": "e", "key": "a", "value": {"n": 2}}, {"topic": "e", "key": "b", "value": {"n": 2}}`, 200, `"revision":2`)
	}()
	probe := s.Connect(t)
	nodetest.Until(t, "the append to lock its first key", func() bool {
		_, err := probe.Exec(t.Context(), "BEGIN; SET lock_timeout = 20; INSERT INTO e (k) VALUES ('a'); ROLLBACK")
		return err != nil
	})
	_, err := c.Exec(t.Context(), "INSERT INTO e (k, n) VALUES ('a', 1); COMMIT")
	<-appended
	fixture.MustSucceed(t, err)
	nodetest.Eventually(t, c, "SELECT count(*) FROM e WHERE n = _revision", "4")
}
