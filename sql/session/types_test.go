package session_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/sql/expr"
)

// Each type keeps its samples and their order in a primary key, both executors, a live view, a stream, COPY and a replay, and its
// binary format is PostgreSQL's.
func TestEveryTypeEverywhere(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	postgres, err := pgx.Connect(t.Context(), testenv.Postgres(t))
	if err != nil {
		t.Fatal(err)
	}
	defer postgres.Close(t.Context())
	for _, d := range row.Descriptors() {
		typ := row.T(d.OID)
		if _, _, _, err := expr.ResolveOperator("<", typ, typ); err != nil || d.Info.Kind == 'p' || d.Kind == row.KindList || typ.NamesObjects() || d.Info.Array == 0 {
			continue
		}
		t.Run(d.Info.Name, func(t *testing.T) { checkType(t, c, postgres, d) })
	}
}

func checkType(t *testing.T, c, postgres *pgx.Conn, d *row.Descriptor) {
	typ := row.T(d.OID)
	sql := strings.NewReplacer("TYPE", typ.String(), "t_", d.Info.Name+"_").Replace
	nodetest.Exec(t, postgres, sql("CREATE TABLE t_table (v TYPE PRIMARY KEY, a TYPE[], n int)"))
	nodetest.Exec(t, c, sql(`CREATE TABLE t_table (v TYPE PRIMARY KEY, a TYPE[], n int);
		CREATE TABLE t_stream (v TYPE, a TYPE[], n int) WITH (append_only);
		CREATE MATERIALIZED VIEW t_view AS SELECT v, a, min(n) n FROM t_stream GROUP BY v, a`))
	for n, sample := range slices.Backward(d.Samples) {
		insert := sql(fmt.Sprintf("INSERT INTO t_table SELECT v, ARRAY[v, NULL], %d FROM (SELECT $1::TYPE) x (v)", n))
		for _, to := range []*pgx.Conn{postgres, c} {
			if err := to.PgConn().ExecParams(t.Context(), insert, [][]byte{[]byte(sample)}, nil, nil, nil).Read().Err; err != nil {
				t.Fatal(sample, err)
			}
		}
	}
	for _, format := range []string{"binary", "csv", "text"} {
		var want, got bytes.Buffer
		out := sql("COPY (SELECT * FROM t_table ORDER BY v) TO STDOUT (FORMAT " + format + ")")
		_, err1 := postgres.PgConn().CopyTo(t.Context(), &want, out)
		_, err2 := c.PgConn().CopyTo(t.Context(), &got, out)
		if err1 != nil || err2 != nil || !bytes.Equal(got.Bytes(), want.Bytes()) {
			t.Errorf("%s gives %q (%v), and in PostgreSQL %q (%v)", out, &got, err2, &want, err1)
		}
		if _, err := c.PgConn().CopyFrom(t.Context(), &want, sql("COPY t_stream FROM STDIN (FORMAT "+format+")")); err != nil {
			t.Fatal(format, err)
		}
	}
	middle := "'" + d.Samples[len(d.Samples)/2] + "'"
	for _, query := range []string{"SELECT * FROM t_table ORDER BY n", "SELECT DISTINCT * FROM t_table ORDER BY v DESC", "SELECT DISTINCT v::text, n FROM t_table ORDER BY n",
		"SELECT DISTINCT n FROM t_table WHERE v >= " + middle + " ORDER BY n", "SELECT DISTINCT n FROM t_table WHERE v = " + middle} {
		want := nodetest.Text(t, postgres, sql(query))
		for _, route := range []string{"auto", "row"} {
			nodetest.Exec(t, c, "SET miracledb.route = "+route)
			for _, from := range []string{"t_table", "t_view", "(SELECT DISTINCT * FROM t_stream) s"} {
				nodetest.Expect(t, c, sql(strings.Replace(query, "t_table", from, 1)), want)
			}
		}
		// DuckDB refuses what it cannot answer as PostgreSQL does.
		nodetest.Exec(t, c, "SET miracledb.route = analytic")
		if got, err := nodetest.TextErr(t.Context(), c, sql(query)); err == nil && got != want || err != nil && !strings.Contains(err.Error(), "0A000") {
			t.Errorf("%s in DuckDB gives\n%s (%v)\nwant\n%s", sql(query), got, err, want)
		}
	}
	nodetest.Exec(t, c, "RESET miracledb.route")
}
