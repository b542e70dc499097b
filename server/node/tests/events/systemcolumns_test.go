package events_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

func TestEveryWriterFillsSystemColumns(t *testing.T) {
	s, c := start(t)
	nodetest.Exec(t, c, "CREATE TABLE s (n int) WITH (append_only, partitions = 3)", "CREATE TABLE t (n int PRIMARY KEY)",
		"CREATE MATERIALIZED VIEW places AS SELECT n, _partition, _offset, _timestamp FROM s",
		"INSERT INTO s VALUES (1), (2)", "BEGIN; INSERT INTO t VALUES (1); INSERT INTO s VALUES (3); INSERT INTO e VALUES ('a'); COMMIT")
	var lines strings.Builder
	for n := 4; n < 5000; n++ {
		fmt.Fprintln(&lines, n)
	}
	_, err := c.PgConn().CopyFrom(t.Context(), strings.NewReader(lines.String()), "COPY s FROM STDIN")
	fixture.MustSucceed(t, err)
	fixture.ProduceValues(t, s.Kafka, "s", `{"n":5000}`)
	nodetest.Eventually(t, c, "SELECT count(*), count(DISTINCT _position), (SELECT count(*) FROM t, e) FROM s", "5000|4|1")
	var consumed []string
	for consumer := fixture.NewKafkaClient(t, s.Kafka, kgo.ConsumeTopics("s")); len(consumed) < 5000; {
		consumer.PollFetches(t.Context()).EachRecord(func(r *kgo.Record) {
			consumed = append(consumed, fmt.Sprintf("%s|%d|%d|%d", r.Value, r.Partition, r.Offset, r.Timestamp.UnixMilli()))
		})
	}
	for _, from := range []string{"s", "places"} {
		got := nodetest.Text(t, c, `SELECT '{"n":' || n || '}', _partition, _offset, (extract(epoch FROM _timestamp) * 1000)::int8 FROM `+from)
		if got, want := fixture.SortLines(got), fixture.SortLines(strings.Join(consumed, "\n")); got != want {
			t.Errorf("%s has\n%.200s\nand a consumer reads\n%.200s", from, got, want)
		}
	}
}

// Programs of earlier releases may use the names of the system columns.
func TestSystemColumnsYieldToOtherNames(t *testing.T) {
	s, c := start(t)
	nodetest.Exec(t, c, "CREATE TABLE s (n int) WITH (append_only)", "CREATE TABLE t (n int, _offset int)", "INSERT INTO s VALUES (1), (1)", "INSERT INTO t VALUES (1, 70)")
	for query, want := range map[string]string{
		"SELECT sum(_offset) FROM s, t":                                      "140",
		"SELECT sum(_offset) FROM t, s":                                      "140",
		"SELECT sum(_offset) FROM s JOIN s s2 USING (n) JOIN t USING (n)":    "280",
		"SELECT sum(s._offset) FROM s NATURAL JOIN t":                        "1",
		"SELECT count(*) FROM s JOIN t USING (n) JOIN t t2 USING (_offset)":  "2",
		"SELECT sum(x) FROM t, s, LATERAL (SELECT _offset x) l":              "140",
		"SELECT sum(_offset) FROM s AS s (_offset)":                          "2",
		"SELECT n + 1 AS _timestamp, count(*) FROM s GROUP BY _timestamp":    "2|2",
		"SELECT count(*) FROM s GROUP BY _position":                          "2",
		"SELECT (SELECT count(*) FROM s WHERE s._offset < t._offset) FROM t": "2",
		"SELECT DISTINCT _position::text FROM s, t _position":                "(1,70)",
	} {
		nodetest.Expect(t, c, query, want)
	}
	nodetest.Expect(t, c, "CREATE FUNCTION page(_offset int) RETURNS SETOF int LANGUAGE sql AS 'SELECT n FROM s OFFSET _offset'; SELECT page(1)", "1")
	nodetest.Expect(t, c, "SELECT sum(_offset) FROM s MATCH_RECOGNIZE (ORDER BY n MEASURES 7 AS _offset ALL ROWS PER MATCH PATTERN (a) DEFINE a AS true)", "14")
	nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW v AS SELECT max(_position) FROM s", "CREATE VIEW w AS SELECT _partition FROM s, t")
	for statement, state := range map[string]string{
		"SELECT _offset FROM s, s s2":                "42702",
		"SELECT (SELECT max(_offset) FROM s) FROM t": "42702",
		"SELECT _offset FROM e, t":                   "42702",
		"ALTER TABLE s ADD _position text":           "2BP01",
		"ALTER TABLE s RENAME n TO _position":        "2BP01",
		"ALTER TABLE s SET (system_columns = false)": "22023",
		"ALTER TABLE e ADD _offset int":              "42701",
		"ALTER TABLE s ADD CHECK (_offset < 1)":      "42P10",
		"CREATE FUNCTION f(_offset int) RETURNS int8 RETURN (SELECT count(*) FROM s WHERE n > _offset)": "42702",
	} {
		nodetest.Refused(t, c, statement, state)
	}
	nodetest.Exec(t, c, "ALTER TABLE t ADD _partition int DEFAULT 9", "ALTER TABLE s ADD IF NOT EXISTS _timestamp text DEFAULT 'old'", "ALTER TABLE s RENAME n TO _offset")
	nodetest.Expect(t, c, "SELECT sum(_partition) FROM w", "0")
	fixture.ProduceValues(t, s.Kafka, "s", `{"_offset": 5, "_timestamp": "new"}`)
	nodetest.Eventually(t, c, "SELECT *, _partition FROM s ORDER BY 1", "1|old|0\n1|old|0\n5|new|0")
}

// pg_dump and psql find the grants of columns in pg_attribute.
func TestGrantsOfSystemColumnsAreListed(t *testing.T) {
	_, c := start(t)
	nodetest.Exec(t, c, "CREATE ROLE u", "GRANT SELECT (n, _revision) ON e TO u")
	nodetest.Expect(t, c, "SELECT attname, attnum < 0 FROM pg_attribute WHERE attrelid = 'e'::regclass AND attacl IS NOT NULL ORDER BY attnum", "_revision|t\nn|f")
	nodetest.Expect(t, c, "SELECT has_column_privilege('u', 'e', '_revision', 'select'), has_column_privilege('u', 'e', '_offset', 'select')", "t|f")
}
