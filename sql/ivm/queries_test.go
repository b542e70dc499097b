package ivm

import (
	"context"
	"math/rand/v2"
	"runtime"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// planOfQuery plans a query over l, r and s. They have no keys here, so the row executor reads them whole.
func planOfQuery(t *testing.T, query string) plan.Node {
	t.Helper()
	return planOver(t, query, tableL, tableR, streamS)
}

func planOver(t testing.TB, query string, relations ...*catalog.Relation) plan.Node {
	t.Helper()
	var rels []*catalog.Relation
	for _, r := range relations {
		rels = append(rels, &catalog.Relation{ID: r.ID, Schema: "pg_catalog", Name: r.Name, Kind: r.Kind, Columns: r.Columns, Options: r.Options, Partitions: r.Partitions})
	}
	list, err := parse.Parse(query)
	if err != nil {
		t.Fatal(err)
	}
	st, _, err := bind.Analyze(list[0], bind.Options{Catalog: catalog.New(rels...).Current(), As: auth.NewRoles(nil).Root(), Stored: true})
	if err != nil {
		t.Fatal(err)
	}
	return optimize.Optimize(st.(*plan.Select).Query)
}

// followedBy lists queries by their class and an operator that their circuit must have.
var followedBy = []struct {
	class    Class
	operator string
	queries  []string
}{
	{Incremental, "expand each row", []string{
		"select id, generate_series(1, v), unnest(array[k, 'x']) from l",
		"select k, sum(g), max(o) from s, generate_series(1, v) with ordinality x(g, o) group by k",
		"select id, g from l left join lateral generate_series(3, v) g on g <> id",
		"select g, count(id) from generate_series(0, 9) g left join l on v = g group by g",
		"select count(*) from (select l.v from l join r using (k)) j, generate_series(1, v)",
		"select id, (select sum(g) from generate_series(1, v) g) from l",
	}},
	{Incremental, "top ", []string{
		"select * from (select id, row_number() over () r from (select id from l order by v desc, id) x) y where r < 3",
		"select * from (select id, k, row_number() over (partition by k order by v desc, id) r from l) x where r <= 3",
		"select * from (select k, v, row_number() over (partition by k order by v) r from s) x where r < 6",
		"select v from (select v, row_number() over (partition by n order by v) r from s) x where 4 >= r",
		"select id from (select id, v, rank() over (partition by b order by v nulls first) r from l) x where r = 1 and id > 3",
		"select * from (select k, rank() over (partition by b order by v) r from s) x where r <= 7",
		"select * from (select k, dense_rank() over (order by v desc) r from s) x where r = 3",
		"select * from (select k, dense_rank() over (order by v) r from l) x where r between 2 and 3",
		"select * from (select k, rank() over (order by v) r from l) x where r < 0",
		"select id from l order by v fetch first 3 rows with ties",
		"select l.id, x.* from l left join lateral (select s.id, l.v, 1 from s where s.k = l.k order by s.v, s.id limit 2) x on x.id > l.id",
		"select l.id, x.* from l, lateral (select id, v from r where r.n = l.n order by id desc limit 2) x where x.v > 2",
		"select id, (select v from r where r.k = l.k order by id desc limit 1), (select v from s order by id desc limit 1) from l",
	}},
	{Incremental, "rows around changes", []string{
		"select id, lag(v) over w, lead(v, 2, -1) over w from l window w as (partition by b order by ts, id)",
		"select id, lag(v, -2) over (order by v desc, id), lag(k) over (partition by c order by id) from s",
		"select v, sum(v) over (order by v rows between 2 preceding and 1 following) from s",
		"select id, avg(f / 3) over (order by ts, id rows 3 preceding) from s",
		"select id, array_agg(k) filter (where b) over (order by n, id rows between 1 following and 2 following) from l",
		"select id, first_value(v) over (order by iv, id rows between 3 preceding and current row exclude current row) from l",
		"select k, lag(count(*)) over (order by k) from l group by k",
	}},
	{Incremental, "as-of join", []string{
		"select l.id, x.* from l left join lateral (select id, k from r where r.k = l.k and r.ts <= l.ts order by ts desc, id limit 1) x on true",
		"select s.k, x.* from s, lateral (select ts from r where s.ts > r.ts order by ts desc limit 1) x",
		"select s.id, x.* from s left join lateral (select r.id - s.id d, 1 from r where r.n = s.n and r.v >= s.v order by v, id limit 1) x on x.d > 0",
		"select l.id, x.* from l left join lateral (select id from s where s.v > l.v and s.v < l.v + 2 and b order by v, id desc limit 1) x on true",
		"select id, coalesce((select v from l p where p.b = l.b and p.id < l.id order by id desc limit 1), 0) from l",
	}},
	{Incremental, "left join", []string{
		"select id from l where v not in (select v from r where b)",
		"select id, v in (select v from r where k = 'a') from s",
		"select id from l where b or v in (select id from r)",
	}},
	{ByGroup, "recompute affected groups", []string{
		"select id, row_number() over () from (select id from l order by v desc, id) x",
		"select id, sum(v) over (partition by k order by id), rank() over (partition by b order by v), count(*) over () from l",
		"select id, lag(id, v) over (partition by k order by id), ntile(3) over (partition by k order by id) from s",
		"select count(*) over (partition by k) from l",
		"select id, array(select id from r order by v desc, id limit 4) from l",
		"select id, sum(d) over (partition by n order by v range 2 preceding) from l",
		"select id, (select count(*) from r where r.k = l.k and r.v < l.v) from l",
		"select id, array(select r.id from r join s using (v) where r.k = l.k order by 1) from l",
		"select id from l where v > all (select v from r where r.n = l.n) and f >= any (select f from s where s.b = l.b) and id > 2",
		"select b, sum((select max(id) from r where r.v < l.v)) from (select v + 1 v, b from l) l group by b",
		"select id, case when id < 0 then (select v from r where r.k = l.k) end from l",
		"select id, (select k from r where r.id = l.v) from l",
		"select l.id, s.id from l join s on l.k = s.k and s.v in (select v from r where r.b = l.b and r.id > s.id order by id limit 2)",
		"select l.id, x.* from l left join lateral (select v from r where r.k = l.k except select v from s where s.k = l.k and b) x on true",
		"with w as (select * from r where v > 1) select w.id, x.* from w, lateral (select id from w o where o.k = w.k order by abs(o.v - w.v), id limit 2) x",
	}},
	{Incremental, "fold", []string{
		"select k, array_agg(id) from (select * from l order by v desc, id limit 9) x group by k",
	}},
	{Recompute, "recompute", []string{
		"with recursive c as (select v from l union select v + 1 from c where v < 9) select * from c",
		"select l.id, x.* from l, lateral (select v from r where r.k = l.k except select v from s where s.b = l.b) x",
		"select id, to_json(lag(row(k, v)) over (order by id))::text from l",
	}},
}

func TestQueriesEqualRowExecutor(t *testing.T) {
	for _, kind := range followedBy {
		for _, query := range kind.queries {
			t.Run(query, func(t *testing.T) {
				n := planOfQuery(t, query)
				if p, err := Compile(context.Background(), n, Options{}); err == nil && !strings.Contains(Explain(p), kind.operator) {
					t.Errorf("no operator %q in\n%s", kind.operator, Explain(p))
				}
				for seed, every := range []int{1, 1, 4, 20} {
					check(t, n, kind.class, randomTicks(rand.New(rand.NewPCG(uint64(seed), 7)), 20, 10), every, seed == 2, nil)
				}
				for seed := range uint64(2) {
					check(t, n, kind.class, randomTicks(rand.New(rand.NewPCG(seed, 9)), 20, 10), 1+2*int(seed), seed == 1, newEvicting(t, seed))
				}
			})
		}
	}
}

func TestRanksAndFunctionsKeepNoStream(t *testing.T) {
	for _, query := range []string{"select id, g from s, generate_series(1, v) g",
		"select * from (select id, row_number() over (partition by k order by id desc) r from s) x where r = 1"} {
		p, err := Compile(context.Background(), planOfQuery(t, query), Options{})
		if err != nil {
			t.Fatal(err)
		}
		rows := randomTicks(rand.New(rand.NewPCG(1, 1)), 20, 10)[19].after[streamS.ID]
		_, err = p.Circuit.Step(t.Context(), map[delta.RelationID]delta.Delta{streamS.ID: {Rows: record(streamS, rows)}}, delta.Position{Sequence: 1})
		entries := 0
		for _, n := range p.graph.Nodes() {
			entries += n.Entries
		}
		if err != nil || entries > 5 || p.Unbounded != nil {
			t.Errorf("%s: %d entries, warnings %q, %v", query, entries, p.Unbounded, err)
		}
	}
}

// The bytes that a tick allocates measure its work on any machine. Reading the large key would take megabytes.
func TestChangeInLargeKeyCostsItsNeighbours(t *testing.T) {
	const size = 20_000
	rng := rand.New(rand.NewPCG(1, 1))
	rows := make([]row.Row, size)
	for i := range rows {
		rows[i] = randomRow(rng, int64(i))
		rows[i][1] = row.NewText("large")
	}
	for _, query := range []string{
		"select id, lag(v) over w, avg(f) over (w rows 5 preceding) from l window w as (partition by k order by id)",
		"select * from (select id, rank() over (partition by k order by id desc) r from l) x where r <= 3",
		"select id, (select v from l p where p.k = l.k and p.id < l.id order by id desc limit 1) from l",
	} {
		p, err := Compile(context.Background(), planOfQuery(t, query), Options{})
		if err != nil {
			t.Fatal(err)
		}
		var before, after runtime.MemStats
		for i, d := range []delta.Delta{{Rows: record(tableL, rows)}, {Rows: record(tableL, []row.Row{rows[9], rows[size-1]}), Weights: []int64{-1, -1}}} {
			runtime.ReadMemStats(&before)
			out, err := p.Circuit.Step(context.Background(), map[delta.RelationID]delta.Delta{tableL.ID: d}, delta.Position{Sequence: uint64(i + 1)})
			runtime.ReadMemStats(&after)
			if err != nil || out.Len() == 0 {
				t.Fatalf("%s: %d changes, %v", query, out.Len(), err)
			}
		}
		if bytes := after.TotalAlloc - before.TotalAlloc; bytes > 300<<10 {
			t.Errorf("%s: two deletions allocate %d bytes", query, bytes)
		}
	}
}
