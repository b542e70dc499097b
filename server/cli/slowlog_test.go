package cli

import (
	"strings"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestSlowStatementsAreLogged(t *testing.T) {
	s := launch(t, t.TempDir(), "", "--log-min-duration-statement", "50ms")
	var c *pgx.Conn
	nodetest.Until(t, "the server accepts SQL", func() bool {
		c, _ = pgx.Connect(t.Context(), "postgres://miracledb@"+s.pg+"/miracledb?sslmode=disable&target_session_attrs=read-write")
		return c != nil
	})
	defer c.Close(t.Context())
	nodetest.Expect(t, c, "SHOW log_min_duration_statement", "50ms")
	nodetest.Exec(t, c, "SELECT pg_sleep(0.06), 'hush' AS slow", "SET log_min_duration_statement = '1h'", "SELECT pg_sleep(0.06) AS quick",
		"SET log_min_duration_statement = 0", "CREATE ROLE app PASSWORD 'hush'")
	nodetest.Refused(t, c, "SELECT ('hush' || random())::int", "22P02")
	s.end(syscall.SIGTERM)
	logged := s.output.String()
	if !containsAll(logged, []string{"slow statement", "SELECT pg_sleep($1), $2 AS slow", "CREATE ROLE app", "22P02"}) ||
		strings.Contains(logged, "hush") || strings.Contains(logged, "AS quick") {
		t.Error(logged)
	}
}
