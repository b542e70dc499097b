package postgres_test

import (
	"testing"
)

func TestExistingCompositeAndBitColumns(t *testing.T) {
	const table = "CREATE TABLE t (id int PRIMARY KEY, a pair, list pair[], b bit(3))"
	p := newPair(t)
	p.source("CREATE TYPE pair AS (n int, s text)", table, `INSERT INTO t VALUES (1, (1, 'a "b"'), ARRAY[(2, NULL)::pair, NULL], '101')`)
	p.local("CREATE TYPE pair AS (s text, n int)", table)
	p.source("CREATE PUBLICATION p FOR ALL TABLES")
	p.refused(p.create(), "55000", "")
	p.source("DROP PUBLICATION p")
	p.local("DROP TABLE t", "DROP TYPE pair", "CREATE TYPE pair AS (n int, s text)", table)
	p.subscribe()
	p.source("INSERT INTO t VALUES (2, (NULL, ''), '{}', NULL)", "UPDATE t SET a.n = 7 WHERE id = 1")
	p.equal("t")
	p.await(p.here, "SELECT sum((a).n) FROM t", "7")
}
