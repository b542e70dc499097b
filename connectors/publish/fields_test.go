package publish_test

import (
	"fmt"
	"math/rand/v2"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// subjects is a server whose publications are named after their topics.
type subjects struct {
	*nodetest.Server
	c        *pgx.Conn
	registry *sr.Client
}

func startSubjects(t *testing.T) *subjects {
	s := &subjects{Server: nodetest.Start(t)}
	s.c = s.Connect(t)
	var err error
	if s.registry, err = sr.NewClient(sr.URLs("http://" + s.HTTP + "/registry")); err != nil {
		t.Fatal(err)
	}
	return s
}

// send inserts a row, and reports whether the publication of a topic has sent it or has failed on its schema.
func (s *subjects) send(t *testing.T, topic, insert string) (sent bool) {
	t.Helper()
	end := nodetest.Text(t, s.c, insert+"; CREATE TABLE IF NOT EXISTS marks (x int) WITH (append_only); INSERT INTO marks VALUES (1); COMMIT;"+
		"SELECT split_part(max(_token), '/', 2) FROM changes('marks', snapshot => true, follow => false)")
	refused := fmt.Sprintf("coalesce(error, '') LIKE '%%subject %s-%%incompatible%%'", topic)
	of := fmt.Sprintf(" FROM miracledb_publications WHERE topic = '%s'", topic)
	nodetest.Eventually(t, s.c, fmt.Sprintf("SELECT %s OR state = 'streaming' AND split_part(position, '/', 2)::bigint >= %s", refused, end)+of, "t")
	return nodetest.Text(t, s.c, "SELECT "+refused+of) == "f"
}

var schemaField = regexp.MustCompile(`optional \S+ (\w+) = (\d+);|\{"name":"(\w+)","type":\[`)

// lastFields lists the fields in the schema of a topic's last record, as NAME=NUMBER or NAME.
func (s *subjects) lastFields(t *testing.T, topic string) string {
	t.Helper()
	record := s.lastRecord(t, topic)
	id, _, _ := new(sr.ConfluentHeader).DecodeID(record.Value)
	schema, err := s.registry.SchemaByID(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	var fields []string
	for _, f := range schemaField.FindAllStringSubmatch(schema.Schema, -1) {
		fields = append(fields, strings.TrimSuffix(f[3]+f[1]+"="+f[2], "="))
	}
	return strings.Join(fields, " ")
}

func (s *subjects) lastRecord(t *testing.T, topic string) *kgo.Record {
	t.Helper()
	consumer, err := kgo.NewClient(kgo.SeedBrokers(s.Kafka), kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd().Relative(-1)))
	if err != nil {
		t.Fatal(err)
	}
	defer consumer.Close()
	fetches := consumer.PollRecords(t.Context(), 1)
	if err := fetches.Err(); err != nil {
		t.Fatal(err)
	}
	return fetches.Records()[0]
}

const refusedFields = "refused"

// recreate replaces the published table @ by one with other columns.
func recreate(columns string) string {
	return "DROP TABLE @; CREATE TABLE @ (" + columns + "); ALTER PUBLICATION @ ADD TABLE @"
}

// fieldCases have steps of statements, each followed by the fields of the next record. @ is the name of the table and its publication.
// released has the value's schemas that an earlier release has registered, one in each line.
var fieldCases = []struct {
	name, format, columns, released string
	steps                           []string
}{
	{"a column in the middle", "protobuf", "email text", "", []string{
		recreate("id int PRIMARY KEY, phone text, email text"), "id=1 phone=3 email=2",
		"ALTER TABLE @ DROP phone", "id=1 email=2",
		"ALTER TABLE @ RENAME email TO mail", "id=1 mail=2",
		recreate("fax text, id int PRIMARY KEY"), "fax=4 id=1"}},
	{"renamed and added again", "protobuf", "a text, b int", "", []string{
		"ALTER TABLE @ RENAME a TO old; ALTER TABLE @ ADD a text", "id=1 old=2 b=3 a=4",
		"ALTER TABLE @ DROP b, ADD b text", "id=1 old=2 a=4 b=5",
		"ALTER TABLE @ ALTER b TYPE bytea USING NULL", refusedFields}},
	{"added under a dropped name, and renamed", "protobuf", "contact text", "", []string{
		"ALTER TABLE @ DROP contact; ALTER TABLE @ ADD contact text; ALTER TABLE @ RENAME contact TO email", "id=1 email=3"}},
	{"narrowed", "protobuf", "n int", "", []string{
		"ALTER TABLE @ ALTER n TYPE bigint", "id=1 n=2",
		"ALTER TABLE @ ALTER n TYPE int", "id=1 n=2",
		"ALTER TABLE @ ADD m int", "id=1 n=2 m=3"}},
	{"narrowed in Avro", "avro", "n int, u uuid, x real", "", []string{
		"ALTER TABLE @ ALTER n TYPE bigint, ALTER u TYPE text, ALTER x TYPE float8", "id n u x",
		"ALTER TABLE @ ALTER n TYPE int, ALTER u TYPE uuid USING NULL, ALTER x TYPE real", "id n u x",
		"ALTER TABLE @ ADD m int", "id n u x m"}},
	{"an integer that a float cannot hold", "avro", "x float8", "", []string{"ALTER TABLE @ ALTER x TYPE bigint", refusedFields}},
	{"colliding names", "avro", "名前 text, 住所 text", "", []string{
		"ALTER TABLE @ DROP 名前", "id ___",
		"ALTER TABLE @ ADD 電話 text", "id ___ ____",
		"ALTER TABLE @ ADD 名前 text, ADD __ text", "id ___ ____ __ _____"}},
	{"a name that is valid, and one that becomes it", "avro", "a_b text", "", []string{`ALTER TABLE @ DROP a_b, ADD "a b" text`, "id a_b_"}},
	{"a date becomes a time", "avro", "due date", "", []string{"ALTER TABLE @ ALTER due TYPE timestamptz", refusedFields}},
	{"a time gets a zone", "avro", "due timestamp", "", []string{"ALTER TABLE @ ALTER due TYPE timestamptz", refusedFields}},
	{"a name returns with another type", "avro", "due date", "", []string{
		"ALTER TABLE @ DROP due", "id",
		"ALTER TABLE @ ADD due bigint", refusedFields}},
	{"released Avro", "avro", `名前 text, 住所 text, "a b" text`,
		`{"type":"record","name":"Value","namespace":"@_out","fields":[{"name":"id","type":["null","int"],"default":null},{"name":"__","type":["null","string"],"default":null},` +
			`{"name":"___","type":["null","string"],"default":null},{"name":"a_b","type":["null","string"],"default":null}]}`, []string{
			"SELECT", "id __ ___ a_b",
			"ALTER TABLE @ DROP 名前", "id ___ a_b"}},
	{"a decimal gets another scale", "avro", "d numeric(6,2)", "", []string{
		"ALTER TABLE @ ALTER d TYPE numeric(9,2)", "id d",
		"ALTER TABLE @ ALTER d TYPE numeric(5,1)", "id d",
		"ALTER TABLE @ ALTER d TYPE numeric(9,3)", refusedFields}},
	{"elements get another meaning", "avro", "a int[]", "", []string{
		"ALTER TABLE @ ALTER a TYPE bigint[]", "id a",
		"ALTER TABLE @ ALTER a TYPE smallint[]", "id a",
		"ALTER TABLE @ ALTER a TYPE timestamp[] USING NULL", refusedFields}},
	{"released Protobuf", "protobuf", `"a b" text, a_b text`,
		`syntax = "proto3"; package @_out; message Value { optional int32 id = 1; optional string a_b = 2; optional string a_b_3 = 3; }`, []string{
			"SELECT", "id=1 a_b=2 a_b_3=3",
			`ALTER TABLE @ DROP "a b"`, "id=1 a_b_3=3"}},
	{"released Protobuf, and a column in place of another", "protobuf", "名前 text, 住所 text",
		`syntax = "proto3"; package @_out; message Value { optional int32 id = 1; optional string __ = 2; optional string ___3 = 3; }`, []string{
			"ALTER TABLE @ DROP 名前, ADD 電話 text", "id=1 ___3=3 ___4=4"}},
	{"released Protobuf that has returned to its first version", "protobuf", "email text",
		`syntax = "proto3"; package @_out; message Value { optional int32 id = 1; optional string email = 2; }` + "\n" +
			`syntax = "proto3"; package @_out; message Value { optional int32 id = 1; optional string phone = 2; optional string email = 3; }`, []string{
			"SELECT", "id=1 email=2",
			"ALTER TABLE @ ADD fax text", "id=1 email=2 fax=4"}},
	{"released Avro that has returned to its first version", "avro", `"a b" text, x int`,
		releasedAvroWith("int") + "\n" + releasedAvroWith("long"), []string{"SELECT", "id a_b x"}},
}

func releasedAvroWith(typeOfX string) string {
	return `{"type":"record","name":"Value","namespace":"@_out","fields":[{"name":"id","type":["null","int"],"default":null},` +
		`{"name":"a_b","type":["null","string"],"default":null},{"name":"x","type":["null","` + typeOfX + `"],"default":null}]}`
}

func TestFieldsKeepTheirMeaning(t *testing.T) {
	s := startSubjects(t)
	for i, c := range fieldCases {
		t.Run(c.name, func(t *testing.T) {
			topic := fmt.Sprint("t", i, "_out")
			named := strings.NewReplacer("@", fmt.Sprint("t", i)).Replace
			for released := range strings.Lines(c.released) {
				kind := map[string]sr.SchemaType{"avro": sr.TypeAvro, "protobuf": sr.TypeProtobuf}[c.format]
				if _, err := s.registry.CreateSchema(t.Context(), topic+"-value", sr.Schema{Schema: named(released), Type: kind}); err != nil {
					t.Fatal(err)
				}
			}
			nodetest.Exec(t, s.c, named("CREATE TABLE @ (id int PRIMARY KEY, "+c.columns+"); CREATE PUBLICATION @ FOR TABLE @ WITH (topic = '@_out', format = "+c.format+")"))
			s.send(t, topic, named("INSERT INTO @ (id) VALUES (-1)"))
			for n := 0; n < len(c.steps); n += 2 {
				nodetest.Exec(t, s.c, named(c.steps[n]))
				got := refusedFields
				if s.send(t, topic, named(fmt.Sprintf("INSERT INTO @ (id) VALUES (%d)", n))) {
					got = s.lastFields(t, topic)
				}
				if got != c.steps[n+1] {
					t.Errorf("after %s: got %s, want %s", c.steps[n], got, c.steps[n+1])
				}
			}
		})
	}
}

func TestLevelNoneGivesARetypedFieldANewNumber(t *testing.T) {
	s := startSubjects(t)
	nodetest.Exec(t, s.c, "CREATE TABLE t (id int PRIMARY KEY, v int); CREATE PUBLICATION p FOR TABLE t WITH (topic = 'out', format = protobuf)")
	s.send(t, "out", "INSERT INTO t VALUES (1, 2)")
	if err := s.registry.SetCompatibility(t.Context(), sr.SetCompatibility{Level: sr.CompatNone}, "out-value")[0].Err; err != nil {
		t.Fatal(err)
	}
	nodetest.Exec(t, s.c, "ALTER TABLE t ALTER v TYPE bool USING v = 1")
	s.send(t, "out", "INSERT INTO t VALUES (2, true)")
	if got := s.lastFields(t, "out"); got != "id=1 v=3" {
		t.Error(got)
	}
}

// The records of the wider type are still in the topic, so a later schema must be able to read them.
func TestNarrowedColumnsKeepTheTypesOfTheirFields(t *testing.T) {
	s := startSubjects(t)
	nodetest.Exec(t, s.c, `CREATE TABLE t (id int PRIMARY KEY, n bigint, x float8, y float8); CREATE PUBLICATION p FOR TABLE t WITH (topic = 'out', format = avro)`)
	s.send(t, "out", "INSERT INTO t VALUES (1, -2, 1.5, 3)")
	wide := s.lastRecord(t, "out").Value
	nodetest.Exec(t, s.c, "DELETE FROM t", "ALTER TABLE t ALTER n TYPE int, ALTER x TYPE real, ALTER y TYPE int")
	if !s.send(t, "out", "INSERT INTO t VALUES (1, -2, 1.5, 3)") {
		t.Fatal("the narrower types are refused")
	}
	if narrow := s.lastRecord(t, "out").Value; string(narrow) != string(wide) {
		t.Errorf("the record was %x, and is %x", wide, narrow)
	}
}

// Compaction compares the bytes of keys, which contain the id of their schema.
func TestKeysKeepTheirBytes(t *testing.T) {
	s := startSubjects(t)
	const released = `{"type":"record","name":"Key","namespace":"avro","fields":[{"name":"the_id","type":["null","int"],"default":null}]}`
	registered, err := s.registry.CreateSchema(t.Context(), "avro-key", sr.Schema{Schema: released})
	if err != nil {
		t.Fatal(err)
	}
	for _, format := range []string{"avro", "protobuf"} {
		named := strings.NewReplacer("@", format).Replace
		nodetest.Exec(t, s.c, named(`CREATE TABLE @_rows (n int PRIMARY KEY); CREATE MATERIALIZED VIEW @_view AS SELECT n AS "the id" FROM @_rows;
			CREATE PUBLICATION @ FOR TABLE @_view WITH (topic = '@', format = @, key = 'the id')`))
		s.send(t, format, named("INSERT INTO @_rows VALUES (1)"))
		before := s.lastRecord(t, format).Key
		nodetest.Exec(t, s.c, named("DROP MATERIALIZED VIEW @_view"), named(`CREATE MATERIALIZED VIEW @_view AS SELECT 5 AS first, n AS "the id" FROM @_rows`),
			named("ALTER PUBLICATION @ ADD TABLE @_view"))
		s.send(t, format, "SELECT")
		if after := s.lastRecord(t, format).Key; string(after) != string(before) {
			t.Errorf("%s: the key was %x, and is %x", format, before, after)
		}
	}
	if id, _, _ := new(sr.ConfluentHeader).DecodeID(s.lastRecord(t, "avro").Key); id != registered.ID {
		t.Errorf("the key has schema %d, and had %d before the upgrade", id, registered.ID)
	}
}

// sampleColumn has the same value in all rows. The value follows from number, which no other column has.
type sampleColumn struct {
	name, typ string
	number    int
}

func (c sampleColumn) definition() string { return pgx.Identifier{c.name}.Sanitize() + " " + c.typ }

// sampleValues maps types to their values. A date and a text agree, because Protobuf publishes both as strings.
var sampleValues = map[string]string{"int": "%d", "bigint": "%d", "date": "date '2020-01-01' + %d", "text": "(date '2020-01-01' + %d)::text",
	"bytea": "'%d'", "timestamptz": "timestamptz '2020-01-01 12:00Z' + interval '%d days'"}

// ddlHistory generates changes of the table @.
type ddlHistory struct {
	*rand.Rand
	columns, unused []sampleColumn
}

func newDDLHistory(seed uint64) *ddlHistory {
	h := &ddlHistory{Rand: rand.New(rand.NewPCG(seed, 0))}
	for i, name := range []string{"名前", "住所", "電話", "a b", "a-b", "a_b", "aB", "__", "email", "phone", "due"} {
		h.unused = append(h.unused, sampleColumn{name, h.anyType(), i + 2})
	}
	return h
}

func (h *ddlHistory) anyType() string {
	types := []string{"int", "bigint", "date", "text", "bytea", "timestamptz"}
	return types[h.IntN(len(types))]
}

// move moves a column to a random place of another list.
func (h *ddlHistory) move(from, to *[]sampleColumn) sampleColumn {
	i := h.IntN(len(*from))
	c := (*from)[i]
	*from = slices.Delete(*from, i, i+1)
	*to = slices.Insert(*to, h.IntN(len(*to)+1), c)
	return c
}

func (h *ddlHistory) next() string {
	choice := h.IntN(12)
	if len(h.columns) < 3 || choice < 2 && len(h.unused) > 0 {
		h.unused[0].typ = h.anyType()
		return "ALTER TABLE @ ADD " + h.move(&h.unused, &h.columns).definition()
	}
	c := &h.columns[h.IntN(len(h.columns))]
	quoted := pgx.Identifier{c.name}.Sanitize()
	switch {
	case choice < 5:
		return "ALTER TABLE @ DROP " + pgx.Identifier{h.move(&h.columns, &h.unused).name}.Sanitize()
	case choice < 7:
		c.typ = h.anyType()
		return "ALTER TABLE @ ALTER " + quoted + " TYPE " + c.typ + " USING NULL"
	case choice < 9:
		c.name += fmt.Sprint(" ", c.number)
		return "ALTER TABLE @ RENAME " + quoted + " TO " + pgx.Identifier{c.name}.Sanitize()
	}
	h.move(&h.columns, &h.unused)
	h.move(&h.unused, &h.columns)
	definitions := []string{"id int PRIMARY KEY"}
	for _, c := range h.columns {
		definitions = append(definitions, c.definition())
	}
	return recreate(strings.Join(definitions, ", "))
}

func (h *ddlHistory) insert(id int) string {
	names, values := "id", strconv.Itoa(id)
	for _, c := range h.columns {
		names += ", " + pgx.Identifier{c.name}.Sanitize()
		values += ", " + fmt.Sprintf(sampleValues[c.typ], c.number)
	}
	return "INSERT INTO @ (" + names + ") VALUES (" + values + ")"
}

// Whatever happens to a table, no schema of its subject reads a value as another column's or another type's.
func TestHistoriesOfSchemas(t *testing.T) {
	python := testenv.PythonVenv(t, testenv.PythonRegistry...)
	s := startSubjects(t)
	seeds, steps := uint64(2), 20
	if testenv.Conformance() {
		seeds = 12
	}
	var topics []string
	for seed := range seeds {
		for _, format := range []string{"avro", "protobuf"} {
			table := fmt.Sprint(format, seed)
			h, named := newDDLHistory(seed), strings.NewReplacer("@", table).Replace
			topics = append(topics, table+"_0")
			nodetest.Exec(t, s.c, named("CREATE TABLE @ (id int PRIMARY KEY); CREATE PUBLICATION @ FOR TABLE @ WITH (topic = '@_0', format = "+format+")"))
			for step := 1; step <= steps; step++ {
				nodetest.Exec(t, s.c, named(h.next()))
				if s.send(t, topics[len(topics)-1], named(h.insert(step))) {
					continue
				}
				topics = append(topics, fmt.Sprint(table, "_", step))
				nodetest.Exec(t, s.c, named("ALTER PUBLICATION @ SET (topic = '"+topics[len(topics)-1]+"')"))
				if !s.send(t, topics[len(topics)-1], "SELECT") {
					t.Fatalf("%s is refused from its start", topics[len(topics)-1])
				}
			}
			nodetest.Exec(t, s.c, named("DROP PUBLICATION @"))
		}
	}
	out, err := exec.CommandContext(t.Context(), python, append([]string{"testdata/readers.py", s.Kafka, "http://" + s.HTTP + "/registry"}, topics...)...).CombinedOutput()
	// Even if each step began another topic, each of its rows would be read once.
	if readings, _ := strconv.Atoi(strings.TrimSpace(string(out))); err != nil || readings < 2*int(seeds)*steps {
		t.Errorf("%v\n%s", err, out)
	}
	t.Logf("%d topics, readings: %s", len(topics), out)
}
