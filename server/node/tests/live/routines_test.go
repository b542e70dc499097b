package live

import (
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// A live result follows a replaced function, and the tables that a function reads, whatever its declaration says.
func TestResultsOfFunctions(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, shop...)
	nodetest.Exec(t, c, "CREATE TABLE t AS SELECT 1 AS n", "CREATE TABLE rate AS SELECT 10 AS factor", "GRANT SELECT ON t, rate TO ann",
		"CREATE FUNCTION inner_step(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN n + 1; END'",
		"CREATE FUNCTION outer_step(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN inner_step(n); END'",
		"CREATE FUNCTION scaled(n int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT n * factor FROM rate'")
	p := openPage(t, s.HTTP, basic("ann"))
	stepped, scaled := p.subscribe("SELECT outer_step(n) AS n FROM t"), p.subscribe("SELECT scaled($1) AS n FROM t", 2)
	p.await(stepped, `{"n":2}`)
	p.await(scaled, `{"n":20}`)
	nodetest.Exec(t, c, "UPDATE rate SET factor = 100")
	p.await(scaled, `{"n":200}`)
	nodetest.Exec(t, c, "CREATE OR REPLACE FUNCTION inner_step(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN n + 5; END'")
	p.await(stepped, `{"n":6}`)
}
