package runner_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// The analytical engine skips row groups by their bounds, and the row executor reads the same files with parquet-go. Each segment has one
// or two of the edge values, or none.
func TestBothExecutorsFindEdgeValuesInSegments(t *testing.T) {
	s := nodetest.StartWith(t, node.Config{})
	c := latest(t, s)
	long := strings.Repeat("é", 3000)
	values := map[string][4]string{"float8": {"NaN", "-0", "0", "-inf"}, "float4": {"1", "NaN", "inf", "-0"}, "text": {"", long + "a", long, "a"}, "bytea": {"", `\xff`, `\x00`, `\x0000`},
		"int2": {"-32768", "32767", "0", "-1"}, "oid": {"4294967295", "0", "1", "2147483648"}, "numeric(30, 2)": {"-1", "1e27", "0", "-1e27"}, "numeric(5, 2)": {"-999.99", "-1", "0", "1"},
		"bool": {"t", "t", "f", "f"}, "date": {"0001-01-01", "2020-01-01", "1970-01-01", "1969-12-31"}, "int[]": {"{}", "{NULL}", "{1,NULL,2}", "{3}"}}
	types := slices.Sorted(maps.Keys(values))
	var definitions []string
	rows := make([]string, 5)
	for i, typ := range types {
		definitions, rows[4] = append(definitions, fmt.Sprintf("c%d %s", i, typ)), rows[4]+", NULL"
		for k, v := range values[typ] {
			rows[k] += ", '" + v + "'"
		}
	}
	pairs := [][2]int{{0, 0}, {0, 1}, {1, 4}, {3, 2}, {4, 4}}
	nodetest.Exec(t, c, "CREATE TABLE plain (n int, "+strings.Join(definitions, ", ")+")")
	for n, pair := range pairs {
		nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO plain VALUES (%d%s), (%[1]d%[3]s)", n, rows[pair[0]], rows[pair[1]]),
			fmt.Sprintf("CREATE TABLE s%d (LIKE plain) WITH (append_only)", n), fmt.Sprintf("INSERT INTO s%d SELECT * FROM plain WHERE n = %[1]d", n), "TABLE s0")
	}
	if err := s.Columnar.Flush(); err != nil {
		t.Fatal(err)
	}
	for i, typ := range types {
		tests := []string{"IS NULL", "IS NOT NULL", "= '" + values[typ][0] + "'", ">= '" + values[typ][1] + "'", "<= '" + values[typ][2] + "'"}
		if typ == "int[]" { // the engine compares no arrays
			tests = tests[:2]
		}
		for _, test := range tests {
			var parts []string
			for n := range pairs {
				parts = append(parts, fmt.Sprintf("SELECT n, c%d FROM s%d WHERE c%[1]d %[3]s", i, n, test))
			}
			answer := func(route, query string) []string {
				nodetest.Exec(t, c, "SET miracledb.route = "+route)
				return slices.Sorted(strings.SplitSeq(nodetest.Text(t, c, query), "\n"))
			}
			want := answer("row", fmt.Sprintf("SELECT n, c%d FROM plain WHERE c%[1]d %s", i, test))
			for _, route := range []string{"row", "analytic"} {
				if got := answer(route, strings.Join(parts, " UNION ALL ")); !slices.Equal(got, want) {
					t.Errorf("%s %.20s by %s: %.20q, want %.20q", typ, test, route, got, want)
				}
			}
		}
	}
}
