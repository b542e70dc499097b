package publish_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// connectToTwoDatabases returns a session in each of two databases of a new server.
func connectToTwoDatabases(t *testing.T) (a, b *pgx.Conn) {
	s := nodetest.Start(t)
	a = s.Connect(t)
	nodetest.Exec(t, a, "CREATE DATABASE other")
	b, err := pgx.Connect(t.Context(), strings.Replace(s.DSN(), "/miracledb?", "/other?", 1))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = b.Close(context.Background()) })
	nodetest.Exec(t, a, "SET lock_timeout = '2 s'")
	nodetest.Exec(t, b, "SET lock_timeout = '2 s'")
	return a, b
}

func TestPublicationsOfTwoDatabasesDoNotWaitForEachOther(t *testing.T) {
	t.Parallel()
	a, b := connectToTwoDatabases(t)
	nodetest.Exec(t, a, "CREATE TABLE first (id int PRIMARY KEY)", "CREATE PUBLICATION first FOR TABLE first WITH (topic = 'first_out')")
	for _, statement := range []string{"BEGIN", "CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t VALUES (1)", "CREATE PUBLICATION everything FOR ALL TABLES",
		"CREATE PUBLICATION p FOR TABLE t WITH (topic = 'out_@')", "ALTER PUBLICATION p SET (publish = 'insert')", "DROP PUBLICATION everything", "COMMIT"} {
		nodetest.Exec(t, a, strings.Replace(statement, "@", "a", 1))
		nodetest.Exec(t, b, strings.Replace(statement, "@", "b", 1))
	}
	nodetest.Eventually(t, a, "SELECT count(*) FROM out_a", "1")
	nodetest.Eventually(t, b, "SELECT count(*) FROM out_b", "1")
}

// The databases share their topics, so the later of two definitions must wait for the earlier, and then see it.
func TestDefinitionsInTwoDatabasesMeetAtATopic(t *testing.T) {
	t.Parallel()
	const publish, stream = "CREATE PUBLICATION p FOR TABLE %s WITH (topic = '%s')", "CREATE TABLE s (id int) WITH (append_only, topic = '%s')"
	for _, test := range []struct{ name, inA, inB, state string }{
		{"one topic", fmt.Sprintf(publish, "t", "free"), fmt.Sprintf(publish, "t", "free"), "22023"},
		{"a table over the topic", fmt.Sprintf(publish, "t", "free"), "CREATE TABLE over (id int PRIMARY KEY) WITH (topic = 'free')", "42P07"},
		{"the topic of a table", "CREATE TABLE over (id int PRIMARY KEY) WITH (topic = 'free')", fmt.Sprintf(publish, "t", "free"), "42P07"},
		{"a loop", fmt.Sprintf(publish, "v", "in_b"), fmt.Sprintf(publish, "v", "in_a"), "42P17"},
		{"a drop", fmt.Sprintf(publish, "v", "in_b"), "DROP TABLE s CASCADE", "2BP01"},
	} {
		t.Run(test.name, func(t *testing.T) {
			a, b := connectToTwoDatabases(t)
			for c, topic := range map[*pgx.Conn]string{a: "in_a", b: "in_b"} {
				nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY)", fmt.Sprintf(stream, topic), "CREATE MATERIALIZED VIEW v AS TABLE s")
			}
			nodetest.Exec(t, a, "CREATE TABLE first (id int PRIMARY KEY)", "CREATE PUBLICATION first FOR TABLE first WITH (topic = 'free2')",
				"CREATE TABLE kept (id int) WITH (append_only, topic = 'free', keep_topic)", "DROP TABLE kept", "BEGIN", test.inA)
			nodetest.Exec(t, b, "SET lock_timeout = '20 ms'")
			nodetest.Refused(t, b, test.inB, "55P03")
			nodetest.Exec(t, a, "COMMIT")
			nodetest.Refused(t, b, test.inB, test.state)
		})
	}
}
