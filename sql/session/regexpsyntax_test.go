package session_test

import (
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestNewSQLRefusesTheRegularExpressionsOfGo(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (p text)", `INSERT INTO t VALUES ('^\w{1,256}$')`)
	for _, statement := range []string{
		`SELECT 'é' ~ '^\w{1,256}$'`, "SELECT 'é' !~* p FROM t", "SELECT 'a' ~ ANY (ARRAY['(?i:a)'])", "SELECT 'a' SIMILAR TO 'a{300}'",
		"SELECT regexp_matches('a', p, 'g') FROM t", "SELECT * FROM regexp_split_to_table('a', '(?P<n>a)')", "SELECT substring('a' FROM p) FROM t",
		"SELECT regexp_replace('a', p, 'q') FROM t", "PREPARE q AS SELECT 'a' ~ $1; EXECUTE q('(?i:a)')",
		`ALTER TABLE t ADD CHECK (p !~ '[\w-.]')`, "CREATE VIEW v AS SELECT p ~ '(?i:a)' FROM t", "CREATE INDEX ON t (regexp_count(p, '(?i:a)'))",
		"CREATE FUNCTION f(s text) RETURNS bool LANGUAGE sql AS $$SELECT s ~ '(?i:a)'$$",
	} {
		nodetest.Refused(t, c, statement, "2201B")
	}
	nodetest.Expect(t, c, `SELECT 'é' ~ '^\w{1,255}$', regexp_replace(p, p, 'x', 'q'), regexp_like('(?i:a)', '(?i:a)', 'q'), 'A' ~ '(?i)a' FROM t`, "t|x|t|t")
	nodetest.Expect(t, c, "SELECT p ~ left(p, 1), count(*) FROM t GROUP BY p ~ left(p, 1)", "t|1")
}
