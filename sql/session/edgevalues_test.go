package session_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// edgeValues are values of a type in rising order, whose bytes have another order or which DuckDB holds differently.
var edgeValues = [][]string{
	{"numeric(25,2)", "-99999999999999999999999.99", "-7", "-1", "0", "3", "99999999999999999999999.99"},
	{"numeric(25,2)", "-7", "3", "NaN"},
	{"numeric(9,2)", "-9999999.99", "-7", "0", "9999999.99"},
	{"numeric(18,2)", "-7", "0", "NaN"},
	{"numeric", "-Infinity", "-7", "2", "10", "NaN"},
	{"float8", "-Infinity", "-7", "-0", "3", "Infinity"},
	{"float8", "-7", "3", "NaN"},
	{"float4", "3", "NaN"},
	{"int2", "-32768", "-1", "32767"},
	{"int8", "-9223372036854775808", "-1", "9223372036854775807"},
	{"oid", "1", "2147483648", "4294967295"},
	{"uuid", "00000000-0000-0000-ff00-000000000001", "7f000000-0000-0000-0000-000000000000", "ff000000-0000-0000-0000-000000000000"},
	{"interval", "-1 mon", "-1 s", "25 h", "2 days", "1 year"},
	{"date", "-infinity", "0044-03-15 BC", "2020-01-01", "infinity"},
	{"timestamptz", "-infinity", "1960-01-01", "2020-01-01", "infinity"},
	{"time", "00:00", "12:00", "24:00"},
	{"text", "", "a", "é", strings.Repeat("😀", 100)},
	{"bytea", `\x`, `\x00`, `\x7f`, `\xff`},
}

// A segment's minimums and maximums hide no row from a filter, and any value can be that of the rows which are older than a column.
func TestEdgeValuesInSegments(t *testing.T) {
	const copies = 2500
	s := nodetest.Start(t)
	c := s.Connect(t)
	for n, edge := range edgeValues {
		table, typ, values := fmt.Sprint("t", n), edge[0], edge[1:]
		nodetest.Exec(t, c, fmt.Sprintf("CREATE TABLE %s (x %s) WITH (append_only)", table, typ),
			fmt.Sprintf("INSERT INTO %s SELECT v::%s FROM generate_series(1, %d), unnest(ARRAY['%s']) v", table, typ, copies, strings.Join(values, "', '")))
		flushColumns(t, s, c, table)
		for i, v := range values {
			for op, want := range map[string]int{"<": i, "=": 1, "<>": len(values) - 1, ">": len(values) - 1 - i} {
				nodetest.Expect(t, c, fmt.Sprintf("SELECT count(*) FROM %s WHERE x %s '%s'::%s", table, op, v, typ), fmt.Sprint(want*copies))
			}
		}
		for i, v := range values {
			nodetest.Exec(t, c, fmt.Sprintf("ALTER TABLE %s ADD later%d %s DEFAULT '%s'", table, i, typ, v))
			nodetest.Expect(t, c, fmt.Sprintf("SELECT count(*) FROM %s WHERE x = later%d", table, i), fmt.Sprint(copies))
		}
	}
}

// The first row group has both signs, and the second only positive numbers.
func TestWideDecimalsOverRowGroups(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE ledger (amount numeric(19,4)) WITH (append_only)", "INSERT INTO ledger SELECT generate_series(-99999, 100000)")
	flushColumns(t, s, c, "ledger")
	nodetest.Expect(t, c, "SELECT count(*) FROM ledger WHERE amount < -5", "99994")
}

// flushColumns brings a relation's rows into a segment, and has a version published that names it.
func flushColumns(t *testing.T, s *nodetest.Server, c *pgx.Conn, relation string) {
	t.Helper()
	nodetest.Exec(t, c, "SELECT count(*) FROM "+relation)
	if err := s.Columnar.Flush(); err != nil {
		t.Fatal(err)
	}
	nodetest.Exec(t, c, "CREATE TABLE next_version ()", "DROP TABLE next_version")
}
