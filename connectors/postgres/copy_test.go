package postgres_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestFiltersColumnListsAndPartitions(t *testing.T) {
	onEachVersion(t, func(p *pair) {
		p.source(`CREATE TABLE t (id int PRIMARY KEY, secret text, v text); INSERT INTO t SELECT i, 'secret', 'v' || i FROM generate_series(1, 9) i;
			CREATE TABLE root (id int PRIMARY KEY, v text) PARTITION BY RANGE (id); CREATE TABLE low PARTITION OF root FOR VALUES FROM (0) TO (10);
			CREATE TABLE high (v text, id int NOT NULL); ALTER TABLE root ATTACH PARTITION high FOR VALUES FROM (10) TO (20); INSERT INTO root VALUES (1, 'a'), (11, 'b');
			CREATE TABLE split (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE leaf PARTITION OF split DEFAULT; INSERT INTO split VALUES (1);
			CREATE PUBLICATION p FOR TABLE t (id, v) WHERE (id < 3), root WITH (publish_via_partition_root);
			CREATE PUBLICATION q FOR TABLE t (id, v) WHERE (id > 8), split, low`)
		p.local(p.create() + ", q")
		p.ready()
		p.await(p.here, "SELECT table_name, rows_copied, rows_left FROM miracledb_subscriptions", "t|3|0\nroot|2|0\nleaf|1|0")
		p.source("UPDATE t SET id = 0 WHERE id = 5; UPDATE t SET id = 5 WHERE id = 1", "UPDATE root SET id = 12 WHERE id = 1", "INSERT INTO split VALUES (2)",
			"CREATE TABLE rest PARTITION OF root DEFAULT; ALTER TABLE root ADD n int DEFAULT 4; INSERT INTO root VALUES (50, 'c')")
		p.await(p.here, "TABLE t", "0|v5\n2|v2\n9|v9")
		p.equal("root", "leaf")
		p.source("ALTER PUBLICATION q DROP TABLE t; ALTER PUBLICATION p SET TABLE t, root; UPDATE t SET v = 'all' WHERE id = 2")
		p.equal("(SELECT id, secret, v FROM t) t")
	})
}

// Tables are added to a running subscription, and their copies are interrupted, while their rows change in every way.
func TestCopyMeetsStream(t *testing.T) {
	p := newPair(t)
	p.createIdentities("14000")
	p.source("CREATE INDEX ON whole_keyless (id); CREATE TABLE first (n int); CREATE PUBLICATION p FOR TABLE first")
	p.local(p.create())
	p.ready()
	early := p.connect(p.dsn)
	p.text(early, "BEGIN; INSERT INTO by_key VALUES (0, 0)") // it writes before the table is published, and commits after
	p.source("ALTER PUBLICATION p ADD TABLE " + strings.Join(identities, ", "))
	p.local("ALTER SUBSCRIPTION s REFRESH PUBLICATION")
	p.source("INSERT INTO first VALUES (1)")
	p.equal("first")
	p.shows("alarm", "%waits until transaction%")
	p.text(early, "COMMIT")
	random := rand.New(rand.NewPCG(1, 2))
	changes := []string{"UPDATE %s SET n = n + 1 WHERE id = %d", "UPDATE %s SET id = -id, code = -code WHERE id IN (%d, -%[2]d)", "DELETE FROM %s WHERE id = %d + 4",
		"INSERT INTO %s SELECT max(id) + 20000, max(id) + 20000, %d FROM %[1]s"}
	interrupted := map[string]bool{"": true}
	for p.text(p.here, "SELECT bool_and(table_state = 'ready') OR bool_or(state = 'error') FROM miracledb_subscriptions") != "t" {
		for _, table := range identities {
			p.source(fmt.Sprintf(changes[random.IntN(len(changes))], table, random.IntN(28)*500+random.IntN(12)))
		}
		if table := p.text(p.here, "SELECT table_name FROM miracledb_subscriptions WHERE table_state = 'copying' AND rows_copied > 0"); !interrupted[table] {
			interrupted[table] = true
			p.local("ALTER SUBSCRIPTION s DISABLE; ALTER SUBSCRIPTION s ENABLE")
		}
	}
	p.ready()
	p.equal(identities...)
}

// A lock on a row here stops the copy at a known place.
func TestCopyContinuesWhereItWas(t *testing.T) {
	p := newPair(t)
	p.source(`CREATE TABLE t (name text, id int, PRIMARY KEY (name, id)); INSERT INTO t SELECT 'it''s', generate_series(1, 10000); ANALYZE t;
		CREATE PUBLICATION p FOR TABLE t`)
	p.local(p.create() + "WITH (enabled = false)")
	p.text(p.connect(p.server.DSN()), "BEGIN; INSERT INTO t VALUES ('it''s', 9000)")
	p.local("ALTER SUBSCRIPTION s ENABLE", "SET miracledb.read = stale")
	p.await(p.here, "SELECT count(*) FROM t", "8192")
	p.await(p.here, "SELECT table_state, rows_copied, rows_left FROM miracledb_subscriptions", "copying|8192|1808")
	p.local("ALTER SUBSCRIPTION s DISABLE", "DELETE FROM t WHERE id = 1") // a copy from the beginning would bring the row back
	p.server.Stop(t)
	p.source("DELETE FROM t WHERE id IN (2, 9999)")
	p.start(node.Config{Data: p.server.Data})
	p.local("ALTER SUBSCRIPTION s ENABLE")
	p.ready()
	p.await(p.here, "TABLE t", p.text(p.there, "SELECT * FROM t WHERE id > 1"))
}

// Large tables are copied in loads, which give way to single rows around one that is rejected or that the stream has brought.
func TestLargeTablesAreLoaded(t *testing.T) {
	p := newPair(t)
	p.source(`CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT i, i FROM generate_series(1, 40000) i;
		CREATE TABLE keyless AS TABLE t; ANALYZE t, keyless; CREATE PUBLICATION p FOR ALL TABLES`)
	p.local("CREATE TABLE keyless (id int, n int CHECK (n <> 30000))", p.create()+"WITH (enabled = false)",
		"CREATE MATERIALIZED VIEW total AS SELECT count(*), sum(n) FROM t")
	p.source("UPDATE t SET n = 0 WHERE id = 30000")
	p.local("ALTER SUBSCRIPTION s ENABLE")
	p.ready()
	p.equal("t", "(SELECT * FROM keyless WHERE n <> 30000) k")
	p.await(p.here, "SELECT count(*) FROM keyless__rejected", "1")
	p.await(p.here, "TABLE total", p.text(p.there, "SELECT count(*), sum(n) FROM t"))
}

func TestQueriesSeeNoPartOfAFirstCopy(t *testing.T) {
	p := newPair(t)
	p.source("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t SELECT generate_series(1, 10000); CREATE PUBLICATION p FOR TABLE t")
	p.local(p.create()+"WITH (enabled = false)", "CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM t")
	blocker, early := p.connect(p.server.DSN()), p.connect(p.server.DSN())
	p.text(blocker, "BEGIN; INSERT INTO t VALUES (9000)")
	p.local("ALTER SUBSCRIPTION s ENABLE")
	p.await(p.here, "SELECT rows_copied FROM miracledb_subscriptions", "8192")
	p.text(early, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1")
	p.refused("TABLE total", "55000", "has not copied all rows")
	p.local("ALTER SUBSCRIPTION s DISABLE")
	for _, statement := range []string{"SELECT count(*) FROM t", "SELECT * FROM t WHERE id = 9999", "TABLE total", "DELETE FROM t WHERE id > 5"} {
		p.refused(statement, "55000", "miracledb.read = stale")
	}
	p.text(blocker, "ROLLBACK")
	p.local("ALTER SUBSCRIPTION s ENABLE")
	p.await(p.here, "SELECT count(*), (TABLE total) FROM t", "10000|10000")
	nodetest.Refused(t, early, "SELECT count(*) FROM t", "55000")

	p.source("CREATE TABLE small AS SELECT 1; ALTER PUBLICATION p ADD TABLE small")
	p.local("ALTER SUBSCRIPTION s REFRESH PUBLICATION")
	if got, err := nodetest.TextErr(t.Context(), p.here, "SELECT count(*) FROM small"); err == nil && got != "1" {
		t.Errorf("a query during the copy counts %s rows", got)
	}
}

func TestACopyOverwritesNoRow(t *testing.T) {
	p := newPair(t)
	p.source("CREATE TABLE t (id int PRIMARY KEY, v text); INSERT INTO t VALUES (1, 'theirs'); CREATE PUBLICATION p FOR TABLE t")
	p.local("CREATE TABLE t (id int PRIMARY KEY, v text); INSERT INTO t VALUES (1, 'ours'), (2, 'ours')")
	p.refused(p.create(), "55000", "resync_table")
	p.local(p.create()+"WITH (copy_data = false)", "SELECT resync_table('t')")
	p.sound("t")
}
