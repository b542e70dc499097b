package ivm

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/views/catalog"
)

// orderedQueries are, by a word of their operator, the queries that keep ordered state.
var orderedQueries = map[string][]string{
	"running": {
		"select id, sum(v) over (order by id) from l",
		"select id, sum(d) over w, avg(v) over w, count(k) over w, count(*) filter (where b) over w from l window w as (partition by b order by v desc, id)",
		"select id, sum(n) over w, avg(d) over w, sum(iv) over w, min(k) over w, max(ts) over w, bool_and(b) over w from l window w as (order by v nulls first)",
		"select id, rank() over w, dense_rank() over w from l window w as (order by n)",
		"select v, row_number() over (order by v), sum(v) over (order by v rows unbounded preceding) from s",
		"select row_number() over () from l",
		"select id, row_number() over w, lag(k) over w, lag(v, 3, -1) over w, first_value(c) over w, last_value(v) over w from l window w as (order by ts, id)",
		"select id, max(v) over (order by id), dense_rank() over (partition by k order by f) from s",
	},
	"recursion": {
		"with recursive x (n) as (select v from s where id % 7 = 0 union select (l.id % 11)::int from x join l on l.v = x.n where b) select * from x",
		"with recursive x (a, z) as (select v, id % 9 from r where id % 3 = 0 union select a, l.id % 9 from x, l where l.v = z and l.id % 4 = 0) select a, count(*) from x group by a",
		"with recursive x (id, depth, path) as (select id, 1, array[id] from l where id < 40 union all " +
			"select l.id, depth + 1, path || l.id from x join l on l.id / 2 = x.id and l.id > x.id) select x.*, r.k from x left join r on r.v = depth and r.id % 9 = 0",
		"with recursive x (n, d) as (select v, 0 from s where id % 9 = 0 union all select r.v, x.d + 1 from x join r on r.id % 23 = x.n where x.d < 2) select * from x",
		"with recursive x (n) as (select 1 union select n + g from x, generate_series(1, 2) g where n in (select v from l where id % 5 = 0)) select * from x a, x b where a.n < b.n",
		"with recursive x (k, n) as (select k, v from l where id % 6 = 0 union select m.k, m.n from x join (select k, count(*)::int % 5 n, min(v) v from r group by k) m on m.v = x.n) table x",
	},
	"fold": {
		"select v, string_agg(k, ',' order by id), count(distinct k), max(f) from l group by v",
		"select array_agg(id order by ts, id), mode() within group (order by v) from l",
	},
	"by rank": {
		"select percentile_cont(0.5) within group (order by f), percentile_disc(0.9) within group (order by k desc) from l",
		"select b, percentile_cont(array[0, 0.25, null, 1]) within group (order by v desc), percentile_cont(0.3) within group (order by iv) from l group by b",
		"select k, percentile_disc(array[0.9, 0.1]) within group (order by id) filter (where b), count(*) from s group by k",
		"select percentile_disc(0) within group (order by ts), percentile_cont(null::float8) within group (order by v) from l",
	},
	"compare with a subquery": {
		"select id from l where v > (select avg(v) from l)",
		"select id from l where v <= (select round(avg(v) / 2, 1)::float8 from r)",
		"select id, k from l where (select max(f) - 1 from r where b) >= f",
		"select v from s, (select count(*) / 9 as most from l having count(*) % 3 > 0) x where v <= most",
		"select k from l group by k having sum(d) >= (select sum(d) * 0.2 from l)",
		"select count(*) from l where ts <= (select min(ts) from r where v = 1) and n > (select avg(n) from s)",
	},
}

func TestOrderedStateEqualsRowExecutor(t *testing.T) {
	for operator, queries := range orderedQueries {
		for _, query := range queries {
			t.Run(query, func(t *testing.T) {
				n := planOfQuery(t, query)
				p, err := Compile(t.Context(), n, Options{Semantics: catalog.WatermarkSemantics})
				if err != nil || !strings.Contains(Explain(p), operator) {
					t.Fatalf("%v, or no operator %q in\n%s", err, operator, Explain(p))
				}
				for seed := range uint64(testenv.Repeats(2, 3, 30)) {
					var disk *evicting
					if seed%3 == 1 {
						disk = newEvicting(t, seed)
					}
					ticks := randomTicks(rand.New(rand.NewPCG(seed, 5)), 25, 40)
					checkUnder(t, catalog.WatermarkSemantics, n, Incremental, ticks, 1+int(seed%3), seed > 0, disk)
				}
			})
		}
	}
}
