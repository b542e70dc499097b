package ivm

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// failingQueries fail on some states of the random relations. The second text, if any, gives the rows that the view has beside its faults.
var failingQueries = [][2]string{
	{"select id, 12 / v from l", "select id, 12 / v from l where v <> 0 or v is null"},
	{"select id from l where b and 12 / v > 3", "select id from l where b and 12 / nullif(v, 0) > 3"},
	{"select id, nullif(k, 'a')::int from l where k < 'c'", "select id, null::int from l where k = 'a'"},
	{"select id, chr(v) from l", "select id, chr(v) from l where v is distinct from 0"},
	{"select k, sum(12 / v), count(*) from l group by k", "select k, sum(12 / v), count(*) from l where v is distinct from 0 group by k"},
	{"select k, 1 / (count(*) - 2) from l group by k", "select k, 1 / (count(*) - 2) from l group by k having count(*) <> 2"},
	{"select k, sum(f * 1e308::float8) from l group by k"},
	{"select b, sum((f * 2e38::float8)::real) from l group by b"},
	{"select k, jsonb_object_agg(v, 1) is null from l group by k", "select k, false from l group by k having count(*) = count(v)"},
	{"select l.id, r.id, 12 / (l.v - r.v) from l join r using (k)", "select l.id, r.id, 12 / (l.v - r.v) from l join r using (k) where l.v - r.v is distinct from 0"},
	{"select l.id, r.id from l join r on l.k = r.k and 12 / (l.v - r.v) > 2", "select l.id, r.id from l join r on l.k = r.k and 12 / nullif(l.v - r.v, 0) > 2"},
	{"select l.id, r.id from l full join r on l.k = r.k and 12 / (l.v - r.v) > 2", "select l.id, r.id from l full join r on l.k = r.k and 12 / nullif(l.v - r.v, 0) > 2"},
	{"select r.id, 1 / coalesce(l.id, 0) from l right join r using (b)"},
	{"select id, g from l, generate_series(1, 9, v) g", "select id, g from l, generate_series(1, 9, nullif(v, 0)) g"},
	{"select id, generate_series(1, 9, v) from l", "select id, generate_series(1, 9, nullif(v, 0)) from l"},
	{"select id, (select r.id from r where r.v = l.v) from l",
		"select id, (select min(r.id) from r where r.v = l.v) from l where (select count(*) from r where r.v = l.v) < 2"},
	{"select id, (select r.id from r where b) from l"},
	{"select id, (select sum(12 / (r.v - l.v)) from r where r.k = l.k) from l"},
	{"select id, (select sum(12 / r.v) from r where r.k = l.k) from l"},
	{"select id, (select max(12 / r.v) from r where r.k = l.k) from l where b"},
	{"select id, case when b then (select r.id from r where r.v = l.v) end from l"},
	{"select id, case when b then (select 1 / (count(*) - 1) from r) end from l"},
	{"select id, (select 1 / (count(*) - 1) from r) from l where b"},
	{"select id, sum(12 / v) over (partition by k order by id) from l", "select id, sum(12 / v) over (partition by k order by id) from l where v is distinct from 0"},
	{"select id, lag(12 / v) over (partition by k order by id) from l"},
	{"select id, sum(f * 1e308::float8) over (partition by b order by id rows 1 preceding) from l"},
	{"select id, ntile(v) over (partition by k order by id) from l"},
	{"select id from l order by 12 / v, id limit 2", "select id from l where v is distinct from 0 order by 12 / v, id limit 2"},
	{"select 12 / v from l except select v from r"},
	{"with recursive x(n) as (select v from l union all select n - 1 from x where n > 5) select 12 / n from x"},
}

// safeQueries fail on no state of the relations, but on combinations of two states or on rows that a FILTER excludes.
var safeQueries = []string{
	"select k, 100 * count(*) / (select count(*) from l) from l group by k",
	"select a.id, 1 / (1 - abs(sign(coalesce(a.v, 9) - coalesce(b.v, 9)))::int) from l a join l b using (id)",
	"select a.id from l a join l b on a.id = b.id and 1 / (a.v is not distinct from b.v)::int = 1",
	"select a.id, 1 / (b.id is not null)::int from l a left join l b using (id)",
	"select b.id, 1 / (a.id is not null and b.id is not null)::int from l a full join l b using (id)",
	"select a.id, 1 / (x.id is not null)::int from l a left join lateral (select b.id from l b where b.id <= a.id order by b.id desc limit 1) x on true",
	"select k, sum(12 / v) filter (where v <> 0), count(distinct 12 / v) filter (where v > 0), max(12.0 / v) filter (where v <> 0) from l group by k",
	"select array_agg(12 / v order by 60 / v) filter (where v <> 0), string_agg((12 / v)::text, ',' order by id) filter (where v <> 0) from l",
	"select id, sum(12 / v) filter (where v <> 0) over (order by id) from l",
}

// faultyView is a Program with the sums of its rows and faults.
type faultyView struct {
	t      *testing.T
	node   plan.Node
	now    relations
	p      *Program
	rows   bag
	faults bag
}

func newFaultyView(t *testing.T, node plan.Node) *faultyView {
	v := &faultyView{t: t, node: node, rows: bag{}, faults: bag{}}
	v.compile()
	return v
}

func (v *faultyView) compile() {
	var err error
	v.p, err = Compile(v.t.Context(), v.node, Options{View: 50, Recompute: func(ctx context.Context, n plan.Node, _ delta.Position, yield func(row.Row) error) error {
		return answer(ctx, n, v.now, yield)
	}})
	if err != nil {
		v.t.Fatal(err)
	}
}

func (v *faultyView) context() context.Context {
	return processors.WithFaults(v.t.Context(), func(f processors.Fault) error {
		if f.Weight > 0 && f.Err == nil {
			v.t.Errorf("a fault has no cause: %+v", f)
		}
		id := fmt.Sprintf("%d %x", f.Operator, f.Identity)
		if v.faults[id] += f.Weight; v.faults[id] == 0 {
			delete(v.faults, id)
		}
		return nil
	})
}

func (v *faultyView) take(b processors.Batch) error {
	for i := range b.Len() {
		r := make(row.Row, len(v.p.Output))
		for c := range r {
			r[c] = row.FromArrow(b.Rows.Column(c), i, v.p.Output[c].Type)
		}
		v.rows.add(r, v.p.Output, b.Weight(i))
	}
	return nil
}

// step takes ticks [from, to) as one.
func (v *faultyView) step(ctx context.Context, ticks []tick, from, to int) {
	inputs := map[delta.RelationID]delta.Delta{}
	for _, rel := range []*catalog.Relation{tableL, tableR} {
		d := delta.Delta{Relation: rel.ID}
		var rows []row.Row
		for _, tk := range ticks[from:to] {
			rows, d.Weights = append(rows, tk.rows[rel.ID]...), append(d.Weights, tk.weights[rel.ID]...)
		}
		d.Rows = record(rel, rows)
		inputs[rel.ID] = d
	}
	v.now = ticks[to-1].after
	out, err := v.p.Circuit.Step(ctx, inputs, delta.Position{Epoch: 1, Sequence: uint64(to)})
	if err != nil {
		v.t.Fatalf("ticks %d to %d: %v\n%s", from, to, err, Explain(v.p))
	}
	_ = v.take(batchOf(out))
}

func (v *faultyView) restart() {
	var b bytes.Buffer
	if err := v.p.Circuit.Checkpoint(&b); err != nil {
		v.t.Fatal(err)
	}
	v.compile()
	if err := v.p.Circuit.Restore(&b); err != nil {
		v.t.Fatal(err)
	}
}

func (v *faultyView) fill(now relations, at int) {
	v.now = now
	err := v.p.Fill(v.context(), delta.Position{Epoch: 1, Sequence: uint64(at)}, func(id delta.RelationID, columns []int, yield func(processors.Batch) error) error {
		for piece := range slices.Chunk(now[id], 3) {
			if err := yield(op.Columns(processors.Batch{Rows: record(tableL, piece)}, columns)); err != nil {
				return err
			}
		}
		return nil
	}, v.take)
	if err != nil {
		v.t.Fatal(err)
	}
}

func (v *faultyView) String() string { return v.rows.String() + "\nfaults:\n" + v.faults.String() }

// keyedPlan plans a query whose scans know their keys.
func keyedPlan(t *testing.T, query string) plan.Node {
	return plan.Rewrite(planOfQuery(t, query), func(n plan.Node) plan.Node {
		if s, ok := n.(*plan.Scan); ok {
			scan, rel := *s, *s.Relation
			scan.Relation, rel.Key = &rel, []int{0}
			return &scan
		}
		return n
	})
}

func queryResult(t *testing.T, n plan.Node, now relations) (bag, error) {
	rows := bag{}
	return rows, answer(t.Context(), n, now, func(r row.Row) error { rows.add(r, n.Columns(), 1); return nil })
}

// shrinkingTicks is a random history that ends by deleting its rows one by one.
func shrinkingTicks(rng *rand.Rand) []tick {
	ticks := randomTicks(rng, 16, 4)
	for live := ticks[len(ticks)-1].after; len(live[tableL.ID])+len(live[tableR.ID]) > 0; {
		t := tick{rows: relations{}, weights: map[delta.RelationID][]int64{}, after: maps.Clone(live)}
		for _, id := range []delta.RelationID{tableL.ID, tableR.ID} {
			if rows := live[id]; len(rows) > 0 {
				i := rng.IntN(len(rows))
				t.rows[id], t.weights[id], t.after[id] = rows[i:i+1], []int64{-1}, slices.Delete(slices.Clone(rows), i, i+1)
			}
		}
		ticks, live = append(ticks, t), t.after
	}
	return ticks
}

// A view has faults exactly while its query fails, and its rows and faults are the same under any cut into ticks, across
// checkpoints, and when it is filled.
func TestFaultsDoNotDependOnTicks(t *testing.T) {
	for _, q := range failingQueries {
		t.Run(q[0], func(t *testing.T) {
			node, oracle, failed := planOfQuery(t, q[0]), planOfQuery(t, q[0]), 0
			if newFaultyView(t, node).p.Class != Recompute {
				node = keyedPlan(t, q[0])
			}
			for seed := range uint64(4) {
				rng := rand.New(rand.NewPCG(seed, 11))
				ticks, each, other := shrinkingTicks(rng), newFaultyView(t, node), newFaultyView(t, node)
				var disk *evicting
				if seed == 3 {
					disk = newEvicting(t, seed)
				}
				disk.use(other.p)
				for at, cut := 1, 0; at <= len(ticks); at++ {
					each.step(each.context(), ticks, at-1, at)
					want, err := queryResult(t, oracle, each.now)
					if (err != nil) != (len(each.faults) > 0) {
						t.Fatalf("seed %d, tick %d: the query gives %v, the view\n%v\n%s", seed, at, err, each, Explain(each.p))
					}
					if err != nil && q[1] != "" {
						want, _ = queryResult(t, planOfQuery(t, q[1]), each.now)
					}
					if (err == nil || q[1] != "") && want.String() != each.rows.String() {
						t.Fatalf("seed %d, tick %d: view\n%v\nwant\n%v", seed, at, each, want)
					}
					if failed += len(each.faults); rng.IntN(3) > 0 && at < len(ticks) {
						continue
					}
					other.step(other.context(), ticks, cut, at)
					filled := newFaultyView(t, node)
					disk.use(filled.p)
					filled.fill(each.now, at)
					if other.String() != each.String() || filled.String() != each.String() {
						t.Fatalf("seed %d, tick %d: tick by tick\n%v\nfrom tick %d\n%v\nfilled\n%v", seed, at, each, cut, other, filled)
					}
					if cut = at; rng.IntN(2) == 0 {
						other = filled
					}
					old := other.p
					disk.sometimes(old)
					other.restart()
					disk.use(other.p)
					disk.restored(other.p, old)
				}
			}
			if failed == 0 {
				t.Error("the query never failed")
			}
		})
	}
}

// Without a sink any evaluation that fails ends the step, also one whose result would cancel out.
func TestNothingIsEvaluatedThatDidNotExist(t *testing.T) {
	for _, query := range safeQueries {
		t.Run(query, func(t *testing.T) {
			node := planOfQuery(t, query)
			for seed := range uint64(4) {
				ticks, v := shrinkingTicks(rand.New(rand.NewPCG(seed, 12))), newFaultyView(t, node)
				for at, every := 0, 1+int(seed); at < len(ticks); at += every {
					v.step(t.Context(), ticks, at, min(at+every, len(ticks)))
					if want, err := queryResult(t, node, v.now); err != nil || want.String() != v.rows.String() {
						t.Fatalf("seed %d, tick %d: view\n%v\nwant\n%v (%v)", seed, at, v.rows, want, err)
					}
				}
			}
		})
	}
}

// valuesView steps a query over rows of l that have one column set, and returns its rows as exact text.
type valuesView struct {
	*faultyView
	column int
	texts  map[string]int64
}

func (v *valuesView) change(weight int64, values ...string) string {
	var rows []row.Row
	for _, text := range values {
		r := make(row.Row, len(testColumns))
		var err error
		if r[v.column], err = row.ParseText(testColumns[v.column].Type, text); err != nil {
			v.t.Fatal(err)
		}
		rows = append(rows, r)
	}
	d := delta.Delta{Rows: record(tableL, rows), Weights: slices.Repeat([]int64{weight}, len(rows))}
	out, err := v.p.Circuit.Step(v.context(), map[delta.RelationID]delta.Delta{tableL.ID: d}, delta.Position{})
	if err != nil {
		v.t.Fatal(err)
	}
	for i := range out.Len() {
		text := firstText(out.Rows, i, v.p.Output[0].Type)
		if v.texts[text] += out.Weight(i); v.texts[text] == 0 {
			delete(v.texts, text)
		}
	}
	v.restart()
	return strings.Join(slices.Sorted(maps.Keys(v.texts)), " ") + strings.Repeat("fault", len(v.faults))
}

func firstText(rec arrow.Record, i int, t row.Type) string {
	if v := row.FromArrow(rec.Column(0), i, t); !v.IsNull() {
		return v.Text(t)
	}
	return "null"
}

type valuesChange struct {
	weight       int64
	values, want string
}

func checkValues(t *testing.T, query string, column int, changes []valuesChange) {
	v := &valuesView{newFaultyView(t, planOfQuery(t, query)), column, map[string]int64{}}
	for _, c := range changes {
		if got := v.change(c.weight, strings.Fields(c.values)...); got != c.want {
			t.Fatalf("%s: after %+v the view has %q", query, c, got)
		}
	}
}

func TestSumOfFloatsIsExact(t *testing.T) {
	checkValues(t, "select sum(f) from l", 5, []valuesChange{
		{1, "20.5 21.25 3.4028235e38 9.96921e36 19.75", "3.5025156e+38"},
		{-1, "3.4028235e38 9.96921e36", "61.5"},
		{3, "1e300 1e200 1e100 1e-100 5e-324", "3e+300"},
		{-1, "20.5 21.25 19.75", "3e+300"},
		{-3, "1e100 1e300 1e200 1e-100", "1.5e-323"},
		{2, "1.7e308", "fault"},
		{1, "-1.7e308", "1.7e+308"},
		{-1, "1.7e308 1.7e308 -1.7e308", "1.5e-323"},
		{-3, "5e-324", "null"},
	})
}

func TestGroupShowsASpellingThatItHas(t *testing.T) {
	for _, query := range []string{"select n from l group by n", "select distinct n from l", "select n from r union select n from l", "select n from l except select n from r"} {
		checkValues(t, query, 4, []valuesChange{
			{1, "1.0 1.000 1.000 2", "1.0 2"},
			{-1, "1.0", "1.000 2"},
			{1, "1.00", "1.00 2"},
			{-1, "1.000 1.00", "1.000 2"},
			{-1, "1.000", "2"},
			{1, "1.0000", "1.0000 2"},
		})
	}
}
