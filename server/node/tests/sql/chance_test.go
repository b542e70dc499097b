package sql_test

import (
	"net/url"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

func TestUserTypesAreNamedOrRefused(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TYPE mood AS ENUM ('ok')", "CREATE TYPE pair AS (a int)", "CREATE TABLE t (id int PRIMARY KEY, m mood, p pair, kind regtype)",
		"INSERT INTO t VALUES (1, 'ok', row(1), 'mood')", "CREATE MATERIALIZED VIEW builtin AS SELECT pg_typeof(id)::text FROM t",
		"CREATE FUNCTION name_of(x anyelement) RETURNS text IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN pg_typeof(x)::text; END'")
	nodetest.Expect(t, c, "TABLE builtin", "integer")
	for _, value := range []string{"pg_typeof(m)", "pg_typeof(m)::text", "pg_typeof(p)::text", "concat(pg_typeof(ARRAY[m]))", "kind::text", "concat(kind)",
		"format_type(kind, NULL)", "name_of(m)"} {
		query := "SELECT " + value + " AS x FROM t"
		want := nodetest.Text(t, c, query)
		if !strings.HasPrefix(want, "mood") && want != "pair" {
			t.Errorf("%s is %s", value, want)
		}
		got, err := nodetest.TextErr(t.Context(), c, "CREATE MATERIALIZED VIEW v AS "+query)
		if err == nil {
			got, err = nodetest.TextErr(t.Context(), c, "TABLE v")
			nodetest.Exec(t, c, "DROP MATERIALIZED VIEW v")
		}
		if err == nil && got != want || err != nil && !strings.Contains(err.Error(), "user-defined type") {
			t.Errorf("%s in a view is %s, %v", value, got, err)
		}
	}
	fixture.AwaitLine(t, fixture.SubscribeEvents(t, s.HTTP, "snapshot=true&query="+url.QueryEscape("SELECT pg_typeof(m)::text AS x FROM t")), `"x":"mood"`)
	_, answer := fixture.Ask(s.HTTP, "GET", "/v1/subscribe?query="+url.QueryEscape("SELECT pg_typeof(m) FROM t"), "")
	if !strings.Contains(answer, "0A000") {
		t.Errorf("a subscriber of a regtype gets %s", answer)
	}
}

func TestComparedColumnsTakeNoEncryptedValue(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	c := s.Connect(t)
	const secret = `'MHE\001'::bytea || repeat('x', 14000)::bytea`
	for _, definition := range []string{"ALTER TABLE t ADD UNIQUE (x)", "CREATE UNIQUE INDEX ON t (id, x)", "ALTER TABLE t ADD CHECK (x <> 't')",
		"CREATE INDEX ON t (substr(x, 2))", "CREATE INDEX ON t (id) WHERE x > 'z'", "CREATE POLICY p ON t USING (x::text = 't')"} {
		nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, x bytea, free bytea CHECK (length(free) > 0))", "CREATE INDEX ON t (md5(free))",
			"INSERT INTO t VALUES (1, "+secret+")")
		nodetest.Refused(t, c, definition, "42804")
		nodetest.Exec(t, c, "UPDATE t SET x = 'plain', free = x", definition)
		nodetest.Refused(t, c, "INSERT INTO t VALUES (2, "+secret+")", "42804")
		nodetest.Refused(t, c, "UPDATE t SET x = free", "42804")
		s.CheckReplay(t)
		nodetest.Exec(t, c, "DROP TABLE t")
	}
	nodetest.Exec(t, c, "CREATE TABLE k (x bytea UNIQUE)")
	fixture.ProduceValues(t, s.Kafka, "k", `{"x": "\\x4d484501`+strings.Repeat("78", 14000)+`"}`, `{"x": "\\x00"}`)
	nodetest.Expect(t, c, "SELECT count(*), (SELECT count(*) FROM k__rejected) FROM k", "1|1")
}

func TestOwnerOfATokenFollowsTheDefaultsOfItsRole(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE USER ann SUPERUSER", "CREATE SCHEMA a", "CREATE SCHEMA b", "CREATE TABLE a.t (at timestamptz)", "CREATE TABLE b.t (at timestamptz)",
		"ALTER ROLE ann SET search_path = a")
	owners := map[string]string{}
	for _, setting := range []string{"TimeZone = 'Asia/Tokyo'", "TimeZone = 'Europe/Berlin'", "search_path = b", "TimeZone = UTC"} {
		nodetest.Exec(t, c, "ALTER ROLE ann SET "+setting)
		owner := func() string {
			l, err := s.Database().Live(t.Context(), "ann", "SELECT at::date FROM t")
			fixture.MustSucceed(t, err)
			return l.Owner()
		}
		first := owner()
		if before, seen := owners[first]; seen {
			t.Errorf("a token of %s is valid after %s", before, setting)
		}
		if owner() != first {
			t.Errorf("a token of %s is invalid under the same setting", setting)
		}
		owners[first] = setting
	}
}

// The statement reads both rows, and waits for the first. Meanwhile another row takes the key of the second.
func TestWaitingStatementLeavesANewRowOfItsKey(t *testing.T) {
	t.Parallel()
	for name, replace := range map[string]func(*testing.T, *nodetest.Server){
		"produced": func(t *testing.T, s *nodetest.Server) {
			p := fixture.NewProducer(t, s.Kafka)
			fixture.Send(t, p, &kgo.Record{Topic: "t", Key: []byte("2")})
			fixture.Send(t, p, &kgo.Record{Topic: "t", Key: []byte("2"), Value: []byte(`{"id": 2, "n": 0, "note": "new"}`)})
		},
		"large": func(t *testing.T, s *nodetest.Server) {
			nodetest.Exec(t, s.Connect(t), `DELETE FROM t WHERE id = 2; INSERT INTO t VALUES (2, 0, 'new');
				INSERT INTO ballast SELECT repeat('x', 100) FROM generate_series(1, 20000)`)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := nodetest.StartWith(t, node.Config{Spill: node.Spill{Transaction: 256 * limit.KiB}})
			holder, waiter := s.Connect(t), s.Connect(t)
			nodetest.Exec(t, holder, "CREATE TABLE t (id int PRIMARY KEY, n int, note text)", "CREATE TABLE ballast (s text)",
				"INSERT INTO t VALUES (1, 0, 'old'), (2, 0, 'old')", "BEGIN", "SELECT FROM t WHERE id = 1 FOR UPDATE")
			done := make(chan error)
			go func() {
				_, err := waiter.Exec(t.Context(), "UPDATE t SET n = 1, note = t.note || ' for ' || seen.note FROM t seen WHERE seen.id = t.id")
				done <- err
			}()
			nodetest.Eventually(t, s.Connect(t), "SELECT count(*) FROM pg_locks WHERE NOT granted", "1")
			replace(t, s)
			nodetest.Exec(t, holder, "COMMIT")
			if err := <-done; err != nil && fixture.StateOfError(err) != "40001" {
				t.Fatal(err)
			}
			if got := nodetest.Text(t, holder, "SELECT note FROM t WHERE id = 2"); got != "new" && got != "new for new" {
				t.Errorf("the new row has the note %q", got)
			}
		})
	}
}

func TestEventsWithoutATimeRepeatNoOther(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	const query = "SELECT n FROM deduplicate(e, ts, '1 minute', id) WHERE n < 9"
	nodetest.Exec(t, c, "CREATE TABLE e (n int, id int, ts timestamptz) WITH (append_only, partitions = 1, event_time = 'ts', watermark = '1 second')",
		"CREATE MATERIALIZED VIEW live AS "+query, "CREATE MATERIALIZED VIEW final WITH (emit = 'on_window_close') AS "+query,
		`INSERT INTO e VALUES (1, 7, NULL), (2, 7, '-infinity'), (3, 7, '2026-01-01 00:00:01Z'), (4, 7, NULL), (5, 7, '2026-01-01 00:00:02Z'),
			(6, 7, 'infinity'), (7, 7, 'infinity'), (99, 8, '2026-01-01 01:00Z')`)
	for _, read := range []string{query, "TABLE live"} {
		nodetest.Expect(t, c, read+" ORDER BY 1", "1\n2\n3\n4\n6\n7")
	}
	if _, err := nodetest.TextErr(t.Context(), c, "TABLE final"); err == nil || !strings.Contains(err.Error(), "time is NULL or infinite") {
		t.Errorf("the final view answers with %v", err)
	}
	nodetest.Exec(t, c, "ALTER MATERIALIZED VIEW final SET (on_fault = 'skip')")
	nodetest.Expect(t, c, "TABLE final", "3")
}
