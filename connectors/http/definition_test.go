package http_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// A definition has every clause, and creates a relation with the same definition.
func TestDefinition(t *testing.T) {
	s := nodetest.Start(t)
	db := s.Connect(t)
	nodetest.Exec(t, db, `CREATE TABLE parent (id int PRIMARY KEY); CREATE TYPE mood AS ENUM ('glad'); CREATE ROLE ann; CREATE SEQUENCE shared`)
	nodetest.Exec(t, db, "CREATE FUNCTION quote_ident(name) RETURNS text STABLE RETURN 'overload'") // which no query of the catalogs may call
	definition := func() string {
		status, body := do(t, s, "GET", "/v1/schema/definition?name=The+T", "")
		var out struct{ SQL string }
		if err := json.Unmarshal([]byte(body), &out); err != nil || status != 200 {
			t.Fatal(status, body)
		}
		return out.SQL
	}
	for _, c := range []struct {
		kind, create string
		want         []string
	}{
		{"TABLE", `CREATE TABLE "The T" (id int GENERATED ALWAYS AS IDENTITY (START 5) PRIMARY KEY, n bigserial, "E Mail" varchar(9) COLLATE "C" NOT NULL UNIQUE,
			age int CHECK (age > 0) DEFAULT nextval('shared'), p int REFERENCES parent ON DELETE CASCADE, m mood DEFAULT 'glad', twice int GENERATED ALWAYS AS (age * 2) STORED);
			CREATE INDEX by_mail ON "The T" (lower("E Mail")) WHERE age > 1; ALTER TABLE "The T" ENABLE ROW LEVEL SECURITY;
			CREATE POLICY own ON "The T" FOR SELECT TO ann USING (age > 3); COMMENT ON COLUMN "The T".age IS 'it''s'`,
			[]string{"ALWAYS AS IDENTITY (START 5", "n bigserial", `COLLATE "C" NOT NULL`, `UNIQUE ("E Mail")`, "CHECK (age > 0)", "nextval('shared'", "ON DELETE CASCADE",
				"m mood DEFAULT 'glad'", "(age * 2) STORED", "INDEX by_mail", "ENABLE ROW", "FOR SELECT TO ann USING (age > 3)", "IS 'it''s'"}},
		{"TABLE", `CREATE TABLE "The T" (ts timestamptz OPTIONS (epoch_unit 'seconds')) WITH (append_only, event_time = 'ts', watermark = '10 seconds', topic = 'other')`,
			[]string{"OPTIONS (epoch_unit 'seconds')", "append_only", "watermark = '10 seconds'", "topic = 'other'"}},
		{"MATERIALIZED VIEW", `CREATE MATERIALIZED VIEW "The T" (k, n) AS SELECT id, count(*) FROM parent GROUP BY id`, []string{"(k, n) AS", "count(*)"}},
		{"VIEW", `CREATE VIEW "The T" WITH (security_invoker) AS SELECT * FROM parent; COMMENT ON VIEW "The T" IS 'v'`, []string{"security_invoker", "COMMENT ON VIEW"}},
	} {
		nodetest.Exec(t, db, c.create)
		text := definition()
		for _, want := range c.want {
			if !strings.Contains(text, want) {
				t.Errorf("%s is missing from\n%s", want, text)
			}
		}
		drop := "DROP " + c.kind + ` "The T"`
		nodetest.Exec(t, db, drop)
		nodetest.Exec(t, db, text)
		if again := definition(); again != text {
			t.Errorf("%s\nbecame\n%s", text, again)
		}
		nodetest.Exec(t, db, drop)
	}
}

func TestExport(t *testing.T) {
	s := nodetest.Start(t)
	db := s.Connect(t)
	const query = `SELECT n::int8, n / 8.0 AS part, 'row ' || n AS name, timestamptz '2024-01-01' + n * interval '1 s' AS at FROM generate_series(1, 5000) n`
	status, file := do(t, s, "POST", "/v1/export", `{"sql": "`+query+`"}`)
	if status != 200 {
		t.Fatal(status, file)
	}
	if status, body := do(t, s, "POST", "/v1/import?table=back", file); status != 200 {
		t.Fatal(status, body)
	}
	if got := nodetest.Text(t, db, `SELECT count(*) FROM (TABLE back INTERSECT `+query+`) q`); got != "5000" {
		t.Error(got)
	}
	for text, want := range map[string]string{"DELETE FROM back RETURNING *": "25006", "SELECT 1; SELECT 2": "one statement", ";": "one statement", "SELECT 1 / (n - 4000) FROM back": "22012"} {
		if status, body := do(t, s, "POST", "/v1/export", `{"sql": "`+text+`"}`); status != 400 || !strings.Contains(body, want) {
			t.Errorf("%s: %d %s", text, status, body)
		}
	}
	// A plan changes nothing, so a read-only request gets that of a change, unless it is run.
	for text, want := range map[string]int{"EXPLAIN DELETE FROM back": 200, "EXPLAIN ANALYZE DELETE FROM back": 400} {
		if status, body := do(t, s, "POST", "/v1/query", `{"read_only": true, "sql": "`+text+`"}`); status != want || nodetest.Text(t, db, "SELECT count(*) FROM back") != "5000" {
			t.Errorf("%s: %d %s", text, status, body)
		}
	}
	if _, body := do(t, s, "GET", "/v1/topics/back/records?search=row+17&limit=2", ""); strings.Count(body, `"row 179`) != 2 {
		t.Errorf("the newest records that a search finds: %s", body)
	}
}
