package publish_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestAlterPublicationSendsWhatIsCommitted(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY)", "CREATE PUBLICATION p FOR TABLE t WITH (topic = 'a', copy_data = false)",
		"INSERT INTO t VALUES (1)", "ALTER PUBLICATION p SET (topic = 'b')", "INSERT INTO t VALUES (2)", "ALTER PUBLICATION p DROP TABLE t")
	nodetest.Expect(t, c, records("a"), `1|{"id":1}`)
	nodetest.Expect(t, c, records("b"), `2|{"id":2}`)
}

func TestRewriteOfAPublishedTable(t *testing.T) {
	config, warned := nodetest.Start(t).Connect(t).Config(), ""
	config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) { warned += n.Message }
	c, err := pgx.ConnectConfig(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close(t.Context())
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, v int)", "INSERT INTO t VALUES (1, 1)",
		"CREATE PUBLICATION p FOR TABLE t WITH (topic = 'out', format = debezium, compact)", "ALTER TABLE t ALTER v TYPE text")
	if nodetest.Refused(t, c, "ALTER TABLE t DROP CONSTRAINT t_pkey", "55000"); warned != "" {
		t.Errorf("nothing is lost, and yet: %s", warned)
	}
	if nodetest.Exec(t, c, "DELETE FROM t; ALTER TABLE t ALTER v TYPE int USING 1"); warned != "" {
		t.Errorf("nothing is lost, and yet: %s", warned)
	}
	nodetest.Expect(t, c, "SELECT _value::json->>'op' FROM out ORDER BY _offset", "r\nu\nd\n")
}

// The server's first schema is registered while the ALTER TABLE waits. The second one is incompatible with it.
func TestAvroOverANewType(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, v int)", "INSERT INTO t VALUES (1, 1)",
		"CREATE PUBLICATION p FOR TABLE t WITH (topic = 'out', format = avro); COMMIT; ALTER TABLE t ALTER v TYPE text")
	nodetest.Expect(t, c, "SELECT count(*) FROM out", "1")
	nodetest.Eventually(t, c, "SELECT state FROM miracledb_publications", "failing")
	if health := get(t, s, "/v1/health"); !strings.Contains(health, `publication \"p\" is failing`) {
		t.Errorf("no alarm in %s", health)
	}
	nodetest.Exec(t, c, "ALTER PUBLICATION p SET (topic = 'next')")
	nodetest.Eventually(t, c, "SELECT count(*) FROM next", "1")
}

func get(t *testing.T, s *nodetest.Server, path string) string {
	t.Helper()
	answer, err := http.Get("http://" + s.HTTP + path)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	body, _ := io.ReadAll(answer.Body)
	return string(body)
}
