package ecosystem

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// Debezium's PostgreSQL connector reads a table and a view of one server into the topics of another. Those equal their relations after its
// snapshot, after changes, and after kills of the source and of the connector.
func TestDebeziumReadsASlot(t *testing.T) {
	jars := conformance(t) + string(os.PathListSeparator) + testenv.Debezium(t)
	t.Setenv(nodetest.DefaultLogEnv, "1")
	process := nodetest.StartProcess(t, t.TempDir())
	source := process.Connect(t)
	nodetest.Exec(t, source, "CREATE TABLE orders ("+orderColumns+")", fmt.Sprintf(someOrders, 1, 100),
		"CREATE MATERIALIZED VIEW totals AS SELECT paid, count(*) AS n FROM orders WHERE paid IS NOT NULL GROUP BY paid",
		"CREATE PUBLICATION dbz_publication FOR TABLE orders, totals")

	s, dir, rest := newServer(t), t.TempDir(), testenv.FreeAddress(t)
	properties := filepath.Join(dir, "worker.properties")
	if err := os.WriteFile(properties, fmt.Appendf(nil, debeziumProperties, s.Kafka, rest, filepath.Join(dir, "offsets")), 0o644); err != nil {
		t.Fatal(err)
	}
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE orders ("+orderColumns+") WITH (topic = 'shop.public.orders')",
		"CREATE TABLE totals (paid bool PRIMARY KEY, n bigint) WITH (topic = 'shop.public.totals')")
	host, port, _ := net.SplitHostPort(process.PG)
	connect := func() *program {
		worker := start(t, jars, "org.apache.kafka.connect.cli.ConnectStandalone", properties)
		connector(t, rest, "shop", map[string]string{"connector.class": "io.debezium.connector.postgresql.PostgresConnector", "plugin.name": "pgoutput",
			"topic.prefix": "shop", "database.hostname": host, "database.port": port, "database.user": "miracledb", "database.dbname": "miracledb",
			"message.key.columns": "public.totals:paid", "retriable.restart.connector.wait.ms": "500"})
		return worker
	}
	equal := func(when string, relations ...string) {
		t.Helper()
		for _, name := range relations {
			query := "SELECT * FROM " + name + " ORDER BY 1"
			want := nodetest.Text(t, source, query)
			for end := time.Now().Add(patience / 2); nodetest.Text(t, c, query) != want; pause(t.Context()) {
				if got := nodetest.Text(t, c, query); time.Now().After(end) {
					t.Fatalf("%s, only the copy of %s has\n%.1500s\nand only the source\n%.1500s", when, name, without(got, want), without(want, got))
				}
			}
		}
	}
	worker := connect()
	equal("after the snapshot", "orders", "totals")
	nodetest.Exec(t, source, fmt.Sprintf(someOrders, 101, 200), "INSERT INTO orders (id) VALUES (0)", "UPDATE orders SET amount = -amount, details = NULL WHERE id % 5 = 1",
		"DELETE FROM orders WHERE id % 7 = 3", "UPDATE orders SET id = id + 1000 WHERE id % 11 = 4")
	equal("after changes", "orders", "totals")
	process.Kill()
	process = process.Restart(t).Await(t)
	source = process.Connect(t)
	nodetest.Exec(t, source, "UPDATE orders SET paid = true WHERE id > 50")
	equal("after a kill of the source", "orders", "totals")
	nodetest.Exec(t, source, "INSERT INTO orders (id, paid) SELECT i, i % 3 = 0 FROM generate_series(2000, 7000) i")
	nodetest.Eventually(t, c, "SELECT count(*) > 1000 FROM orders", "t")
	worker.kill()
	nodetest.Exec(t, source, "DELETE FROM orders WHERE id BETWEEN 1 AND 20")
	connect()
	equal("after a kill of the connector", "orders", "totals")
}
