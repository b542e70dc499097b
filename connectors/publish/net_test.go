package publish_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/connectors/bus"
	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// change is a record or a row of changes(). Its rows are JSON objects, or empty.
type change struct{ position, key, before, after string }

func parseChanges(t *testing.T, c *pgx.Conn, query string) (changes []change) {
	for line := range strings.Lines(nodetest.Text(t, c, query)) {
		f := strings.Split(strings.TrimSpace(line), "|")
		changes = append(changes, change{f[0], f[1], f[2], f[3]})
	}
	return changes
}

// envelopes reads a topic of the format debezium. A tombstone has no rows.
func envelopes(t *testing.T, c *pgx.Conn, topic string) []change {
	return parseChanges(t, c, `SELECT j -> 'source' ->> 'position', _key, j ->> 'before', j ->> 'after' FROM (SELECT *, _value::jsonb j FROM "`+topic+`") r ORDER BY _offset`)
}

// lastByKey is the consumer that keeps the last record of each key.
func lastByKey(changes []change) []string {
	rows := map[string]string{}
	for _, c := range changes {
		rows[c.key] = c.after
		if c.after == "" {
			delete(rows, c.key)
		}
	}
	return slices.Sorted(maps.Values(rows))
}

// byImages is the consumer that takes each old row back and adds each new row, in a table whose primary key is the field customer.
func byImages(t *testing.T, name string, changes []change) []string {
	rows := map[int]string{}
	customer := func(object string) int {
		var r struct{ Customer int }
		if err := json.Unmarshal([]byte(object), &r); err != nil {
			t.Fatal(err)
		}
		return r.Customer
	}
	for _, c := range changes {
		if c.before != "" {
			if rows[customer(c.before)] != c.before {
				t.Fatalf("%s: %+v takes back a row that the consumer lacks", name, c)
			}
			delete(rows, customer(c.before))
		}
		if c.after != "" {
			if rows[customer(c.after)] != "" {
				t.Fatalf("%s: %+v adds a second row of its customer", name, c)
			}
			rows[customer(c.after)] = c.after
		}
	}
	return slices.Sorted(maps.Values(rows))
}

func rowsOf(t *testing.T, c *pgx.Conn, relation string) []string {
	text := nodetest.Text(t, c, "SELECT to_jsonb(r) FROM "+relation+" r")
	return slices.Sorted(strings.FieldsFuncSeq(text, func(r rune) bool { return r == '\n' }))
}

func wantRows(t *testing.T, name string, got, want []string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Fatalf("%s has\n%q\nwant\n%q", name, got, want)
	}
}

func randomChange(r *rand.Rand) string {
	a, b := r.IntN(8), r.IntN(8)
	return []string{
		fmt.Sprintf("INSERT INTO totals VALUES (%d, %[1]d, %d) ON CONFLICT (id) DO UPDATE SET total = excluded.total", a, r.IntN(100)),
		fmt.Sprintf("UPDATE totals SET total = (total * 7 + %d) %% 100 WHERE id <= %d", a, b),
		fmt.Sprintf("UPDATE totals SET customer = CASE customer WHEN %d THEN %d WHEN %[2]d THEN %[1]d ELSE customer END", a, b),
		fmt.Sprintf("DELETE FROM totals WHERE id = %d", a),
	}[max(r.IntN(6)-2, 0)]
}

// The customers of the table are unique only most of the time, so a publication by customer also has to pass over duplicates.
func TestConsumersEqualTheirRelations(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE totals (id int PRIMARY KEY, customer int, total int)", "INSERT INTO totals SELECT i, i, 10 * i FROM generate_series(0, 5) i",
		"CREATE MATERIALIZED VIEW copied AS TABLE totals",
		"CREATE MATERIALIZED VIEW sums AS SELECT customer, sum(total) AS total FROM totals GROUP BY 1",
		"CREATE MATERIALIZED VIEW top AS SELECT * FROM (SELECT *, row_number() OVER (ORDER BY total DESC, customer) AS place FROM sums) r WHERE place <= 3",
		"CREATE MATERIALIZED VIEW best AS SELECT * FROM sums WHERE total > (SELECT avg(total) FROM sums)",
		"CREATE PUBLICATION unkeyed FOR TABLE best WITH (topic = 'unkeyed', format = 'debezium')")
	for _, format := range []string{"debezium", "json", "avro", "protobuf"} {
		nodetest.Exec(t, c, fmt.Sprintf("CREATE PUBLICATION as_%s FOR TABLE copied, top, best WITH (topic = '%[1]s_{table}', format = '%[1]s', key = 'customer')", format))
	}
	const inSQL = `SELECT _token, '', CASE _op WHEN 'delete' THEN j ELSE _before::jsonb END, CASE WHEN _op <> 'delete' THEN j END
		FROM (SELECT *, jsonb_build_object('customer', customer, 'total', total) j FROM changes('best', %s, follow => false)) c`
	followed := parseChanges(t, c, fmt.Sprintf(inSQL, "snapshot => true"))
	r := rand.New(rand.NewPCG(1, 2))
	for round := range 6 {
		for range 25 {
			nodetest.Exec(t, c, randomChange(r)+";"+randomChange(r), "SET miracledb.read = latest; TABLE top; TABLE best")
		}
		nodetest.Exec(t, c, "DELETE FROM totals a WHERE EXISTS (SELECT FROM totals WHERE customer = a.customer AND id < a.id)",
			fmt.Sprintf("ALTER PUBLICATION as_debezium SET (tombstones = %v)", round%2 == 0))
		settle(t, c)
		followed = append(followed, parseChanges(t, c, fmt.Sprintf(inSQL, "since => '"+followed[len(followed)-1].position+"'"))...)
		wantRows(t, "changes()", byImages(t, "changes()", followed), rowsOf(t, c, "best"))
		wantRows(t, "unkeyed", byImages(t, "unkeyed", envelopes(t, c, "unkeyed")), rowsOf(t, c, "best"))
		for _, relation := range []string{"copied", "top", "best"} {
			checkConsumers(t, c, relation)
		}
	}
}

func checkConsumers(t *testing.T, c *pgx.Conn, relation string) {
	want, changes := rowsOf(t, c, relation), envelopes(t, c, "debezium_"+relation)
	wantRows(t, relation+" by key", lastByKey(changes), want)
	wantRows(t, relation+" by old and new rows", byImages(t, relation, changes), want)
	seen := map[[2]string]bool{}
	for _, one := range changes {
		if at := [2]string{one.position, one.key}; one.position != "" && seen[at] {
			t.Fatalf("%s: a second change of a key at one position: %+v", relation, one)
		}
		seen[[2]string{one.position, one.key}] = true
	}
	wantRows(t, relation+" as json", lastByKey(parseChanges(t, c, "SELECT '', _key, '', _value::jsonb FROM json_"+relation+" ORDER BY _offset")), want)
	for _, format := range []string{"avro", "protobuf"} {
		kept := lastByKey(parseChanges(t, c, fmt.Sprintf("SELECT '', md5(_key), '', md5(_value) FROM %s_%s ORDER BY _offset", format, relation)))
		if len(kept) != len(want) {
			t.Fatalf("%s as %s has %d rows, want %d", relation, format, len(kept), len(want))
		}
	}
}

func TestKeyThatIsNotUnique(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, k int)", "INSERT INTO t VALUES (1, 1), (2, 1)", "CREATE MATERIALIZED VIEW v AS TABLE t",
		"CREATE PUBLICATION p FOR TABLE v WITH (topic = 'out', key = 'k', on_fault = 'skip')",
		"CREATE PUBLICATION late FOR TABLE v WITH (topic = 'late', key = 'k', copy_data = false)",
		"CREATE PUBLICATION inserts FOR TABLE t WITH (topic = 'inserts', key = 'k', publish = 'insert')")
	awaitFault(t, c, "p", "key (k) is not unique")
	nodetest.Exec(t, c, "DELETE FROM t WHERE id = 1")
	awaitFault(t, c, "late", "key (k) was not unique")
	nodetest.Exec(t, c, "DROP PUBLICATION late")
	settle(t, c)
	nodetest.Exec(t, c, "SET miracledb.read = latest", "INSERT INTO t VALUES (3, NULL)", "TABLE v", "INSERT INTO t VALUES (4, 1), (5, 5)")
	awaitFault(t, c, "p", "key (k) is not unique")
	const before = `1|{"id":2,"k":1}` + "\n" + `{"k":null}|{"id":3,"k":null}`
	nodetest.Expect(t, c, records("out"), before)
	nodetest.Exec(t, c, "DELETE FROM t WHERE id IN (2, 3)")
	settle(t, c)
	nodetest.Expect(t, c, records("out"), before+"\n"+`{"k":null}|`+"\n"+`1|{"id":4,"k":1}`+"\n"+`5|{"id":5,"k":5}`)
	nodetest.Expect(t, c, "SELECT count(*) FROM inserts", "5")
}

// The index says nothing about the changes before it.
func TestUniqueIndexAfterDuplicates(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, k int NOT NULL)",
		"CREATE PUBLICATION p FOR TABLE t WITH (topic = 'out', key = 'k', format = 'debezium', enabled = false)",
		"INSERT INTO t VALUES (1, 1), (2, 1)", "DELETE FROM t WHERE id = 1", "CREATE UNIQUE INDEX ON t (k)", "ALTER PUBLICATION p SET (enabled)")
	settle(t, c)
	wantRows(t, "out", lastByKey(envelopes(t, c, "out")), rowsOf(t, c, "t"))
}

func TestRowThatMovesIsTakenBackOnce(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, k int, dest text)", "INSERT INTO t VALUES (1, 1, 'a'), (2, 1, 'b')",
		"CREATE PUBLICATION p FOR TABLE t WITH (topic = 'own_{column}', topic_column = 'dest', format = 'debezium')",
		"CREATE PUBLICATION q FOR TABLE t WITH (topic = 'named_{column}', topic_column = 'dest', format = 'debezium', key = 'k')",
		"UPDATE t SET dest = 'c' WHERE id = 1")
	settle(t, c)
	for topic, want := range map[string]string{"own_a": "rd", "own_c": "c", "named_a": "rd", "named_b": "r", "named_c": "c"} {
		nodetest.Expect(t, c, "SELECT string_agg(_value::json ->> 'op', '' ORDER BY _offset) FROM "+topic, want)
	}
}

// A faulty row stops the publication in the middle of a Position, from where another writer goes on.
func TestResumeAmongArrangedChanges(t *testing.T) {
	for _, key := range []string{"", "customer"} {
		c := nodetest.Start(t).Connect(t)
		nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, customer int, n int, part int)", "INSERT INTO t SELECT i, i, 9, 0 FROM generate_series(1, 6) i",
			"CREATE MATERIALIZED VIEW v AS SELECT n, customer, part FROM t",
			"CREATE PUBLICATION p FOR TABLE v WITH (topic = 'out', format = 'debezium', partition_column = 'part', key = '"+key+"')")
		settle(t, c)
		nodetest.Exec(t, c, "UPDATE t SET n = 1, part = 7 * (id = 4)::int")
		awaitFault(t, c, "p", "names partition 7")
		nodetest.Exec(t, c, "ALTER PUBLICATION p SET (on_fault = 'skip')")
		settle(t, c)
		wantRows(t, "out", byImages(t, "out", envelopes(t, c, "out")), rowsOf(t, c, "(SELECT n, customer FROM v WHERE part = 0)"))
	}
}

// Stored progress may count the changes of a Position in the stored order, which is here an update, a delete and an insert.
func TestResumeInTheStoredOrder(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (n int)", "INSERT INTO t VALUES (1), (2)")
	rel, _ := s.Catalog.Current().Lookup("public", "t")
	after := s.Log.End()
	nodetest.Exec(t, c, "UPDATE t SET n = 0 WHERE n = 1; DELETE FROM t WHERE n = 2; INSERT INTO t VALUES (3)")
	read := func(from feed.Place, want ...feed.Op) feed.Place {
		t.Helper()
		sub, err := s.Bus.Subscribe(t.Context(), bus.Source{Relation: rel.ID, From: from})
		if err != nil {
			t.Fatal(err)
		}
		defer sub.Close()
		events, err := sub.Next()
		if !slices.EqualFunc(events, want, func(e bus.Event, op feed.Op) bool { return e.Op == op }) {
			t.Fatalf("from %+v: %+v, %v; want %v", from, events, err, want)
		}
		return events[0].Resume
	}
	next := read(feed.Place{After: after}, feed.Delete, feed.Update, feed.Insert)
	read(next, feed.Update, feed.Insert)
	read(read(feed.Place{After: after, Within: next.Within, Skip: 1}, feed.Delete, feed.Insert), feed.Insert)
}
