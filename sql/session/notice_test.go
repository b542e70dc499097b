package session_test

import (
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestClientMinMessages(t *testing.T) {
	var got []string
	config := nodetest.Start(t).Connect(t).Config()
	config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) { got = append(got, n.Severity) }
	c, err := pgx.ConnectConfig(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close(t.Context())
	for level, want := range map[string]string{"log": "NOTICE WARNING", "notice": "NOTICE WARNING", "'WARNING'": "WARNING", "error": ""} {
		got = nil
		if nodetest.Exec(t, c, "SET client_min_messages = "+level, "DROP TABLE IF EXISTS absent", "COMMIT"); strings.Join(got, " ") != want {
			t.Errorf("%s: got %v, want %s", level, got, want)
		}
	}
}
