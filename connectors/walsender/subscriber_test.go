package walsender_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/internal/testenv/seeded"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/sql"
)

func TestMain(m *testing.M) { nodetest.Main(m) }

// subscriber is a stock PostgreSQL.
type subscriber struct {
	*pgx.Conn
	server *testenv.PostgresServer
}

var subscriberSettings = []string{"wal_retrieve_retry_interval=50ms", "wal_receiver_status_interval=1s", "max_logical_replication_workers=8",
	"max_worker_processes=16", "max_sync_workers_per_subscription=4", "timezone=UTC", "wal_writer_delay=5ms"}

func startSubscriber(t *testing.T, bin string) *subscriber {
	t.Helper()
	if bin == "" {
		var err error
		bin, err = testenv.PostgresBin()
		testenv.Need(t, "PostgreSQL", err)
	}
	s := &subscriber{server: testenv.PostgresOf(t, bin, subscriberSettings...)}
	s.connect(t)
	nodetest.Exec(t, s.Conn, "CREATE TABLE truncated (name text)",
		"CREATE FUNCTION note_truncate() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO public.truncated VALUES (TG_TABLE_NAME); RETURN NULL; END'")
	return s
}

func (s *subscriber) connect(t *testing.T) {
	t.Helper()
	c, err := pgx.Connect(t.Context(), s.server.DSN())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close(context.Background()) })
	s.Conn = c
}

// create makes tables, each given as its name and columns, whose truncations are noted.
func (s *subscriber) create(t *testing.T, tables ...string) {
	t.Helper()
	for _, table := range tables {
		name, _, _ := strings.Cut(table, " ")
		nodetest.Exec(t, s.Conn, "CREATE TABLE "+table, "CREATE TRIGGER noted AFTER TRUNCATE ON "+name+" EXECUTE FUNCTION note_truncate()",
			"ALTER TABLE "+name+" ENABLE ALWAYS TRIGGER noted")
	}
}

func (s *subscriber) subscribe(t *testing.T, dsn, options string) {
	t.Helper()
	nodetest.Exec(t, s.Conn, "CREATE SUBSCRIPTION sub CONNECTION "+sql.Literal(dsn)+" PUBLICATION pub "+options)
}

func (s *subscriber) awaitCopies(t *testing.T) {
	t.Helper()
	s.await(t, "SELECT count(*) FROM pg_subscription_rel WHERE srsubstate <> 'r'", "0")
}

func (s *subscriber) await(t *testing.T, query, want string) {
	t.Helper()
	for until := time.Now().Add(time.Minute); ; time.Sleep(20 * time.Millisecond) {
		got := nodetest.Text(t, s.Conn, query)
		if got == want {
			return
		}
		if time.Now().After(until) {
			t.Fatalf("in PostgreSQL, %s gives\n%.2000s\nwant\n%.2000s\nits log:\n%s", query, got, want, s.server.Messages())
		}
	}
}

// equals waits until the subscriber has the publisher's rows of some relations.
func (s *subscriber) equals(t *testing.T, publisher *pgx.Conn, relations ...string) {
	t.Helper()
	for _, name := range relations {
		query := `SELECT r::text FROM (SELECT * FROM ` + name + `) r ORDER BY r::text COLLATE "C"`
		s.await(t, query, nodetest.Text(t, publisher, query))
	}
}

// wasTruncated checks which tables were truncated since the last call.
func (s *subscriber) wasTruncated(t *testing.T, want string) {
	t.Helper()
	nodetest.Expect(t, s.Conn, "WITH d AS (DELETE FROM truncated RETURNING name) SELECT coalesce(string_agg(DISTINCT name, ' '), '') FROM d", want)
}

// The shop has three views whose totals are equal at every Position.
var (
	shop = []string{"CREATE TABLE orders (id int PRIMARY KEY, city text NOT NULL, customer int NOT NULL, cents int NOT NULL)",
		"INSERT INTO orders SELECT i, 'city ' || i % 5, i % 17, i FROM generate_series(1, 300) i",
		"CREATE TABLE clicks (n int) WITH (append_only)",
		"CREATE MATERIALIZED VIEW cities AS SELECT city, sum(cents) AS cents FROM orders GROUP BY city",
		"CREATE MATERIALIZED VIEW customers AS SELECT customer, sum(cents) AS cents FROM orders GROUP BY customer",
		"CREATE MATERIALIZED VIEW total AS SELECT sum(cents) AS cents FROM orders",
		"CREATE PUBLICATION pub FOR TABLE cities, customers, total, clicks"}
	shopRelations = []string{"cities", "customers", "total", "clicks"}
)

// subscribeToShop also has every transaction of the subscription check the totals, once all tables are copied.
func subscribeToShop(t *testing.T, bin, dsn string) *subscriber {
	t.Helper()
	s := startSubscriber(t, bin)
	s.create(t, "cities (city text PRIMARY KEY, cents bigint)", "customers (customer int PRIMARY KEY, cents bigint)", "total (cents bigint)", "clicks (n int)")
	s.subscribe(t, dsn, "")
	s.awaitCopies(t)
	nodetest.Exec(t, s.Conn, "CREATE TABLE checked (is_equal bool)", `CREATE FUNCTION check_totals() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
		INSERT INTO public.checked SELECT (SELECT sum(cents) FROM public.cities) = cents AND (SELECT sum(cents) FROM public.customers) = cents FROM public.total;
		RETURN NULL; END $$`)
	for _, name := range shopRelations[:3] {
		nodetest.Exec(t, s.Conn, "CREATE CONSTRAINT TRIGGER totals AFTER INSERT OR UPDATE OR DELETE ON "+name+" INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION check_totals()",
			"ALTER TABLE "+name+" ENABLE ALWAYS TRIGGER totals")
	}
	return s
}

// awaitChecks waits until the subscriber has applied further transactions.
func (s *subscriber) awaitChecks(t *testing.T) {
	t.Helper()
	s.await(t, "SELECT count(*) > 60 + "+nodetest.Text(t, s.Conn, "SELECT count(*) FROM checked")+" FROM checked", "t")
}

// load changes the shop until stop is called. It connects again after an error.
func load(t *testing.T, dsn string) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		random := seeded.For("load")
		for ; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
			c, err := pgx.Connect(ctx, dsn)
			if err != nil {
				continue
			}
			for ; err == nil && ctx.Err() == nil; time.Sleep(time.Millisecond) {
				_, err = c.Exec(t.Context(), fmt.Sprintf(`DELETE FROM orders WHERE id = %d; INSERT INTO clicks VALUES (%[1]d);
					INSERT INTO orders VALUES (%d, 'city %d', %d, %d) ON CONFLICT (id) DO UPDATE SET cents = excluded.cents, city = excluded.city`,
					random.IntN(400), random.IntN(400), random.IntN(7), random.IntN(40), random.IntN(1000)))
			}
			_ = c.Close(t.Context())
		}
	})
	stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(stop)
	return stop
}

func TestViewsArriveThroughKillsOfBothSides(t *testing.T) {
	t.Setenv(nodetest.SteadyEnv, "1") // A kill then loses all that the views have stored.
	p := nodetest.StartProcess(t, t.TempDir())
	nodetest.Exec(t, p.Connect(t), shop...)
	stop := load(t, p.DSN())
	s := subscribeToShop(t, "", p.DSN())
	for range 3 {
		s.awaitChecks(t)
		p.Kill()
		p = p.Restart(t)
	}
	s.awaitChecks(t)
	s.server.Kill()
	if err := s.server.Restart(); err != nil {
		t.Fatal(err)
	}
	s.connect(t)
	s.awaitChecks(t)
	c := p.Await(t).Connect(t)
	if !nodetest.OverKafka() {
		nodetest.Exec(t, c, "SELECT reprocess('cities')")
	}
	s.awaitChecks(t)
	stop()
	s.equals(t, c, shopRelations...)
	nodetest.Expect(t, s.Conn, "SELECT bool_and(is_equal) FROM checked", "t")
	s.wasTruncated(t, "")
}

func TestViewsArriveThroughAFailover(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nodetest.ClusterOptions{})
	nodetest.Exec(t, cluster.Connect(t), shop...)
	stop := load(t, cluster.DSN())
	s := subscribeToShop(t, testenv.NewerPostgresBin(t), cluster.DSN())
	s.awaitChecks(t)
	leader := cluster.Leader(t)
	nodetest.Refused(t, cluster.Others(leader)[0].Connect(t), "SELECT pg_drop_replication_slot('sub')", "25006")
	leader.Kill()
	cluster.Leader(t)
	s.awaitChecks(t)
	stop()
	s.equals(t, cluster.Connect(t), shopRelations...)
	nodetest.Expect(t, s.Conn, "SELECT bool_and(is_equal) FROM checked", "t")
	s.wasTruncated(t, "")
}

const (
	types = "CREATE TYPE mood AS ENUM ('sad', 'glad'); CREATE TYPE place AS (name text, height int); CREATE DOMAIN cents AS int CHECK (VALUE >= 0)"
	wide  = `wide (id int PRIMARY KEY, a bool, b smallint, c bigint, d numeric(12,2), e numeric, f real, g float8, h text, i varchar(5), j char(3), k bytea, l date,
		m time, n timetz, o timestamp, p timestamptz, q interval, r uuid, s json, t jsonb, u int[], v text[], w inet, x mood, y place, z cents,
		twice int GENERATED ALWAYS AS (id * 2) STORED)`
	wideRow = `INSERT INTO wide VALUES (%d, true, -1, 1e15, 1.50, 'NaN', 0.1, '-Infinity', E'ü\t\\N\n', 'abc', 'a', '\x00ff', '0044-03-15 BC', '24:00', '01:02+05:30',
		'infinity', '2026-01-01 10:00:00.5+02', '1 mon -2 days 3 s', gen_random_uuid(), '{"a":  1}', '{"b": [null]}', '{{1,2},{3,NULL}}', '{"",NULL,"a,b"}', '10.0.0.1/8',
		'glad', ('a "b"', NULL), 7); INSERT INTO wide (id) VALUES (-%[1]d)`
)

// keyedBy returns the options of a keyed stream, or of a plain one over Kafka, which has no keyed streams.
func keyedBy(column string) string {
	if nodetest.OverKafka() {
		return "WITH (append_only)"
	}
	return "WITH (append_only, key = '" + column + "')"
}

func TestEveryKindOfRelationArrives(t *testing.T) {
	t.Parallel()
	for name, options := range map[string]string{"text": "", "binary": "WITH (binary, streaming)"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := nodetest.Start(t)
			c := server.Connect(t)
			nodetest.Exec(t, c, types, "CREATE TABLE "+wide, "CREATE TABLE bag (n int)", "CREATE TABLE users (id int PRIMARY KEY, email text UNIQUE)",
				"CREATE TABLE parcels (parcel text, step text, secret text) WITH (append_only)",
				"CREATE TABLE ledger (account text, cents int) "+keyedBy("account"),
				"CREATE VIEW notices AS SELECT upper(parcel) AS parcel FROM parcels WHERE step = 'shipped'",
				"CREATE MATERIALIZED VIEW large AS SELECT account, cents FROM ledger WHERE cents > 5",
				"CREATE MATERIALIZED VIEW ranks AS SELECT email, row_number() OVER (ORDER BY email) AS rank FROM users",
				"CREATE PUBLICATION pub FOR TABLE wide, bag, users, parcels (parcel, step) WHERE (step <> 'lost'), ledger, notices, large, ranks")
			write := func(n int) {
				nodetest.Exec(t, c, fmt.Sprintf(wideRow, n), "INSERT INTO bag VALUES (1), (1), (2), (NULL)", fmt.Sprintf("INSERT INTO users VALUES (%d, 'z%[1]d'), (-%[1]d, 'a%[1]d')", n),
					"INSERT INTO parcels VALUES ('p', 'shipped', 's'), ('q', 'lost', 's'), ('r', 'packed', 's')", "INSERT INTO ledger VALUES ('ann', 9), ('bob', 2)")
			}
			write(1)
			s := startSubscriber(t, map[string]func(testing.TB) string{"text": func(testing.TB) string { return "" }, "binary": testenv.NewerPostgresBin}[name](t))
			nodetest.Exec(t, s.Conn, types)
			s.create(t, wide, "bag (n int)", "users (id int PRIMARY KEY, email text UNIQUE)", "parcels (parcel text, step text)", "ledger (account text, cents int)",
				"notices (parcel text)", "large (account text, cents int)", "ranks (email text PRIMARY KEY, rank bigint)")
			s.subscribe(t, server.DSN(), options)
			s.awaitCopies(t)
			write(2)
			nodetest.Exec(t, c, "UPDATE wide SET h = repeat('x', 100000), x = 'sad' WHERE id = 1", "UPDATE wide SET id = 3 WHERE id = 2", "DELETE FROM wide WHERE id = -1",
				"DELETE FROM bag WHERE ctid = (SELECT ctid FROM bag WHERE n = 1 LIMIT 1) OR n IS NULL", "UPDATE bag SET n = 3 WHERE n = 2",
				// No order of these changes suits the subscriber's unique index, or only one that is not that of the keys.
				"UPDATE users SET email = 'none' WHERE id = 1; UPDATE users SET email = 'z1' WHERE id = 2; UPDATE users SET email = 'z2' WHERE id = 1",
				"DELETE FROM users WHERE id = 2; UPDATE users SET email = 'z1' WHERE id = -1; INSERT INTO users VALUES (-9, 'a1')")
			s.equals(t, c, "wide", "bag", "users", "ledger", "notices", "large", "ranks")
			nodetest.Expect(t, s.Conn, "SELECT parcel, step, count(*) FROM parcels GROUP BY 1, 2 ORDER BY 1", "p|shipped|2\nr|packed|2")
			s.wasTruncated(t, "")
			nodetest.Eventually(t, c, "SELECT application_name, state, replay_lsn = pg_current_wal_lsn() FROM pg_stat_replication", "sub|streaming|t")
			nodetest.Eventually(t, c, "SELECT slot_name, active, wal_status, confirmed_flush_lsn = pg_current_wal_lsn() FROM pg_replication_slots", "sub|t|reserved|t")
			nodetest.Exec(t, s.Conn, "DROP SUBSCRIPTION sub")
			nodetest.Expect(t, c, "SELECT count(*) FROM pg_replication_slots", "0")
		})
	}
}

const parts = "parts (id int PRIMARY KEY, item int REFERENCES items)"

// migrations are run one after the other. Each has what the subscriber runs first, and the tables that it truncates if the subscriber is
// connected and if it is not.
var migrations = []struct{ subscriber, publisher, connected, away string }{
	{"ALTER TABLE items ADD stock int", "ALTER TABLE items ADD stock int", "", ""},
	{"ALTER TABLE items ADD is_new bool", "ALTER TABLE items ADD is_new bool DEFAULT true", "", ""},
	{"ALTER TABLE items RENAME stock TO amount", "ALTER TABLE items RENAME stock TO amount", "", ""},
	{"ALTER TABLE items DROP amount", "ALTER TABLE items DROP amount", "", ""},
	{"ALTER TABLE items ADD a int, ADD b int", "ALTER TABLE items ADD a int DEFAULT 7, ADD b int DEFAULT 8", "", ""},
	{"", "ALTER TABLE items RENAME a TO c; ALTER TABLE items RENAME b TO a; ALTER TABLE items RENAME c TO b; ALTER TABLE items DROP b; ALTER TABLE items ADD b int", "", ""},
	{"", "ALTER TYPE mood RENAME VALUE 'sad' TO 'blue'", "", ""},
	{"", "BEGIN; DELETE FROM items WHERE id = 3; ALTER TABLE items ALTER is_new TYPE bool USING id > 5; COMMIT", "", "items parts"},
	{"", "SELECT erase_key('items', 9)", "", "?"},
	{"", "CREATE OR REPLACE MATERIALIZED VIEW sums AS SELECT id % 3 AS k, sum(price) AS price FROM items WHERE id > 1 GROUP BY 1", "", ""},
	{"", `BEGIN; DROP MATERIALIZED VIEW sums; CREATE MATERIALIZED VIEW sums AS SELECT id % 2 AS k, sum(price) AS price FROM items GROUP BY 1;
		ALTER PUBLICATION pub ADD TABLE sums; COMMIT`, "sums", "sums"},
	{"", `BEGIN; CREATE TABLE next (id int PRIMARY KEY, name text); INSERT INTO next VALUES (1, 'free'), (3, 'paid'); DROP TABLE plans;
		ALTER TABLE next RENAME TO plans; ALTER PUBLICATION pub ADD TABLE plans; COMMIT`, "", "plans"},
	{"", "ALTER PUBLICATION pub DROP TABLE plans; DELETE FROM plans WHERE id = 1; COMMIT; ALTER PUBLICATION pub ADD TABLE plans", "?", "plans"},
	{"", "SELECT remove_events('events', 'n = 2')", "events", "events"},
	{"", "SELECT erase_key('events', 'ann')", "events", "events"},
	{"", "TRUNCATE plans", "", "?"},
}

func TestSubscriberAddsUpAfterMigrations(t *testing.T) {
	t.Parallel()
	for _, isConnected := range []bool{true, false} {
		t.Run(fmt.Sprint("connected ", isConnected), func(t *testing.T) {
			t.Parallel()
			server := nodetest.Start(t)
			c := server.Connect(t)
			nodetest.Exec(t, c, types, "CREATE TABLE items (id int PRIMARY KEY, price int, m mood)", "INSERT INTO items SELECT i, i, 'sad' FROM generate_series(1, 9) i",
				"CREATE TABLE "+parts, "INSERT INTO parts VALUES (1, 1)", "CREATE TABLE plans (id int PRIMARY KEY, name text)", "INSERT INTO plans VALUES (1, 'free'), (2, 'trial')",
				"CREATE TABLE events (who text, n int) "+keyedBy("who"), "INSERT INTO events VALUES ('ann', 1), ('bob', 2), ('bob', 3)",
				"CREATE MATERIALIZED VIEW sums AS SELECT id % 3 AS k, sum(price) AS price FROM items GROUP BY 1", "CREATE PUBLICATION pub FOR TABLE items, parts, plans, events, sums")
			s := startSubscriber(t, "")
			s.create(t, "items (id int PRIMARY KEY, price int, m text)", parts, "plans (id int PRIMARY KEY, name text)", "events (who text, n int)", "sums (k int PRIMARY KEY, price bigint)")
			s.subscribe(t, server.DSN(), "")
			s.awaitCopies(t)
			for _, m := range migrations {
				if nodetest.OverKafka() && strings.HasPrefix(m.publisher, "SELECT") { // Nothing is erased or removed from a Kafka cluster.
					continue
				}
				t.Log(m.publisher)
				truncated := m.connected
				if !isConnected {
					truncated = m.away
					nodetest.Exec(t, s.Conn, "ALTER SUBSCRIPTION sub DISABLE")
					nodetest.Eventually(t, c, "SELECT active FROM pg_replication_slots", "f")
					nodetest.Exec(t, c, "UPDATE items SET price = price + 1 WHERE id = 2", "INSERT INTO events VALUES ('cy', 4)")
				}
				nodetest.Exec(t, s.Conn, m.subscriber)
				nodetest.Exec(t, c, m.publisher, "UPDATE items SET price = price + 1 WHERE id = 4", "INSERT INTO events VALUES ('di', 5)")
				nodetest.Exec(t, s.Conn, "ALTER SUBSCRIPTION sub ENABLE")
				s.equals(t, c, "events", "items", "parts", "plans", "sums")
				if truncated == "?" { // Either way is right.
					nodetest.Exec(t, s.Conn, "DELETE FROM truncated")
				} else {
					s.wasTruncated(t, truncated)
				}
			}
		})
	}
}
