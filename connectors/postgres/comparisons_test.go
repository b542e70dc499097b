package postgres_test

import (
	"testing"

	_ "github.com/miracledb/miracledb/features/i18n"
)

const inexact = "WITH (allow_inexact)"

func TestColumnsThatCompareDifferentlyAreRefused(t *testing.T) {
	p := newPair(t)
	p.source(`CREATE EXTENSION citext; CREATE DOMAIN mail AS citext; CREATE TYPE pair AS (a int); CREATE TYPE size AS ENUM ('s', 'm');
		CREATE COLLATION caseless (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
		CREATE TABLE t (id int PRIMARY KEY, words tsvector, place point, places point[], flags bit(3)); INSERT INTO t VALUES (1, 'a b', '1,2');
		CREATE PUBLICATION p FOR ALL TABLES`)
	for _, typ := range []string{"citext", "citext[]", "mail", "money", "int4range", "pair", "text COLLATE caseless"} {
		p.source("ALTER TABLE t ADD c " + typ)
		p.refused(p.create(), "0A000", "allow_inexact")
		p.source("ALTER TABLE t DROP c")
	}
	p.source("CREATE TABLE heir () INHERITS (t)")
	p.refused(p.create(), "0A000", "inherit")
	p.source("DROP TABLE heir", "ALTER TABLE t ADD s size")
	p.local("CREATE TYPE size AS ENUM ('m', 's')")
	p.refused(p.create(), "55000", "another order")
	p.local("DROP TYPE size", p.create())
	p.sound("t")

	p.source("ALTER TABLE t ADD declared citext DEFAULT 'Ann'")
	p.shows("error", "%compare or sort differently%")
	p.local("ALTER TABLE t ADD declared text")
	p.sound("t")
	p.source("ALTER TABLE t ADD accepted money DEFAULT 1")
	p.shows("error", "%compare or sort differently%")
	p.local("ALTER SUBSCRIPTION s SET (allow_inexact = true)")
	p.sound("t")
}

func TestColumnsKeepTheirCollations(t *testing.T) {
	onEachVersion(t, func(p *pair) {
		p.source(`CREATE COLLATION numbers (provider = icu, locale = 'en-u-kn'); CREATE DOMAIN swedish AS text COLLATE "sv-x-icu";
			CREATE TABLE t (id serial PRIMARY KEY, a text COLLATE "de-x-icu", b varchar(9) COLLATE numbers, c swedish, d text COLLATE "C", e text[] COLLATE "de-x-icu");
			INSERT INTO t (a, b, c, d, e) VALUES ('Zorn', 'a10', 'Zorn', 'é', '{Zorn}'), ('adam', 'a9', 'adam', 'é', '{adam}'), ('Ähre', 'b', 'Ähre', 'é', '{}')`)
		p.subscribe()
		p.equal("(SELECT min(a), min(b), min(c), min(upper(d)), min(e[1]) FROM t) x")
		p.source(`ALTER TABLE t ADD f text COLLATE "de-x-icu", ALTER a TYPE text COLLATE "sv-x-icu", ALTER b TYPE varchar(20) COLLATE numbers; UPDATE t SET f = a`)
		p.equal("(SELECT min(a), max(a), min(b), min(f) FROM t) x")
	})
}
