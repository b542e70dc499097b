package postgres_test

import "testing"

func TestLabelsThatTheSourceNeverHadStay(t *testing.T) {
	p := newPair(t)
	p.source("CREATE TYPE mood AS ENUM ('a'); CREATE TYPE size AS ENUM ('s'); CREATE TABLE t (id serial PRIMARY KEY, m mood)")
	p.local("CREATE TYPE mood AS ENUM ('a', 'mine')", "CREATE TABLE own AS SELECT 'mine'::mood")
	p.subscribe()
	for _, step := range [][]string{
		{"ALTER TYPE mood ADD VALUE 'b'", "INSERT INTO t (m) VALUES ('b')"},
		{"ALTER TYPE mood RENAME VALUE 'b' TO 'c'", "INSERT INTO t (m) VALUES ('c')"},
		{"ALTER TABLE t ADD s size", "INSERT INTO t (s) VALUES ('s')"},
		{"ALTER TYPE size RENAME VALUE 's' TO 'small'", "INSERT INTO t (s) VALUES ('small')"},
	} {
		p.source(step...)
		p.equal("t")
		p.await(p.here, "TABLE own", "mine")
	}
}

func TestRewrittenValuesArrive(t *testing.T) {
	p := newPair(t)
	p.source("CREATE TABLE t (id int PRIMARY KEY, v text, twice int GENERATED ALWAYS AS (id * 2) STORED); INSERT INTO t VALUES (1, 'A')")
	p.subscribe()
	p.source("ALTER TABLE t ALTER twice DROP EXPRESSION; INSERT INTO t VALUES (2, 'B', 77)")
	p.equal("t")
	p.ready()
	p.source("ALTER TABLE t ALTER v TYPE text USING lower(v)")
	p.equal("t")
	p.source("TRUNCATE t; INSERT INTO t VALUES (3, 'c'); ALTER TABLE t ALTER v TYPE text USING upper(v)")
	p.equal("t")
}

// The catalog says FULL, but the backlog has the key only, and the large value must be read from the source.
func TestIdentityOfAPartitionChangesInABacklog(t *testing.T) {
	p := newPair(t)
	p.source(`CREATE TABLE t (id int PRIMARY KEY, n int, m int, doc text) PARTITION BY LIST (id); CREATE TABLE leaf PARTITION OF t DEFAULT;
		INSERT INTO t SELECT id, NULL, 0, ` + toasted + ` FROM generate_series(1, 2) id; CREATE PUBLICATION p FOR TABLE t WITH (publish_via_partition_root)`)
	p.local(p.create())
	p.ready()
	p.local("ALTER SUBSCRIPTION s DISABLE", "SELECT resync_table('t')")
	p.source("UPDATE t SET m = 1", "ALTER TABLE leaf REPLICA IDENTITY FULL")
	p.local("ALTER SUBSCRIPTION s ENABLE")
	p.sound("t")
}

func TestNewKeysDoNotDoubleRows(t *testing.T) {
	p := newPair(t)
	p.source("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
	p.subscribe()
	const retype = "ALTER TABLE t ALTER id TYPE text USING 'k' || id"
	p.source(retype, "INSERT INTO t VALUES ('z')")
	p.shows("hint", "%TYPE text USING%")
	p.local(retype)
	p.equal("t")
	p.source("ALTER TABLE t ALTER id TYPE uuid USING gen_random_uuid()", "INSERT INTO t VALUES (gen_random_uuid())")
	p.shows("hint", "%TYPE uuid USING%TRUNCATE%")
	p.local("TRUNCATE t")
	p.equal("t")
	p.source("ALTER TABLE t ALTER id TYPE bytea USING uuid_send(id)") // no row follows
	p.shows("hint", "%TYPE bytea USING%resync_table%")
	for range 30 {
		if state := p.text(p.here, "SELECT state FROM miracledb_subscriptions, pg_sleep(0.1)"); state != "error" {
			t.Fatalf("the state is %s while the table cannot follow", state)
		}
	}
	p.local("SELECT resync_table('t')")
	p.sound("t")
}

func TestATableHasAnAlarmUntilRewrittenValuesArrive(t *testing.T) {
	p := newPair(t)
	p.source("CREATE TABLE t (id int PRIMARY KEY, v text); INSERT INTO t VALUES (1, 'A')")
	p.subscribe()
	p.local("ALTER SUBSCRIPTION s DISABLE")
	other := p.connect(p.dsn)
	p.text(other, "BEGIN; SELECT pg_current_xact_id()") // It holds up the copy.
	p.source("ALTER TABLE t ALTER v TYPE text USING lower(v); INSERT INTO t VALUES (2, 'b')")
	p.local("ALTER SUBSCRIPTION s ENABLE")
	p.await(p.here, "SELECT v FROM t", "A\nb")
	p.alarmed("t", "copied again")
	p.text(other, "ROLLBACK")
	p.sound("t")
}
