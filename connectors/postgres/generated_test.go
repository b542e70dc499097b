package postgres_test

import "testing"

// A formula that would give other values here is left out, and a comparison covers those that are computed.
func TestGeneratedColumnsEqualOrAbsent(t *testing.T) {
	onEachVersion(t, func(p *pair) {
		p.source(`CREATE TABLE t (id int PRIMARY KEY, paid money, due money, span int4range, a text COLLATE "tr-x-icu", b text,
				settled bool GENERATED ALWAYS AS (paid >= due) STORED, low text GENERATED ALWAYS AS (lower(span)::text) STORED,
				up text GENERATED ALWAYS AS (upper(a)) STORED, first text GENERATED ALWAYS AS (least(a, 'B')) STORED,
				long bool GENERATED ALWAYS AS (length(a || b) > 3 AND a <> 'x') STORED, twice int GENERATED ALWAYS AS (id * 2) STORED);
			INSERT INTO t VALUES (1, 100, 20, '[1,5)', 'istanbul', 'b'); CREATE PUBLICATION p FOR TABLE t`)
		p.local(p.create() + inexact)
		p.noticed(`generated column "settled" of table "t" (it uses the type money)`)
		p.ready()
		p.source(`ALTER TABLE t ADD early bool GENERATED ALWAYS AS (b < 'c' COLLATE "de-x-icu") STORED, ADD next int GENERATED ALWAYS AS (id + 1) STORED`,
			"INSERT INTO t (id) VALUES (2)")
		p.await(p.here, "SELECT string_agg(attname, ' ' ORDER BY attnum) FROM pg_attribute WHERE attrelid = 't'::regclass AND attgenerated <> ''", "long twice next")
		p.verified("t")
		p.local("ALTER TABLE t DROP twice, ADD twice int GENERATED ALWAYS AS (id * 3) STORED")
		p.verified("f")
	})
}

// The collation C knows only ASCII letters.
func TestGeneratedColumnsUnderTheCollationC(t *testing.T) {
	onEachVersion(t, func(p *pair) {
		p.source(`CREATE TABLE t (id int PRIMARY KEY, a text COLLATE "C", b text COLLATE "C.utf8",
				low text GENERATED ALWAYS AS (lower(a)) STORED, word text GENERATED ALWAYS AS (regexp_replace(a, '\W', '', 'g')) STORED,
				start text GENERATED ALWAYS AS (substring(a FROM '\w+')) STORED, early bool GENERATED ALWAYS AS (a < 'x') STORED,
				part text GENERATED ALWAYS AS (substring(a, 1, 2)) STORED, up text GENERATED ALWAYS AS (upper(b)) STORED);
			INSERT INTO t VALUES (1, 'Émile', 'émile')`)
		p.subscribe()
		p.await(p.here, "SELECT string_agg(attname, ' ' ORDER BY attnum) FROM pg_attribute WHERE attrelid = 't'::regclass AND attgenerated <> ''", "early part up")
		p.verified("t")
	})
}

// In the second transaction, the stream has a row from a moment at which an ordinary column has a generated column's final name.
func TestGeneratedColumnTakesTheNameOfAnother(t *testing.T) {
	p := newPair(t)
	p.source(`CREATE TABLE t (id int PRIMARY KEY, a int, b int GENERATED ALWAYS AS (id * 2) STORED, c int GENERATED ALWAYS AS (id * 3) STORED);
		INSERT INTO t VALUES (1, 10); CREATE PUBLICATION p FOR TABLE t`)
	p.local(p.create())
	p.ready()
	p.source("ALTER TABLE t RENAME a TO x; ALTER TABLE t RENAME c TO a; ALTER TABLE t RENAME b TO c; ALTER TABLE t RENAME x TO b; INSERT INTO t VALUES (2, 20)")
	p.await(p.here, "SELECT sum(a), sum(b), sum(c) FROM t", "9|30|6")
	p.source("ALTER TABLE t RENAME b TO y; INSERT INTO t VALUES (3, 30); ALTER TABLE t RENAME y TO z; ALTER TABLE t RENAME a TO y; INSERT INTO t VALUES (4, 40)")
	p.await(p.here, "SELECT sum(y), sum(z), sum(c) FROM t", "30|100|20")
	p.sound("t")
}

func TestSwapWithAnUnpublishedTable(t *testing.T) {
	p := newPair(t)
	p.source("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1); CREATE PUBLICATION p FOR TABLE t")
	p.local(p.create())
	p.ready()
	p.source("CREATE TABLE u (LIKE t INCLUDING ALL); INSERT INTO u VALUES (7); ALTER TABLE t RENAME TO old; ALTER TABLE u RENAME TO t")
	p.shows("alarm", "%another table has its name there%")
	p.source("ALTER PUBLICATION p ADD TABLE t")
	p.local("SELECT resync_table('t')")
	p.sound("t")
}
