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

func TestCreateWarnsOfCostsThatGrow(t *testing.T) {
	warned := false
	config := nodetest.Start(t).Connect(t).Config()
	config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) {
		warned = warned || strings.Contains(n.Message, "all its rows")
	}
	c, err := pgx.ConnectConfig(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close(t.Context()) }()
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, v int)")
	for query, want := range map[string]bool{
		"SELECT stddev(v) FROM t":                                    true,
		"SELECT id FROM t WHERE v > (SELECT 1 / avg(v) FROM t)":      true,
		"SELECT v - (SELECT min(v) FROM t) FROM t":                   true,
		"SELECT ntile(2) OVER (ORDER BY id) FROM t":                  true,
		"SELECT stddev(v) FROM t GROUP BY id % 9":                    false,
		"SELECT id FROM t WHERE v > (SELECT avg(v) / 2 FROM t)":      false,
		"SELECT id FROM t WHERE v = (SELECT max(v) FROM t)":          false,
		"SELECT (SELECT min(v) FROM t) a, (SELECT max(id) FROM t) b": false,
	} {
		warned = false
		nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW m AS "+query, "DROP MATERIALIZED VIEW m")
		if warned != want {
			t.Errorf("%s: warned is %t", query, warned)
		}
	}
}
