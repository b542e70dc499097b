package session_test

import (
	"errors"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// A definition that waits for another one acts on what that one has committed.
func TestDefinitionBehindAnother(t *testing.T) {
	const view = "CREATE MATERIALIZED VIEW v AS SELECT u FROM t"
	s := nodetest.Start(t)
	a, b := s.Connect(t), s.Connect(t)
	for _, c := range []struct{ first, second, state string }{
		{view, "DROP TABLE t", "2BP01"},
		{view, "DROP TABLE t CASCADE", ""},
		{view, "ALTER TABLE t DROP u", "2BP01"},
		{"DROP TABLE t; CREATE TABLE t (u int)", view, ""},
		{"ALTER TABLE t DROP u", "CREATE INDEX ON t (u)", "42703"},
		{"ALTER TABLE t DROP u", "ALTER TABLE t ADD u text", ""},
		{"ALTER TABLE t ADD w int", "CREATE INDEX ON t (w)", ""},
		{"ALTER TABLE t DROP u", "CREATE POLICY p ON t USING (u > 0)", "42703"},
		{"ALTER TABLE t DROP u", "COMMENT ON COLUMN t.u IS 'gone'", "42703"},
		{"DROP TABLE t", "COMMENT ON TABLE t IS 'gone'", "42P01"},
	} {
		nodetest.Exec(t, a, "CREATE TABLE t (id int PRIMARY KEY, u int)", "BEGIN", c.first)
		state := make(chan string)
		go func() {
			refusal := &pgconn.PgError{}
			if _, err := b.Exec(t.Context(), c.second); err != nil && !errors.As(err, &refusal) {
				t.Error(err)
			}
			state <- refusal.Code
		}()
		time.Sleep(100 * time.Millisecond) // a statement that comes later must give the same
		nodetest.Exec(t, a, "COMMIT")
		if got := <-state; got != c.state {
			t.Fatalf("%s behind %s: state %q, want %q", c.second, c.first, got, c.state)
		}
		nodetest.Exec(t, a, "DROP TABLE IF EXISTS t CASCADE")
		nodetest.Expect(t, a, "SELECT count(*) FROM pg_matviews", "0")
	}
}
