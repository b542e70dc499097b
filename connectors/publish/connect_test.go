package publish_test

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// The right values follow from the type mappings in the manual of Debezium's PostgreSQL connector.
func TestDebeziumTypes(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	cases := [][4]string{ // type, value, the schema's name or type, JSON
		{"smallint", "-1", "int16", "-1"}, {"bool", "t", "boolean", "true"}, {"real", "1.1", "float", "1.1"}, {"float8", "NaN", "double", `"NaN"`},
		{"bytea", `\x00ff10`, "bytes", `"AP8Q"`}, {"jsonb", `{"a": 1}`, "Json", `"{\"a\": 1}"`}, {"inet", "::1", "string", `"::1"`},
		{"numeric(6,2)", "1.28", "Decimal", `"AIA="`}, {"numeric(6,2)", "-1.28", "Decimal", `"gA=="`}, {"numeric(6,2)", "-1.29", "Decimal", `"/38="`},
		{"numeric(6,2)", "0", "Decimal", `"AA=="`}, {"numeric(6,2)", "NaN", "Decimal", "null"}, {"numeric", "10.50", "VariableScaleDecimal", `{"scale":2,"value":"BBo="}`},
		{"date", "1969-12-31", "Date", "-1"}, {"time", "00:00:01", "MicroTime", "1000000"}, {"time(3)", "00:00:01", "Time", "1000"},
		{"timetz", "08:45:13.5+02", "ZonedTime", `"06:45:13.5Z"`}, {"timestamp", "2018-06-20 15:13:16.945104", "MicroTimestamp", "1529507596945104"},
		{"timestamp(0)", "1970-01-01 00:00:02", "Timestamp", "2000"}, {"timestamp", "infinity", "MicroTimestamp", "9223372036825200000"},
		{"timestamptz", "2024-01-02 04:04:05.1+01", "ZonedTimestamp", `"2024-01-02T03:04:05.100000Z"`}, {"timestamptz(0)", "12024-01-02 00:00+00", "ZonedTimestamp", `"+12024-01-02T00:00:00Z"`},
		{"interval", "1 mon 1 s", "MicroDuration", "2629801000000"}, {"date[]", "{{1970-01-02},{NULL}}", "array", "[1,null]"},
	}
	columns := []string{"1 AS id"}
	for i, one := range cases {
		columns = append(columns, fmt.Sprintf("'%s'::%s AS c%d", one[1], one[0], i))
	}
	nodetest.Exec(t, c, "CREATE TABLE t AS SELECT "+strings.Join(columns, ", "), "ALTER TABLE t ADD PRIMARY KEY (id)",
		"CREATE PUBLICATION p FOR TABLE t WITH (topic = 'a.out', format = debezium, types = debezium, schemas)")
	nodetest.Eventually(t, c, `SELECT _key::json->'payload', _key::json#>>'{schema,name}', _value::json#>>'{schema,name}' FROM "a.out"`, `{"id":1}|a.out.Key|a.out.Envelope`)
	for i, one := range cases {
		nodetest.Expect(t, c, fmt.Sprintf(`SELECT coalesce(substring(f->>'name' FROM '\w+$'), f->>'type'), v#>'{payload,after,c%d}'
			FROM (SELECT _value::json AS v, _value::json#>'{schema,fields,1,fields,%d}' AS f FROM "a.out") r`, i, i+1), one[2]+"|"+one[3])
	}
	nodetest.Refused(t, c, "ALTER PUBLICATION p SET (format = json)", "22023")
	nodetest.Refused(t, c, "ALTER PUBLICATION p SET (types = json)", "22023")
}

func TestDebeziumTypesKeepKeysApart(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	for typ, values := range map[string][]string{
		"numeric":  {"9007199254740992", "9007199254740993", "0.1", "0.10000000000000000001", "NaN", "Infinity", "-Infinity", "1e400", "1e-400", "0"},
		"timetz":   {"10:00+00", "11:00+01", "12:00+02", "00:00+00", "24:00+00"},
		"interval": {"1 mon", "30 days 10:30", "178000000 years", "-2000000000 days", "2000000000 days"},
		"int[]":    {"{1,2}", "{{1},{2}}", "{{1,2}}"},
		"timetz[]": {"{10:00+00}", "{11:00+01}"},
	} {
		name := strings.Replace(typ, "[]", "s", 1)
		nodetest.Exec(t, c, fmt.Sprintf("CREATE TABLE t_%s AS SELECT k::%s FROM unnest(ARRAY['%s', NULL]) k", name, typ, strings.Join(values, "', '")),
			fmt.Sprintf("CREATE MATERIALIZED VIEW v_%s AS SELECT k, count(*) FROM t_%[1]s GROUP BY k", name))
		for _, decimals := range []string{"precise", "double", "string"} {
			topic := name + "_" + decimals
			nodetest.Exec(t, c, fmt.Sprintf("CREATE PUBLICATION %s FOR TABLE v_%s WITH (topic = '%[1]s', format = 'debezium', types = 'debezium', decimals = '%[3]s')",
				topic, name, decimals))
			nodetest.Eventually(t, c, "SELECT count(*) FROM "+topic, fmt.Sprint(len(values)+1))
			nodetest.Expect(t, c, "SELECT count(DISTINCT _key::jsonb) FROM "+topic, fmt.Sprint(len(values)+1))
		}
	}
	nodetest.Expect(t, c, `SELECT _key FROM numeric_double WHERE _key LIKE '%:0.1%' ORDER BY length(_key)`,
		`{"k":0.1}`+"\n"+`{"k":0.1,"miracledb.text":["0.10000000000000000001"]}`)
}

func TestKafkaConnectAndFlink(t *testing.T) {
	if !testenv.Conformance() {
		t.Skip("make conformance")
	}
	classpath := testenv.DebeziumConsumers(t)
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, price numeric(6,2), at timestamptz, raw bytea, n numeric, d date[], i interval, f float8, u uuid, j jsonb)",
		`INSERT INTO t VALUES (1, -12.5, '2024-01-02 03:04:05.123456+00', '\x00ff10', 1.5, '{2024-01-01}', '1 day', 1, gen_random_uuid(), '[]')`,
		"CREATE PUBLICATION connect FOR TABLE t WITH (topic = 'connect', format = debezium, types = debezium, schemas)",
		"CREATE PUBLICATION flink FOR TABLE t WITH (topic = 'flink', format = debezium, types = debezium, decimals = string)", "UPDATE t SET price = 3")
	settle(t, c)
	const rest = " 2024-01-02T03:04:05.123456"
	for consumer, want := range map[string]string{
		"connect": "Struct{id=1} -12.50" + rest + "Z 00ff10\nStruct{id=1} 3.00" + rest + "Z 00ff10\n",
		"flink":   "+I -12.50" + rest + " 00ff10\n-U -12.50" + rest + " 00ff10\n+U 3.00" + rest + " 00ff10\n",
	} {
		var stderr strings.Builder
		cmd := exec.CommandContext(t.Context(), testenv.Java(t), "-Xmx256m", "-cp", classpath, "testdata/Consumers.java", consumer)
		cmd.Stdin, cmd.Stderr = strings.NewReader(nodetest.Text(t, c, "SELECT _key || E'\\t' || _value FROM "+consumer+" ORDER BY _offset")), &stderr
		if got, err := cmd.Output(); err != nil || string(got) != want {
			t.Errorf("%s reads %q, want %q: %v\n%s", consumer, got, want, err, &stderr)
		}
	}
}
