package ecosystem

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

const debeziumProperties = `bootstrap.servers=%s
listeners=http://%s
key.converter=org.apache.kafka.connect.json.JsonConverter
value.converter=org.apache.kafka.connect.json.JsonConverter
offset.storage.file.filename=%s
offset.flush.interval.ms=1000
plugin.discovery=service_load
`

const (
	orderColumns = `id bigint PRIMARY KEY, customer text, paid bool, amount numeric(12,2), rate numeric, weight float8, day date, clock time, local timestamp,
		created timestamptz, wait interval, token uuid, details jsonb, raw bytea, tags text[], counts int[]`
	// Debezium drops the trailing zeros of a numeric without a scale.
	someOrders = `INSERT INTO orders SELECT i, 'cüstomer ' || i %% 7, i %% 2 = 0, i * 1.25 - 100, trim_scale(i / 7.0), i / 3.0, date '1969-12-01' + i, time '01:02:03.000004' + i * interval '1 s',
		timestamp '1960-01-01 00:00:00.123456' + i * interval '100 days', timestamptz '2024-01-01 10:00:00.5+02' + i * interval '1 h', i * interval '1.5 s', md5(i::text)::uuid,
		jsonb_build_object('n', i, 'list', '[1, null]'::jsonb), decode(md5(i::text), 'hex'), ARRAY['a', NULL, i::text], ARRAY[i, -i] FROM generate_series(%d, %d) i`
	orderTotals = "SELECT customer, count(*), sum(amount), max(created) FROM %s GROUP BY customer"
)

// Debezium's PostgreSQL connector feeds tables and live views, with and without the schema part and flattened. They equal the source after
// its snapshot, after inserts, updates and deletes, and after a kill of the server.
func TestDebezium(t *testing.T) {
	jars := conformance(t) + string(os.PathListSeparator) + testenv.Debezium(t)
	source, err := pgx.Connect(t.Context(), testenv.Postgres(t, "wal_level=logical", "timezone=UTC"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = source.Close(t.Context()) }()
	nodetest.Exec(t, source, "CREATE TABLE orders ("+orderColumns+")", "CREATE PUBLICATION dbz_publication FOR ALL TABLES", fmt.Sprintf(someOrders, 1, 100))

	s := newServer(t)
	rest := startStandalone(t, jars, s)
	variants := map[string]struct {
		options string
		config  map[string]string
	}{
		"described": {},
		"bare": {", epoch_unit = 'microseconds', decimal_encoding = 'base64'",
			map[string]string{"key.converter": "org.apache.kafka.connect.json.JsonConverter", "key.converter.schemas.enable": "false",
				"value.converter": "org.apache.kafka.connect.json.JsonConverter", "value.converter.schemas.enable": "false"}},
		"flat": {"", map[string]string{"key.converter": "org.apache.kafka.connect.storage.StringConverter", "transforms": "flat",
			"transforms.flat.type": "io.debezium.transforms.ExtractNewRecordState", "transforms.flat.delete.tombstone.handling.mode": "rewrite"}},
	}
	c, from := s.Connect(t), source.Config()
	for name, v := range variants {
		nodetest.Exec(t, c, fmt.Sprintf("CREATE TABLE %s (%s) WITH (topic = '%[1]s.public.orders'%[3]s)", name, orderColumns, v.options),
			fmt.Sprintf("CREATE MATERIALIZED VIEW %s_totals AS "+orderTotals, name, name))
		config := map[string]string{"connector.class": "io.debezium.connector.postgresql.PostgresConnector", "plugin.name": "pgoutput", "topic.prefix": name, "slot.name": name,
			"database.hostname": from.Host, "database.port": strconv.Itoa(int(from.Port)), "database.user": from.User, "database.password": from.Password, "database.dbname": from.Database}
		maps.Copy(config, v.config)
		connector(t, rest, name, config)
	}
	equal := func(when string) {
		t.Helper()
		nodetest.Exec(t, c, "SET timezone = 'UTC'")
		for name := range variants {
			for ours, theirs := range map[string]string{"SELECT * FROM " + name: "SELECT * FROM orders", "SELECT * FROM " + name + "_totals": fmt.Sprintf(orderTotals, "orders")} {
				want := nodetest.Text(t, source, theirs+" ORDER BY 1")
				for end := time.Now().Add(patience / 4); ; pause(t.Context()) {
					got, rejected := nodetest.Text(t, c, ours+" ORDER BY 1"), nodetest.Text(t, c, "SELECT reason, right(_value, 900) FROM "+name+"__rejected LIMIT 3")
					if rejected != "" || got != want && time.Now().After(end) {
						t.Fatalf("%s, only %s gives\n%.1500s\nand only the source\n%.1500s\nrejected: %s", when, ours, without(got, want), without(want, got), rejected)
					}
					if got == want {
						break
					}
				}
			}
		}
	}
	equal("after the snapshot")
	nodetest.Exec(t, source, fmt.Sprintf(someOrders, 101, 200), "INSERT INTO orders (id) VALUES (0)",
		"INSERT INTO orders (id, day, local, created, details, tags) VALUES (-1, '9999-12-31', 'infinity', '-infinity', '\"5\"', '{}'), (-2, 'infinity', '-infinity', 'infinity', 'null', NULL), (-3, '-infinity', NULL, NULL, NULL, NULL)",
		"UPDATE orders SET amount = -amount, details = NULL, customer = 'moved' WHERE id % 5 = 1", "DELETE FROM orders WHERE id % 7 = 3", "UPDATE orders SET id = id + 1000 WHERE id % 11 = 4")
	equal("after changes")
	s.crash(t)
	c = s.Connect(t)
	nodetest.Exec(t, source, "ALTER TABLE orders REPLICA IDENTITY FULL", "UPDATE orders SET paid = NOT paid WHERE id > 50", "DELETE FROM orders WHERE id BETWEEN 1 AND 20")
	equal("after a kill")
}

// startStandalone starts a Kafka Connect worker, and returns the address of its REST interface.
func startStandalone(t *testing.T, jars string, s *server) string {
	t.Helper()
	dir, rest := t.TempDir(), testenv.FreeAddress(t)
	properties := filepath.Join(dir, "worker.properties")
	if err := os.WriteFile(properties, fmt.Appendf(nil, debeziumProperties, s.Kafka, rest, filepath.Join(dir, "offsets")), 0o644); err != nil {
		t.Fatal(err)
	}
	start(t, jars, "org.apache.kafka.connect.cli.ConnectStandalone", properties)
	return rest
}

// without returns the lines of a that b lacks.
func without(a, b string) string {
	others := strings.Split(b, "\n")
	return strings.Join(slices.DeleteFunc(strings.Split(a, "\n"), func(line string) bool { return slices.Contains(others, line) }), "\n")
}
