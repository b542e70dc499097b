package physical_test

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/statistics"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

func TestMain(m *testing.M) { nodetest.Main(m) }

var seeds = flag.Uint64("seeds", 0, "the number of seeds of TestPlansAgree; default 1, or 4 for conformance")

// domains are the columns of the generated tables, with values. Those of one family are compared with each other.
var domains = []struct{ name, typ, family, values string }{
	{"k", "int NOT NULL", "int", "0|1|2|3"},
	{"n", "smallint", "int", "0|1|2|-1|7|9|12|20|21|32767"},
	{"r", "bigint", "int", "1|2|3|5|8|13|21|34|55|89|144"},
	{"price", "numeric", "numeric", "0|1|1.00|-2.5|0.05|70|NaN"},
	{"f", "float4", "float", "0|-0|1|-2.5|0.25|NaN|Infinity"},
	{"word", "varchar(9)", "text", "a|A|ab|abc|a_|a%|b||é|éa"},
	{"ok", "boolean", "bool", "t|f"},
	{"day", "date", "time", "2024-03-31|2024-03-30|2024-10-27|1969-12-31|infinity"},
	{"ts", "timestamp", "time", "2024-03-31 00:00|2024-03-31 02:30|2024-03-31 03:10|2024-10-27 02:30|2024-10-27 01:59|-infinity"},
	{"at", "timestamptz", "time", "2024-03-30 23:00Z|2024-03-31 01:20Z|2024-10-27 00:40Z|2024-10-27 01:20Z|2024-10-26 22:00Z"},
}

// In a template, {a|b} is one of the alternatives, {x} to {z} are columns that stay the same throughout, {like x} is a column that can be
// compared with x, {v x} a constant for x, and {test l} a condition on the row l.
var (
	placeholder = regexp.MustCompile(`\{[^{}]*\}`)
	conditions  = []string{
		"@.{x} {=|=|<|<=|>|>=} {v x}", "@.{x} = {v x} AND @.{y} {=|>|<=} {v y}", "@.{x} IS {|NOT} NULL", "@.{x} IN ({v x}, {v x}, {v x})",
		"@.{x} IN ({v x}, {v x}) AND @.{y} IN ({v y}, {v y})", "@.{x} BETWEEN {v x} AND {v x}", "(@.{x} = {v x} OR @.{y} {=|<} {v y} OR @.id = 7)",
		"(@.{x}, @.{y}) {<|<=|>|>=} ({v x}, {v y})", "(@.{x}, @.{y}) IN (({v x}, {v y}), ({v x}, {v y}), ({v x}, {v y}))", "{|NOT} @.ok", "@.ok IS {TRUE|FALSE}",
		"{@.word|lower(@.word)} LIKE '{a%|a\\_%|ab_|é%|%b|a\\%|}'", "@.word ~ '{^a|^ab?|^ab*c|a|^a.c|^(?:a)|^ab+|^}'", "NOT (@.{x} {<|>=|<>|=} {v x} {OR|AND} @.{y} IS {|NOT} NULL)", "@.id {=|<|>} {3|20|140}", "({v x} IS NULL OR @.{x} >= {v x})", "@.{x} IS NULL AND @.{y} > {v y}",
		"@.{x} IN (SELECT s.{like x} FROM {table} s WHERE s.id < {3|9})", "@.{x} = (SELECT {min|max}(s.{like x}::{type x}) FROM {table} s WHERE s.k = 1 AND s.id < 20)",
		"@.{x} > {v x} AND @.{x} > {v x} AND @.{x} <= {v x}", "@.k = 1 AND @.{x} {=|>} {v x}", "(@.id IN (SELECT r FROM {table} s WHERE s.id < 5) OR @.{x} = {v x})",
	}
	direction = "{||DESC|DESC|NULLS FIRST|DESC NULLS LAST}"
	order     = " ORDER BY l.{x} " + direction + ", {l.{y} " + direction + ",|} l.id {|DESC}"
	page      = " LIMIT {1|5|40} OFFSET {0|0|3}"
	link      = "{l.r = m.id|l.id = m.r|l.{z} = m.{like z}|l.k = m.k AND l.n = m.n|l.id = m.id AND l.{z} <= m.{like z}|(l.r = m.id OR l.n = m.id)}"
	shapes    = []string{
		"SELECT id FROM {table} l WHERE {test l}", "SELECT count(*), sum(k) FROM {table} l WHERE {test l} AND {test l}",
		"SELECT id FROM {table} l {|WHERE {test l}}" + order + page,
		"SELECT id FROM {table} l WHERE l.{x} {= {v x}|IN ({v x}, {v x}, {v x})|IS NULL|> {v x}}" + order + page,
		"SELECT id FROM {table} l WHERE (l.{x}, l.{y}, l.id) {>|<|>=} ({v x}, {v y}, 70) {|AND {test l}}" + order + page,
		"SELECT id FROM {table} l WHERE (l.{x} {<|>} {v x 1} OR l.{x} = {v x 1} AND l.{y} {<|>} {v y})" + order + page,
		"SELECT min(n), max({r|id|n}), max(word), min(day) FROM {table} l {|WHERE {test l}}", "SELECT {min|max}({k|r|n|word|at}) FROM {table} l {|WHERE k = 2}",
		"SELECT l.id, m.id FROM {table} l {|LEFT|RIGHT|FULL} JOIN {table} m ON l.r = m.id WHERE {test l}",
		"SELECT l.id, m.id FROM {table} l {|LEFT|RIGHT} JOIN {relation} m ON " + link + " {|AND {test m}|AND {test l}} WHERE {{test l}|{test m}}",
		"SELECT l.id, m.id FROM {table} l {|LEFT} JOIN {relation} m ON " + link + order + ", m.id" + page,
		"SELECT l.id, m.id, o.id FROM {relation} l {|LEFT} JOIN {table} m ON " + link + " {|LEFT} JOIN {relation} o ON o.id = m.r WHERE {{test o}|{test m}} AND l.id < 30",
		"SELECT l.id, o.id FROM {table} o, {table} m, {table} l WHERE l.r = m.id AND o.{r|id} = m.{id|n} AND {test o}" + order + ", o.id, m.id" + page,
		"SELECT l.id, m.id, o.id FROM {table} l JOIN {relation} m USING (k, n) JOIN {table} o USING (k, n) WHERE {test o} AND m.id < 40",
		"SELECT id FROM {table} l WHERE (l.{x}, l.{y}) IN (SELECT {x}, {y} FROM {table} m WHERE m.id < 9 ORDER BY id LIMIT 4) OR l.id = 3",
		"SELECT id FROM {relation} l WHERE {|NOT} EXISTS (SELECT FROM {relation} m WHERE " + link + " AND {test m}) {|AND {test l}}",
		"SELECT id FROM {table} l WHERE l.{z} IN (SELECT m.{like z} FROM {relation} m WHERE {test m})" + order + page,
		"SELECT k, n, count(*) FROM {table} l {|WHERE {test l}} GROUP BY k, n ORDER BY {k {|DESC}, n|n " + direction + ", k} LIMIT {2|9}",
		"SELECT l.id, count(m.id) FROM {table} l LEFT JOIN {table} m ON m.r = l.id GROUP BY l.id ORDER BY l.id {|DESC}" + page,
		"SELECT DISTINCT n, k FROM {table} l ORDER BY n " + direction + ", k" + page, "SELECT DISTINCT ON (k) k, n FROM {table} l ORDER BY k {|DESC}, n {|DESC}",
		"SELECT id FROM {relation} l" + order + page,
		"SELECT id, {row_number()|lag(id)|lead(id, {1|3|-2})|lag(id, -2)|sum(id)|ntile(3)} OVER w FROM {table} l {|WHERE {test l}} " +
			"WINDOW w AS ({|PARTITION BY k} ORDER BY l.{x}, id {|ROWS BETWEEN 1 PRECEDING AND {2 FOLLOWING|UNBOUNDED FOLLOWING}}) ORDER BY {|k,} l.{x}, id" + page,
		"SELECT id, {rank()|dense_rank()|count(*)|sum(k)} OVER w FROM {table} l " +
			"WINDOW w AS (ORDER BY l.{x} {|GROUPS BETWEEN 1 PRECEDING AND {1 PRECEDING|1 FOLLOWING|CURRENT ROW}}) ORDER BY l.{x} {||DESC}, id" + page,
		"SELECT * FROM (SELECT id, {rank|dense_rank}() OVER w AS n, count(*) OVER w FROM {table} l WINDOW w AS ({||PARTITION BY k} ORDER BY l.{x} " + direction + ")) s WHERE n {<=|<|=|>} {0|1|30}",
		"SELECT * FROM (SELECT id, row_number() OVER w AS n, lead(id) OVER w FROM {table} l WINDOW w AS (ORDER BY l.{x} " + direction + ", id)) s WHERE n {<=|<|=} {-1|1|30|NULL}",
		"SELECT id, (SELECT {count(*)|max(m.n)} FROM {table} m JOIN {table} o ON o.id = m.r WHERE " + link + " AND o.k >= l.k) FROM {table} l WHERE id < 12",
		"SELECT l.id, m.id FROM {table} l, LATERAL (SELECT id FROM {table} m WHERE m.k = l.k AND m.{x} <= l.{like x} ORDER BY m.{x} DESC, id LIMIT 2) m WHERE {test l}",
		"WITH w AS MATERIALIZED (SELECT * FROM {table} s WHERE {test s}) SELECT l.id, m.id FROM w l JOIN {relation} m ON " + link,
		"WITH RECURSIVE up AS (SELECT id, r FROM {table} s WHERE id = 90 UNION SELECT m.id, m.r FROM {table} m JOIN up ON m.id = up.r) SELECT id FROM up",
	}
	relations = []string{"{table}", "{table}", "(SELECT * FROM {table} s WHERE {test s})", "(SELECT * FROM a UNION ALL SELECT * FROM b)",
		"(SELECT s.* FROM {table} s JOIN {table} u ON u.id = s.r WHERE {test u})", "(WITH v AS MATERIALIZED (SELECT * FROM {table} s) SELECT * FROM v)",
		"(SELECT DISTINCT ON (r) * FROM {table} s ORDER BY r, id)"}
)

type generator struct {
	*rand.Rand
	// indexed are the columns of each index, which queries prefer.
	indexed [][]int
}

func pick[T any](g *generator, list []T) T { return list[g.IntN(len(list))] }

func (g *generator) like(column int) int {
	for {
		if other := g.IntN(len(domains)); domains[other].family == domains[column].family {
			return other
		}
	}
}

func (g *generator) value(column int) string {
	d := domains[column]
	typ, _, _ := strings.Cut(d.typ, " ")
	if g.IntN(8) == 0 && d.name != "k" {
		return "NULL::" + typ
	}
	return "'" + pick(g, strings.Split(d.values, "|")) + "'::" + typ
}

func (g *generator) expand(template string) string {
	index, kept := pick(g, g.indexed), ""
	columns := map[string]int{"x": index[0], "y": index[1], "z": pick(g, g.indexed)[0]}
	for placeholder.MatchString(template) {
		template = placeholder.ReplaceAllStringFunc(template, func(p string) string {
			if p = p[1 : len(p)-1]; strings.Contains(p, "|") {
				return pick(g, strings.Split(p, "|"))
			}
			switch words := strings.Fields(p); words[0] {
			case "table":
				return pick(g, []string{"a", "b"})
			case "relation":
				return g.expand(pick(g, relations))
			case "test":
				return g.expand(strings.ReplaceAll(pick(g, conditions), "@", words[1]))
			case "like":
				return domains[g.like(columns[words[1]])].name
			case "type":
				return strings.Fields(domains[columns[words[1]]].typ)[0]
			case "v":
				if len(words) == 2 {
					return g.value(g.like(columns[words[1]]))
				} else if kept == "" {
					kept = g.value(columns[words[1]])
				}
				return kept
			}
			return domains[columns[p]].name
		})
	}
	return template
}

func (g *generator) insert(table string, from, to int) string {
	var list []string
	for id := from; id < to; id++ {
		values := []string{strconv.Itoa(id)}
		for i := range domains {
			values = append(values, g.value(i))
		}
		list = append(list, "("+strings.Join(values, ", ")+")")
	}
	return "INSERT INTO " + table + " VALUES " + strings.Join(list, ", ")
}

func (g *generator) schema() (statements []string) {
	for range 4 {
		g.indexed = append(g.indexed, g.Perm(len(domains))[:2])
	}
	for _, table := range []string{"a", "b"} {
		columns := "id int"
		for _, d := range domains {
			columns += ", " + d.name + " " + d.typ
		}
		statements = append(statements, fmt.Sprintf("CREATE TABLE %s (%s, PRIMARY KEY (%s))", table, columns, map[string]string{"a": "id", "b": "k, id"}[table]), g.insert(table, 1, 150))
		for _, x := range g.indexed {
			statements = append(statements, g.expand(fmt.Sprintf("CREATE INDEX ON %s (%s, %s {|DESC} {|, id}) {|||WHERE k = 1|WHERE %[2]s IS NOT NULL|WHERE %[2]s {<|>=|<>} %[4]s|WHERE %[2]s IN (%[4]s, %[5]s) OR %[2]s IS NULL}",
				table, domains[x[0]].name, domains[x[1]].name, g.value(x[0]), g.value(x[0]))))
		}
		statements = append(statements, g.expand("CREATE INDEX ON "+table+" ({r|n|k, n|lower(word)|word, ok})"), "CREATE INDEX ON "+table+" (r)", "CREATE UNIQUE INDEX ON "+table+" (id, n)")
	}
	return statements
}

// TestPlansAgree compares random queries over random indexes with PostgreSQL: on a server, in a transaction that has changed the rows,
// and in the plans that random sizes of tables lead to.
func TestPlansAgree(t *testing.T) {
	postgres, err := pgx.Connect(t.Context(), testenv.Postgres(t))
	if err != nil {
		t.Fatal(err)
	}
	defer postgres.Close(context.Background())
	server := nodetest.Start(t)
	ours := server.Connect(t)
	both := func(statements ...string) {
		nodetest.Exec(t, postgres, statements...)
		nodetest.Exec(t, ours, statements...)
	}
	both("SET timezone = 'Europe/Berlin'")
	// Its indexes lose rows when they compare local times with an instant near a change of the offset.
	nodetest.Exec(t, postgres, "SET enable_indexscan = off", "SET enable_bitmapscan = off", "SET jit = off")
	for seed := range cmp.Or(*seeds, testenv.Repeats(1, 1, 4)) {
		g := &generator{Rand: rand.New(rand.NewPCG(seed, 0))}
		both("DROP TABLE IF EXISTS a, b")
		both(g.schema()...)
		local := newMemory(t, server, ours)
		for _, changed := range []bool{false, true} {
			if changed {
				both("BEGIN", g.insert("a", 150, 170), g.insert("b", 150, 160), g.expand("DELETE FROM a WHERE id % 9 = 0"), g.expand("UPDATE b SET {x} = a.{x} FROM a WHERE a.id = b.id + 1 AND b.id % 4 = 0"))
			}
			for i := range 12 * len(shapes) {
				query := g.expand(shapes[i%len(shapes)])
				if strings.Contains(query, "::boolean) FROM") { // no min or max
					continue
				}
				want := comparable(query, nodetest.Text(t, postgres, query))
				if got := comparable(query, nodetest.Text(t, ours, query)); got != want {
					t.Fatalf("seed %d: %s\n%s\ngot  %q\nwant %q", seed, query, nodetest.Text(t, ours, "EXPLAIN "+query), got, want)
				}
				for try := 0; try < 4 && !changed; try++ {
					if got, shown := local.run(query, g.Rand); comparable(query, got) != want {
						t.Fatalf("seed %d, with false statistics: %s\n%s\ngot  %q\nwant %q", seed, query, shown, comparable(query, got), want)
					}
				}
			}
		}
		both("COMMIT")
	}
}

var endsInLimit = regexp.MustCompile(`LIMIT \d+( OFFSET \d+)?$`)

func comparable(query, answer string) string {
	lines := strings.Split(answer, "\n")
	if !endsInLimit.MatchString(query) {
		slices.Sort(lines)
	}
	return strings.Join(lines, " ")
}

// memory runs queries over rows in memory, with sizes of tables that it makes up.
type memory struct {
	t       *testing.T
	catalog *catalog.Snapshot
	tables  map[string][]row.Row
	ectx    expr.Ctx
	random  *rand.Rand
}

func newMemory(t *testing.T, server *nodetest.Server, c *pgx.Conn) *memory {
	zone, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	m := &memory{t: t, catalog: server.Catalog.Current(), tables: map[string][]row.Row{}, ectx: expr.Ctx{Location: zone}, random: rand.New(rand.NewPCG(0, 0))}
	for _, table := range []string{"a", "b"} {
		literals := "id::text"
		for _, d := range domains {
			literals += " || ', ' || quote_nullable(" + d.name + ") || '::" + strings.Fields(d.typ)[0] + "'"
		}
		m.tables[table], _ = m.rows("VALUES " + nodetest.Text(t, c, "SELECT string_agg('(' || "+literals+" || ')', ', ') FROM "+table))
	}
	return m
}

func (m *memory) rows(query string) ([]row.Row, *exec.Prepared) {
	must := func(err error) {
		if err != nil {
			m.t.Fatalf("%s: %v", query, err)
		}
	}
	list, err := parse.Parse(query)
	must(err)
	ectx := m.ectx
	st, _, err := bind.Analyze(list[0], bind.Options{Catalog: m.catalog.In(catalog.DatabaseID), SearchPath: []string{"public"}, As: auth.NewRoles(nil).Root(), Literals: &bind.Literals{Session: &ectx}})
	must(err)
	p, err := exec.PrepareIn(m.t.Context(), optimize.Optimize(st.(*plan.Select).Query), m)
	must(err)
	all, err := p.All(m.t.Context(), m, &ectx, exec.Options{})
	must(err)
	return all, p
}

func (m *memory) run(query string, random *rand.Rand) (answer, shown string) {
	m.random = rand.New(rand.NewPCG(random.Uint64(), 0))
	all, p := m.rows(query)
	var lines []string
	for _, r := range all {
		fields := make([]string, len(r))
		for i, v := range r {
			if !v.IsNull() {
				fields[i] = string(row.Format{Location: m.ectx.Location}.AppendText(nil, p.Columns()[i].Type, v))
			}
		}
		lines = append(lines, strings.Join(fields, "|"))
	}
	return strings.Join(lines, "\n"), plan.Format(p.Plan().Root, nil)
}

func (m *memory) Rows(*catalog.Relation) (float64, bool) {
	return math.Pow(10, 7*m.random.Float64()), true
}
func (m *memory) Column(*catalog.Relation, int) *statistics.Column { return nil }
func (m *memory) Indexed(*catalog.Relation, *catalog.Index) bool   { return m.random.IntN(5) > 0 }
func (m *memory) Context() *expr.Ctx                               { return &m.ectx }

func (m *memory) Get(ctx context.Context, rel *catalog.Relation, key []row.Value, want []int, _ plan.LockStrength) (row.Row, bool, error) {
	it, _ := m.Scan(ctx, &exec.ScanRequest{Relation: rel, Equal: key, Columns: want})
	if found, _ := it.Next(); len(found) > 0 {
		return found[0], true, nil
	}
	return nil, false, nil
}

// Scan keeps to the least that a request asks for: other columns are NULL, and rows have no order unless one is wanted.
func (m *memory) Scan(_ context.Context, q *exec.ScanRequest) (exec.Iterator, error) {
	var found []row.Row
	for _, r := range m.tables[q.Relation.Name] {
		if (q.Index == nil || q.Relation.In(q.Index, r)) && q.Within(r) {
			found = append(found, slices.Clone(r))
		}
	}
	m.random.Shuffle(len(found), func(i, j int) { found[i], found[j] = found[j], found[i] })
	if q.Ordered {
		slices.SortFunc(found, func(a, b row.Row) int {
			return slices.Compare(rows.AppendOrderedKey(nil, q.Relation, q.Key(), a), rows.AppendOrderedKey(nil, q.Relation, q.Key(), b))
		})
	}
	if q.Reverse {
		slices.Reverse(found)
	}
	for _, r := range found {
		for i := range r {
			if q.Columns != nil && !slices.Contains(q.Columns, i) {
				r[i] = row.Null
			}
		}
	}
	return &batches{found, 1 + m.random.IntN(20)}, nil
}

type batches struct {
	rows []row.Row
	size int
}

func (b *batches) Next() (next []row.Row, _ error) {
	n := min(b.size, len(b.rows))
	next, b.rows = b.rows[:n:n], b.rows[n:]
	return next, nil
}

func (*batches) Close() error { return nil }
