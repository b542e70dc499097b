package events_test

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

func TestADumpThatWouldChangeAViewIsRefused(t *testing.T) {
	bin, err := testenv.PostgresBin()
	fixture.MustSucceed(t, err)
	s := nodetest.Start(t)
	c := s.Connect(t)
	dump := func(isRefused bool, args ...string) string {
		t.Helper()
		out, err := exec.CommandContext(t.Context(), filepath.Join(bin, "pg_dump"), append(args, s.DSN())...).CombinedOutput()
		if (err != nil) != isRefused || isRefused && !strings.Contains(string(out), "miracledb backup") {
			t.Errorf("pg_dump %v: %v\n%.300s", args, err, out)
		}
		return string(out)
	}
	nodetest.Exec(t, c, "CREATE TABLE s (n int) WITH (append_only)", "INSERT INTO s VALUES (1)", "CREATE VIEW whole AS SELECT *, to_jsonb(s) FROM s",
		"CREATE TABLE declared (_timestamp timestamptz) WITH (append_only)", "INSERT INTO declared VALUES ('2026-01-02 03:04:05Z')",
		"CREATE MATERIALIZED VIEW newest AS SELECT max(_timestamp) FROM declared")
	if out := dump(false); !strings.Contains(out, "2026-01-02 03:04:05") {
		t.Errorf("the dump lacks a declared _timestamp:\n%s", out)
	}
	nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW days AS SELECT date_trunc('day', _timestamp), count(*) FROM s GROUP BY 1")
	dump(true)
	dump(true, "--inserts")
	dump(false, "--exclude-table-data=s")
	nodetest.Exec(t, c, "DROP MATERIALIZED VIEW days", "CREATE TABLE lines (n int) WITH (append_only, format = 'csv')")
	dump(true)
	nodetest.Exec(t, c, "DROP TABLE lines", "CREATE VIEW places AS SELECT _position FROM s")
	t.Setenv("PGAPPNAME", "nightly")
	dump(true)
	var rows strings.Builder
	_, err = c.PgConn().CopyTo(t.Context(), &rows, "COPY s TO STDOUT")
	if err != nil || rows.String() != "1\n" {
		t.Errorf("an export: %q, %v", rows.String(), err)
	}
}
