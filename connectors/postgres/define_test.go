package postgres_test

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// testdata/types.txt has the types of Debezium's PostgreSQL connector but for those of PostGIS and pgvector, each with values. Every value goes
// through the copy and through the stream, alone and in an array.
func TestDebeziumTypes(t *testing.T) {
	onEachVersion(t, func(p *pair) {
		p.source(`CREATE EXTENSION citext; CREATE EXTENSION ltree; CREATE EXTENSION isn; CREATE EXTENSION hstore;
			CREATE TYPE mood AS ENUM ('sad', 'it''s fine'); CREATE DOMAIN feeling AS mood; CREATE TYPE address AS (street text, number int);
			CREATE DOMAIN price AS numeric(8,2) CHECK (VALUE > 0); CREATE DOMAIN discount AS price CHECK (VALUE < 1);
			CREATE TABLE t (id serial PRIMARY KEY, matrix int[], empty text[])`)
		file, err := os.ReadFile("testdata/types.txt")
		p.must(err)
		inserts := []string{"INSERT INTO t (matrix, empty) VALUES ('{{1,2},{3,NULL}}', '{}')"}
		for i, line := range strings.Split(strings.TrimSpace(string(file)), "\n") {
			fields := strings.Split(line, " | ")
			p.source(fmt.Sprintf("ALTER TABLE t ADD v%d %s, ADD a%[1]d %[2]s[]", i, fields[0]))
			for _, v := range fields[1:] {
				inserts = append(inserts, fmt.Sprintf("INSERT INTO t (v%d, a%[1]d) SELECT v, ARRAY[v, NULL, v] FROM (SELECT $v$%s$v$::%s) x (v)", i, v, fields[0]))
			}
		}
		p.source(inserts...)
		p.source("ALTER ROLE postgres SET datestyle = 'German'; ALTER ROLE postgres SET extra_float_digits = -5; ALTER ROLE postgres SET intervalstyle = sql_standard")
		p.subscribe(inexact)
		p.noticed("has type macaddr, which is not supported: its values are kept as text To leave the column out")
		if reasons := p.text(p.here, "SELECT reason FROM t__rejected"); reasons != "" {
			p.Fatal(reasons)
		}
		p.source(inserts...)
		p.equal("t")
		p.replay()
		p.equal("t")
		p.source("INSERT INTO t (matrix) VALUES ('[0:1]={7,8}')")
		p.await(p.here, "SELECT reason FROM t__rejected", `column "matrix": array lower bounds other than 1 are not supported`)
	})
}

func TestTablesAreCreatedByTheSourcesDefinition(t *testing.T) {
	onEachVersion(t, func(p *pair) {
		p.source(`CREATE TYPE mood AS ENUM ('sad', 'fine'); CREATE DOMAIN age AS int DEFAULT 18 NOT NULL CHECK (VALUE >= 0);
			CREATE FUNCTION seven() RETURNS int RETURN 7; CREATE TABLE parent (id int PRIMARY KEY, n int DEFAULT seven(), m int DEFAULT 3);
			CREATE TABLE t (id bigserial, region varchar(5) DEFAULT 'eu', m mood NOT NULL DEFAULT 'fine', a age, moods mood[], at timestamptz DEFAULT now(),
				twice bigint GENERATED ALWAYS AS (id * 2) STORED, parent int REFERENCES parent, PRIMARY KEY (region, id) INCLUDE (a));
			INSERT INTO t DEFAULT VALUES`)
		p.subscribe()
		p.noticed("seven")
		p.source("INSERT INTO t (moods) VALUES ('{sad}')")
		p.equal("t", `(SELECT attname, format_type(atttypid, atttypmod), attnotnull FROM pg_attribute WHERE attrelid = 't'::regclass AND attnum > 0) a`)
		p.await(p.here, "SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = 't'::regclass", "PRIMARY KEY (region, id)")
		p.await(p.here, "INSERT INTO parent VALUES (1) RETURNING *", "1||3")
		p.refused("INSERT INTO t (id, a) VALUES (9, -1)", "23514", "age")
		p.local("DROP SUBSCRIPTION s", p.create()+"WITH (schema = 'shop', copy_data = false)")
		p.await(p.here, "INSERT INTO shop.t DEFAULT VALUES RETURNING id, region, m::shop.mood, a, at = now(), twice", "1|eu|fine|18|t|2")
	})
}

func TestSubscriptionFollowsItsRenamedSchema(t *testing.T) {
	p := newPair(t)
	p.source("CREATE TABLE t (id int PRIMARY KEY)", "CREATE PUBLICATION p FOR ALL TABLES")
	p.local(p.create() + "WITH (schema = 'shop')")
	p.ready()
	p.local("ALTER SCHEMA shop RENAME TO store")
	p.source("CREATE TYPE mood AS ENUM ('sad'); ALTER TABLE t ADD m mood", "INSERT INTO t VALUES (1, 'sad')")
	p.await(p.here, "SELECT count(*) FROM store.t", "1")
	p.await(p.here, "SELECT id, pg_typeof(m)::text FROM store.t", "1|store.mood")
}

func TestAlterTableIsFollowed(t *testing.T) {
	onEachVersion(t, func(p *pair) {
		p.source(`CREATE TYPE mood AS ENUM ('sad', 'fine'); CREATE TABLE t (id serial PRIMARY KEY, a text, b text NOT NULL DEFAULT 'b', m mood);
			CREATE TABLE keyless (LIKE t INCLUDING DEFAULTS); ALTER TABLE keyless REPLICA IDENTITY FULL; CREATE TABLE late (LIKE t INCLUDING ALL);
			INSERT INTO t (a, m) VALUES ('1', 'sad'), ('2', 'fine'); INSERT INTO keyless TABLE t; INSERT INTO late TABLE t`)
		p.subscribe()
		p.local("CREATE MATERIALIZED VIEW v AS SELECT count(*) FROM t")
		changes := []string{"ADD c text NOT NULL DEFAULT 'it''s {\"x\"}'", "ADD at timestamptz DEFAULT now(), ADD list int[] DEFAULT '{1,2}', ADD d int",
			"RENAME a TO renamed", "DROP d, ADD e int DEFAULT 5", "ALTER e SET DEFAULT 6", "RENAME b TO x; ALTER TABLE % RENAME c TO b; ALTER TABLE % RENAME x TO c",
			"DROP e, ADD e int", "ADD u uuid DEFAULT gen_random_uuid()", "ALTER renamed TYPE int USING renamed::int * 10",
			"ALTER c DROP NOT NULL, ALTER c DROP DEFAULT", "ALTER id TYPE bigint", "DROP at"}
		alter := func(table, change string) {
			p.source(strings.ReplaceAll("INSERT INTO % DEFAULT VALUES; ALTER TABLE % "+change+"; INSERT INTO % DEFAULT VALUES; UPDATE % SET m = 'fine' WHERE id = 1", "%", table))
		}
		for _, change := range changes {
			alter("t", change)
			alter("keyless", change)
			p.equal("t", "keyless")
		}
		p.local("ALTER SUBSCRIPTION s DISABLE") // the source's catalog runs ahead of the stream
		for _, change := range changes {
			alter("late", change)
		}
		p.local("ALTER SUBSCRIPTION s ENABLE")
		p.equal("late", "(SELECT id, renamed, b, c, e FROM late) l")
		p.source("ALTER TYPE mood ADD VALUE 'so-so' BEFORE 'fine'; ALTER TYPE mood RENAME VALUE 'sad' TO 'blue'", "INSERT INTO t (m) VALUES ('so-so')",
			"ALTER TABLE late DROP CONSTRAINT late_pkey; INSERT INTO late (id) VALUES (1)", "ALTER TABLE keyless ADD quiet int DEFAULT 1")
		p.equal("t", "late", "keyless", "(SELECT id FROM t WHERE m < 'fine') m")
		p.await(p.here, "TABLE v", p.text(p.there, "SELECT count(*) FROM t"))

		p.local("CREATE VIEW reader AS SELECT b FROM t")
		p.source("ALTER TABLE t DROP b; INSERT INTO t DEFAULT VALUES")
		p.shows("error", "%cannot follow%reader%")
		p.local("DROP VIEW reader")
		p.equal("t")
	})
}

// A replica that holds network addresses as text keeps those columns. New tables and columns get the source's types.
func TestNetworkAddresses(t *testing.T) {
	p := newPair(t)
	const rows = "INSERT INTO old VALUES ('%s', '{10/8,::1}'); INSERT INTO new SELECT * FROM old ON CONFLICT DO NOTHING"
	p.source("CREATE TABLE old (a inet PRIMARY KEY, n cidr[]); CREATE TABLE new (LIKE old INCLUDING ALL)", fmt.Sprintf(rows, "10.0.0.10"))
	p.local("CREATE TABLE old (a text PRIMARY KEY, n text)")
	p.subscribe()
	p.source(fmt.Sprintf(rows, "10.0.0.9/8"), "ALTER TABLE old ADD later inet DEFAULT '::1'", "UPDATE old SET a = a + 1; UPDATE new SET a = a + 1")
	p.equal("old", "new")
	p.await(p.here, "SELECT DISTINCT pg_typeof(old.a), pg_typeof(old.n), pg_typeof(later), pg_typeof(new.a), pg_typeof(new.n) FROM old, new", "text|text|inet|inet|cidr[]")
}
