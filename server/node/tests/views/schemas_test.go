package views_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

const swapSchemas = "ALTER SCHEMA live RENAME TO aside; ALTER SCHEMA next RENAME TO live; ALTER SCHEMA aside RENAME TO next"

// Only their circuits have the totals of expired events, so these views show whether they have kept their state.
func TestViewsKeepTheirStateWhenTheirSchemaIsRenamed(t *testing.T) {
	t.Parallel()
	for name, m := range map[string]struct{ transaction, schema string }{
		"rename":                 {"ALTER SCHEMA live RENAME TO old", "old"},
		"swap":                   {swapSchemas, "next"},
		"after a grant":          {"GRANT SELECT ON live.v, outside TO PUBLIC; " + swapSchemas, "next"},
		"a table, after a grant": {"GRANT SELECT ON live.v, outside TO PUBLIC; ALTER TABLE live.t RENAME TO u", "live"},
		"after a new column":     {"ALTER TABLE live.s ADD unread int; ALTER SCHEMA live RENAME TO old", "old"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			now, dir := clock.NewManual(fixture.NextHour()), t.TempDir()
			s, c := fixture.StartAt(t, dir, now)
			const query = " AS SELECT live.mood_of(n), sum(live.twice(n)), live.total(n), max(k) FROM live.s JOIN live.t USING (n) WHERE 'sad'::live.mood <> m GROUP BY 1"
			nodetest.Exec(t, c, `CREATE SCHEMA live; CREATE SCHEMA next; CREATE TYPE live.mood AS ENUM ('sad', 'glad');
				CREATE TABLE live.s (n int, m live.mood) WITH (append_only, retention = '1 hour');
				CREATE TABLE live.t (n int PRIMARY KEY, k int); INSERT INTO live.t VALUES (5, 1);
				CREATE FUNCTION live.twice(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN 2 * n; END';
				CREATE FUNCTION live.mood_of(n int) RETURNS text IMMUTABLE LANGUAGE sql RETURN (CASE WHEN n > 0 THEN 'glad'::live.mood END)::text;
				CREATE FUNCTION live.plus(a int, b int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN a + b; END';
				CREATE AGGREGATE live.total(int) (sfunc = live.plus, stype = int, initcond = '0')`,
				expand("$create live.v"+query+"; $create outside"+query), "INSERT INTO live.s VALUES (5, 'glad')")
			nodetest.Until(t, "the event to expire", func() bool {
				now.Advance(time.Hour)
				return nodetest.Text(t, c, "SELECT count(*) FROM live.s") == "0"
			})
			in := strings.NewReplacer("@", m.schema).Replace
			nodetest.Exec(t, c, m.transaction, in("INSERT INTO @.s VALUES (5, 'glad')"))
			nodetest.Expect(t, c, in("TABLE @.v UNION ALL TABLE outside"), "glad|20|10|1\nglad|20|10|1")
			s.Stop(t)
			_, c = fixture.StartAt(t, dir, now)
			nodetest.Exec(t, c, in("CREATE OR REPLACE FUNCTION @.twice(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN 2 * n; END'"),
				in("INSERT INTO @.s VALUES (5, 'glad')"))
			nodetest.Expect(t, c, in("TABLE @.v UNION ALL TABLE outside"), "glad|30|15|1\nglad|30|15|1")
		})
	}
}

func TestSchemasChangePlacesUnderLoad(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	c := s.Connect(t)
	for i, schema := range []string{"live", "next"} {
		nodetest.Exec(t, c, strings.NewReplacer("@", schema, "#", fmt.Sprint(i)).Replace(expand(`CREATE SCHEMA @; CREATE TABLE @.color AS SELECT # AS n;
			CREATE TABLE @.s (id int) WITH (append_only); $create @.v AS SELECT # AS n, count(*) FROM @.s;
			CREATE PUBLICATION counts# FOR TABLE @.s WHERE (id >= 0) WITH (topic = 'counts#')`)))
	}
	subscriber := nodetest.Subscribe(t, s.HTTP, "live.v")
	ctx, stop := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer stop()
	var written, rounds atomic.Int64
	repeat := func(what string, once func() error) {
		clients.Go(func() {
			for ctx.Err() == nil {
				if err := once(); err != nil {
					t.Errorf("%s: %v", what, err)
					stop()
				}
				rounds.Add(1)
			}
		})
	}
	reader, writer := s.Connect(t), s.Connect(t)
	repeat("reading", func() error {
		var same bool
		if err := reader.QueryRow(t.Context(), "SELECT v.n = color.n FROM live.v, live.color").Scan(&same); err != nil || same {
			return err
		}
		return fmt.Errorf("one query has read both schemas")
	})
	repeat("inserting", func() error {
		written.Add(1)
		_, err := writer.Exec(t.Context(), "INSERT INTO live.s VALUES ($1)", 1)
		return err
	})
	repeat("appending", func() error {
		written.Add(1)
		if status, answer := fixture.Ask(s.HTTP, "POST", "/v1/append", `{"records": [{"topic": "live.s", "value": {"id": 2}}]}`); status != 200 {
			return fmt.Errorf("%d %s", status, answer)
		}
		return nil
	})
	for range 21 {
		before := rounds.Load()
		nodetest.Until(t, "the clients to go on", func() bool { return rounds.Load() > before+5 || ctx.Err() != nil })
		nodetest.Exec(t, c, swapSchemas)
	}
	stop()
	clients.Wait()
	nodetest.Expect(t, c, "SELECT a.n, a.count + b.count FROM live.v a, next.v b", fmt.Sprint("1|", written.Load()))
	nodetest.Eventually(t, c, "SELECT (SELECT count(*) FROM counts0) + (SELECT count(*) FROM counts1)", fmt.Sprint(written.Load()))

	nodetest.Exec(t, c, "CREATE TABLE was AS TABLE live.v")
	fixture.MustAsk(t, s.HTTP, "POST", "/v1/append", `{"records": [{"topic": "live.s", "value": {"id": 3}}]}`)
	nodetest.Expect(t, c, "SELECT v.count - was.count FROM live.v, was", "1")
	subscriber.Await(t, s.HTTP)
}

func TestTopicsWithoutATableOutliveTheSchemaPublic(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	c := s.Connect(t)
	produce := func(topic, value string) {
		_, err := kadm.NewClient(fixture.NewKafkaClient(t, s.Kafka)).CreateTopic(t.Context(), 1, 1, nil, topic)
		fixture.MustSucceed(t, err)
		fixture.ProduceValues(t, s.Kafka, topic, value)
	}
	produce("plain", "x")
	nodetest.Exec(t, c, "CREATE SCHEMA next; CREATE VIEW next.v AS SELECT _value FROM plain; CREATE TABLE next.plain (n int); CREATE TABLE t (n int)",
		"ALTER SCHEMA public RENAME TO old")
	nodetest.Expect(t, c, "TABLE next.v", "x")
	nodetest.Refused(t, c, "ALTER SCHEMA next RENAME TO public", "42P07")
	nodetest.Exec(t, c, "CREATE SCHEMA public", "CREATE TABLE u (n int)", "DROP SCHEMA public CASCADE")
	produce("later", "y")
	nodetest.Expect(t, c, "SELECT count(*) FROM pg_class WHERE relnamespace NOT IN (SELECT oid FROM pg_namespace)", "0")
	nodetest.Exec(t, c, "CREATE SCHEMA public", "CREATE TABLE u (n int)")
	nodetest.Expect(t, c, "SELECT plain._value, later._value FROM plain, later", "x|y")
}

func TestClientsSeeOneOIDThroughARewrite(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, n int)", "CREATE TABLE u (id int PRIMARY KEY)", expand("$create v AS SELECT id FROM u"))
	oids := nodetest.Text(t, c, "SELECT 't'::regclass::oid, 'v'::regclass::oid")
	for _, change := range []string{"ALTER TABLE t ALTER n TYPE bigint", "ALTER TABLE t DROP CONSTRAINT t_pkey", "$replace v AS SELECT id, 1 AS one FROM u",
		"$replace v AS SELECT id, 2 AS one FROM u", "$replace v AS SELECT 2 AS one, id FROM u"} {
		nodetest.Exec(t, c, expand(change))
		described, err := c.PgConn().Prepare(t.Context(), "", "SELECT t.id, v.id FROM t, v", nil)
		fixture.MustSucceed(t, err)
		if got := fmt.Sprint(described.Fields[0].TableOID, "|", described.Fields[1].TableOID); got != oids {
			t.Errorf("after %s the tables of the columns are %s, want %s", change, got, oids)
		}
	}
	nodetest.Exec(t, c, "SELECT check_relation('t'), verify_view('v'), pg_relation_size('t')")
}

func TestNewKindsOfDefinitionsWaitForTheWholeCluster(t *testing.T) {
	t.Parallel()
	f := fixture.StartWithRoles(t, node.Config{})
	c := f.Connect(t)
	nodetest.Exec(t, c, `CREATE SCHEMA s; CREATE TYPE pair AS (a int); CREATE TABLE s.t (p pair, n int); CREATE TABLE s.typed (n int);
		CREATE FUNCTION s.f(r s.typed) RETURNS int LANGUAGE sql RETURN 1`)
	statements := []string{"ALTER TYPE pair ADD ATTRIBUTE b int", "ALTER TABLE s.typed ALTER n TYPE bigint", "ALTER SCHEMA s RENAME TO other",
		"ALTER SCHEMA public RENAME TO old"}
	f.HasOlderMember.Store(true)
	for _, statement := range append(statements, "DROP SCHEMA public CASCADE") {
		nodetest.Refused(t, c, statement, "0A000")
	}
	nodetest.Exec(t, c, "ALTER TABLE s.t ALTER n TYPE bigint")
	f.HasOlderMember.Store(false)
	nodetest.Exec(t, c, statements...)
}
