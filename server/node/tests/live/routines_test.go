package live

import (
	"strings"
	"testing"
	"time"

	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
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

const (
	isMember = `CREATE FUNCTION is_member(t int) RETURNS bool STABLE SECURITY DEFINER LANGUAGE sql
		AS 'SELECT EXISTS (SELECT FROM members WHERE name = session_user AND team = t)'`
	uid = `CREATE FUNCTION uid() RETURNS text STABLE LANGUAGE sql AS $$ SELECT current_setting('miracledb.claims')::jsonb ->> 'sub' $$`
)

// Each pair of transactions gives access to a redacted row and takes it away again, so in no committed state may the user read the secret.
func TestFunctionsReadTheStateOfTheirQuery(t *testing.T) {
	for name, one := range map[string]struct{ function, give, take string }{
		"table": {isMember, "INSERT INTO members VALUES ('ann', 7)", "DELETE FROM members"},
		"dynamic query": {`CREATE FUNCTION is_member(t int) RETURNS bool STABLE LANGUAGE plpgsql
			AS $$ DECLARE n int; BEGIN EXECUTE 'SELECT count(*) FROM mem' || 'bers' INTO n; RETURN n > 0; END $$`, "INSERT INTO members VALUES ('ann', 7)", "DELETE FROM members"},
		"view": {`CREATE VIEW open AS SELECT false AS yes; GRANT SELECT ON open TO ann; CREATE FUNCTION is_member(t int) RETURNS bool STABLE LANGUAGE sql AS 'TABLE open'`,
			"CREATE OR REPLACE VIEW open AS SELECT true AS yes", "CREATE OR REPLACE VIEW open AS SELECT false AS yes"},
	} {
		t.Run(name, func(t *testing.T) {
			s := nodetest.Start(t)
			c := s.Connect(t)
			nodetest.Exec(t, c, shop...)
			nodetest.Exec(t, c, one.function, "CREATE POLICY p ON orders USING (is_member(team))", "INSERT INTO orders VALUES (1, 'secret', 7)")
			p := openPage(t, s.HTTP, basic("ann"))
			r := p.subscribe("SELECT owner FROM orders")
			p.await(r, "")
			p.committed = func(at string, _ []*result) {
				if strings.Contains(r.String(), "secret") {
					t.Fatalf("the user has %s at %s", r, at)
				}
			}
			for range 200 {
				nodetest.Exec(t, c, "UPDATE orders SET owner = 'redacted'; "+one.give, one.take+"; UPDATE orders SET owner = 'secret'")
			}
			nodetest.Exec(t, c, "UPDATE orders SET owner = 'last'; "+one.give)
			p.await(r, `{"owner":"last"}`)
		})
	}
}

func TestQueryRunsAgainOnlyForWhatItsFunctionsRead(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, shop...)
	nodetest.Exec(t, c, isMember, "CREATE POLICY p ON orders USING (is_member(team))", "INSERT INTO orders VALUES (1, 'ann', 1), (2, 'bob', 2)",
		"INSERT INTO members VALUES ('ann', 1)", "CREATE FUNCTION clicked() RETURNS int STABLE LANGUAGE sql AS 'SELECT count(*)::int FROM clicks'")
	p := openPage(t, s.HTTP, basic("ann"))
	mine, clicks, rounds := p.subscribe("SELECT id FROM orders"), p.subscribe("SELECT clicked() AS n"), p.subscribe("SELECT n FROM rounds")
	p.settle()
	before := s.LiveQueries().Reruns
	time.Sleep(2500 * time.Millisecond) // a group looks at the clock each second
	nodetest.Exec(t, c, "UPDATE rounds SET n = 1")
	p.await(rounds, `{"n":1}`)
	if n := s.LiveQueries().Reruns - before; n > 0 {
		t.Errorf("%d runs while nothing has changed that the queries read", n)
	}
	nodetest.Exec(t, c, "UPDATE members SET team = 2; INSERT INTO clicks VALUES (1, 1); UPDATE rounds SET n = 2")
	p.await(rounds, `{"n":2}`)
	if mine.String() != `{"id":2}` || clicks.String() != `{"n":1}` {
		t.Errorf("the results have not changed together: %s and %s", mine, clicks)
	}
}

func TestFunctionsFollowTheClockRolesAndPrivileges(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, shop...)
	nodetest.Exec(t, c, "CREATE ROLE crew", "CREATE FUNCTION belongs(r text) RETURNS bool STABLE LANGUAGE plpgsql AS $$ BEGIN RETURN pg_has_role(r, 'member'); END $$",
		"CREATE FUNCTION latest() RETURNS int STABLE LANGUAGE sql AS 'SELECT n FROM rounds'",
		"CREATE FUNCTION passed(t timestamptz) RETURNS bool STABLE LANGUAGE plpgsql AS 'BEGIN RETURN now() > t; END'", "INSERT INTO members VALUES ('crew')")
	p := openPage(t, s.HTTP, basic("ann"))
	p.await(p.subscribe("SELECT passed($1) AS yes", time.Now().Add(time.Second)), `{"yes":true}`)
	member, latest := p.subscribe("SELECT belongs(name) AS yes FROM members"), p.subscribe("SELECT latest() AS n")
	p.await(member, `{"yes":false}`)
	nodetest.Exec(t, c, "GRANT crew TO ann")
	p.await(member, `{"yes":true}`)
	p.await(latest, `{"n":0}`)
	nodetest.Exec(t, c, "REVOKE SELECT ON rounds FROM PUBLIC")
	p.awaitFailure(latest, "42501")
}

func TestFunctionOfTheClaimsIsAnArgument(t *testing.T) {
	provider := fixture.NewProvider(t, "ann")
	s := nodetest.StartWith(t, node.Config{JWT: provider.JWT})
	c := s.Connect(t)
	nodetest.Exec(t, c, shop...)
	nodetest.Exec(t, c, uid, "CREATE POLICY p ON orders USING (owner = (SELECT uid()))", "INSERT INTO orders VALUES (1, 'u1'), (2, 'u2')",
		"CREATE FUNCTION fails() RETURNS int STABLE LANGUAGE plpgsql AS $$ BEGIN RAISE 'reached'; END $$")
	const query = "SELECT CASE WHEN id > 0 THEN id ELSE fails() END AS id FROM orders"
	one, two := openPage(t, s.HTTP, bearer(provider.Token(t, "u1", nil))), openPage(t, s.HTTP, bearer(provider.Token(t, "u2", nil)))
	mine, other := one.subscribe("SELECT id FROM orders"), two.subscribe("SELECT id FROM orders")
	one.await(mine, `{"id":1}`)
	two.await(other, `{"id":2}`)
	nodetest.Exec(t, c, "UPDATE orders SET owner = 'u2'")
	one.await(mine, "")
	two.await(other, `{"id":1} {"id":2}`)
	if n := s.LiveQueries(); n.Queries != 1 || n.Reruns > 0 {
		t.Errorf("two users have %+v", n)
	}
	two.await(two.subscribe(query), `{"id":1} {"id":2}`)
	nodetest.Exec(t, c, "CREATE OR REPLACE FUNCTION uid() RETURNS text STABLE LANGUAGE sql AS $$ SELECT 'u2' $$")
	one.await(mine, `{"id":1} {"id":2}`)
}

func TestAggregateThatReadsClaimsIsNotShared(t *testing.T) {
	provider := fixture.NewProvider(t, "ann")
	s := nodetest.StartWith(t, node.Config{JWT: provider.JWT})
	c := s.Connect(t)
	nodetest.Exec(t, c, shop...)
	nodetest.Exec(t, c, uid, "CREATE FUNCTION step(text, int) RETURNS text STABLE LANGUAGE sql AS 'SELECT uid()'", "CREATE AGGREGATE whose(int) (SFUNC = step, STYPE = text)")
	for _, user := range []string{"u1", "u2"} {
		p := openPage(t, s.HTTP, bearer(provider.Token(t, user, nil)))
		r := p.subscribe("SELECT whose(n) FROM rounds")
		if p.settle(); r.String() != `{"whose":"`+user+`"}` {
			t.Errorf("%s has %s %s", user, r, r.failure)
		}
	}
}

// The two policies differ only in the type of an argument, which a printed plan omits.
func TestPoliciesThatPrintAlikeShareNoCircuit(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, shop[0], "CREATE TABLE posts (id int PRIMARY KEY, at timestamp)", "INSERT INTO posts VALUES (1, '2020-01-01'), (2, '2030-01-01')",
		"GRANT SELECT ON posts TO PUBLIC", "ALTER TABLE posts ENABLE ROW LEVEL SECURITY",
		"ALTER ROLE ann SET app.until = '2025-01-01'", "ALTER ROLE bob SET app.until = '2025-01-01'",
		"CREATE POLICY a ON posts TO ann USING (at < current_setting('app.until')::date)",
		"CREATE POLICY b ON posts TO bob USING (at < current_setting('app.until')::timestamp)")
	for _, user := range []string{"ann", "bob"} {
		p := openPage(t, s.HTTP, basic(user))
		r := p.subscribe("SELECT id FROM posts")
		if p.settle(); r.String() != `{"id":1}` {
			t.Errorf("%s has %s %s", user, r, r.failure)
		}
	}
	if n := s.LiveQueries().Queries; n != 2 {
		t.Errorf("%d queries for two policies", n)
	}
}

// The result is computed again when a type changes that only the body of a function names, or that is a field of a column.
func TestResultsFollowTheirTypes(t *testing.T) {
	for _, one := range []struct{ query, before, change, after string }{
		{"SELECT count(*) AS n FROM t WHERE is_low(label)", `{"n":"1"}`, "DROP TYPE level; CREATE TYPE level AS ENUM ('high', 'low')", `{"n":"0"}`},
		{"SELECT count(*) AS n FROM t WHERE label::level < 'high'", `{"n":"1"}`, "DROP TYPE level; CREATE TYPE level AS ENUM ('high', 'low')", `{"n":"0"}`},
		{"SELECT max(pair::text) AS s FROM t", `{"s":"(sad,1)"}`, "ALTER TYPE mood RENAME VALUE 'sad' TO 'glad'", `{"s":"(glad,1)"}`},
		{"SELECT pair::text AS s FROM t", `{"s":"(sad,1)"}`, "ALTER TYPE mood RENAME VALUE 'sad' TO 'glad'", `{"s":"(glad,1)"}`},
	} {
		s := nodetest.Start(t)
		c := s.Connect(t)
		nodetest.Exec(t, c, shop[0], "CREATE TYPE level AS ENUM ('low', 'high')", "CREATE TYPE mood AS ENUM ('sad')", "CREATE TYPE pair AS (m mood, n int)",
			"CREATE TABLE t (label text, pair pair)", "INSERT INTO t VALUES ('low', '(sad,1)')", "GRANT SELECT ON t TO ann",
			"CREATE FUNCTION is_low(l text) RETURNS bool IMMUTABLE LANGUAGE plpgsql AS $$ BEGIN RETURN l::level < 'high'; END $$")
		p := openPage(t, s.HTTP, basic("ann"))
		r := p.subscribe(one.query)
		p.await(r, one.before)
		nodetest.Exec(t, c, one.change)
		p.await(r, one.after)
	}
}
