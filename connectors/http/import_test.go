package http_test

import (
	"strings"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestImport(t *testing.T) {
	s := nodetest.Start(t)
	const file = "Sales 2024;;\nid;sold;price\n1;31.12.2024;1.234,50\n2;01.02.2024;5\n"
	if status, body := do(t, s, "POST", "/v1/import?file=My+Sales.csv&dry_run=true", file); status != 200 || !strings.Contains(body, `"sample":[["1","2024-12-31","1234.50"]`) {
		t.Fatal(status, body)
	}
	db := s.Connect(t)
	if _, err := nodetest.TextErr(t.Context(), db, `SELECT * FROM my_sales`); err == nil {
		t.Error("a dry run made a table")
	}
	for range 2 { // a new table, then more rows of it
		if status, body := do(t, s, "POST", "/v1/import?file=My+Sales.csv", file); status != 200 || !strings.Contains(body, `"imported":true`) {
			t.Fatal(status, body)
		}
	}
	if got := nodetest.Text(t, db, `SELECT id, sold, price, count(*) FROM my_sales GROUP BY 1, 2, 3 ORDER BY 1`); got != "1|2024-12-31|1234.50|2\n2|2024-02-01|5|2" {
		t.Error(got)
	}
	if status, body := do(t, s, "POST", "/v1/import?file=a.tsv&dry_run=true&decimal=,", "n\tm\n1.234\t1\n"); status != 200 || !strings.Contains(body, `[["1234","1"]]`) {
		t.Error(status, body)
	}
	// A value that does not fit the table that is there leaves nothing of the file.
	nodetest.Exec(t, db, `CREATE TABLE small (id smallint PRIMARY KEY, at date)`)
	for _, c := range []struct {
		file   string
		status int
		text   string
	}{
		{"id\n1\n99999\n", 400, "22003"}, {"id\n1\n1\n", 409, "23505"}, {"id,more\n1,2\n", 404, "42703"}, {"at\n03/04/2024\n", 400, "dates dmy"},
	} {
		if status, body := do(t, s, "POST", "/v1/import?table=small", c.file); status != c.status || !strings.Contains(body, c.text) {
			t.Errorf("%q: %d %s", c.file, status, body)
		}
	}
	if got := nodetest.Text(t, db, `SELECT count(*) FROM small`); got != "0" {
		t.Error(got)
	}
}

func TestImportIntoTable(t *testing.T) {
	s := nodetest.Start(t)
	db := s.Connect(t)
	nodetest.Exec(t, db, `CREATE TYPE mood AS ENUM ('NA', 'glad'); CREATE TABLE apps (id serial PRIMARY KEY, n bigint GENERATED ALWAYS AS IDENTITY (INCREMENT -1),
		"theVersion" varchar(8), tags text[], m mood, twice int GENERATED ALWAYS AS (id * 2) STORED)`)
	for _, c := range []struct {
		query, file string
		status      int
		text        string
	}{
		{"table=apps&dry_run=true", "id,m\n1,NA\nhello,NA\n", 400, "line 3, column id"},
		{"table=apps&dry_run=true", "id,m\n1,sad\n", 400, "22P02"},
		{"table=apps&dry_run=true", "id,m\n,glad\n", 409, "23502"},
		{"table=apps&type=id%3Dtext", "id\n1\n", 400, "has the type"},
		{"table=apps&key=n", "id,n\n1,-1\n", 400, "primary key is not (n)"},
		{"table=apps&key=id", `{"id":70,"n":-9,"theVersion":"1.2.10","tags":["a,b",null],"m":"NA"}`, 200, "apps_id_seq continues after 70"},
		{"table=apps", "5,-2,(12),{x},glad\n", 200, `"rows":1`},
		{"table=zips&type=Zip%3Dtext&type=n%3Dnumeric(4,1)&key=Zip", "Zip,n\n12345,1\n23456,2\nTotal,3\n", 200,
			`"lines":{"unit":"line","header":1,"imported":2,"refused":1,"empty":0},"left_out":[{"line":4,"reason":"a total"`},
		{"table=zips", "zip,n\n12345,1\n", 409, "23505"},
		{"table=other&type=a%3Dint)%3B", "a\n1\n", 400, "not a built-in type"},
		{"table=other&key=a", "a\n1\n1\n", 409, "23505"},
	} {
		if status, body := do(t, s, "POST", "/v1/import?"+c.query, c.file); status != c.status || !strings.Contains(body, c.text) {
			t.Errorf("%s %q: %d %s", c.query, c.file, status, body)
		}
	}
	nodetest.Exec(t, db, `INSERT INTO apps DEFAULT VALUES`)
	for query, want := range map[string]string{
		`SELECT concat_ws(' ', id, n, "theVersion", tags, m) FROM apps ORDER BY id`:        "5 -2 (12) {x} glad\n70 -9 1.2.10 {\"a,b\",NULL} NA\n71 -10",
		`SELECT pg_typeof(zip), sum(n), to_regclass('other') IS NULL FROM zips GROUP BY 1`: "text|3.0|t",
	} {
		if got := nodetest.Text(t, db, query); got != want {
			t.Errorf("%s:\n%s", query, got)
		}
	}
}
