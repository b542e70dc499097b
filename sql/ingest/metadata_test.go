package ingest_test

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/schema"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// stamped makes a record of a partition at a second since 1970, with headers given as names and values in turn.
func stamped(topic, key, value string, partition int32, second int64, headers ...string) *kgo.Record {
	r := message(topic, key, value)
	r.Partition, r.Timestamp = partition, time.Unix(second, 0)
	for ; len(headers) > 0; headers = headers[2:] {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: headers[0], Value: []byte(headers[1])})
	}
	return r
}

const metadataColumns = `(k text OPTIONS (metadata 'key'), v int, h jsonb OPTIONS (metadata 'headers'), tries int OPTIONS (header 'x-tries'),
	p int OPTIONS (metadata 'partition'), o bigint OPTIONS (metadata 'offset'), at timestamptz OPTIONS (metadata 'timestamp'))`

func TestColumnsFromMetadata(t *testing.T) {
	s := start(t)
	s.exec("SET TimeZone = UTC", "CREATE TABLE e "+metadataColumns+" WITH (append_only, keep_topic, partitions = 2, event_time = 'at', watermark = '0 seconds')",
		"CREATE MATERIALIZED VIEW offsets AS SELECT p, sum(o) FROM e GROUP BY p")
	s.send(stamped("e", `{"a":1}`, `{"v":1,"k":"no","o":99,"AT":"bad"}`, 1, 60, "x-tries", "1", "x-tries", "2"))
	s.send(stamped("e", "", `{"v":2}`, 1, 61), stamped("e", "\xff", `{"v":3}`, 1, 62), stamped("e", "b", `{"v":4}`, 1, 63, "x-tries", "many"))
	s.exec(`INSERT INTO e (k, v, h, tries, p, at) VALUES ('sql', 5, '{"n": 7, "x-tries": "0", "miracledb.rejected": "forged"}', 3, 1, '1970-01-01 00:01:04Z')`)
	const produced = `{"a":1}|1|{"x-tries": ["1", "2"]}|2|1|0|1970-01-01 00:01:00+00
|2|||1|1|1970-01-01 00:01:01+00
\xff|3|||1|2|1970-01-01 00:01:02+00
`
	s.expect("SELECT * FROM e ORDER BY o", produced+`sql|5|{"n": 7, "x-tries": "0", "miracledb.rejected": "forged"}|3|1|4|1970-01-01 00:01:04+00`)
	s.expect("SELECT _offset, reason FROM e__rejected", `3|column "tries": invalid input syntax for type integer: "many"`)
	s.expect("SELECT * FROM offsets", "1|7")
	for statement, state := range map[string]string{
		"INSERT INTO e (p) VALUES (2)":                  "22023",
		"INSERT INTO e (h) VALUES ('[1]')":              "22023",
		`INSERT INTO e (h) VALUES ('{"a": {}}')`:        "22023",
		"INSERT INTO e (at) VALUES ('infinity')":        "22008",
		"INSERT INTO e (at) VALUES ('1969-12-31Z')":     "22008",
		"ALTER TABLE e ALTER v SET (metadata = offset)": "42804",
		"ALTER TABLE e SET (key_format = 'none')":       "22023",

		"CREATE TABLE t (k text OPTIONS (metadata 'key'))":                     "0A000",
		"CREATE TABLE t (k text OPTIONS (metadata 'size')) WITH (append_only)": "22023",
		"CREATE TABLE t (v int, o bigint OPTIONS (metadata 'offset'), next bigint GENERATED ALWAYS AS (o + 1) STORED) WITH (append_only);" +
			"INSERT INTO t (v) VALUES (1)": "0A000",
	} {
		s.refused(statement, state)
	}
	s.CheckReplay(t)
	s.exec("DROP TABLE e CASCADE")
	s.expect("SELECT _key, _headers, _timestamp FROM e WHERE _offset = 4", `sql|{"n": "7", "x-tries": "3", "miracledb.own-partition": null}|1970-01-01 00:01:04+00`)
	s.exec("CREATE TABLE e " + metadataColumns + " WITH (append_only)")
	s.expect("SELECT * FROM e ORDER BY o", produced+`sql|5|{"n": "7", "x-tries": "3"}|3|1|4|1970-01-01 00:01:04+00`)
}

// Small transactions, those that spill and those that the views read in parts each reach the stores in their own way.
func TestOffsetsOfTransactions(t *testing.T) {
	s := start(t)
	s.exec("CREATE TABLE e (_key int, pad text, _partition int, _offset bigint, _timestamp timestamptz NOT NULL) WITH (append_only, partitions = 3, keep_topic)",
		"INSERT INTO e SELECT generate_series(1, 10)", "INSERT INTO e SELECT generate_series(1, 20000), repeat('x', 1000)", "INSERT INTO e VALUES (1)")
	s.expect("SELECT count(*) FROM (SELECT FROM e GROUP BY _key HAVING count(DISTINCT _partition) > 1) split", "0")
	s.CheckReplay(t)
	const digest = "SELECT count(*), md5(string_agg(concat_ws(',', _key, _partition, _offset, _timestamp), ';' ORDER BY _partition, _offset)) FROM e"
	rows := nodetest.Text(t, s.conn, digest)
	s.exec("DROP TABLE e") // e is now the topic's records
	s.expect(digest, rows)
}

func TestColumnsNamedAfterMetadata(t *testing.T) {
	s := start(t)
	s.exec("CREATE TABLE e (v int, _key text, _offset bigint) WITH (append_only)", "CREATE TABLE t (v int PRIMARY KEY, _offset bigint)")
	s.produce("e", "a", `{"v":1}`)
	s.produce("e", "b", `{"v":2,"_key":"field","_offset":99}`)
	s.produce("t", "", `{"v":1}`)
	s.exec("ALTER TABLE e RENAME _key TO k", "ALTER TABLE e ALTER _offset RESET (metadata_default)", "ALTER TABLE e ADD _partition int")
	s.produce("e", "c", `{"v":3}`)
	s.expect("SELECT * FROM e ORDER BY v", "1|a|0|\n2|field|99|\n3|c||0")
	s.expect("SELECT * FROM t", "1|")
	s.CheckReplay(t)
}

func TestKeyColumns(t *testing.T) {
	s := start(t)
	s.exec("CREATE TABLE one (id bigint OPTIONS (metadata 'key'), v int) WITH (append_only)",
		"CREATE TABLE two (a text OPTIONS (metadata 'key'), b int OPTIONS (metadata 'key'), v int) WITH (append_only, keep_topic)",
		"CREATE TABLE word (k text OPTIONS (metadata 'key'), v text) WITH (append_only, format = 'avro')")
	for _, key := range []string{"7", long(8), `{"id":9}`, "seven"} {
		s.produce("one", key, `{"v":1}`)
	}
	s.expect("SELECT id FROM one ORDER BY 1", "7\n8\n9")
	s.expect("SELECT _key FROM one__rejected", "seven")
	text := s.register("word-value", schema.Avro, `"string"`)
	s.produce("word", text+longs(1)+"k", text+longs(1)+"v")
	s.expect("SELECT * FROM word", "k|v")
	s.produce("two", `{"a":"x","b":1}`, `{"v":1}`)
	s.exec("INSERT INTO two VALUES ('y', 2, 2), (NULL, NULL, 3)")
	s.expect("SELECT * FROM two ORDER BY v", "x|1|1\ny|2|2\n||3")
	s.exec("DROP TABLE two")
	s.expect("SELECT quote_nullable(_key) FROM two WHERE _offset > 0 ORDER BY _offset", `'{"a":"y","b":2}'`+"\nNULL")
}

func TestLines(t *testing.T) {
	s := start(t)
	s.exec("CREATE TABLE logs (_offset bigint, line text, level text GENERATED ALWAYS AS (split_part(line, ' ', 1)) STORED) WITH (append_only, format = 'text')",
		"CREATE TABLE c (id int NOT NULL, _key text, name text, doc jsonb, n int DEFAULT 9) WITH (append_only, format = 'csv', delimiter = ';')")
	for _, line := range []string{"WARN disk", `{"line":"x"}`, "\xff"} {
		s.produce("logs", "", line)
	}
	s.expect("SELECT * FROM logs ORDER BY 1", "0|WARN disk|WARN\n"+`1|{"line":"x"}|{"line":"x"}`)
	for _, line := range []string{"1;\"a;\"\"b\"\"\n\";[1];\r\n", `2;""`, "3;;;4", "id;name", "4;a;1;2;3", "5\n6", `7;"a`, ";a", "\n"} {
		s.produce("c", "k", line)
	}
	s.exec("ALTER TABLE c DROP _key, DROP name")
	s.produce("c", "k", "8;gone;true;5")
	s.expect("SELECT * FROM c ORDER BY 1", "1|[1]|\n2||9\n3||4\n8|true|5")
	s.expect("SELECT reason FROM c__rejected ORDER BY _offset", `column "id": invalid input syntax for type integer: "id"
the line has 5 fields for 4 columns
the record has more than one line of CSV
the record is not a line of CSV: extraneous or missing " in quoted-field
null value in column "id" violates not-null constraint
the record is empty`)
	s.exec("CREATE TABLE q (a text, b text, c text) WITH (append_only, format = 'csv')")
	s.produce("q", "", "\"x,\n\"\"y\"\"\",\"\",")
	s.expect("SELECT quote_nullable(a), quote_nullable(b), quote_nullable(c) FROM q", "'x,\n\"y\"'|''|NULL")
	for statement, state := range map[string]string{
		"INSERT INTO c VALUES (1)":                      "0A000",
		"CREATE TABLE t (a text) WITH (format = 'csv')": "0A000",

		"CREATE TABLE t (a text) WITH (append_only, format = 'csv', delimiter = '\"')": "22023",
		"CREATE TABLE t (a text) WITH (append_only, delimiter = ';')":                  "22023",
		"CREATE TABLE t (_key text) WITH (append_only, format = 'text')":               "42P16",
	} {
		s.refused(statement, state)
	}
	s.CheckReplay(t)
}
