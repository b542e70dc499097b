package recovery_test

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/sql/expr"
)

// sameAsRows checks a view against the row executor's answer to its query, as sorted text.
func sameAsRows(t *testing.T, c *pgx.Conn, view, query string) {
	t.Helper()
	sorted := func(q string) string {
		return strings.Join(slices.Sorted(strings.SplitSeq(nodetest.Text(t, c, q), "\n")), "\n")
	}
	if got, want := sorted("TABLE "+view), sorted(query); got != want {
		t.Errorf("%s\nthe view has\n%.600s\nthe query gives\n%.600s", query, got, want)
	}
}

// Every type and its array goes through each kind of vector expression, with columns, constants and NULLs in each place.
func TestEveryTypeInViewExpressions(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, append(slices.Clone(edgeSetup), "CREATE DOMAIN feeling AS mood", "SET miracledb.read = latest")...)
	types := append(slices.Clone(edgeTypes), edgeType{name: "feeling", values: literals("sad", "null")})
	for _, name := range []string{"regproc", "regnamespace", "regrole", "cid"} {
		types = append(types, edgeType{name: name, values: []string{"'11'", "'4000000000'"}, noKey: true})
	}
	for i, typ := range types {
		t.Run(typ.name, func(t *testing.T) {
			values := []string{"NULL"}
			for _, v := range typ.values {
				if !strings.Contains(v, "2562047788:") { // Arrow has no room for so many hours, and carries them into days
					values = append(values, fmt.Sprintf("(%s)::%s", v, typ.name))
				}
			}
			list := []string{"id", "coalesce(a, b)", "coalesce(a, $c)", "coalesce(NULL, b, a)", "CASE WHEN id % 2 = 0 THEN a ELSE b END", "CASE WHEN id % 3 = 0 THEN a END",
				"CASE WHEN a IS NULL THEN $c WHEN b IS NOT NULL THEN coalesce(b, a) END", "$c", "a IS NULL AND NOT b IS NULL", "coalesce(a, b) IS NULL",
				"coalesce(x, ARRAY[a, b])", "CASE WHEN id % 2 = 0 THEN x[1] ELSE b END"}
			array := cmp.Or(map[string]string{"short": "varchar(3)", "feeling": "mood"}[typ.name], typ.name) + "[]"
			constant := values[len(values)-1]
			if strings.HasPrefix(typ.name, "reg") { // a name would need the catalog
				constant = "99::oid::" + typ.name
			}
			if !typ.noKey {
				list = append(list, "a = b", "a < $c", "coalesce(a, b) >= b OR a <> b", "a IN ($c, $c)", "nullif(a, b)", "greatest(a, b)", "a IS DISTINCT FROM b",
					"CASE a WHEN b THEN $c ELSE a END")
			}
			for k := range list {
				list[k] = fmt.Sprintf("%s AS c%d", strings.ReplaceAll(list[k], "$c", constant), k)
			}
			query := fmt.Sprintf("SELECT %s FROM t%d", strings.Join(list, ", "), i)
			nodetest.Exec(t, c, fmt.Sprintf("CREATE TABLE t%d (id int PRIMARY KEY, a %s, b %[2]s, x %s)", i, typ.name, array), fmt.Sprintf("CREATE MATERIALIZED VIEW v%d AS %s", i, query))
			var rows []string
			for k, v := range values {
				rows = append(rows, fmt.Sprintf("(%d, %s, %s, NULL), (%d, %[2]s, %[2]s, ARRAY[%[2]s]::%[5]s)", 3*k, v, values[(k+1)%len(values)], 3*k+1, array))
			}
			nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO t%d VALUES %s", i, strings.Join(rows, ", ")))
			sameAsRows(t, c, fmt.Sprint("v", i), query)
			nodetest.Exec(t, c, fmt.Sprintf("UPDATE t%d SET a = b, b = a", i))
			sameAsRows(t, c, fmt.Sprint("v", i), query)
		})
	}
}

// setArguments are the values of a parameter's type before and after a change, by the parameter's place.
var setArguments = map[row.OID][][2]string{
	row.Int4:        {{"1", "2"}, {"4", "7"}, {"1", "2"}},
	row.Int8:        {{"1::int8", "2::int8"}, {"4::int8", "7::int8"}, {"1::int8", "2::int8"}},
	row.Numeric:     {{"1.5", "2.5"}, {"4.0", "7.0"}, {"1.0", "2.0"}},
	row.Timestamp:   {{"timestamp '2024-03-01'", "timestamp '2024-03-02'"}, {"timestamp '2024-03-04'", "timestamp '2024-03-09'"}},
	row.TimestampTZ: {{"timestamptz '2024-03-01'", "timestamptz '2024-03-02'"}, {"timestamptz '2024-03-04'", "timestamptz '2024-03-09'"}},
	row.Interval:    {{"interval '1 day'", "interval '2 days'"}},
	row.Text:        {{"'a,b'::text", "'c,d,e'::text"}, {"','::text", "'d'::text"}, {"'i'::text", "'i'::text"}},
	row.Bool:        {{"true", "false"}},
	row.JSONPath:    {{"'$.*'::jsonpath", "'$.a'::jsonpath"}},
	row.AnyArray:    {{"ARRAY[1, 2]", "ARRAY[3, 3, 4]"}},
	expr.AnyElement: {{"ROW(1, 2)::pair", "ROW(3, 4)::pair"}},
}

func setArgument(f *expr.Func, place int) ([2]string, bool) {
	oid := f.Args[place]
	if oid == row.JSON || oid == row.JSONB {
		texts := [2]string{`{"a": 1, "b": 2}`, `{"a": [3]}`}
		if strings.Contains(f.Name, "array") || strings.Contains(f.Name, "recordset") {
			texts = [2]string{`[{"a": 1}, {"a": 2}]`, `[{"a": 3}]`}
		}
		return [2]string{fmt.Sprintf("'%s'::%s", texts[0], row.T(oid)), fmt.Sprintf("'%s'::%s", texts[1], row.T(oid))}, true
	}
	values := setArguments[oid]
	if len(values) == 0 {
		return [2]string{}, false
	}
	if f.Name == "generate_subscripts" && place == 1 {
		return [2]string{"1", "1"}, true
	}
	return values[min(place, len(values)-1)], true
}

// Every set-returning function gets its arguments from uncorrelated subqueries, in FROM and in the select list.
func TestEverySetFunctionOverSubqueries(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "SET miracledb.read = latest", "CREATE TYPE pair AS (a int, b int)")
	for i, f := range expr.Functions() {
		// The others read the catalog, the log or the session, which no view may, or need an image.
		if f.Kind != expr.SetFunc || len(f.Args) == 0 || f.Name == "dicom_frames" || f.Volat != expr.Immutable && f.Name != "generate_series" && !strings.HasPrefix(f.Name, "json") {
			continue
		}
		t.Run(fmt.Sprint(f.Name, f.Args), func(t *testing.T) {
			var columns, changes, arguments []string
			for place := range f.Args {
				v, ok := setArgument(f, place)
				if !ok {
					t.Fatalf("setArguments has no value of %s", row.T(f.Args[place]))
				}
				columns, changes = append(columns, fmt.Sprintf("%s AS a%d", v[0], place)), append(changes, fmt.Sprintf("a%d = %s", place, v[1]))
				arguments = append(arguments, fmt.Sprintf("(SELECT a%d FROM t%d%s)", place, i, []string{"", " LIMIT 1"}[place%2]))
			}
			call := f.Name + "(" + strings.Join(arguments, ", ") + ")"
			queries := []string{"SELECT * FROM " + call + " f", "SELECT * FROM " + call + " WITH ORDINALITY f", "SELECT " + call + "::text AS f",
				fmt.Sprintf("SELECT count(*) FROM t%d LEFT JOIN %s f ON true", i, call), "SELECT (SELECT count(*) FROM " + call + ") AS n"}
			if strings.HasSuffix(f.Name, "to_recordset") {
				queries = []string{"SELECT * FROM " + call + " f(a int)"}
			}
			nodetest.Exec(t, c, fmt.Sprintf("CREATE TABLE t%d AS SELECT %s", i, strings.Join(columns, ", ")))
			for k, q := range queries {
				nodetest.Exec(t, c, fmt.Sprintf("CREATE MATERIALIZED VIEW v%d_%d AS %s", i, k, q))
			}
			for _, change := range []string{"SELECT 1", fmt.Sprintf("UPDATE t%d SET %s", i, strings.Join(changes, ", ")), fmt.Sprint("DELETE FROM t", i)} {
				nodetest.Exec(t, c, change)
				for k, q := range queries {
					sameAsRows(t, c, fmt.Sprintf("v%d_%d", i, k), q)
				}
			}
		})
	}
}
