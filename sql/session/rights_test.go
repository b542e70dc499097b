package session_test

import (
	"context"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

var postgres = flag.String("postgres", "", "rewrite testdata/rights/matrix.txt with the answers of this server")

// rightsRoles are the roles of setup.sql in whose names each statement runs.
var rightsRoles = []string{"owner", "reader", "writer", "part", "giver", "member", "apart", "stranger", "outsider", "auditor", "readall", "maker", "root"}

// TestRights runs each statement of testdata/rights as each role and compares what comes of it with matrix.txt, which a PostgreSQL has written:
//
//	go test ./sql/session -run TestRights -postgres postgres://postgres@127.0.0.1:5432/postgres
func TestRights(t *testing.T) {
	const dir, table = "testdata/rights/", "testdata/rights/matrix.txt"
	dsn := *postgres
	if dsn == "" {
		dsn = nodetest.Start(t).DSN()
	}
	c, err := pgconn.Connect(t.Context(), dsn)
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range lines(t, dir+"setup.sql") {
		if got := answers(t.Context(), c, line); strings.Contains(got, "\n4") || len(got) == 6 {
			t.Fatalf("%s: %s", line, got)
		}
	}
	var out strings.Builder
	want := map[string]string{}
	if text, err := os.ReadFile(table); err == nil {
		for _, p := range strings.Split(string(text), "\n\n") {
			statement, cells, _ := strings.Cut(p, "\n")
			want[statement] = strings.TrimSpace(cells)
		}
	}
	cells, wrong := 0, 0
	for _, statement := range lines(t, dir+"statements.sql") {
		got := walkRights(t, c, statement)
		fmt.Fprintf(&out, "%s\n%s\n\n", statement, got)
		mine, right := strings.Split(got, "\n"), strings.Split(want[statement], "\n")
		cells += len(mine)
		if *postgres == "" && got != want[statement] {
			for _, cell := range mine {
				if !slices.Contains(right, cell) {
					wrong++
				}
			}
			t.Errorf("%s\n%s\nPostgreSQL:\n%s", statement, got, want[statement])
		}
	}
	t.Logf("%d statements and roles", cells)
	if *postgres != "" {
		if err := os.WriteFile(table, []byte(strings.TrimRight(out.String(), "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// walkRights gives one line a role: its name and what the statement answered. Roles of one answer share a line, so that a table can be read.
func walkRights(t *testing.T, c *pgconn.PgConn, statement string) string {
	var order []string
	who := map[string][]string{}
	for _, role := range rightsRoles {
		answers(t.Context(), c, "begin; set local search_path = rights; set local role "+role)
		words := strings.Fields(answers(t.Context(), c, statement))
		if statement[:2] == "ex" || statement[:2] == "pr" { // a plan is another one here, and PREPARE looks at rights already
			words = words[len(words)-1:]
		}
		got := strings.Join(words, " ")
		answers(t.Context(), c, "rollback; reset session authorization; reset role; deallocate all")
		if who[got] == nil {
			order = append(order, got)
		}
		who[got] = append(who[got], role)
	}
	var out []string
	for _, got := range order {
		for _, role := range who[got] {
			out = append(out, "  "+role+": "+got)
		}
	}
	return strings.TrimSpace(strings.Join(out, "\n"))
}

func lines(t *testing.T, file string) []string {
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Split(strings.TrimSpace(string(text)), "\n")
}

// answers sends one message and prints what comes back.
func answers(ctx context.Context, c *pgconn.PgConn, text string) string {
	var out strings.Builder
	results := c.Exec(ctx, text)
	for results.NextResult() {
		r := results.ResultReader()
		for r.NextRow() {
			for i, v := range r.Values() {
				if i > 0 {
					out.WriteByte('|')
				}
				out.Write(v)
			}
			out.WriteByte('\n')
		}
		if tag, err := r.Close(); err == nil {
			fmt.Fprintln(&out, tag)
		}
	}
	if err := results.Close(); err != nil {
		fmt.Fprintln(&out, code(err))
	}
	return out.String()
}
