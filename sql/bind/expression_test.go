package bind

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/bind/outputname"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

func Connect(t testing.TB) *pgx.Conn {
	t.Helper()
	dsn := os.Getenv("MIRACLEDB_TEST_POSTGRES")
	if dsn == "" {
		dsn = testenv.Postgres(t)
	}
	conn, err := pgx.Connect(context.Background(), dsn)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close(context.Background()) })
	return conn
}

// Lines reads a testdata file: one case a line. Lines that start with # are comments, with ! cases in which we differ from
// PostgreSQL as the comment above them says.
func Lines(t *testing.T, file string, visit func(line string, differs bool)) {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		rest, differs := strings.CutPrefix(line, "! ")
		visit(rest, differs)
	}
}

// TestExpressionsAgainstPostgres compares name, type and value of expressions, or the error's SQLSTATE, message and
// position.
func TestExpressionsAgainstPostgres(t *testing.T) {
	conn := Connect(t)
	if _, err := conn.Exec(context.Background(), "set timezone = 'Europe/Berlin'"); err != nil {
		t.Fatal(err)
	}
	now := time.Now()
	n := 0
	Lines(t, "testdata/expressions.txt", func(text string, differs bool) {
		n++
		sql := "SELECT " + text
		want := postgresAnswer(conn, sql)
		got := ourAnswer(sql, now)
		if (got == want) == differs {
			t.Errorf("%s\n   ours     %s\n   postgres %s", sql, got, want)
		}
	})
	if n < 300 {
		t.Errorf("only %d expressions", n)
	}
}

// session is an Env that knows the names of a session.
type session struct{ expr.Env }

func (session) Database() string     { return "postgres" }
func (session) User() string         { return "postgres" }
func (session) SearchPath() []string { return []string{"public"} }
func (session) Describe(string, []row.Value) (row.Value, bool, error) {
	return row.Null, false, nil
}

// postgresAnswer is "name type = value" or "ERROR state position message".
func postgresAnswer(conn *pgx.Conn, sql string) string {
	results, err := conn.PgConn().Exec(context.Background(), sql).ReadAll()
	var e *pgconn.PgError
	switch {
	case errors.As(err, &e):
		return fmt.Sprintf("ERROR %s at %d: %s", e.Code, e.Position, e.Message)
	case err != nil:
		return err.Error()
	}
	f := results[0].FieldDescriptions[0]
	value := "NULL"
	if v := results[0].Rows[0][0]; v != nil {
		value = string(v)
	}
	return fmt.Sprintf("%s %s = %s", f.Name, row.T(row.OID(f.DataTypeOID)).WithTypMod(f.TypeModifier), value)
}

func ourAnswer(sql string, now time.Time) string {
	answer, err := evaluate(sql, now)
	var e *errs.Error
	if errors.As(err, &e) {
		return fmt.Sprintf("ERROR %s at %d: %s", e.State, e.Position, e.Message)
	}
	if err != nil {
		return err.Error()
	}
	return answer
}

// evaluate computes the one column of "SELECT expression".
func evaluate(sql string, now time.Time) (string, error) {
	list, err := parse.Parse(sql)
	if err != nil {
		return "", err
	}
	target := list[0].Tree.GetSelectStmt().TargetList[0].GetResTarget()
	a := newAnalyzer(list[0], Options{Catalog: catalog.New().Current()})
	e, err := a.expression(nil, target.Val, inTarget)
	if err != nil {
		return "", err
	}
	e = a.settle(e)
	t := e.Type()
	if named(t.OID) || named(row.ElementOf(t.OID)) {
		e = &expr.Cast{Arg: e, To: row.T(row.Text), Context: expr.Explicit}
	}
	eval, err := expr.Compile(e)
	if err != nil {
		return "", err
	}
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		return "", err
	}
	v, err := eval(&expr.Ctx{Now: now, StatementTime: now, Location: berlin, Env: session{}}, nil)
	if err != nil {
		return "", err
	}
	value := "NULL"
	if !v.IsNull() {
		value = string(row.Format{Location: berlin, Now: now.UnixMicro()}.AppendText(nil, e.Type(), v))
	}
	return fmt.Sprintf("%s %s = %s", outputname.Of(target.Val), t, value), nil
}

// TestDescribeAgainstPostgres compares what preparing a statement says: the types of its parameters and columns, or the
// error.
func TestDescribeAgainstPostgres(t *testing.T) {
	conn := Connect(t)
	n := 0
	Lines(t, "testdata/describe.txt", func(sql string, differs bool) {
		n++
		want := postgresDescription(conn, sql)
		got := ourDescription(sql)
		if (got == want) == differs {
			t.Errorf("%s\n   ours     %s\n   postgres %s", sql, got, want)
		}
	})
	if n < 200 {
		t.Errorf("only %d statements", n)
	}
}

func postgresDescription(conn *pgx.Conn, sql string) string {
	d, err := conn.PgConn().Prepare(context.Background(), "", sql, nil)
	var e *pgconn.PgError
	switch {
	case errors.As(err, &e):
		return fmt.Sprintf("ERROR %s at %d: %s", e.Code, e.Position, e.Message)
	case err != nil:
		return err.Error()
	}
	var out []string
	for _, p := range d.ParamOIDs {
		out = append(out, "$"+row.T(row.OID(p)).String())
	}
	for _, f := range d.Fields {
		out = append(out, f.Name+" "+row.T(row.OID(f.DataTypeOID)).WithTypMod(f.TypeModifier).String())
	}
	return strings.Join(out, ", ")
}

func ourDescription(sql string) string {
	answer, err := prepared(sql)
	var e *errs.Error
	if errors.As(err, &e) {
		return fmt.Sprintf("ERROR %s at %d: %s", e.State, e.Position, e.Message)
	}
	if err != nil {
		return err.Error()
	}
	return answer
}

func prepared(sql string) (string, error) {
	list, err := parse.Parse(sql)
	if err != nil {
		return "", err
	}
	st, params, err := Analyze(list[0], Options{Catalog: catalog.New().Current(), SearchPath: []string{"public"}, As: auth.NewRoles(nil).Root()})
	if err != nil {
		return "", err
	}
	var out []string
	for _, p := range params {
		out = append(out, "$"+p.String())
	}
	for _, c := range st.(*plan.Select).Query.Columns() {
		out = append(out, c.Name+" "+c.Type.String())
	}
	return strings.Join(out, ", "), nil
}

// generator makes random expressions.
type generator struct{ *rand.Rand }

func (g generator) pick(list []string) string { return list[g.IntN(len(list))] }

var (
	randomLeaves = []string{"1", "2", "-3", "2.5", "10000000000", "NULL", "'a'", "'1'", "'2020-01-01'", "'{1,2}'", "true", "false", "''", "'t'",
		"'abc'::text", "'x'::varchar(3)", "'y '::char(3)", "7::int2", "8::int8", "1.5::float8", "2.25::numeric(5,2)", "date '2020-02-29'",
		"timestamp '2020-01-02 03:04:05'", "timestamptz '2020-01-02 03:04:05+00'", "interval '1 day 02:00'", "time '12:00'", "'{\"a\":1}'::jsonb",
		"ARRAY[1,2]", "ARRAY['a','b']", "'\\x01'::bytea", "1.0::float4", "25::oid"}
	randomOperators = []string{"+", "-", "*", "/", "%", "=", "<>", "<", "<=", ">", ">=", "||", "->", "->>", "~~", "AND", "OR",
		"LIKE", "IS DISTINCT FROM"}
	randomTypes = []string{"int", "int8", "int2", "text", "varchar(2)", "char(3)", "numeric", "numeric(4,1)", "float8", "real", "bool", "date",
		"timestamp", "timestamptz", "interval", "time", "jsonb", "json", "int[]", "text[]", "bytea", "oid", "uuid"}
	randomFunctions = []string{"abs", "upper", "length", "round", "concat", "coalesce", "greatest", "least", "nullif", "array_length", "substr",
		"date_trunc", "to_char", "jsonb_build_array", "array_append", "floor", "mod", "replace", "left", "lower", "sqrt", "pg_typeof",
		"array_to_string", "num_nulls", "text", "int4", "date"}
)

func (g generator) expression(depth int) string {
	if depth == 0 {
		return g.pick(randomLeaves)
	}
	sub := func() string { return g.expression(g.IntN(depth)) }
	switch g.IntN(16) {
	case 0, 1, 2, 3:
		return "(" + sub() + " " + g.pick(randomOperators) + " " + sub() + ")"
	case 4, 5:
		return "(" + sub() + ")::" + g.pick(randomTypes)
	case 6, 7:
		args := make([]string, 1+g.IntN(3))
		for i := range args {
			args[i] = sub()
		}
		return g.pick(randomFunctions) + "(" + strings.Join(args, ", ") + ")"
	case 8:
		return "CASE WHEN " + sub() + " THEN " + sub() + " ELSE " + sub() + " END"
	case 9:
		return "CASE " + sub() + " WHEN " + sub() + " THEN " + sub() + " END"
	case 10:
		return "(" + sub() + " IN (" + sub() + ", " + sub() + "))"
	case 11:
		return "(" + sub() + " BETWEEN " + sub() + " AND " + sub() + ")"
	case 12:
		return "ARRAY[" + sub() + ", " + sub() + "]"
	case 13:
		return "((" + sub() + ", " + sub() + ") " + g.pick([]string{"=", "<", "<>", ">="}) + " (" + sub() + ", " + sub() + "))"
	case 14:
		return "(" + sub() + " = ANY (" + sub() + "))"
	}
	return "(" + sub() + ")" + g.pick([]string{" IS NULL", " IS TRUE", "[1]", " IS NOT NULL", "[1:2]"})
}

// TestRandomExpressionsAgainstPostgres compares expressions that nobody thought of, most of them wrong.
func TestRandomExpressionsAgainstPostgres(t *testing.T) {
	conn := Connect(t)
	if _, err := conn.Exec(context.Background(), "set timezone = 'Europe/Berlin'"); err != nil {
		t.Fatal(err)
	}
	g := generator{rand.New(rand.NewPCG(1, 2))}
	now := time.Now()
	var differ []string
	for range 4000 {
		sql := "SELECT " + g.expression(1+g.IntN(3))
		if want, got := postgresAnswer(conn, sql), ourAnswer(sql, now); got != want {
			differ = append(differ, fmt.Sprintf("%s\n   ours     %s\n   postgres %s", sql, got, want))
		}
	}
	// Of 40,000 such expressions 27 differ: modifiers of what PostgreSQL has folded, and where it points in one of two errors.
	if len(differ) > 8 {
		t.Errorf("%d differ:\n%s", len(differ), strings.Join(differ, "\n"))
	}
}
