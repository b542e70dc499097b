package session_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

func randomJSON(r *rand.Rand, depth int) string {
	if depth == 0 || r.IntN(4) == 0 {
		return oneOf(r, "1", "1.0", "10e-1", "0", "-0.0", "2", `"1"`, `"a"`, `"b"`, `"\u0061"`, `""`, `"\n"`, "null", "true", "false", `"`+strings.Repeat("long", 900)+`"`)
	}
	members, object := make([]string, r.IntN(depth+2)), r.IntN(2) == 0
	for i := range members {
		if members[i] = randomJSON(r, depth-1); object {
			members[i] = oneOf(r, `"a"`, `"b"`, `"1"`, `""`, `"\n"`) + ":" + members[i]
		}
	}
	if object {
		return "{" + strings.Join(members, ",") + "}"
	}
	return "[" + strings.Join(members, ",") + "]"
}

// ginArrays are array columns by name, each with its type and elements of which some are equal.
var ginArrays = [][]string{
	{"texts", "text", "a", "b", "A", "1", "", "\n"},
	{"numbers", "numeric", "1", "1.00", "0", "-0.0", "NaN", "1e30"},
	{"floats", "float8", "0", "-0", "NaN", "1.5"},
	{"chars", "char(3)", "a", "a ", "b"},
	{"spans", "interval", "1 day", "24 hours", "1 mon", "30 days"},
	{"moods", "mood", "sad", "ok", "happy"},
	{"docs", "jsonb", "1", "1.0", "[1]", "[1.0]", "{}"},
}

func randomArray(r *rand.Rand, column []string) string {
	list := func(n int) string {
		elements := make([]string, n)
		for i := range elements {
			if elements[i] = `"` + oneOf(r, column[2:]...) + `"`; r.IntN(12) == 0 {
				elements[i] = "NULL"
			}
		}
		return "{" + strings.Join(elements, ",") + "}"
	}
	switch r.IntN(12) {
	case 0:
		return "NULL::" + column[1] + "[]"
	case 1:
		return "'{" + list(2) + "," + list(2) + "}'::" + column[1] + "[]"
	}
	return "'" + list(r.IntN(4)) + "'::" + column[1] + "[]"
}

func randomGinRow(r *rand.Rand) string {
	values := []string{"'" + randomJSON(r, 3) + "'::jsonb", "nullif('" + randomJSON(r, 2) + "'::jsonb, '2')"}
	for _, column := range ginArrays {
		values = append(values, randomArray(r, column))
	}
	return strings.Join(values, ", ")
}

// randomGinCondition is one that an index of TestGinFindsWhatAScanFinds serves.
func randomGinCondition(r *rand.Rand) string {
	switch column := ginArrays[r.IntN(len(ginArrays))]; r.IntN(9) {
	case 0, 1:
		return fmt.Sprintf("%s @> '%s'", oneOf(r, "doc", "path", "doc -> 'a'"), randomJSON(r, r.IntN(3)))
	case 2:
		return fmt.Sprintf("'%s' <@ %s", randomJSON(r, r.IntN(3)), oneOf(r, "doc", "path"))
	case 3:
		return fmt.Sprintf("%s ? '%s'", oneOf(r, "doc", "doc -> 'a'"), oneOf(r, ginArrays[0][2:]...))
	case 4:
		return "doc " + oneOf(r, "?| ", "?& ") + randomArray(r, ginArrays[0])
	case 5:
		return "id % 3 = 0 AND (texts::varchar[]) " + oneOf(r, "@> ", "&& ", "<@ ") + randomArray(r, ginArrays[0]) + "::varchar[]"
	case 6:
		return randomArray(r, column) + oneOf(r, " @> ", " && ", " <@ ") + column[0]
	default:
		return column[0] + oneOf(r, " @> ", " && ", " <@ ") + randomArray(r, column)
	}
}

// compareGin asks for rows by random conditions, as they are and hidden from the planner.
func compareGin(t *testing.T, c *pgx.Conn, r *rand.Rand, relation string, queries int) {
	t.Helper()
	indexed, found := 0, 0
	for range queries {
		cond := randomGinCondition(r)
		if r.IntN(3) == 0 {
			cond += " AND " + randomGinCondition(r)
		}
		q := "SELECT id FROM " + relation + " WHERE " + cond
		got := nodetest.Text(t, c, "SELECT ARRAY("+q+" ORDER BY id + 0)")
		if want := nodetest.Text(t, c, "SELECT ARRAY(SELECT id FROM "+relation+" WHERE ("+cond+")::int = 1 ORDER BY id + 0)"); got != want {
			t.Fatalf("%s\n%s\nwant\n%s", q, got, want)
		}
		if strings.Contains(nodetest.Text(t, c, "EXPLAIN "+q), "_idx") {
			indexed++
			found += min(1, len(got)-len("{}"))
		}
	}
	if indexed < queries/2 || found == 0 {
		t.Errorf("%s: %d of %d queries use an index, and %d of those find rows", relation, indexed, queries, found)
	}
}

func TestGinFindsWhatAScanFinds(t *testing.T) {
	for name, spill := range map[string]node.Spill{"memory": {}, "disk": {Transaction: 30_000, Tick: 1, Batch: 100_000}} {
		t.Run(name, func(t *testing.T) {
			dir, r := t.TempDir(), rand.New(rand.NewPCG(uint64(len(name)), 0))
			s := nodetest.StartWith(t, node.Config{Data: dir, Spill: spill})
			c := s.Connect(t)
			columns, names := "id int PRIMARY KEY, doc jsonb, path jsonb", "doc, path"
			for _, column := range ginArrays {
				columns, names = columns+", "+column[0]+" "+column[1]+"[]", names+", "+column[0]
			}
			index := func(relation string) {
				for _, keys := range []string{"(doc)", "(path jsonb_path_ops, texts)", "((doc -> 'a'))", "((texts::varchar[])) WHERE id % 3 = 0",
					"(numbers, floats, chars, spans, moods, docs)"} {
					nodetest.Exec(t, c, "CREATE INDEX ON "+relation+" USING gin "+keys)
				}
			}
			write := func(table string) {
				values := make([]string, 80)
				for i, id := range r.Perm(200)[:len(values)] {
					values[i] = fmt.Sprintf("(%d, %s)", id, randomGinRow(r))
				}
				nodetest.Exec(t, c, "INSERT INTO "+table+" VALUES "+strings.Join(values, ", ")+" ON CONFLICT (id) DO UPDATE SET doc = excluded.doc, texts = excluded.texts",
					fmt.Sprintf("UPDATE %s SET (%s) = (%s) WHERE id %% 9 = 0 AND %s", table, names, randomGinRow(r), randomGinCondition(r)),
					fmt.Sprintf("DELETE FROM %s WHERE id %% 5 = %d AND %s", table, r.IntN(5), randomGinCondition(r)))
			}
			nodetest.Exec(t, c, "SET miracledb.route = 'row'", "CREATE TYPE mood AS ENUM ('sad', 'ok', 'happy')", "CREATE TABLE t ("+columns+")",
				"CREATE MATERIALIZED VIEW keyed AS SELECT * FROM t", "CREATE MATERIALIZED VIEW counted AS SELECT id / 2 AS id, "+names+" FROM t, (VALUES (1), (2)) v")
			write("t")
			for _, relation := range []string{"t", "keyed", "counted"} {
				index(relation)
			}
			nodetest.Exec(t, c, "CREATE TEMP TABLE scratch (LIKE t INCLUDING ALL)", "ALTER TYPE mood ADD VALUE 'fine' BEFORE 'ok'")
			write("scratch")
			write("scratch")
			compareGin(t, c, r, "scratch", 30)
			nodetest.Exec(t, c, "BEGIN")
			for _, then := range []string{"SAVEPOINT s", "ROLLBACK TO s", "ALTER TABLE t ADD more int", "COMMIT"} {
				write("t")
				compareGin(t, c, r, "t", 30)
				nodetest.Exec(t, c, then)
			}
			for _, relation := range []string{"t", "keyed", "counted"} {
				compareGin(t, c, r, relation, 60)
			}
			nodetest.Exec(t, c, "ALTER TABLE t ALTER more TYPE text")
			s.Stop(t)
			c = nodetest.StartOn(t, dir).Connect(t)
			nodetest.Exec(t, c, "SET miracledb.route = 'row'")
			compareGin(t, c, r, "t", 30)
			compareGin(t, c, r, "keyed", 30)
			nodetest.Expect(t, c, "SELECT check_relation('t'), check_relation('keyed'), check_relation('counted')", "[]|[]|[]")
		})
	}
}
