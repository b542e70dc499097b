package postgres_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// alarmed waits until a table has a lasting alarm that matches a pattern of LIKE.
func (p *pair) alarmed(table, pattern string) {
	p.Helper()
	p.await(p.here, "SELECT table_differs AND alarm LIKE $$%"+pattern+"%$$ FROM miracledb_subscriptions WHERE table_name = '"+table+"'", "t")
}

// sound waits until tables are ready and have the source's rows, and then wants them to have no alarm.
func (p *pair) sound(tables ...string) {
	p.Helper()
	p.equal(tables...)
	p.await(p.here, "SELECT DISTINCT table_state, table_differs FROM miracledb_subscriptions WHERE table_name IN ('"+strings.Join(tables, "', '")+"')", "ready|f")
}

func (p *pair) verified(want string) {
	p.Helper()
	if got := p.text(p.here, "SELECT verify_subscription('s')"); got != want {
		p.Fatalf("verify_subscription is %s: %q", got, p.notices)
	}
}

// Each table meets one thing that the source does not send, or that cannot be applied.
func TestAlarmsLastUntilResync(t *testing.T) {
	onEachVersion(t, func(p *pair) {
		causes := []struct{ table, source, alarm string }{
			{"gap", "ALTER PUBLICATION p DROP TABLE gap; COMMIT; DELETE FROM gap WHERE id = 1; COMMIT; ALTER PUBLICATION p ADD TABLE gap", "publi"},
			{"filtered", "ALTER PUBLICATION p DROP TABLE filtered; ALTER PUBLICATION p ADD TABLE filtered WHERE (id <> 0); DELETE FROM filtered WHERE id = 1", "publi"},
			{"missing", "DELETE FROM missing WHERE id = 1", "not here"},
			{"taken", "INSERT INTO taken VALUES (9, 1)", "here already"},
			{"rejected", "INSERT INTO rejected VALUES (-1, 1)", "positive"},
			{"rekeyed", "ALTER TABLE rekeyed ALTER id TYPE int USING id + 10", "lacks 2 of its rows"},
			{"dropped", "DROP TABLE dropped_1", "dropped or detached"},
			{"emptied", "TRUNCATE emptied_1", "truncated"},
			{"attached", "CREATE TABLE a (id int PRIMARY KEY, part int); INSERT INTO a VALUES (7, 7); ALTER TABLE attached ATTACH PARTITION a FOR VALUES IN (7)", "attached"},
			{"brief", "CREATE TABLE b PARTITION OF brief FOR VALUES IN (7); INSERT INTO b VALUES (7, 7); DROP TABLE b", "dropped or detached"},
			{"twice", "INSERT INTO twice VALUES (1, 2); DELETE FROM twice WHERE id = 1 AND part = 2", "does not identify"},
		}
		var tables []string
		p.source("CREATE PUBLICATION p WITH (publish_via_partition_root)")
		for i, c := range causes {
			create := "CREATE TABLE % (id int PRIMARY KEY, part int);"
			if i >= 6 {
				create = `CREATE TABLE % (id int, part int) PARTITION BY LIST (part); CREATE TABLE %_1 PARTITION OF % (PRIMARY KEY (id)) FOR VALUES IN (1);
					CREATE TABLE %_2 PARTITION OF % (PRIMARY KEY (id)) FOR VALUES IN (2);`
			}
			p.source(strings.ReplaceAll(create+"INSERT INTO % VALUES (1, 1), (2, 2); ALTER PUBLICATION p ADD TABLE %", "%", c.table))
			tables = append(tables, c.table)
		}
		p.local(p.create())
		p.sound(tables...)
		p.local("DELETE FROM missing", "INSERT INTO taken VALUES (9, 9)", "ALTER TABLE rejected ADD CONSTRAINT positive CHECK (id > 0)",
			"CREATE MATERIALIZED VIEW total AS SELECT sum(id) FROM gap")
		for _, c := range causes {
			p.source(c.source)
		}
		for _, c := range causes {
			p.alarmed(c.table, c.alarm)
		}
		p.await(p.here, "TABLE twice", "1|1\n1|2\n2|2")
		p.server.Stop(p.T)
		p.start(node.Config{Data: p.server.Data})
		p.local("ALTER SUBSCRIPTION s REFRESH PUBLICATION")
		if differing := p.text(p.here, "SELECT bool_and(table_differs) FROM miracledb_subscriptions"); differing != "t" ||
			!strings.Contains(p.http("/v1/health", ""), `table \"gap\" may differ`) {
			p.Fatal("an alarm has not survived the restart")
		}
		if want := `miracledb_subscription_differing_tables{database="miracledb",subscription="s"} 11`; !strings.Contains(p.http("/metrics", ""), want) {
			p.Errorf("/metrics lacks %s", want)
		}
		p.local("ALTER TABLE rejected DROP CONSTRAINT positive", "SELECT resync_table(table_name::text::regclass) FROM miracledb_subscriptions")
		p.sound(tables...)
		p.await(p.here, "TABLE total", "2")
	})
}

// None of this makes a table differ, so none of it may raise an alarm.
func TestChangesThatAreFollowed(t *testing.T) {
	onEachVersion(t, func(p *pair) {
		p.source(`CREATE TABLE bills (id int, year int, state text) PARTITION BY LIST (year); CREATE TABLE bills_1 PARTITION OF bills (PRIMARY KEY (id)) FOR VALUES IN (1);
			INSERT INTO bills SELECT generate_series(1, 5), 1;
			CREATE TABLE notes (id int PRIMARY KEY, body text) PARTITION BY RANGE (id); CREATE TABLE notes_all PARTITION OF notes DEFAULT;
			ALTER TABLE notes REPLICA IDENTITY FULL; INSERT INTO notes SELECT id, ` + toasted + ` FROM generate_series(1, 2) id;
			CREATE TYPE stage AS ENUM ('new', 'done'); CREATE TYPE side AS ENUM ('l', 'r'); CREATE TYPE size AS ENUM ('s', 'm'); CREATE TYPE pair AS (a int);
			CREATE TABLE enums (id int PRIMARY KEY, a stage, b side, c size); INSERT INTO enums VALUES (1, 'new', 'l', 's'), (2, 'done', 'r', 'm');
			CREATE TABLE idle AS TABLE enums; CREATE TABLE pairs AS SELECT ROW(1)::pair AS p;
			CREATE DOMAIN few AS int NOT NULL CONSTRAINT small CHECK (VALUE < 100); CREATE DOMAIN fewer AS few;
			CREATE TABLE stock (id int PRIMARY KEY, n fewer, m int NOT NULL); INSERT INTO stock VALUES (1, 5, 5);
			CREATE TABLE prices (id int PRIMARY KEY, net int, gross int GENERATED ALWAYS AS (net * 2) STORED); INSERT INTO prices VALUES (1, 100);
			CREATE TABLE keys (a int PRIMARY KEY, b int NOT NULL); INSERT INTO keys VALUES (1, 1);
			CREATE PUBLICATION p FOR ALL TABLES WITH (publish_via_partition_root)`)
		p.local(p.create()+inexact, "CREATE PUBLICATION out FOR TABLE keys WITH (topic = 'out')")
		p.ready()
		p.source("DELETE FROM bills WHERE id = 4; UPDATE bills SET state = 'paid' WHERE id = 5", "UPDATE notes SET id = 7 WHERE id = 1",
			"CREATE TABLE bills_2 PARTITION OF bills (PRIMARY KEY (id)) FOR VALUES IN (2); INSERT INTO bills VALUES (9, 2)",
			"CREATE TABLE bills_3 (LIKE bills_2 INCLUDING ALL); ALTER TABLE bills ATTACH PARTITION bills_3 FOR VALUES IN (3)",
			"ALTER TYPE stage RENAME VALUE 'done' TO 'shipped'; ALTER TYPE stage ADD VALUE 'packed' BEFORE 'shipped'", "INSERT INTO enums VALUES (3, 'packed')",
			"ALTER TYPE side RENAME VALUE 'l' TO 'x'; ALTER TYPE side RENAME VALUE 'r' TO 'l'; ALTER TYPE side RENAME VALUE 'x' TO 'r'", "INSERT INTO enums (id, b) VALUES (4, 'l')",
			`ALTER TYPE size RENAME TO old; CREATE TYPE size AS ENUM ('m', 's'); ALTER TABLE enums ALTER c TYPE size USING c::text::size;
				ALTER TABLE idle ALTER c TYPE size USING c::text::size; DROP TYPE old`, "ALTER TYPE pair ADD ATTRIBUTE b int",
			`ALTER DOMAIN few DROP CONSTRAINT small; ALTER DOMAIN few DROP NOT NULL; ALTER TABLE stock ALTER m DROP NOT NULL; UPDATE stock SET n = 200;
				INSERT INTO stock VALUES (2); DELETE FROM stock WHERE id = 2; ALTER TABLE stock ALTER m SET NOT NULL`,
			"ALTER TABLE prices DROP gross, ADD gross int GENERATED ALWAYS AS (net * 3) STORED; ALTER TABLE prices RENAME net TO n; INSERT INTO prices VALUES (2, 1)",
			"ALTER TABLE keys DROP CONSTRAINT keys_pkey, ADD PRIMARY KEY (a, b); INSERT INTO keys VALUES (1, 2)")
		all := []string{"bills", "notes", "enums", "idle", "pairs", "stock", "prices", "keys"}
		p.sound(all...)
		p.equal("(SELECT min(a) FILTER (WHERE id > 1), min(c) FROM enums) e")
		p.source("TRUNCATE notes; INSERT INTO notes VALUES (1)", "ALTER TABLE bills ADD g int GENERATED ALWAYS AS (id + 1) STORED")
		p.equal("bills")
		p.verified("t")
		p.sound(all...)
		p.shows("coalesce(alarm, '')", "")
	})
}

func TestArchivesKeepTheirRows(t *testing.T) {
	p := newPair(t)
	p.source(`CREATE TABLE keyless (n int); CREATE TABLE keyed (n int PRIMARY KEY); INSERT INTO keyless VALUES (1); INSERT INTO keyed VALUES (1);
		CREATE PUBLICATION p FOR ALL TABLES WITH (publish = 'insert')`)
	p.local(p.create())
	p.ready()
	for _, table := range []string{"keyless", "keyed"} {
		p.source(strings.ReplaceAll("DELETE FROM %; ALTER TABLE % ALTER n TYPE bigint; INSERT INTO % VALUES (2)", "%", table))
	}
	p.alarmed("keyless", "rewritten")
	p.local("SELECT resync_table('keyless'), resync_table('keyed')")
	p.await(p.here, "SELECT DISTINCT table_state, table_differs FROM miracledb_subscriptions", "ready|f")
	p.await(p.here, "TABLE keyless UNION ALL TABLE keyed", "1\n1\n2\n2")
}

func TestVerifyAndResync(t *testing.T) {
	p := newPair(t)
	p.createIdentities("5000")
	p.subscribe()
	done, writer := make(chan error), p.connect(p.dsn)
	p.source("CREATE SEQUENCE stop")
	go func() {
		_, err := writer.Exec(p.Context(), `DO $$ BEGIN WHILE NOT (SELECT is_called FROM stop) LOOP UPDATE by_key SET n = n + 1 WHERE id = 7;
			INSERT INTO whole_keyless VALUES (0, 0); COMMIT; PERFORM pg_sleep(0.002); END LOOP; END $$`)
		done <- err
	}()
	p.verified("t")
	p.local("UPDATE by_key SET n = -1 WHERE id = 9", "INSERT INTO by_index VALUES (-1, -1)", "DELETE FROM whole_keyless WHERE id = 4000")
	p.verified("f")
	p.noticed(`"by_key" differs from its source: both have the same number`)
	p.noticed(`"by_index" differs from its source: it has 5001 rows, and the source has 5000`)
	p.await(p.here, "SELECT table_name FROM miracledb_subscriptions WHERE NOT table_differs", "whole")
	p.local("DELETE FROM by_index WHERE id = -1", "SELECT resync_table('by_key'), resync_table('whole_keyless')")
	p.verified("t")
	p.source("SELECT nextval('stop')")
	p.must(<-done)
	p.sound(identities...)

	p.local("DELETE FROM whole WHERE id = 1")
	p.source("DELETE FROM whole WHERE id = 1")
	p.alarmed("whole", "not here")
	p.local("SELECT resync_table('whole', false)")
	p.sound("whole")

	p.source("ALTER TABLE by_key RENAME TO x; ALTER TABLE by_index RENAME TO by_key; ALTER TABLE x RENAME TO by_index")
	p.shows("alarm", `%"by_key" follows another table%`)
	p.local("SELECT resync_table('by_key')", "ALTER SUBSCRIPTION s REFRESH PUBLICATION WITH (copy_data = false)", "SELECT resync_table('by_index')")
	p.sound(identities...)
	p.local("DROP TABLE whole", "CREATE TABLE whole (LIKE by_key INCLUDING ALL)")
	p.shows("alarm", "%dropped here%")

	p.refused("SELECT resync_table('whole')", "55000", "REFRESH")
	p.refused("SELECT verify_subscription('other')", "42704", "does not exist")
	p.refused("BEGIN; SELECT resync_table('by_key')", "25001", "transaction block")
	p.local("ROLLBACK", "ALTER SUBSCRIPTION s DISABLE")
	p.refused("SELECT verify_subscription('s')", "55000", "ENABLE")
	p.local("CREATE ROLE ann", "ALTER TABLE by_key OWNER TO ann", "SET ROLE ann")
	p.refused("SELECT resync_table('by_key')", "42501", "superuser")
	p.refused("SELECT verify_subscription('s')", "42501", "superuser")
}

func TestWiderColumnsUnderViews(t *testing.T) {
	p := newPair(t)
	const sums = "SELECT city, sum(n) AS n, max(n) AS most, avg(price) AS price FROM shops GROUP BY city"
	p.source("CREATE TABLE shops (id int PRIMARY KEY, city varchar(5), n smallint, price numeric(4,1)); INSERT INTO shops VALUES (1, 'Oslo', 1, 1.5)")
	p.subscribe()
	views := []string{"CREATE MATERIALIZED VIEW sums AS " + sums, "CREATE VIEW plain AS SELECT id, city, n FROM shops",
		"CREATE MATERIALIZED VIEW above AS SELECT p.id, p.city, s.most + p.n AS n FROM plain p JOIN sums s USING (city)",
		"CREATE MATERIALIZED VIEW cities AS SELECT city, count(*) FROM shops GROUP BY city", "CREATE MATERIALIZED VIEW cut AS SELECT id, city::varchar(5) FROM shops"}
	p.local(views...)
	p.local("CREATE PUBLICATION out FOR TABLE cities WITH (topic = 'out')", "CREATE ROLE ann", "GRANT SELECT ON sums TO ann")
	p.refused("ALTER TABLE shops ALTER n TYPE int", "0A000", "used by a view")
	for _, view := range views {
		p.source(strings.Replace(view, "MATERIALIZED", "", 1))
	}
	for _, step := range [][2]string{{"city TYPE varchar(50)", "2, 'Trondheim', 2, 2"}, {"n TYPE bigint", "3, 'Oslo', 5e12, 3"},
		{"id TYPE bigint, ALTER price TYPE numeric(12,3), ALTER city TYPE text", "5e12, 'Oslo', 4, 123456.789"}} {
		p.source("DROP VIEW cut, above, sums, plain, cities; ALTER TABLE shops ALTER "+step[0]+"; INSERT INTO shops VALUES ("+step[1]+")",
			strings.ReplaceAll(strings.Join(views, ";"), "MATERIALIZED", ""))
		p.equal("shops", "cut", "sums", "plain", "above", "cities", `(SELECT attrelid::regclass, attname, format_type(atttypid, atttypmod) FROM pg_attribute
			WHERE attrelid IN ('sums'::regclass, 'plain'::regclass, 'above'::regclass, 'cities'::regclass) AND attnum > 0) a`)
	}
	p.await(p.here, `SELECT bool_or(_value LIKE '%Trondheim%'), bool_or(_value LIKE '%"count":3%'), has_table_privilege('ann', 'sums', 'SELECT') FROM out`, "t|t|t")
	p.replay()
	p.source("DELETE FROM shops WHERE id = 1")
	p.equal("sums", "above", "cities")
}

func TestGrantsKeywordsAndSlotOptions(t *testing.T) {
	onEachVersion(t, func(p *pair) {
		p.source(`CREATE TABLE people (id int PRIMARY KEY, city text, salary int); INSERT INTO people VALUES (1, 'Oslo', 5); CREATE TABLE staff () INHERITS (people);
			CREATE ROLE reader LOGIN REPLICATION; GRANT SELECT (id, city) ON people TO reader; CREATE PUBLICATION p FOR TABLE ONLY people (id, city)`)
		p.dsn = strings.Replace(p.dsn, "postgres@", "reader@", 1) + "&keepalives=1&keepalives_idle=30&hostaddr=127.0.0.1&gssencmode="
		p.refused(strings.Replace(p.create(), "gssencmode=", "gssencmode=require", 1), "0A000", "gssencmode")
		p.dsn += "disable"
		if create := p.create() + "WITH (failover, origin = none, allow_inexact)"; p.text(p.there, "SELECT current_setting('server_version_num')::int < 170000") == "t" {
			p.refused(create, "0A000", "failover needs 17")
			p.local(p.create() + inexact)
		} else {
			p.local(create)
			p.await(p.there, "SELECT failover FROM pg_replication_slots", "t")
			p.local("ALTER SUBSCRIPTION s SET (failover = false)")
			p.await(p.there, "SELECT failover FROM pg_replication_slots", "f")
			p.ready()
			p.text(p.connect(p.there.Config().ConnString()), `SELECT pg_replication_origin_create('o'); SELECT pg_replication_origin_session_setup('o');
				INSERT INTO people VALUES (9, 'replicated')`)
		}
		p.noticed("inherit")
		p.source("INSERT INTO people VALUES (2, 'Lima')")
		p.await(p.here, "TABLE people", "1|Oslo\n2|Lima")
	})
}

// The source sends nothing of a table while it is UNLOGGED, and leaves no trace of that time in its catalog.
func TestAnUnloggedMomentLosesNothing(t *testing.T) {
	onEachVersion(t, func(p *pair) {
		p.source(`CREATE TABLE brief (id int PRIMARY KEY, n int); INSERT INTO brief VALUES (1, 1); CREATE TABLE keyless AS TABLE brief`)
		for _, table := range []string{"loaded", "paused", "shrunk", "vacuumed"} {
			p.source("CREATE TABLE " + table + " (LIKE brief INCLUDING ALL); INSERT INTO " + table + " VALUES (1, 1)")
		}
		p.source("CREATE PUBLICATION p FOR ALL TABLES")
		p.local(p.create())
		p.ready()
		unlogged := func(table, changes string) string {
			return strings.ReplaceAll("ALTER TABLE % SET UNLOGGED; "+changes+"; ALTER TABLE % SET LOGGED", "%", table)
		}
		const changes = "UPDATE % SET n = 2; INSERT INTO % VALUES (2, 2)"
		p.source(unlogged("brief", changes), "INSERT INTO brief VALUES (3, 3)", unlogged("keyless", changes), "TRUNCATE loaded; "+unlogged("loaded", changes),
			unlogged("shrunk", "DELETE FROM %"), "VACUUM FULL vacuumed")
		p.sound("brief", "keyless", "loaded")
		p.alarmed("shrunk", "lacks 1 of its rows")
		p.local("ALTER SUBSCRIPTION s DISABLE")
		p.source(unlogged("paused", changes))
		p.local("ALTER SUBSCRIPTION s ENABLE")
		p.sound("paused", "vacuumed")
	})
}

func TestAnUnloggedLoadOfAKeylessTable(t *testing.T) {
	const load = "TRUNCATE t; ALTER TABLE t SET UNLOGGED; INSERT INTO t VALUES (2), (3); ALTER TABLE t SET LOGGED"
	onEachVersion(t, func(p *pair) {
		p.source("CREATE TABLE t AS SELECT 1 AS n")
		p.subscribe("WITH (copy_data = false)")
		p.source(load)
		p.sound("t")
		p.source("ALTER PUBLICATION p SET (publish = 'insert, truncate')")
		p.local("DROP SUBSCRIPTION s", "DROP TABLE t", p.create())
		p.ready()
		p.sound("t")
		p.source(load)
		p.alarmed("t", "without a key")
	})
}

func TestAnErasureNamesTheSourceThatHasTheRow(t *testing.T) {
	const erase, unreached = "SELECT erase_key('t', %d)", "SELECT erasures('t')->-1->'unreached'->0->>'name'"
	onEachVersion(t, func(p *pair) {
		p.source("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1), (2)")
		p.subscribe()
		p.source("DELETE FROM t WHERE id = 1")
		p.equal("t")
		for id, want := range []string{"", "s"} {
			p.local(fmt.Sprintf(erase, id+1))
			nodetest.Expect(p.T, p.here, unreached, want)
		}
	})
}

func TestNotNullReturnsIfTheSourceHasIt(t *testing.T) {
	onEachVersion(t, func(p *pair) {
		p.source("CREATE TABLE t (id int PRIMARY KEY, n int NOT NULL); CREATE TABLE u (LIKE t INCLUDING ALL); CREATE PUBLICATION p FOR ALL TABLES")
		p.local(p.create())
		p.ready()
		p.source("ALTER TABLE t ALTER n DROP NOT NULL; INSERT INTO t VALUES (1); UPDATE t SET n = 1; ALTER TABLE t ALTER n SET NOT NULL")
		p.sound("t")
		p.await(p.here, "SELECT attnotnull FROM pg_attribute WHERE attrelid = 't'::regclass AND attname = 'n'", "t")
		if p.text(p.there, "SELECT current_setting('server_version_num')::int >= 180000") == "t" {
			p.source("ALTER TABLE u ALTER n DROP NOT NULL; INSERT INTO u VALUES (1); ALTER TABLE u ADD NOT NULL n NOT VALID")
			p.alarmed("u", "is NOT NULL on the source")
			p.equal("u")
		}
	})
}
