package events_test

import (
	"context"
	"net/url"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

func TestFollowersKeepTheirPlaceInRestatedEvents(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	nodetest.Exec(t, c, "CREATE TABLE plain (k text, n int) WITH (append_only)")
	for _, stream := range []string{"e", "plain"} {
		nodetest.Exec(t, c, "INSERT INTO "+stream+" (k, n) VALUES ('a', 1), ('a', 2)")
		resume := func(token string) (rows, _ string) {
			query := url.Values{"query": {"SELECT n FROM " + stream}, "from": {token}, "follow": {"true"}}
			return readUntilCaughtUp(t, fixture.SubscribeEvents(t, s.HTTP, query.Encode()))
		}
		_, token := resume("0/0")
		numbers := "query=" + url.QueryEscape("SELECT n FROM "+stream)
		mirror := fixture.SubscribeEvents(t, s.HTTP, "snapshot=true&"+numbers)
		mirrored := wantEvents(t, mirror, 1, 2)

		nodetest.Exec(t, c, "INSERT INTO "+stream+" (k, n) VALUES ('a', 3), ('b', 4), ('a', 5)", "SELECT remove_events('"+stream+"', 'n IN (1, 4)')")
		fixture.AwaitLine(t, mirror, "must_resnapshot")
		fixture.AwaitLine(t, fixture.SubscribeEvents(t, s.HTTP, numbers+"&from="+url.QueryEscape(mirrored)), "must_resnapshot")
		nodetest.Exec(t, c, "ALTER TABLE "+stream+" ALTER n TYPE smallint USING n * 10")
		if rows, _ := resume(token); rows != `{"n":30}{"n":50}` {
			t.Errorf("the follower of %s resumes with %s", stream, rows)
		}
	}
}

func TestLiveQueriesAndThePastAfterARemoval(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	nodetest.Exec(t, c, "CREATE TABLE plain (n int) WITH (append_only)", "CREATE MATERIALIZED VIEW total AS SELECT sum(n) AS n FROM plain", "INSERT INTO plain VALUES (1), (2), (4)")
	live := fixture.SubscribeEvents(t, s.HTTP, url.Values{"query": {"SELECT sum(n) AS n FROM plain"}, "snapshot": {"true"}}.Encode())
	view := fixture.SubscribeEvents(t, s.HTTP, "relation=total&snapshot=true")
	fixture.AwaitLine(t, live, `{"n":"7"}`)
	fixture.AwaitLine(t, view, `{"n":"7"}`)
	before := nodetest.Text(t, c, "SELECT clock_timestamp()::text")

	nodetest.Exec(t, c, "SELECT remove_events('plain', 'n = 2')")
	fixture.AwaitLine(t, view, `{"n":"5"}`)
	fixture.AwaitLine(t, live, "must_resnapshot")
	fixture.AwaitLine(t, fixture.SubscribeEvents(t, s.HTTP, url.Values{"query": {"SELECT sum(n) AS n FROM plain"}, "snapshot": {"true"}}.Encode()), `{"n":"5"}`)
	nodetest.Exec(t, c, "SET miracledb.as_of = '"+before+"'")
	nodetest.Refused(t, c, "TABLE plain", "72000")

	// A later grant does not open the record of the removed event.
	nodetest.Exec(t, c, "RESET miracledb.as_of", "CREATE ROLE late LOGIN", "GRANT SELECT ON plain TO late", "SET ROLE late")
	nodetest.Refused(t, c, "TABLE plain__rejected", "42501")
}

// The statement converts the stored events first, and then waits for the open writer, whose event it must convert too.
func TestRestatementCatchesUpWithAppends(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	nodetest.Exec(t, c, "CREATE TABLE plain (n int) WITH (append_only, partitions = 2)", "INSERT INTO plain SELECT generate_series(1, 30000)",
		"CREATE MATERIALIZED VIEW total AS SELECT sum(n) FROM plain")
	writer := s.Connect(t)
	nodetest.Exec(t, writer, "BEGIN", "INSERT INTO plain VALUES (1000000)")
	altered := make(chan error, 1)
	migration := s.Connect(t)
	go func() {
		_, err := migration.Exec(context.Background(), "ALTER TABLE plain ALTER n TYPE bigint USING n * 2")
		altered <- err
	}()
	nodetest.Eventually(t, c, "SELECT count(*) FROM pg_locks WHERE NOT granted", "1")
	nodetest.Expect(t, c, "TABLE total", "450015000")
	nodetest.Exec(t, writer, "COMMIT")
	fixture.MustSucceed(t, <-altered)
	nodetest.Expect(t, c, "SELECT count(*), sum(n), (TABLE total) FROM plain", "30001|902030000|902030000")
}

func TestARestatementReadsTheWholeEvent(t *testing.T) {
	t.Parallel()
	_, c := start(t)
	nodetest.Exec(t, c, "CREATE TABLE plain (n int, j jsonb) WITH (append_only)", "INSERT INTO plain VALUES (1), (2), (NULL)",
		`SELECT remove_events('plain', $$plain IS NULL OR to_jsonb(plain) @> '{"n": 2}'$$)`, "ALTER TABLE plain ALTER j TYPE jsonb USING to_jsonb(plain)")
	nodetest.Expect(t, c, "TABLE plain", `1|{"j": null, "n": 1}`)
}

func TestReprocessingGivesNoEventTheLabelThatHasTakenItsName(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	nodetest.Exec(t, c, "CREATE TYPE state AS ENUM ('done')", "CREATE TABLE plain (one state, many state[]) WITH (append_only)")
	fixture.Send(t, fixture.NewProducer(t, s.Kafka), &kgo.Record{Topic: "plain", Value: []byte(`{"one": "done", "many": ["done"]}`)})
	nodetest.Exec(t, c, "ALTER TYPE state RENAME VALUE 'done' TO 'archived'", "SELECT reprocess('plain')", "ALTER TYPE state ADD VALUE 'done'", "SELECT reprocess('plain')")
	nodetest.Expect(t, c, "TABLE plain", "archived|{archived}")
}

func TestReprocessingChangesNoNaN(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	nodetest.Exec(t, c, "CREATE TABLE plain (one real, many real[]) WITH (append_only)")
	fixture.Send(t, fixture.NewProducer(t, s.Kafka), &kgo.Record{Topic: "plain", Value: []byte(`{"one": "NaN", "many": ["NaN"]}`)})
	nodetest.Expect(t, c, "SELECT reprocess('plain')->'events'", "0")
	nodetest.Expect(t, c, "TABLE plain", "NaN|{NaN}")
}

func TestEarlierReadersGetNoEventsOfAnotherType(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	nodetest.Exec(t, c, "CREATE TABLE plain (n int) WITH (append_only)", "INSERT INTO plain VALUES (7)")
	report := s.Connect(t)
	nodetest.Exec(t, report, "BEGIN ISOLATION LEVEL REPEATABLE READ", "TABLE e")
	nodetest.Exec(t, c, "BEGIN", "DECLARE first CURSOR FOR SELECT n * 2 FROM plain", "ALTER TABLE plain ALTER n TYPE float8 USING n / 2.0",
		"DECLARE second CURSOR FOR SELECT n * 3 FROM plain", "ALTER TABLE plain ALTER n TYPE text")
	nodetest.Expect(t, c, "FETCH first", "14")
	nodetest.Expect(t, c, "FETCH second", "10.5")
	nodetest.Exec(t, c, "COMMIT")
	nodetest.Refused(t, report, "TABLE plain", "40001")
}

func TestPublishedEventsAreNotRounded(t *testing.T) {
	t.Parallel()
	_, c := start(t)
	nodetest.Exec(t, c, "CREATE TABLE plain (n numeric(5, 2), s text) WITH (append_only)", "INSERT INTO plain VALUES (1.66, 'long')",
		"CREATE PUBLICATION p FOR TABLE plain WITH (topic = 'out')")
	for _, change := range []string{"n TYPE int", "n TYPE numeric(5, 1)", "s TYPE varchar(2) USING s::varchar(2)"} {
		nodetest.Refused(t, c, "ALTER TABLE plain ALTER "+change, "2BP01")
	}
	nodetest.Exec(t, c, "ALTER TABLE plain ALTER n TYPE numeric(9, 3)", "ALTER TABLE plain ALTER n TYPE numeric", "ALTER TABLE plain ALTER s TYPE varchar(9)")
}

func TestALiteralWithALabelGainsAnAttribute(t *testing.T) {
	t.Parallel()
	_, c := start(t)
	nodetest.Exec(t, c, "CREATE TYPE state AS ENUM ('done')", "CREATE TYPE job AS (s state)", "CREATE VIEW jobs AS SELECT '(done)'::job",
		"ALTER TYPE job ADD ATTRIBUTE n int")
	nodetest.Expect(t, c, "TABLE jobs", "(done,)")
}
