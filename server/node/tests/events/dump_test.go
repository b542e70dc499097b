package events_test

import (
	"io"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/server/node"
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

func TestADumpThatWouldNotGiveAViewItsRowsIsRefused(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	c, dumper := s.Connect(t), s.Connect(t)
	nodetest.Exec(t, dumper, "SET application_name = pg_dump", "SET default_transaction_read_only = on")
	expect := func(stream, state string) {
		t.Helper()
		nodetest.Until(t, "the dump of "+stream+" ends with "+state, func() bool {
			_, err := dumper.PgConn().CopyTo(t.Context(), io.Discard, "COPY "+stream+" TO STDOUT")
			return err == nil && state == "" || err != nil && fixture.StateOfError(err) == state
		})
	}
	nodetest.Exec(t, c, "CREATE TABLE prices (id int PRIMARY KEY, price int); CREATE TABLE sales (id int) WITH (append_only)",
		"CREATE MATERIALIZED VIEW joined AS SELECT sum(price) FROM sales JOIN prices USING (id)",
		"CREATE TABLE timed (at timestamptz) WITH (append_only, event_time = 'at', watermark = '1 second')",
		"CREATE MATERIALIZED VIEW hours WITH (emit = 'on_window_close') AS SELECT time_bucket('1 hour', at), count(*) FROM timed GROUP BY 1",
		"INSERT INTO timed VALUES ('2026-01-01 00:30Z')", "INSERT INTO timed VALUES ('2026-01-01 02:00Z')")
	nodetest.Expect(t, c, "SELECT count FROM hours", "1")
	expect("sales", "")
	expect("timed", "")
	nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW paid AS SELECT price FROM sales JOIN lookup(prices) USING (id)", "INSERT INTO prices VALUES (1, 5)", "INSERT INTO sales VALUES (1)")
	expect("sales", "")
	nodetest.Exec(t, c, "UPDATE prices SET price = 6", "INSERT INTO timed VALUES ('2026-01-01 00:40Z')")
	expect("sales", "0A000")
	expect("timed", "0A000")
	expect("prices", "")

	nodetest.Exec(t, c, "CREATE TABLE brief (n int) WITH (append_only, retention = '1 hour')", "CREATE MATERIALIZED VIEW total AS SELECT sum(n) FROM brief",
		"INSERT INTO brief VALUES (1)")
	expect("brief", "")
	s.Stop(t)
	s = nodetest.StartWith(t, node.Config{Data: s.Data, Log: broker.Options{Clock: nodetest.Ahead(48 * time.Hour)}})
	dumper = s.Connect(t)
	nodetest.Exec(t, dumper, "SET application_name = pg_dump", "SET default_transaction_read_only = on")
	expect("brief", "0A000")
}
