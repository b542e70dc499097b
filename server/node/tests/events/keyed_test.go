package events_test

import (
	"fmt"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
	"github.com/miracledb/miracledb/sql/ingest"
)

const createEvents = "CREATE TABLE e (k text, id text, n int, tags text[]) WITH (append_only, key = 'k', event_id = 'id', tags = 'tags', partitions = 3)"

func start(t *testing.T) (*nodetest.Server, *pgx.Conn) {
	if nodetest.OverKafka() {
		t.Skip("keyed streams and erasure are refused over a Kafka cluster")
	}
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, createEvents)
	return s, c
}

func post(t *testing.T, s *nodetest.Server, records string, status int, part string) {
	t.Helper()
	if got, answer := fixture.Ask(s.HTTP, "POST", "/v1/append", `{"records": [`+records+`]}`); got != status || !strings.Contains(answer, part) {
		t.Errorf("%.200s: %d %s, want %d with %s", records, got, answer, status, part)
	}
}

func event(partition int32, value, expected string) *kgo.Record {
	r := &kgo.Record{Topic: "e", Partition: partition, Value: []byte(value)}
	if expected != "" {
		r.Headers = []kgo.RecordHeader{{Key: ingest.ExpectedRevisionHeader, Value: []byte(expected)}}
	}
	return r
}

func TestRevisionsInSQL(t *testing.T) {
	s, c := start(t)
	nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW heads AS SELECT k, max(_revision) FROM e GROUP BY k")
	nodetest.Expect(t, c, "INSERT INTO e VALUES ('a', '1'), ('b', '2'), ('a', '3'), ('a', '3'), ('a', NULL) RETURNING _revision", "1\n1\n2\n3")
	for statement, state := range map[string]string{
		"INSERT INTO e (k, _revision) VALUES ('a', 3)":           "23505",
		"INSERT INTO e (k, _revision) VALUES ('a', 4), ('b', 3)": "23505",
		"INSERT INTO e VALUES ('b', '1')":                        "23505",
		"INSERT INTO e VALUES (NULL)":                            "23502",
		"INSERT INTO e VALUES (repeat('x', 2000000))":            "54000",
		"INSERT INTO e (k, _offset) VALUES ('a', 1)":             "0A000",
		"DELETE FROM e":                                        "0A000",
		"ALTER TABLE e DROP id":                                "0A000",
		"ALTER TABLE e ALTER k DROP NOT NULL":                  "0A000",
		"ALTER TABLE e ALTER k TYPE text USING upper(k)":       "0A000",
		"ALTER TABLE e SET (retention = '1 day')":              "0A000",
		"CREATE TABLE x (k int) WITH (append_only, key = 'y')": "42703",
	} {
		nodetest.Refused(t, c, statement, state)
	}
	nodetest.Exec(t, c, "INSERT INTO e (k, id, _revision) VALUES ('a', '1', 1)",
		"BEGIN", "INSERT INTO e VALUES ('a', '4')", "SAVEPOINT s", "INSERT INTO e VALUES ('a', '5')", "ROLLBACK TO s",
		"ALTER TABLE e ADD w int DEFAULT 7", "INSERT INTO e (k, id, _revision) VALUES ('a', '5', 5)")
	nodetest.Expect(t, c, "SELECT max(_revision), (SELECT count(*) FROM e) FROM e WHERE k = 'a'", "5|6")
	nodetest.Exec(t, c, "COMMIT", "ALTER TABLE e RENAME k TO key", "INSERT INTO e SELECT 'c' || i % 50, 'c' || i FROM generate_series(1, 3000) i")
	for _, condition := range []string{"key = 'a' ORDER BY _revision", "id = '1'", "tags @> '{x}'"} {
		if explained := nodetest.Text(t, c, "EXPLAIN SELECT * FROM e WHERE "+condition); !strings.Contains(explained, " e_") || strings.Contains(explained, "Sort") {
			t.Errorf("%s uses no index:\n%s", condition, explained)
		}
	}
	if explained := nodetest.Text(t, c, "EXPLAIN ANALYZE SELECT * FROM e WHERE key = 'c7'"); !regexp.MustCompile(`\(rows=[4-8]\d\)`).MatchString(explained) {
		t.Errorf("the planner has no statistics, which would estimate 60 rows:\n%s", explained)
	}
	s.Stop(t)
	c = nodetest.StartOn(t, s.Data).Connect(t)
	nodetest.Expect(t, c, "INSERT INTO e VALUES ('a', '5'), ('a', '6') RETURNING _revision", "6")
	nodetest.Expect(t, c, "SELECT count(_timestamp), count(DISTINCT _offset), count(DISTINCT _partition), count(DISTINCT _position), sum(w) FROM e WHERE key = 'a'", "6|6|1|3|42")
	nodetest.Expect(t, c, "SELECT to_json(e) FROM e WHERE id = '2'", `{"key":"b","id":"2","n":null,"tags":null,"w":7}`)
	nodetest.Expect(t, c, "SELECT sum(max) FROM heads", "3007")
}

func TestKeysOfEveryKind(t *testing.T) {
	_, c := start(t)
	nodetest.Exec(t, c, "CREATE TYPE mood AS ENUM ('sad', 'glad')")
	for kind, v := range map[string][2]string{"int": {"1", "2"}, "numeric": {"1.50", "2"}, "bytea": {`\x00ff`, `\x`}, "mood": {"sad", "glad"},
		"jsonb": {`{"a": 1}`, "null"}, "int[]": {"{1,2}", "{1}"}, "timestamptz": {"2026-01-01", "infinity"}, "text": {"", "a"}, "float8": {"NaN", "0"}} {
		for name, definition := range map[string]string{`"s ` + kind + `"`: ") WITH (append_only, key = 'k')", `"t ` + kind + `"`: " PRIMARY KEY)"} {
			name = strings.NewReplacer(" ", "_", "[]", "s").Replace(name)
			nodetest.Exec(t, c, "CREATE TABLE "+name+" (k "+kind+definition, fmt.Sprintf("INSERT INTO %s VALUES ('%s'), ('%s')", name, v[0], v[1]),
				fmt.Sprintf("SELECT erase_key('%s', '%s')", name, v[0]))
			nodetest.Expect(t, c, fmt.Sprintf("SELECT k = '%s' FROM %s", v[1], name), "t")
		}
	}
	awaitErasure(t, c, nodetest.Text(t, c, "SELECT erase_key('e', 'nobody')")) // the stop then compares with a replay of the purged log
}

func TestProducedEvents(t *testing.T) {
	s, c := start(t)
	repo := fixture.NewRepo(t)
	fixture.BackUp(t, s, repo)
	nodetest.Exec(t, c, "CREATE TABLE plain (id int PRIMARY KEY)", "CREATE TABLE other (k int) WITH (append_only, key = 'k')")
	post(t, s, `{"topic": "e", "key": "a", "value": {"id": "1"}, "expected_revision": 0}, {"topic": "plain", "value": {"id": 1}}, {"topic": "other", "value": {"k": 1}}`, 200, `"revision":1`)
	post(t, s, `{"topic": "e", "key": "a", "value": {"id": "1"}, "expected_revision": 0}`, 200, `"revision":1,"duplicate":true`)
	post(t, s, `{"topic": "plain", "value": {"id": 2}}, {"topic": "e", "value": {"k": "a"}, "expected_revision": 0}`, 409, `"actual":1`)
	post(t, s, `{"topic": "e", "value": {"k": "a", "_revision": 7}}`, 409, `"actual":1`)
	post(t, s, `{"topic": "e", "value": {"n": 1}}`, 400, "null value")
	post(t, s, `{"topic": "plain", "value": {"id": 3}, "expected_revision": 0}`, 400, "keyed stream")
	post(t, s, `{"topic": "e", "key": "a", "value": {"id": "1"}}, {"topic": "plain", "value": {"id": 4}}`, 409, "stored already")
	p := fixture.NewProducer(t, s.Kafka, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	fixture.Send(t, p, event(0, `{"k": "a", "id": "2"}`, "1"), event(0, `{"k": "a", "id": "1"}`, ""))
	for _, r := range []*kgo.Record{event(1, `{"k": "a"}`, "1"), event(1, `{"k": "a", "n": "x"}`, ""), event(1, `{"k": "a"}`, "x")} {
		if err := p.ProduceSync(t.Context(), r).FirstErr(); err == nil || !strings.Contains(err.Error(), "INVALID_RECORD") {
			t.Errorf("%s: %v", r.Value, err)
		}
	}
	fixture.Send(t, p, event(1, `{"k": "a", "id": "3"}`, "2"))
	fixture.Send(t, p, event(0, `{"k": "a", "id": "4"}`, ""))

	topic, _ := s.Log.Topic("e")
	for attempt := range 2 { // an idempotent producer's retry does not conflict with itself
		var b record.Builder
		b.Producer(77, 0, 0)
		b.Add(1, nil, []byte(`{"k": "a", "_revision": 5}`))
		batch, _ := b.Build()
		ticket, err := s.Log.Produce(t.Context(), log.Append{Batches: []log.PartitionBatch{{Partition: log.Partition{Topic: topic.ID}, Batch: batch}}})
		if err != nil || ticket.Wait(t.Context()) != nil || ticket.Duplicate != (attempt == 1) {
			t.Fatal(attempt, ticket, err)
		}
	}
	for i := range topic.Partitions { // the revisions and ids outlast the records
		_, err := s.Log.(*broker.Broker).DeleteRecords(t.Context(), log.Partition{Topic: topic.ID, Index: i}, -1)
		fixture.MustSucceed(t, err)
	}
	const all = "SELECT string_agg(id, ''), max(_revision), (TABLE plain), (SELECT count(*) FROM e__rejected) FROM e"
	nodetest.Expect(t, c, all, "1234|5|1|0")
	fixture.BackUp(t, s, repo)
	c = nodetest.StartOn(t, fixture.MustRestore(t, repo, time.Time{})).Connect(t)
	nodetest.Exec(t, c, "INSERT INTO e VALUES ('a', '4'), ('a', '6')")
	nodetest.Expect(t, c, all, "12346|6|1|0")
}

func TestRuleAcrossKeys(t *testing.T) {
	s, c := start(t)
	var students sync.WaitGroup
	for student := range 12 {
		own := s.Connect(t)
		students.Go(func() {
			for {
				var taken, position int64
				err := own.QueryRow(t.Context(), "SELECT count(*), coalesce(max(_position), 0) FROM e WHERE tags @> '{course}'").Scan(&taken, &position)
				if err != nil || taken >= 30 {
					return
				}
				if student%2 == 0 {
					_, _ = own.Exec(t.Context(), fmt.Sprintf("SELECT expect_no_events('e', '{course}', %d); INSERT INTO e (k, tags) VALUES ('%d', '{course,sql}')", position, student))
					continue
				}
				fixture.Ask(s.HTTP, "POST", "/v1/append", fmt.Sprintf(
					`{"records": [{"topic": "e", "value": {"k": "%d", "tags": ["course"]}, "expect_no_events": [{"tags": ["course"], "after": %d}]}]}`, student, position))
			}
		})
	}
	students.Wait()
	var b record.Builder // two commands in one batch of a Kafka producer
	for range 2 {
		b.Add(1, []byte("k"), []byte(`{"tags": ["seat"]}`), record.Header{Key: []byte(ingest.ExpectNoEventsHeader), Value: []byte(`{"tags": ["seat"]}`)})
	}
	batch, _ := b.Build()
	topic, _ := s.Log.Topic("e")
	if _, err := s.Log.Produce(t.Context(), log.Append{Batches: []log.PartitionBatch{{Partition: log.Partition{Topic: topic.ID}, Batch: batch}}}); !errs.Is(err, errs.Conflict) {
		t.Errorf("both commands got the seat: %v", err)
	}
	nodetest.Expect(t, c, "SELECT count(*) FROM e", "30")
	nodetest.Refused(t, c, "SELECT expect_no_events('e', '{course}', NULL)", "23505")
	nodetest.Exec(t, c, "BEGIN", "SELECT expect_no_events('e', '{course,late}', NULL)", "INSERT INTO e VALUES ('x')")
	nodetest.Exec(t, s.Connect(t), "INSERT INTO e (k, tags) VALUES ('y', '{late,course}')")
	nodetest.Refused(t, c, "COMMIT", "23505")
}

func TestLargeTransaction(t *testing.T) {
	config := node.Config{Data: t.TempDir()}
	config.Spill.Transaction, config.Spill.Tick = 16<<10, 100
	c := nodetest.StartWith(t, config).Connect(t)
	const load = "INSERT INTO e SELECT i % 3, i % 2400 FROM generate_series(1, 3000) i"
	nodetest.Exec(t, c, createEvents, "CREATE MATERIALIZED VIEW total AS SELECT sum(_revision) FROM e", load, load)
	const counts = "SELECT count(*), max(_revision), min(_position) > 0, (SELECT count(*) FROM e WHERE k = '1'), (TABLE total) FROM e"
	nodetest.Expect(t, c, counts, "2400|800|t|800|961200")
	awaitErasure(t, c, nodetest.Text(t, c, "SELECT erase_key('e', '1')"))
	nodetest.Expect(t, c, counts, "1600|800|t|0|640800")
}

func TestCatchUpBeyondHistory(t *testing.T) {
	s := nodetest.StartWith(t, node.Config{Data: t.TempDir(), History: time.Millisecond})
	c := s.Connect(t)
	nodetest.Exec(t, c, createEvents, "INSERT INTO e VALUES ('a', 'first')")
	from := s.Log.End().String()
	nodetest.Exec(t, c, "INSERT INTO e VALUES ('a', 'second'), ('gone', 'x'), ('a', 'third')")
	awaitErasure(t, c, nodetest.Text(t, c, "SELECT erase_key('e', 'gone')"))
	s.Tables.SetUndoFloor(s.Log.End())
	events := fixture.SubscribeEvents(t, s.HTTP, "query=SELECT+id,_revision+FROM+e&from="+from)
	nodetest.Exec(t, c, "INSERT INTO e VALUES ('a', 'live')")
	for i, id := range []string{"second", "third", "live"} {
		fixture.AwaitLine(t, events, fmt.Sprintf(`{"id":%q,"_revision":"%d"}`, id, i+2))
	}
}

func TestRecordKeyComesBeforeTheDefault(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	nodetest.Exec(t, c, "CREATE TABLE fixed (k text DEFAULT 'none', n int) WITH (append_only, key = 'k')",
		"CREATE TABLE drawn (k text DEFAULT gen_random_uuid(), n int) WITH (append_only, key = 'k')")
	post(t, s, `{"topic": "fixed", "key": "a", "value": {"n": 1}}, {"topic": "fixed", "value": {"n": 2}}, {"topic": "drawn", "key": "b", "value": {"n": 3}}`, 200, "")
	nodetest.Eventually(t, c, "TABLE fixed UNION ALL TABLE drawn ORDER BY n", "a|1\nnone|2\nb|3")
}

func TestRepeatedEventIDs(t *testing.T) {
	t.Parallel()
	_, c := start(t)
	copied, err := c.PgConn().CopyFrom(t.Context(), strings.NewReader("a,1\na,1\na,2\n"), "COPY e (k, id) FROM STDIN CSV")
	fixture.MustSucceed(t, err)
	inserted, err := c.Exec(t.Context(), "INSERT INTO e SELECT 'a', i % 1500 FROM generate_series(1, 2000) i")
	if fixture.MustSucceed(t, err); copied.RowsAffected() != 2 || inserted.RowsAffected() != 1498 {
		t.Errorf("%s and %s count duplicates", copied, inserted)
	}
	nodetest.Refused(t, c, "SELECT erase_key('e', 'a'); INSERT INTO e VALUES ('a', '1')", "55000")
}

func TestRevisionInGrantsAndChanges(t *testing.T) {
	t.Parallel()
	_, c := start(t)
	nodetest.Exec(t, c, "CREATE ROLE clerk", "GRANT INSERT (k, _revision), SELECT (_revision) ON e TO clerk", "SET ROLE clerk")
	nodetest.Expect(t, c, "INSERT INTO e (k, _revision) VALUES ('a', 1), ('a', 2) RETURNING _revision", "1\n2")
	nodetest.Exec(t, c, "RESET ROLE", "REVOKE ALL ON e FROM clerk", "DROP ROLE clerk")
	nodetest.Expect(t, c, "SELECT _revision, _offset, to_jsonb(c) ? '_revision' FROM changes('e', '0/0', follow => false) c", "1|0|f\n2|1|f")
}
