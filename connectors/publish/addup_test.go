package publish_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// differs returns a query for the rows in which a relation differs from the sum of a consumer, whose rows have the columns r and w.
func differs(sum, relation string) string {
	return `SELECT r, sum(w) FROM (` + sum + ` UNION ALL SELECT to_jsonb(x), -1 FROM ` + relation + ` x) u (r, w) WHERE r <> 'null' GROUP BY r HAVING sum(w) <> 0 LIMIT 3`
}

// lastOfKeys keeps the last value of each key. path leads from a value to its row.
func lastOfKeys(topic, path string) string {
	return `(SELECT DISTINCT ON (_key) _value::jsonb` + path + `, 1 FROM ` + topic + ` ORDER BY _key, _offset DESC)`
}

// sumOfImages adds each "after" and removes each "before". path leads from a value to its envelope.
func sumOfImages(topic, path string) string {
	return fmt.Sprintf(`SELECT _value::jsonb%s->'after', 1 FROM %s UNION ALL SELECT _value::jsonb%[1]s->'before', -1 FROM %[2]s`, path, topic)
}

// expire removes all records of a topic as its retention would. The table seen_TOPIC keeps them, like a consumer that has read them.
func expire(t *testing.T, s *nodetest.Server, c *pgx.Conn, topic string) {
	t.Helper()
	nodetest.Exec(t, c, fmt.Sprintf("CREATE TABLE seen_%s AS SELECT _key, _value, _offset FROM %[1]s", topic))
	client, err := kgo.NewClient(kgo.SeedBrokers(s.Kafka))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	admin := kadm.NewClient(client)
	ends, err := admin.ListEndOffsets(t.Context(), topic)
	if err != nil {
		t.Fatal(err)
	}
	if deleted, err := admin.DeleteRecords(t.Context(), ends.Offsets()); err != nil || deleted.Error() != nil {
		t.Fatal(err, deleted.Error())
	}
}

const moods = `CREATE TYPE @mood AS ENUM ('sad', 'glad'); CREATE TABLE @t (a int, m @mood, v int, PRIMARY KEY (a, m));
	INSERT INTO @t SELECT i, (ARRAY['sad', 'glad'])[1 + i % 2]::@mood, i FROM generate_series(1, 40) i;
	CREATE TABLE @e (id int, m @mood, at timestamptz) WITH (append_only, event_time = 'at', watermark = '1 second');
	INSERT INTO @e SELECT i, (ARRAY['sad', 'glad'])[1 + i % 2]::@mood, '2026-01-01Z'::timestamptz + i * interval '1 minute' FROM generate_series(1, 40) i;`

const (
	replaceView = "CREATE OR REPLACE MATERIALIZED VIEW @r "
	finalView   = replaceView + "WITH (emit = 'on_window_close') AS SELECT window_start, sum(id) FROM tumble(@e, at, '5 minutes') "
)

// migrations change the published relation @r, which the first statement creates. Each step is followed by a change of rows.
var migrations = map[string]struct {
	key   string
	steps []string
}{
	"table": {"", []string{"ALTER TABLE @t RENAME TO @r",
		"ALTER TABLE @r RENAME a TO b",
		"ALTER TYPE @mood RENAME VALUE 'sad' TO 'blue'",
		"DELETE FROM @r WHERE v % 7 = 0; ALTER TABLE @r ADD n int DEFAULT 5; UPDATE @r SET n = 6 WHERE v < 9; ALTER TABLE @r RENAME b TO c",
		"ALTER TABLE @r DROP CONSTRAINT @t_pkey; ALTER TABLE @r ADD PRIMARY KEY (c)",
		"CREATE TABLE @next (c bigint PRIMARY KEY, v int); INSERT INTO @next SELECT c * 2, v FROM @r; DROP TABLE @r; ALTER TABLE @next RENAME TO @r; $add"}},
	"view": {"", []string{replaceView + "AS SELECT m, a % 5 AS g, count(*)::int AS n FROM @t GROUP BY 1, 2",
		"ALTER TYPE @mood RENAME VALUE 'sad' TO 'blue'",
		"ALTER MATERIALIZED VIEW @r RENAME g TO h",
		replaceView + "AS SELECT m, a % 3 AS h, count(*) AS n FROM @t GROUP BY 1, 2",
		replaceView + "AS SELECT a % 4 AS h, count(*) AS n FROM @t GROUP BY 1",
		"DROP MATERIALIZED VIEW @r; " + replaceView + "AS SELECT a % 2 AS h, count(*) AS n FROM @t GROUP BY 1; $add"}},
	"append-only view": {"id", []string{replaceView + "AS SELECT id, m FROM @e",
		replaceView + "AS SELECT id, m FROM @e WHERE id % 3 > 0",
		"ALTER TYPE @mood RENAME VALUE 'sad' TO 'blue'",
		"SELECT remove_events('@e', 'id < 9')",
		replaceView + "AS SELECT id, m, id * 2 AS twice FROM @e"}},
	"view over an append-only view": {"id", []string{"CREATE MATERIALIZED VIEW @below AS SELECT id, m::text FROM @e; " + replaceView + "AS SELECT * FROM @below",
		"ALTER TYPE @mood RENAME VALUE 'sad' TO 'blue'",
		"CREATE OR REPLACE MATERIALIZED VIEW @below AS SELECT id, m::text FROM @e WHERE id > 20"}},
	"final view": {"", []string{finalView + "GROUP BY 1",
		finalView + "WHERE id > 12 GROUP BY 1; SELECT reprocess('@r')"}},
}

// Whether the topics still have their earlier records or not, each consumer ends up with the relation's rows.
func TestTopicsAddUpAfterMigrations(t *testing.T) {
	s := nodetest.Start(t)
	c, n := s.Connect(t), 0
	formats := map[string]string{"json": "json", "envelopes": "debezium, partitions = 3", "typed": "debezium, types = debezium, schemas"}
	for name, migration := range migrations {
		for _, hasExpired := range []bool{false, true} {
			n++
			prefix, added := fmt.Sprint("m", n), ""
			t.Run(fmt.Sprint(name, ", expired: ", hasExpired), func(t *testing.T) {
				named := func(text string) string {
					return strings.ReplaceAll(strings.ReplaceAll(text, "$add", added), "@", prefix)
				}
				nodetest.Exec(t, c, named(moods), named(migration.steps[0]))
				topics := map[string]string{}
				for topic, format := range formats {
					nodetest.Exec(t, c, named(fmt.Sprintf("CREATE PUBLICATION @%s FOR TABLE @r WITH (topic = '@%[1]s', key = '%s', format = %s)", topic, migration.key, format)))
					added += "ALTER PUBLICATION @" + topic + " ADD TABLE @r;"
					topics[topic] = prefix + topic
				}
				settle(t, c)
				for topic, stored := range topics {
					if hasExpired {
						expire(t, s, c, stored)
						topics[topic] = fmt.Sprintf("(TABLE seen_%s UNION ALL SELECT _key, _value, _offset FROM %[1]s) o", stored)
					}
				}
				for i, step := range migration.steps[1:] {
					change := fmt.Sprintf("DELETE FROM @t WHERE v = %d; INSERT INTO @e VALUES (%d, 'glad', '2026-01-02Z')", i+1, 100+i)
					if name == "table" {
						change = fmt.Sprint("DELETE FROM @r WHERE v = ", i+1)
					}
					nodetest.Exec(t, c, named(step), named(change))
					settle(t, c)
					sums := []string{lastOfKeys(topics["json"], ""), lastOfKeys(topics["envelopes"], "->'after'"), sumOfImages(topics["envelopes"], "")}
					if name != "final view" { // Debezium's types write its time otherwise.
						sums = append(sums, sumOfImages(topics["typed"], "->'payload'"))
					}
					for _, sum := range sums {
						if got := nodetest.Text(t, c, differs(sum, prefix+"r")); got != "" {
							t.Fatalf("after %s, %s differs in\n%s", step, sum, got)
						}
					}
				}
				nodetest.Exec(t, c, named("DROP PUBLICATION @json, @envelopes, @typed"))
			})
		}
	}
}

func TestOnlyTheDifferenceIsSent(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	const view = "CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT k, n FROM e "
	nodetest.Exec(t, c, "CREATE TABLE e (k text, n int) WITH (append_only)", "INSERT INTO e VALUES ('a', 1), ('b', 2), ('a', 3), ('b', 4), ('c', 5), ('c', 5)", view+"WHERE n <> 3",
		"CREATE PUBLICATION keyed FOR TABLE v WITH (topic = 'keyed', key = 'k')", "CREATE PUBLICATION bag FOR TABLE v WITH (topic = 'bag', format = debezium)",
		"CREATE MATERIALIZED VIEW sums AS SELECT k, sum(n)::int AS n FROM e GROUP BY k", "CREATE PUBLICATION sums FOR TABLE sums WITH (topic = 'totals', format = debezium)")
	settle(t, c)
	nodetest.Exec(t, c, view+"WHERE n <> 2", "CREATE OR REPLACE MATERIALIZED VIEW sums AS SELECT k, sum(n) AS n FROM e WHERE n > 1 AND k < 'c' GROUP BY k")
	settle(t, c)
	nodetest.Expect(t, c, "SELECT _key, _value::json->'n' FROM keyed WHERE _offset >= 5 ORDER BY _offset", "b|\na|3\nb|4")
	const changes = "SELECT j->>'op', j->'before'->'n', j->'after'->'n' FROM (SELECT _offset, _value::json j FROM %s) o WHERE j->>'op' <> 'r' ORDER BY _offset"
	nodetest.Expect(t, c, fmt.Sprintf(changes, "bag"), "d|2|\nc||3")
	nodetest.Expect(t, c, fmt.Sprintf(changes, "totals"), "d|10|\nu|4|3")
}

func TestEventsWithoutAKeyAreNotTakenBack(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	const filtered = " AS SELECT n, m::text FROM e WHERE n > 1"
	nodetest.Exec(t, c, "CREATE TYPE mood AS ENUM ('sad')", "CREATE TYPE size AS ENUM ('big')", "CREATE TABLE e (n int, m mood, s size) WITH (append_only)",
		"INSERT INTO e VALUES (1, 'sad', 'big')", "CREATE MATERIALIZED VIEW v AS SELECT n, m::text FROM e", "CREATE PUBLICATION p FOR TABLE v, e (s) WITH (topic = 'out_{table}')")
	settle(t, c)
	for _, statement := range []string{"SELECT reprocess('v')", "CREATE OR REPLACE MATERIALIZED VIEW v" + filtered, "ALTER TYPE mood RENAME VALUE 'sad' TO 'blue'",
		"ALTER TYPE size RENAME VALUE 'big' TO 'large'", "ALTER TABLE e RENAME TO old; ALTER MATERIALIZED VIEW v RENAME TO e"} {
		nodetest.Refused(t, c, statement, "2BP01")
	}
	nodetest.Exec(t, c, "CREATE OR REPLACE MATERIALIZED VIEW v WITH (discard_expired)"+filtered, "INSERT INTO e VALUES (0), (2)")
	nodetest.Eventually(t, c, "SELECT _value::json->'n' FROM out_v ORDER BY _offset", "1\n2")
}

func TestNoMigrationSendsTheEventsFromBeforeAPublication(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	const define = "CREATE OR REPLACE MATERIALIZED VIEW v %s AS SELECT n FROM e WHERE n > %d"
	nodetest.Exec(t, c, "CREATE TABLE e (n int) WITH (append_only)", fmt.Sprintf(define, "", 0), "INSERT INTO e VALUES (1)", "TABLE v",
		"CREATE PUBLICATION p FOR TABLE v WITH (topic = 'out', key = 'n', copy_data = false)", "INSERT INTO e VALUES (2)")
	nodetest.Refused(t, c, "SELECT reprocess('v')", "2BP01")
	nodetest.Refused(t, c, fmt.Sprintf(define, "", -1), "2BP01")
	nodetest.Exec(t, c, fmt.Sprintf(define, "WITH (discard_expired)", -1), "INSERT INTO e VALUES (0)")
	nodetest.Eventually(t, c, "SELECT _value::json->'n' FROM out ORDER BY _offset", "2\n0")
}

func TestEventsThatCannotBeTakenBackMayBeAddedTo(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	for name, options := range map[string]string{"keyless": "", "keyed": ", key = 'k'", "avro": ", format = 'avro'", "debezium": ", format = 'debezium'"} {
		own := strings.NewReplacer("#", name).Replace
		define := func(value, filter string) string {
			return own("CREATE OR REPLACE MATERIALIZED VIEW v# AS SELECT k, " + value + " AS n FROM e# WHERE " + filter)
		}
		wantSent := func(count string) {
			t.Helper()
			nodetest.Eventually(t, c, own("SELECT count(*) >= "+count+" FROM out#"), "t")
			settle(t, c)
			nodetest.Expect(t, c, own("SELECT count(*), (SELECT count(*) FROM v#) FROM out#"), count+"|"+count)
		}
		nodetest.Exec(t, c, own("CREATE TABLE e# (k int NOT NULL, n text) WITH (append_only)"), define("n::int", "n <> '0'"),
			own("CREATE PUBLICATION p# FOR TABLE v# WITH (topic = 'out#', publish = 'insert'"+options+")"), own("INSERT INTO e# VALUES (1, '1'), (1, '0'), (1, '1')"))
		wantSent("2")
		nodetest.Exec(t, c, own("INSERT INTO e# VALUES (1, '2.0')"), own("INSERT INTO e# VALUES (1, '3')"))
		nodetest.Refused(t, c, define("n::numeric::int + 1", "true"), "2BP01")
		nodetest.Refused(t, c, define("n::numeric::int", "true")+";"+define("n::numeric::int", "n <> '1'"), "2BP01")
		nodetest.Exec(t, c, define("n::numeric::int", "n <> '0'"), own("INSERT INTO e# VALUES (1, '4')"))
		wantSent("5")
		nodetest.Exec(t, c, define("n::numeric::int", "true"))
		wantSent("6")
	}
	for _, topic := range []string{"outkeyless", "outkeyed"} {
		nodetest.Expect(t, c, "SELECT string_agg(_value::json->>'n', ' ' ORDER BY _offset) FROM "+topic, "1 1 2 3 4 0")
	}
}

// The publication would not recognize the records of the earlier form, and send their rows again.
func TestEventsAreNotAddedToATopicWithRecordsOfTwoForms(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	for i, test := range []struct{ before, members, after, state string }{
		{"", "v#", "ALTER MATERIALIZED VIEW v# RENAME COLUMN k TO j", "2BP01"},
		{"ALTER MATERIALIZED VIEW v# RENAME COLUMN k TO j", "v# (n)", "ALTER PUBLICATION p# SET TABLE v#", "2BP01"},
		{"ALTER MATERIALIZED VIEW v# RENAME COLUMN k TO j", "v#", "ALTER PUBLICATION p# SET (key = 'n', publish = 'insert')", "2BP01"},
		{"ALTER MATERIALIZED VIEW v# RENAME COLUMN k TO j", "v#", "", ""},
	} {
		own := strings.NewReplacer("#", fmt.Sprint(i)).Replace
		nodetest.Exec(t, c, own("CREATE TABLE e# (n int, k int) WITH (append_only); CREATE MATERIALIZED VIEW v# AS SELECT n, k FROM e# WHERE n > 1"), own(test.before),
			own("CREATE PUBLICATION p# FOR TABLE "+test.members+" WITH (topic = 'out#')"), own("INSERT INTO e# VALUES (1, 1), (2, 2)"))
		settle(t, c)
		nodetest.Exec(t, c, own(test.after))
		gain := own("CREATE OR REPLACE MATERIALIZED VIEW v# AS SELECT n, k AS j FROM e#")
		if test.state != "" {
			nodetest.Refused(t, c, gain, test.state)
			continue
		}
		nodetest.Exec(t, c, gain)
		nodetest.Eventually(t, c, own("SELECT _value::json->'n' FROM out# ORDER BY _offset"), "2\n1")
	}
}

func TestTopicsAndTagsFollowNames(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE a (id int PRIMARY KEY, v text); INSERT INTO a VALUES (1, 'a'), (2, 'a')", "CREATE TABLE b (id int PRIMARY KEY, v text); INSERT INTO b VALUES (2, 'b'), (3, 'b')",
		"CREATE PUBLICATION own FOR ALL TABLES WITH (topic = 'cdc_{table}')", "CREATE PUBLICATION shared FOR ALL TABLES WITH (topic = 'shared', format = debezium)")
	for _, step := range []string{
		"ALTER TABLE a RENAME TO tmp; ALTER TABLE b RENAME TO a; ALTER TABLE tmp RENAME TO b; INSERT INTO a VALUES (4)",
		"CREATE TABLE tmp (id bigint); ALTER TABLE tmp ADD PRIMARY KEY (id); INSERT INTO tmp VALUES (3), (5); DROP TABLE a; ALTER TABLE tmp RENAME TO a",
		"ALTER TABLE b RENAME TO old; COMMIT; CREATE TABLE b (id int PRIMARY KEY); INSERT INTO b VALUES (2)",
		"DROP TABLE b; COMMIT; CREATE TABLE b (id int PRIMARY KEY); INSERT INTO b VALUES (7)",
		"ALTER TABLE a RENAME TO tmp; DELETE FROM tmp WHERE id = 3; ALTER TABLE tmp RENAME TO a",
	} {
		nodetest.Exec(t, c, step)
		settle(t, c)
		for _, table := range []string{"a", "b"} {
			ofTable := "(SELECT * FROM shared WHERE _key LIKE '%public." + table + "\"}') o"
			for _, sum := range []string{lastOfKeys("cdc_"+table, ""), lastOfKeys(ofTable, "->'after'"), sumOfImages(ofTable, "")} {
				if got := nodetest.Text(t, c, differs(sum, table)); got != "" {
					t.Fatalf("after %s, %s differs in\n%s", step, sum, got)
				}
			}
		}
	}
	nodetest.Refused(t, c, "TABLE cdc_tmp", "42P01")
	nodetest.Refused(t, c, "CREATE TABLE keyless (id int)", "55000")
}

func TestUnsentChangesAreNotDiscarded(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t VALUES (1)", "CREATE PUBLICATION p FOR TABLE t WITH (topic = 'out_{table}')")
	nodetest.Refused(t, c, "INSERT INTO t VALUES (2); DROP TABLE t", "55000")
	settle(t, c)
	nodetest.Exec(t, c, "ALTER PUBLICATION p SET (enabled = false)", "ALTER TABLE t ALTER id TYPE bigint USING id + 1")
	nodetest.Expect(t, c, records("out_t"), `1|{"id":1}`)
	nodetest.Exec(t, c, "ALTER PUBLICATION p SET (enabled)")
	nodetest.Eventually(t, c, records("out_t")+" OFFSET 1", "1|\n"+`2|{"id":2}`)
	nodetest.Exec(t, c, "ALTER PUBLICATION p SET (enabled = false)", "INSERT INTO t VALUES (3)")
	for _, statement := range []string{"ALTER TABLE t ALTER id TYPE int", "DROP TABLE t", "ALTER TABLE t RENAME id TO key", "ALTER TABLE t RENAME TO u"} {
		nodetest.Refused(t, c, statement, "55000")
	}
	nodetest.Exec(t, c, "ALTER PUBLICATION p SET (topic = 'next', copy_data = false)", "ALTER PUBLICATION p SET (enabled)")
	nodetest.Eventually(t, c, records("next"), `3|{"id":3}`)
	nodetest.Exec(t, c, "ALTER PUBLICATION p SET (enabled = false)", "INSERT INTO t VALUES (4)", "ALTER PUBLICATION p DROP TABLE t; DROP TABLE t")
}

func TestAViewThatIsCreatedAgainLeavesNoGhosts(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	again := func(modulus int) []string {
		return []string{"DROP PUBLICATION IF EXISTS p", "DROP MATERIALIZED VIEW IF EXISTS v", fmt.Sprintf("CREATE MATERIALIZED VIEW v AS SELECT id %% %d g, count(*) FROM t GROUP BY 1", modulus)}
	}
	const publish = "CREATE PUBLICATION p FOR TABLE v WITH (topic = 'out')"
	nodetest.Exec(t, c, "CREATE TABLE t AS SELECT generate_series(1, 9) id")
	for _, modulus := range []int{5, 2} {
		nodetest.Exec(t, c, append(again(modulus), publish)...)
		settle(t, c)
		nodetest.Expect(t, c, differs(lastOfKeys("out", ""), "v"), "")
	}
	expire(t, s, c, "out")
	nodetest.Exec(t, c, again(3)...)
	nodetest.Refused(t, c, publish, "55000")
}

func TestAvroTakesAWiderColumnOfAView(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	const view = "CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT id::%s, count(*)::%s AS n FROM t GROUP BY 1"
	nodetest.Exec(t, c, "CREATE TABLE t AS SELECT generate_series(1, 3) id", fmt.Sprintf(view, "int", "int"), "CREATE PUBLICATION p FOR TABLE v WITH (topic = 'out', format = avro)")
	settle(t, c)
	nodetest.Refused(t, c, fmt.Sprintf(view, "int", "text"), "2BP01")
	nodetest.Exec(t, c, "DELETE FROM t WHERE id = 3; "+fmt.Sprintf(view, "bigint", "bigint"))
	settle(t, c)
	nodetest.Expect(t, c, "SELECT count(has) FROM (SELECT DISTINCT ON (_key) _value AS has FROM out ORDER BY _key, _offset DESC) o", "2")
}

// Each attempt writes some appends of the difference before the server is killed.
func TestReconciliationSurvivesKills(t *testing.T) {
	p := nodetest.StartProcess(t, t.TempDir())
	c := p.Connect(t)
	const view = "CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT id + %d AS id, repeat('x', 4000) AS pad FROM e"
	nodetest.Exec(t, c, "CREATE TABLE e (id int) WITH (append_only)", "INSERT INTO e SELECT generate_series(1, 5000)", fmt.Sprintf(view, 0),
		"CREATE PUBLICATION p FOR TABLE v WITH (topic = 'out', format = debezium)")
	settle(t, c)
	nodetest.Exec(t, c, fmt.Sprintf(view, 4000))
	for range 2 {
		awaitGrowth(t.Context(), t, p.Kafka, "out")
		p.Kill()
		p = p.Restart(t).Await(t)
	}
	c = p.Connect(t)
	settle(t, c)
	nodetest.Expect(t, c, "SELECT _value::json->>'op', count(*), count(DISTINCT coalesce(_value::json->'after'->>'id', _value::json->'before'->>'id')) FROM out GROUP BY 1 ORDER BY 1",
		"c|4000|4000\nd|4000|4000\nr|5000|5000")
}

// awaitGrowth returns once a topic gets another record, or has all 13,000.
func awaitGrowth(ctx context.Context, t *testing.T, broker, topic string) {
	client, err := kgo.NewClient(kgo.SeedBrokers(broker))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	for first := int64(-1); ; {
		ends, err := kadm.NewClient(client).ListEndOffsets(ctx, topic)
		if err != nil {
			t.Fatal(err)
		}
		end := ends[topic][0].Offset
		if first >= 0 && end > first || end >= 13000 {
			return
		}
		first = end
	}
}

// A view without an incremental form takes all commits that wait for it in one step, and so passes the publications' own.
func TestAPublicationBeginsWithinAStepOfItsView(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY)", `CREATE MATERIALIZED VIEW v AS
		WITH RECURSIVE r (id, n) AS (SELECT id, 0 FROM t UNION ALL SELECT id, n + 1 FROM r WHERE n < 20000) SELECT id, count(*) FROM r GROUP BY id`)
	for id, copies := range []string{"true", "false", "true", "false"} {
		own := strings.NewReplacer("#", fmt.Sprint(id)).Replace
		nodetest.Exec(t, c, own("INSERT INTO t VALUES (#)"), own("INSERT INTO t VALUES (1#)"),
			own("CREATE PUBLICATION p# FOR TABLE v WITH (topic = 'out#', key = 'id', copy_data = "+copies+")"), own("INSERT INTO t VALUES (2#)"))
	}
	nodetest.Exec(t, c, "TABLE v", "INSERT INTO t VALUES (99)")
	for id := range 4 {
		nodetest.Eventually(t, c, fmt.Sprintf("SELECT count(*) FROM out%d WHERE (_value::json->>'id')::int IN (2%[1]d, 99)", id), "2")
	}
	nodetest.Eventually(t, c, differs(lastOfKeys("out2", ""), "v"), "")
}
