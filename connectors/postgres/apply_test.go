package postgres_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node"
)

func TestWALDecodeInsert(t *testing.T) {
	p := newPair(t)
	const odd = `"Odd "" . Schema"."it's; a ""table"""`
	p.source("CREATE TABLE t (id int PRIMARY KEY, v text)", "CREATE TABLE bare (v text)",
		`CREATE SCHEMA "Odd "" . Schema"; CREATE TABLE `+odd+` ("select" int PRIMARY KEY, "Größe ""x""" text DEFAULT 'it''s \'); INSERT INTO `+odd+` VALUES (1)`,
		`CREATE PUBLICATION "P, it's ""odd""" FOR ALL TABLES`)
	p.local(`CREATE SUBSCRIPTION "My ""sub""" CONNECTION '`+p.dsn+`' PUBLICATION "P, it's ""odd"""`,
		"CREATE MATERIALIZED VIEW counts AS SELECT count(*) AS n, count(v) AS known FROM t")
	p.ready()
	p.source(`INSERT INTO t VALUES (1, 'one'), (2, NULL), (3, ''), (4, E'tab\t \\N ☃')`, "BEGIN; INSERT INTO t VALUES (5, 'never'); ROLLBACK",
		"INSERT INTO bare VALUES ('twice'), ('twice'), (NULL)", "INSERT INTO "+odd+" VALUES (2)")
	p.equal(odd, "t", "bare")
	p.await(p.here, "TABLE counts", "4|3")
}

// identities has a table for each way in which a change names its row.
var identities = []string{"by_key", "by_index", "whole", "whole_keyless"}

func (p *pair) createIdentities(rows string) {
	p.source(`CREATE TABLE by_key (id int PRIMARY KEY, code int NOT NULL, n int, doc text);
		CREATE TABLE by_index (LIKE by_key INCLUDING ALL); CREATE UNIQUE INDEX code ON by_index (code); ALTER TABLE by_index REPLICA IDENTITY USING INDEX code;
		CREATE TABLE whole (LIKE by_key INCLUDING ALL); ALTER TABLE whole REPLICA IDENTITY FULL;
		CREATE TABLE whole_keyless (LIKE by_key); ALTER TABLE whole_keyless REPLICA IDENTITY FULL`)
	for _, table := range identities {
		p.source("INSERT INTO " + table + " SELECT id, id, 0, CASE WHEN id % 500 < 5 THEN " + toasted + " END FROM generate_series(1, " + rows + ") id")
	}
	p.source("INSERT INTO whole_keyless SELECT * FROM whole_keyless WHERE id < 10")
}

func TestWALDecodeUpdate(t *testing.T) {
	onEachVersion(t, func(p *pair) {
		p.createIdentities("6")
		p.subscribe()
		const lengths = "SELECT n, sum(length(doc)) FROM by_key GROUP BY n"
		p.local("CREATE MATERIALIZED VIEW lengths AS " + lengths) // it is right only with whole before images
		for _, table := range identities {
			for _, change := range []string{"n = n + 1", "id = id + 100 WHERE id < 3", "code = -code", "doc = NULL WHERE id = 3", "n = 7 WHERE ctid = (SELECT min(ctid) FROM " + table + ")"} {
				p.source("UPDATE " + table + " SET " + change)
			}
		}
		p.equal(identities...)
		p.await(p.here, "TABLE lengths", p.text(p.there, lengths))
	})
}

func TestWALDecodeDelete(t *testing.T) {
	p := newPair(t)
	p.createIdentities("8")
	p.subscribe()
	for _, table := range identities {
		p.source("DELETE FROM "+table+" WHERE ctid = '(0,1)' OR id = 7", "INSERT INTO "+table+" VALUES (20, 20); DELETE FROM "+table+" WHERE id IN (2, 20)")
	}
	p.equal(identities...)
	p.source("INSERT INTO by_key VALUES (30, 30); TRUNCATE by_key, whole_keyless; INSERT INTO by_key VALUES (3, 31); INSERT INTO whole_keyless VALUES (1, 1), (2, 2)",
		"DELETE FROM whole_keyless WHERE id = 1")
	p.equal(identities...)
}

// small makes a server treat a transaction of a few thousand rows as a large one.
var small = node.Config{Spill: node.Spill{Transaction: 128 * limit.KiB, Tick: 1000, Batch: 128 * limit.KiB}}

func TestLargeStreamedAndPreparedTransactions(t *testing.T) {
	onEachVersion(t, func(p *pair) {
		p.start(small)
		p.source("CREATE TABLE t (id int PRIMARY KEY, v text)")
		p.subscribe()
		insert := func(ids string) string {
			return "INSERT INTO t SELECT i, md5(i::text) FROM generate_series(" + ids + ") i;"
		}
		other := p.connect(p.dsn)
		p.text(other, "BEGIN;"+insert("1, 3000")+"SAVEPOINT a;"+insert("3001, 4000")+"SAVEPOINT b;"+insert("4001, 5000")+"RELEASE b")
		p.source("BEGIN;"+insert("10001, 12000")+"PREPARE TRANSACTION 'kept'", "BEGIN;"+insert("20001, 22000")+"PREPARE TRANSACTION 'undone'", insert("0, 0"))
		p.await(p.here, "SELECT id FROM t", "0")
		p.text(other, "ROLLBACK TO a; UPDATE t SET v = 'again' WHERE id < 9; COMMIT")
		for n := "1"; n != "3001"; n = p.text(p.here, "SELECT count(*) FROM t") {
			if n != "1" {
				p.Fatalf("%s rows: a part of a transaction is visible", n)
			}
			p.shows("state", "streaming")
		}
		p.local("ALTER SUBSCRIPTION s SET (streaming = off)")
		p.source("ROLLBACK PREPARED 'undone'", "COMMIT PREPARED 'kept'")
		p.equal("t")
		p.await(p.there, "SELECT stream_txns > 0 FROM pg_stat_replication_slots", "t")
		p.source("TRUNCATE t;" + insert("1, 3"))
		p.equal("t")
	})
}

// replay starts the server again with nothing but its log.
func (p *pair) replay() {
	p.server.Stop(p.T)
	for _, store := range []string{"tables", "views", "columnar", "circuits"} {
		p.must(os.RemoveAll(filepath.Join(p.server.Data, store)))
	}
	p.start(node.Config{Data: p.server.Data})
}

func TestRowsThatDoNotFitAreRejected(t *testing.T) {
	t.Parallel()
	p := pairWith(t, testenv.Postgres(t, logical...), small)
	p.source("CREATE TABLE t (id int PRIMARY KEY, n int, u text); INSERT INTO t VALUES (1, 1, 'a'), (2, 100000, 'b')")
	p.local("CREATE TABLE t (extra text DEFAULT 'x', u text UNIQUE, n smallint CHECK (n > 0), id bigint PRIMARY KEY)")
	p.subscribe()
	p.source("INSERT INTO t VALUES (3, -1, 'c'), (4, 4, 'a'), (5, 5, 'e'), (6, 6, 'f')", "UPDATE t SET n = 2 WHERE id = 2", "UPDATE t SET n = 0 WHERE id = 6",
		"INSERT INTO t VALUES (7, 7, repeat(chr(1), 6000000))", "INSERT INTO t SELECT i, abs(i - 1000) FROM generate_series(101, 3100) i")
	check := func() {
		p.await(p.here, "SELECT count(*) FROM t", "3002")
		p.await(p.here, "SELECT * FROM t WHERE id < 100", "x|a|1|1\nx|b|2|2\nx|e|5|5")
		p.await(p.here, "SELECT _value::jsonb->>'id', substring(reason FROM 'out of range|check|unique|larger') FROM t__rejected",
			"2|out of range\n3|check\n4|unique\n6|check\n7|larger\n1000|check")
	}
	check()
	p.replay()
	check()
}
