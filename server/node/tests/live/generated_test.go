package live

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

var shop = []string{
	"CREATE ROLE ann LOGIN PASSWORD 'secret'; CREATE ROLE bob LOGIN PASSWORD 'secret'",
	"CREATE TABLE orders (id int PRIMARY KEY, owner text, team int, n int, price numeric(6,2))",
	"CREATE TABLE members (name text, team int)",
	"CREATE TABLE items (id int PRIMARY KEY, of_order int, n int)",
	"CREATE TABLE clicks (team int, n int) WITH (append_only)",
	"CREATE TABLE rounds AS SELECT 0 AS n",
	"CREATE MATERIALIZED VIEW totals AS SELECT owner, team, sum(n)::int AS n FROM orders GROUP BY 1, 2",
	"GRANT SELECT ON orders, members, items, clicks, rounds, totals TO PUBLIC",
	"ALTER TABLE orders ENABLE ROW LEVEL SECURITY; ALTER MATERIALIZED VIEW totals ENABLE ROW LEVEL SECURITY; ALTER TABLE items ENABLE ROW LEVEL SECURITY",
	"CREATE POLICY p ON items USING (EXISTS (SELECT FROM orders o WHERE o.id = of_order))",
}

// In a policy, @ stands for its relation.
var policies = []string{
	"owner = current_user",
	"owner = (SELECT current_user) OR n > 3 OR EXISTS (SELECT FROM members m WHERE m.team = @.team AND m.name = current_user)",
	"team IN (SELECT team FROM members WHERE name = current_user)",
	"true",
	"NOT EXISTS (SELECT FROM members m WHERE m.team = @.team AND m.name = current_user) OR current_user = 'ann'",
	"is_member(team) OR owner = login()",
}

// Sources and stages have the integer columns a and b. In a stage, each @ stands for another source or stage.
var (
	sources = []string{"SELECT team, n FROM orders", "SELECT id, n FROM orders WHERE team = $1", "SELECT team, n FROM clicks", "SELECT team, n FROM totals",
		"SELECT of_order, n FROM items WHERE n <> $2", "SELECT team, n FROM clicks WHERE team = $1 OR n = $2", "VALUES ($1::int, 1), (2, $2::int)",
		"SELECT g, 1 FROM generate_series(1, $1::int) g", "SELECT team, length(name) FROM members"}
	stages = []string{
		"SELECT a, b + $2 FROM @x", "SELECT * FROM @x WHERE a = $1", "SELECT * FROM @x WHERE b > $2 OR a IS NULL", "SELECT DISTINCT a, b % 2 FROM @x",
		"SELECT a, sum(b)::int FROM @x GROUP BY a", "SELECT count(*)::int, max(b) FILTER (WHERE a <> $1) FROM @x", "SELECT a, count(DISTINCT b)::int FROM @x GROUP BY a HAVING count(*) > $2::int",
		"SELECT * FROM @x ORDER BY b DESC, a LIMIT 3", "SELECT * FROM @x ORDER BY abs(a - $1), a, b LIMIT $2::int OFFSET 1", "SELECT * FROM @x ORDER BY a FETCH FIRST 2 ROWS WITH TIES",
		"SELECT DISTINCT ON (a) a, b FROM @x ORDER BY a, b DESC", "SELECT a, (sum(b + $1) OVER (PARTITION BY a ORDER BY b))::int FROM @x", "SELECT a, unnest(ARRAY[b, $1]) FROM @x",
		"SELECT x.a, y.b FROM @x JOIN @y USING (a)", "SELECT x.a, y.b FROM @x LEFT JOIN @y ON x.a = y.a AND x.b + y.b > $1", "SELECT x.a, y.b FROM @x RIGHT JOIN @y USING (a)",
		"SELECT x.a, y.b FROM @x FULL JOIN @y USING (a)", "SELECT * FROM @x WHERE a IN (SELECT b FROM @y)", "SELECT * FROM @x WHERE a NOT IN (SELECT b FROM @y)",
		"SELECT * FROM @x WHERE NOT EXISTS (SELECT FROM @y WHERE y.a = x.a)", "SELECT a, (SELECT count(*)::int FROM @y WHERE y.a = x.b) FROM @x",
		"SELECT x.a, l.b FROM @x, LATERAL (SELECT b FROM @y WHERE y.a = x.a ORDER BY b LIMIT 2) l", "SELECT * FROM @x UNION SELECT * FROM @y",
		"SELECT * FROM @x EXCEPT ALL SELECT * FROM @y", "WITH w AS (SELECT * FROM @x) SELECT w.a, v.b FROM w JOIN w v ON w.b = v.a", "SELECT a, min(b) FROM @x GROUP BY ROLLUP (a)",
		"SELECT (array_agg(a ORDER BY a))[1], cardinality(array_agg(b)) FROM @x",
	}
)

func generate(r *rand.Rand, depth int) string {
	if depth == 0 {
		return fixture.Choose(r, sources...)
	}
	return regexp.MustCompile(`@.`).ReplaceAllStringFunc(fixture.Choose(r, stages...), func(alias string) string {
		return "(" + generate(r, r.IntN(depth)) + ") " + alias[1:] + "(a, b)"
	})
}

func generateQuery(r *rand.Rand) string {
	return "WITH typed AS (SELECT $1::int, $2::int) SELECT * FROM (" + generate(r, 1+r.IntN(3)) + ") q(a, b)" +
		fixture.Choose(r, "", " ORDER BY a DESC, b NULLS FIRST", " ORDER BY a + b DESC NULLS LAST, a, b LIMIT 4")
}

func generateTransaction(r *rand.Rand) string {
	small := func() string { return fixture.Choose(r, "0", "1", "1", "2", "2", "3", "4", "NULL") }
	var all []string
	for range 1 + r.IntN(5) {
		id, user := r.IntN(10), fixture.Choose(r, "'ann'", "'bob'", "NULL")
		order := fmt.Sprintf("DELETE FROM orders WHERE id = %d; INSERT INTO orders VALUES (%[1]d, %s, %s, %s)", id, user, small(), small())
		all = append(all, fixture.Choose(r, order, order, order, fmt.Sprintf("DELETE FROM orders WHERE id = %d", id),
			fmt.Sprintf("INSERT INTO members VALUES (%s, %s), ('ann', %s)", user, small(), small()), "DELETE FROM members WHERE team = "+small(),
			fmt.Sprintf("INSERT INTO items VALUES (%d, %s, %s) ON CONFLICT (id) DO UPDATE SET n = excluded.n", id, small(), small()),
			fmt.Sprintf("INSERT INTO clicks VALUES (%s, %s)", small(), small())))
	}
	return strings.Join(all, ";") + "; UPDATE rounds SET n = n + 1"
}

// model compares the results of two users' pages with their queries, at every commit.
type model struct {
	t       *testing.T
	random  *rand.Rand
	address string
	pages   []*page
	rounds  int
}

func newModel(t *testing.T, seed int, c *pgx.Conn) *model {
	m := &model{t: t, random: rand.New(rand.NewPCG(uint64(seed), 1))}
	nodetest.Exec(t, c, shop...)
	nodetest.Exec(t, c, isMember, "CREATE FUNCTION login() RETURNS text STABLE LANGUAGE plpgsql AS 'BEGIN RETURN session_user; END'")
	for _, relation := range []string{"orders", "totals"} {
		nodetest.Exec(t, c, strings.ReplaceAll("CREATE POLICY p ON @ USING ("+policies[seed%len(policies)]+")", "@", relation))
	}
	m.write(c, 10)
	return m
}

func (m *model) subscribe(address string, queries int) {
	m.address = address
	for _, user := range []string{"ann", "bob"} {
		var token struct{ Token string }
		_, answer := fixture.Ask(address, "POST", "/v1/tokens", `{"expires": "1h"}`, header(basic(user))...)
		fixture.MustSucceed(m.t, json.Unmarshal([]byte(answer), &token))
		p := openPage(m.t, address, bearer(token.Token))
		p.subscribe("SELECT max(n) FROM rounds")
		m.pages = append(m.pages, p)
		last := ""
		p.committed = func(at string, changed []*result) {
			if at != last {
				changed, last = p.results, at
			}
			for _, r := range changed {
				m.check(p, r, at)
			}
		}
	}
	for range queries {
		query := generateQuery(m.random)
		for _, p := range append(m.pages, m.pages[0]) {
			p.subscribe(query, fixture.Choose[any](m.random, 1, 1, 2, 2, 3, nil), m.random.IntN(3))
		}
	}
	m.catchUp()
}

func (m *model) check(p *page, r *result, at string) {
	if r.failure != "" {
		m.t.Fatalf("%s %v: %s", r.query, r.params, r.failure)
	} else if !r.current {
		return
	}
	body, _ := json.Marshal(map[string]any{"sql": r.query, "params": append([]any{}, r.params...), "as_of": at, "no_history": true})
	var answer struct {
		Results []struct{ Rows []json.RawMessage }
	}
	fixture.MustSucceed(m.t, json.Unmarshal([]byte(fixture.MustAsk(m.t, m.address, "POST", "/v1/query", string(body), header(p.credential)...)), &answer))
	var rows []string
	for _, row := range answer.Results[0].Rows {
		rows = append(rows, string(row))
	}
	if strings.HasSuffix(r.query, ")") {
		slices.Sort(rows)
	}
	if want := strings.Join(rows, " "); r.String() != want {
		m.t.Fatalf("%s %v at %s\nhas  %s\nwant %s", r.query, r.params, at, r, want)
	}
}

func (m *model) write(c *pgx.Conn, transactions int) {
	for range transactions {
		nodetest.Exec(m.t, c, generateTransaction(m.random))
		m.rounds++
	}
}

func (m *model) catchUp() {
	for _, p := range m.pages {
		p.settle()
		p.await(p.results[0], fmt.Sprintf(`{"max":%d}`, m.rounds))
	}
}

func (m *model) run(c *pgx.Conn, bursts int) {
	for range bursts {
		m.write(c, 4)
		m.catchUp()
	}
}

func (m *model) resume(address string) {
	m.address = address
	for _, p := range m.pages {
		p.close()
		p.connect(address)
	}
	m.catchUp()
	for _, r := range m.pages[0].results {
		if r.resnapshots > 0 {
			m.t.Errorf("%s could not resume", r.query)
		}
	}
}

func TestGeneratedQueriesEqualSelectAtEachCommit(t *testing.T) {
	seeds := len(policies)
	if testenv.Conformance() {
		seeds = 100
	}
	for seed := range seeds {
		t.Run(strconv.Itoa(seed), func(t *testing.T) {
			s := nodetest.StartWith(t, node.Config{Spill: node.Spill{State: seed%2 == 1}})
			c := s.Connect(t)
			m := newModel(t, seed, c)
			m.subscribe(s.HTTP, 20)
			m.run(c, 3)
			m.write(c, 3)
			m.resume(s.HTTP)
			m.run(c, 1)
		})
	}
}

func TestGeneratedQueriesAcrossFailover(t *testing.T) {
	cluster := nodetest.StartCluster(t, nodetest.ClusterOptions{Voters: 3})
	c, first := cluster.Connect(t), cluster.Leader(t)
	m := newModel(t, 1, c)
	m.subscribe(first.HTTP, 8)
	m.run(c, 2)
	kept, ended := logIn(t, first.HTTP, "ann"), logIn(t, first.HTTP, "ann")
	wantStatus(t, cluster.Others(first)[0].HTTP, "POST /v1/logout", "", ended, 204, "")
	m.write(c, 3)
	first.Kill()
	c = cluster.Connect(t)
	m.pages[0].credential = kept
	for _, member := range cluster.Others(first) { // the new leader, and a follower
		m.write(c, 2)
		m.resume(member.HTTP)
		m.run(c, 2)
		wantStatus(t, member.HTTP, "GET /v1/me", "", ended, 401, "")
	}
}

// The usual queries of a page share one circuit, whose state does not grow with the product of rows and subscribers.
func TestUsualQueriesShareACircuit(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, shop...)
	nodetest.Exec(t, c, "CREATE POLICY p ON orders USING (true)", "INSERT INTO orders SELECT i, 'u' || i % 500, i % 500, 1 FROM generate_series(1, 5000) i",
		"INSERT INTO items SELECT i, i, 1 FROM generate_series(1, 5000) i", "INSERT INTO members VALUES ('ann', 1), ('bob', 2)")
	for _, policy := range policies[:4] {
		nodetest.Exec(t, c, "ALTER POLICY p ON orders USING ("+strings.ReplaceAll(policy, "@", "orders")+")")
		for _, query := range []string{
			"SELECT * FROM orders WHERE team = $1 ORDER BY n DESC, id LIMIT 5",
			"SELECT count(*), sum(price), avg(n), max(id), json_agg(id) FROM orders WHERE team = $1",
			"SELECT o.id, i.n FROM items i JOIN orders o ON o.id = i.of_order WHERE o.team = $1",
			"SELECT o.id, count(i.n) FROM orders o LEFT JOIN items i ON o.id = i.of_order WHERE o.team = $1 GROUP BY 1",
			"SELECT id, (SELECT sum(n) FROM items WHERE of_order = o.id) FROM orders o WHERE id = $1",
			"SELECT id, jsonb_build_object('n', n), concat(owner, n) FROM orders WHERE team = $1 AND to_timestamp(n) < now()",
			"SELECT DISTINCT ON (owner) owner, id FROM orders WHERE team = ANY(ARRAY[$1::int, 1]) ORDER BY owner, id",
		} {
			before := s.LiveQueries()
			pages := []*page{openPage(t, s.HTTP, basic("ann")), openPage(t, s.HTTP, basic("bob"))}
			for _, p := range pages {
				for i := range 40 {
					p.subscribe(query, i)
				}
				p.settle()
			}
			if now := s.LiveQueries(); now.Queries != 1 || now.Subscriptions != 80 || now.Reruns > before.Reruns || now.Memory > 8*limit.MiB {
				t.Errorf("%s under %s: %+v after %d reruns", query, policy, now, before.Reruns)
			}
			pages[0].close()
			pages[1].close()
			nodetest.Until(t, "the circuit to end", func() bool { return s.LiveQueries().Queries == 0 && s.LiveQueries().Memory == 0 })
		}
	}
}
