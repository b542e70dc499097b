package live

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestAFailureConcernsOnlyItsSubscriber(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, shop...)
	nodetest.Exec(t, c, "CREATE POLICY p ON orders USING (owner = current_user)", "INSERT INTO orders VALUES (1, 'ann', 1, 2), (2, 'bob', 1, 3), (3, 'eve', 1, 0)")
	const query = "SELECT sum(12 / (n - $1))::int AS q FROM orders WHERE 12 / n > 0"
	ann, bob := openPage(t, s.HTTP, basic("ann")), openPage(t, s.HTTP, basic("bob"))
	good, later := ann.subscribe(query, 0), bob.subscribe(query, 0)
	ann.await(good, `{"q":6}`)
	bob.await(later, `{"q":4}`)
	ann.awaitFailure(ann.subscribe(query, 2), "22012")
	ann.awaitFailure(ann.subscribe(query, "two"), "22P02")
	nodetest.Exec(t, c, "UPDATE orders SET n = 3 - n WHERE id < 3")
	bob.awaitFailure(later, "22012")
	ann.await(good, `{"q":12}`)
	nodetest.Exec(t, c, "UPDATE orders SET n = 4 WHERE id < 3")
	bob.request(later)
	bob.await(later, `{"q":3}`)
	ann.await(good, `{"q":3}`)
	if n := s.LiveQueries().Reruns; n != 2 || good.resnapshots+later.resnapshots > 0 {
		t.Errorf("%d reruns for two failures, and %d resnapshots", n, good.resnapshots+later.resnapshots)
	}
}

func TestLimitsOfARole(t *testing.T) {
	s := nodetest.StartWith(t, node.Config{Memory: 512 * limit.MiB})
	c := s.Connect(t)
	nodetest.Exec(t, c, shop...)
	nodetest.Exec(t, c, "ALTER ROLE ann SET miracledb.live_query_memory = '2MB'", "INSERT INTO members SELECT repeat(md5(i::text), 8), i FROM generate_series(1, 20000) i")
	wantStatus(t, s.HTTP, "POST /v1/query", `{"sql": "ALTER ROLE ann RESET miracledb.live_query_memory"}`, basic("ann"), 403, "42501")
	const series = "SELECT DISTINCT g + n AS g FROM rounds, generate_series(1, $1::int) g"
	ann, bob := openPage(t, s.HTTP, basic("ann")), openPage(t, s.HTTP, basic("bob"))
	small, other := ann.subscribe(series, 1), bob.subscribe(series, 1)
	ann.settle()
	bob.settle()
	wantStatus(t, s.HTTP, "GET /v1/subscribe?query=SELECT+count(DISTINCT+name)+FROM+members", "", basic("ann"), 413, "live_query_memory")
	ann.awaitFailure(ann.subscribe(series, 100_000), "53200")
	ann.awaitFailure(ann.subscribe(series, 2_000_000_000), "5")
	ann.await(ann.subscribe(series, 2), `{"g":1} {"g":2}`)
	few := openPage(t, s.HTTP, basic("ann")) // the whole table exceeds the limit, and its one row does not
	few.await(few.subscribe("SELECT count(DISTINCT name) FROM members WHERE team = $1", 7), `{"count":"1"}`)
	few.close()
	for i := range 10_000 {
		if bob.subscribe(fmt.Sprintf("SELECT max(n) + %d FROM rounds", i)); i%500 == 499 {
			bob.settle()
		}
	}
	bob.awaitFailure(bob.results[10_000], "53400")
	wantStatus(t, s.HTTP, "GET /v1/subscribe?query=SELECT+1", "", basic("bob"), 429, "max_live_queries")
	if n := s.LiveQueries().Queries; n != 100 {
		t.Errorf("%d queries run", n)
	}
	nodetest.Exec(t, c, "UPDATE rounds SET n = 1")
	ann.await(small, `{"g":2}`)
	bob.await(other, `{"g":2}`)
}

func TestSubscriberThatDoesNotRead(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t AS SELECT 0 AS n")
	const query = "SELECT n, repeat('x', $1) AS x FROM t"
	deaf, other := openPage(t, s.HTTP, ""), openPage(t, s.HTTP, "")
	large, small := deaf.subscribe(query, 500_000), other.subscribe(query, 0)
	deaf.settle()
	for i := range 60 {
		nodetest.Exec(t, c, "UPDATE t SET n = n + 1")
		other.await(small, fmt.Sprintf(`{"n":%d,"x":""}`, i+1))
	}
	if deaf.await(large, `{"n":60,"x":"`+strings.Repeat("x", 500_000)+`"}`); large.resnapshots == 0 {
		t.Error("the server has kept all changes for a subscriber that did not read")
	}
}

func TestRowsThatGoWithoutADelete(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (at timestamptz)", "CREATE TABLE s (n int) WITH (append_only)", "INSERT INTO s VALUES (1)")
	p := openPage(t, s.HTTP, "")
	all, due, stream := p.subscribe("SELECT count(*) FROM t"), p.subscribe("SELECT count(*) FROM t WHERE at < now() - $1::interval", "1s"), p.subscribe("SELECT sum(n) FROM s")
	p.await(stream, `{"sum":"1"}`)
	p.settle()
	nodetest.Exec(t, c, "INSERT INTO t VALUES (now())")
	p.await(due, `{"count":"1"}`)
	nodetest.Exec(t, c, "TRUNCATE t", "ALTER TABLE s SET (retention = '1 second')")
	p.await(all, `{"count":"0"}`)
	p.await(stream, `{"sum":null}`)
	nodetest.Exec(t, c, "DROP TABLE t")
	p.awaitFailure(all, "42P01")
}

func TestParametersOfEveryType(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE SCHEMA s; CREATE TYPE s.mood AS ENUM ('sad', 'glad')", "CREATE DOMAIN s.positive AS int CHECK (VALUE > 0)")
	m, p := &model{t: t, address: s.HTTP}, openPage(t, s.HTTP, "Accept: application/json")
	for name, values := range map[string][2]string{"bool": {"t", "f"}, "int2": {"1", "-1"}, "int8": {"9007199254740993", "2"}, "float4": {"NaN", "0.1"}, "numeric": {"1.50", "10"},
		"varchar(5)": {"b", "B"}, "char(3)": {"a", ""}, "bytea": {`\x00`, `\x`}, "date": {"2020-01-01", "infinity"}, "timestamptz": {"2020-01-01 10:00+02", "1900-01-01"},
		"interval": {"1 day", "25:00"}, "timetz": {"10:00+02", "09:00+00"}, "jsonb": {`{"a": 1}`, "[2]"}, "int[]": {"{1,NULL}", "{}"}, "inet": {"::1", "192.0.2.1"},
		"uuid": {strings.Repeat("a", 32), strings.Repeat("1", 32)}, "s.mood": {"glad", "sad"}, "s.positive": {"1", "2"}} {
		nodetest.Exec(t, c, fmt.Sprintf("CREATE TABLE %q (v %[1]s); INSERT INTO %[1]q VALUES ('%s'), ('%s'), (NULL)", name, values[0], values[1]))
		for _, value := range []any{values[0], values[1], nil} {
			p.subscribe(fmt.Sprintf("SELECT v, $1::%s AS p FROM %[1]q ORDER BY v DESC", name), value)
			p.subscribe(fmt.Sprintf("SELECT v, count(*) FROM %q WHERE v = $1 GROUP BY v", name), value)
			p.subscribe(fmt.Sprintf("SELECT t FROM %q t WHERE v IS DISTINCT FROM $1 ORDER BY t", name), value)
		}
	}
	p.settle()
	for _, r := range p.results {
		m.check(p, r, r.token)
	}
	moods := p.subscribe(`SELECT v FROM "s.mood" WHERE v IS NOT NULL ORDER BY v`)
	labels := p.subscribe("SELECT cardinality(enum_range(NULL::s.mood)) AS n")
	p.settle()
	nodetest.Exec(t, c, "ALTER TYPE s.mood ADD VALUE 'calm' BEFORE 'glad'", `INSERT INTO "s.mood" VALUES ('calm')`)
	p.await(labels, `{"n":3}`)
	p.await(moods, `{"v":"sad"} {"v":"calm"} {"v":"glad"}`)
}

func TestExpensiveParametersGetTheirOwnCircuit(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, shop[0], "CREATE TABLE k AS SELECT generate_series(1, 1000) AS id", "GRANT SELECT ON k TO PUBLIC", "ALTER ROLE bob SET statement_timeout = '200ms'")
	const query = "SELECT count(*) FROM k, generate_series(1, $1::int) x WHERE x = 1 OR md5(repeat(x::text || id, 20000)) = 'a'"
	cheap, costly, bob := openPage(t, s.HTTP, ""), openPage(t, s.HTTP, basic("ann")), openPage(t, s.HTTP, basic("bob"))
	r := cheap.subscribe(query, 1)
	cheap.settle()
	costly.subscribe(query, 200)
	nodetest.Until(t, "a second circuit", func() bool { return s.LiveQueries().Queries == 2 })
	nodetest.Exec(t, c, "INSERT INTO k VALUES (0)")
	cheap.await(r, `{"count":"1001"}`)
	costly.close()
	bob.awaitFailure(bob.subscribe(query, 200), "57014 canceling statement")
}

// A session plans such a statement with a parameter in the place of its literal.
func TestOneRowByItsKey(t *testing.T) {
	s := nodetest.Start(t)
	nodetest.Exec(t, s.Connect(t), shop[0], "CREATE TABLE k (id int PRIMARY KEY, v int)", "INSERT INTO k VALUES (1, 5), (2, 6)", "GRANT SELECT ON k TO ann")
	const query = "select v from k where id=1"
	if f := firstEvent(t, s.HTTP, "ann", "snapshot=true&query="+url.QueryEscape(query)); string(f.After) != `{"v":5}` {
		t.Errorf("%+v", f)
	}
	p := openPage(t, s.HTTP, "")
	r := p.subscribe(query)
	p.await(r, `{"v":5}`)
	p.close()
	r.token = "1/99999~0" // ahead of the log
	p.connect(s.HTTP)
	p.await(r, `{"v":5}`)
}
