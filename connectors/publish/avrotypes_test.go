package publish_test

import (
	"fmt"
	"math/big"
	"slices"
	"strings"
	"testing"

	"github.com/hamba/avro/v2"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// lastValue decodes a topic's last record with an Avro library. It returns the record's schema too.
func (s *subjects) lastValue(t *testing.T, topic string) (fields map[string]any, schema string) {
	t.Helper()
	settle(t, s.c)
	id, payload, _ := new(sr.ConfluentHeader).DecodeID(s.lastRecord(t, topic).Value)
	registered, err := s.registry.SchemaByID(t.Context(), id)
	if err == nil {
		err = avro.Unmarshal(avro.MustParse(registered.Schema), payload, &fields)
	}
	if err != nil {
		t.Fatal(err)
	}
	return fields, registered.Schema
}

func TestAvroHasRecordsArraysAndDecimals(t *testing.T) {
	s := startSubjects(t)
	const columns = `id int, price cents, wide numeric(38,1), free numeric, tags int[], page page, pages page[]`
	nodetest.Exec(t, s.c, "CREATE TYPE mood AS ENUM ('sad', 'ok')", "CREATE DOMAIN cents AS numeric(6,2)", `CREATE TYPE geo AS ("名前" text, "住所" text, "1" jsonb)`,
		"CREATE TYPE page AS (m mood, at geo, cost numeric(6,2))", "CREATE TABLE t ("+columns+", PRIMARY KEY (id))",
		"CREATE TABLE back ("+columns+") WITH (append_only, format = 'avro')", "CREATE PUBLICATION p FOR TABLE t WITH (topic = back, format = avro)",
		`INSERT INTO t VALUES (1), (2); INSERT INTO t VALUES (3, 0, 12.8, 1, '{}', '(,,)', '{}')`,
		`INSERT INTO t VALUES (4, -1.29, -1e36, 1.0 / 3, '{1,NULL}', ROW('ok', ROW('a', '', '{"b": 1}'), 1.28), ARRAY[NULL, ROW('sad', ROW(NULL, 'x', 'null'), NULL)::page])`)
	fields, plain := s.lastValue(t, "back")
	for name, want := range map[string]string{"price": "-129/100", "wide": "-1" + strings.Repeat("0", 36) + "/1", "free": "0.33333333333333333333", "tags": "map[array:[1 <nil>]]",
		"page": `map[back.page_record:map[at:map[back.page.at_record:map[_x31:{"b": 1} _x4F4F_x6240: _x540D_x524D:a]] cost:32/25 m:ok]]`} {
		if got := fmt.Sprint(fields[name]); got != want {
			t.Errorf("%s is %s, want %s", name, got, want)
		}
	}
	if _, isDecimal := fields["price"].(*big.Rat); !isDecimal || strings.Contains(plain, `},"string"]`) {
		t.Errorf("the schema is %s", plain)
	}

	// Only the fields whose values need it get a branch for text, which later versions keep.
	nodetest.Exec(t, s.c, `INSERT INTO t (id, price, pages) VALUES (5, 'NaN', '{{"(ok,,)"},{NULL}}')`)
	if fields, wider := s.lastValue(t, "back"); fmt.Sprint(fields["price"]) != "map[back.price_enum:NaN]" || strings.Count(wider, `},"string"]`) != 1 {
		t.Errorf("%v has the schema %s", fields, wider)
	}
	nodetest.Expect(t, s.c, "SELECT * FROM back ORDER BY id", nodetest.Text(t, s.c, "SELECT * FROM t ORDER BY id"))
	nodetest.Exec(t, s.c, "ALTER TYPE geo ADD ATTRIBUTE days date[]", `INSERT INTO t (id, price, page) VALUES (6, 2, ROW(NULL, ROW(NULL, NULL, NULL, '{2020-01-02}'), NULL))`,
		`INSERT INTO t (id, page) VALUES (7, ROW(NULL, ROW(NULL, NULL, NULL, '{infinity}'), NULL))`)
	settle(t, s.c)
	nodetest.Expect(t, s.c, "SELECT DISTINCT ON (id) * FROM back ORDER BY id, _offset DESC", nodetest.Text(t, s.c, "SELECT * FROM t ORDER BY id"))

	if err := s.registry.SetCompatibility(t.Context(), sr.SetCompatibility{Level: sr.CompatFull}, "back-value")[0].Err; err != nil {
		t.Fatal(err)
	}
	nodetest.Exec(t, s.c, "INSERT INTO t (id, wide) VALUES (8, 'NaN'), (9, 1)")
	nodetest.Eventually(t, s.c, `SELECT state, error LIKE '%column "wide" has a decimal NaN%' FROM miracledb_publications`, "failing|t")
	nodetest.Exec(t, s.c, "ALTER PUBLICATION p SET (on_fault = 'skip')")
	nodetest.Eventually(t, s.c, "SELECT id FROM back WHERE id > 7", "9")
}

// The samples of each type come back from an array and from a composite, each without the help of a text branch unless it needs one.
func TestNestedAvroComesBack(t *testing.T) {
	s := startSubjects(t)
	var attributes []string
	rows := make([][]string, 8)
	for _, d := range row.Descriptors() {
		if d.Info == nil || len(d.Samples) == 0 || d.Traits&row.Portable == 0 || row.ArrayOf(d.OID) == 0 {
			continue
		}
		samples := slices.DeleteFunc(slices.Clone(d.Samples), func(s string) bool { return strings.HasSuffix(s, "infinity") || s == "24:00:00" })
		attributes = append(attributes, fmt.Sprintf(`"one %s" %[1]q, "many %[1]s" %[1]q[]`, d.Info.Name))
		for i := range rows {
			rows[i] = append(rows[i], fmt.Sprintf("$v$%s$v$::%q, ARRAY[$v$%[1]s$v$::%[2]q, NULL]", samples[i%len(samples)], d.Info.Name))
		}
	}
	nodetest.Exec(t, s.c, "CREATE TYPE every AS ("+strings.Join(attributes, ", ")+")", "CREATE TABLE t (id int PRIMARY KEY, v every)",
		"CREATE TABLE back (id int, v every) WITH (append_only, format = 'avro')", "CREATE PUBLICATION p FOR TABLE t WITH (topic = back, format = avro)")
	for i, values := range rows {
		nodetest.Exec(t, s.c, fmt.Sprintf("INSERT INTO t VALUES (%d, ROW(%s))", i, strings.Join(values, ", ")))
	}
	if _, schema := s.lastValue(t, "back"); len(attributes) < 20 || strings.Contains(schema, `},"string"]`) {
		t.Errorf("%d types have the schema %s", len(attributes), schema)
	}
	nodetest.Expect(t, s.c, "SELECT * FROM back__rejected", "")
	nodetest.Expect(t, s.c, "SELECT * FROM back ORDER BY id", nodetest.Text(t, s.c, "SELECT * FROM t ORDER BY id"))
}

func TestReleasedAvroStringsStay(t *testing.T) {
	s := startSubjects(t)
	released := `{"type":"record","name":"Value","namespace":"out","fields":[{"name":"id","type":["null","string"],"default":null},` +
		`{"name":"tags","type":["null","string"],"default":null},{"name":"p","type":["null","string"],"default":null}]}`
	if _, err := s.registry.CreateSchema(t.Context(), "out-value", sr.Schema{Schema: released}); err != nil {
		t.Fatal(err)
	}
	nodetest.Exec(t, s.c, "CREATE TYPE pair AS (a int, b int)", "CREATE TABLE t (id numeric(4,1) PRIMARY KEY, tags int[], p pair)", "INSERT INTO t VALUES (1, '{{1}}', '(1,)')",
		"CREATE PUBLICATION p FOR TABLE t WITH (topic = 'out', format = avro)")
	if fields, schema := s.lastValue(t, "out"); fmt.Sprint(fields) != "map[id:1.0 p:(1,) tags:{{1}}]" || schema != released {
		t.Errorf("%v has the schema %s", fields, schema)
	}
	nodetest.Exec(t, s.c, "ALTER TABLE t ADD more int[]", "UPDATE t SET more = '{2}'")
	if fields, _ := s.lastValue(t, "out"); fmt.Sprint(fields) != "map[id:1.0 more:map[array:[2]] p:(1,) tags:{{1}}]" {
		t.Error(fields)
	}
	if key := s.lastRecord(t, "out").Key; string(key[5:]) != "\x02\x021" {
		t.Errorf("the key is %q", key)
	}
}
