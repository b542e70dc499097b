package ivm

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/circuit"
)

// costQueries has a query for each row of docs/reference/view-costs.md, except those of final views. A new last row changes few results.
var costQueries = [][2]string{
	{"expand", "select id, g from r, generate_series(1, 2) g"},
	{"join", "select a.id, b.v from r a join r b on a.id = b.id + 1"},
	{"aggregate", "select id % 100, sum(v), max(id) from r group by 1"},
	{"percentile", "select percentile_cont(0.5) within group (order by id) from r"},
	{"fold", "select length(string_agg(k, ',' order by id)) from r"},
	{"comparison", "select id from r where id > (select avg(id) from r)"},
	{"other-subquery", "select id from r where id = (select max(id) from r) % 7 + v"},
	{"top", "select id from r order by id desc limit 10"},
	{"rows-frame", "select id, lag(k) over (order by id) from r"},
	{"range-frame", "select id, sum(v) over (order by id range 5 preceding) from r"},
	{"as-of", "select a.id, x.id from r a left join lateral (select id from r b where b.v = a.v and b.ts < a.ts order by b.ts desc limit 1) x on true"},
	{"running-total", "select id, sum(v) over (partition by id % 2 order by id) from r"},
	{"row-number", "select id, row_number() over (order by id) from r"},
	{"other-window", "select id, ntile(2) over (order by id) from r"},
	{"pattern", "select * from r match_recognize (order by id measures b.id as id pattern (a b) define b as id % 9 = 0)"},
	{"recursion", "with recursive x as (select id from r where id = 1 union select r.id from x join r on r.id / 4 = x.id) select * from x"},
	{"lateral", "select a.id, (select count(*) from r b where b.id / 10 = a.id / 10 and b.id < a.id) from r a"},
}

// BenchmarkOneChange reports the CPU time for one new row, at two sizes.
func BenchmarkOneChange(b *testing.B) {
	start := time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, c := range costQueries {
		for _, size := range []int64{10_000, 100_000} {
			b.Run(fmt.Sprint(c[0], "/", size), func(b *testing.B) {
				v, id := newBoundedView(b, c[1], 4*limit.GiB), int64(0)
				add := func(count int64) {
					rows := make([]row.Row, count)
					for i := range rows {
						id++
						rows[i] = eventAt(id, start.Add(time.Duration(id)*time.Millisecond))
					}
					v.step(start, rows, 1, tableR)
				}
				add(size)
				add(1)
				before := cpu()
				for b.Loop() {
					add(1)
				}
				b.ReportMetric(float64(cpu()-before)/float64(b.N), "cpu-ns/change")
			})
		}
	}
}

// The working memory of a loop must not grow with its iterations.
func TestLongChainFitsLittleMemory(t *testing.T) {
	v := newBoundedView(t, "with recursive x as (select id from r where id = 1 union all select r.id from x join r on r.id = x.id + 1) select id from x", 8*limit.MiB)
	start, rows := time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC), make([]row.Row, 30_000)
	for i := range rows {
		rows[i] = eventAt(int64(i+1), start)
	}
	for chunk := range slices.Chunk(rows[1:], 2000) {
		v.step(start, chunk, 1, tableR)
	}
	v.step(start, rows[:1], 1, tableR)
	if v.rows != int64(len(rows)) {
		t.Errorf("the view has %d rows, want %d", v.rows, len(rows))
	}
}

// The rows arrive in an order that has nothing to do with the window's. Each piece would otherwise change the results of the earlier pieces.
func TestLargeChangeComputesWindowsAboutOnce(t *testing.T) {
	const count = 20_000
	start, rows := time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC), make([]row.Row, count)
	for i := range rows {
		id := int64(i*7919%count + 1)
		rows[i] = eventAt(id, start.Add(time.Duration(id)*time.Millisecond))
	}
	for _, window := range []string{"sum(id) over (order by id rows 20 preceding)", "sum(id) over (order by id range 20 preceding)",
		"lag(id, 1000) over (order by id)",
		"rank() over (partition by id % 100 order by id)", "sum(id) over (order by id)", "ntile(9) over (partition by id % 100 order by id)"} {
		t.Run(window, func(t *testing.T) {
			v, emitted := newBoundedView(t, "select id, "+window+" from r", 16*limit.MiB), 0
			v.see = func(processors.Batch, int) { emitted++ }
			v.step(start, rows, 1, tableR)
			if v.rows != count || emitted > count*5/4 {
				t.Errorf("%d changes for %d rows", emitted, v.rows)
			}
		})
	}
}

func TestComputedLimitsAreCompared(t *testing.T) {
	for bound, isCompared := range map[string]bool{"(select avg(v) / 2 from r)": true, "(select avg(v) from r) / 0.5": true, "(select round(avg(v), 2) from r)": true,
		"(select avg(v)::float8 from r)": true, "(select 1 / avg(v) from r)": false, "(select avg(v)::int2 from r)": false} {
		v := newBoundedView(t, "select id from r where v > "+bound, 16*limit.MiB)
		if plan := fmt.Sprint(v.p.Nodes()); strings.Contains(plan, "compare with a subquery") != isCompared {
			t.Errorf("%s has the operators %s", bound, plan)
		}
	}
}

// Other holders have most of the pool, which the rows of one run must leave to them.
func TestWindowTakesLittleOfThePool(t *testing.T) {
	start, rows := time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC), make([]row.Row, 20_000)
	for i := range rows {
		rows[i] = eventAt(int64(i+1), start)
	}
	v := newBoundedView(t, "select id, sum(id) over (order by id rows 3 preceding) from r", 16*limit.MiB)
	other := limit.Account{Pool: v.account.Pool}
	other.SetState(9 * limit.MiB)
	v.step(start, rows, 1, tableR)
	if v.rows != int64(len(rows)) {
		t.Errorf("the view has %d rows, want %d", v.rows, len(rows))
	}
}

// Each chunk of the change would otherwise change the totals of all later rows.
func TestLargeUpdateComputesRunningTotalAboutOnce(t *testing.T) {
	const count = 40_000
	start := time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
	var even, odd []row.Row
	for id := int64(1); id < count; id += 2 {
		odd = append(odd, eventAt(id, start))
		even = append(even, eventAt(id+1, start))
	}
	for _, window := range []string{"sum(id) over (order by id)", "row_number() over (partition by id / 2 % 2 order by id)", "count(*) over (order by id / 50)"} {
		t.Run(window, func(t *testing.T) {
			query := "select id, " + window + " from r"
			v, atOnce := newBoundedView(t, query, 16*limit.MiB), newBoundedView(t, query, 4*limit.GiB)
			v.p.SetSizes(circuit.Sizes{Piece: 32 * limit.KiB})
			v.step(start, even, 1, tableR)
			before := v.p.Nodes()
			v.step(start, odd, 1, tableR)
			atOnce.step(start, slices.Concat(even, odd), 1, tableR)
			if v.rows != count || v.sum != atOnce.sum {
				t.Errorf("the view has %d rows, or other ones than if it is computed at once", v.rows)
			}
			for i, n := range v.p.Nodes() {
				if changes := n.Rows - before[i].Rows; changes > 2*count {
					t.Errorf("%s has put out %d changes", n.Label, changes)
				}
			}
		})
	}
}

func TestCycleIsFoundByItsRepetition(t *testing.T) {
	v := newBoundedView(t, "with recursive x as (select id from r where id = 1 union all select r.id from x join r on r.id = x.id % 50 + 1) table x", 64*limit.MiB)
	rows := make([]row.Row, 50)
	for i := range rows {
		rows[i] = eventAt(int64(i+1), time.Time{})
	}
	inputs := map[delta.RelationID]delta.Delta{tableR.ID: {Relation: tableR.ID, Rows: record(tableR, rows)}}
	_, err := v.p.Circuit.Step(t.Context(), inputs, delta.Position{Epoch: 1, Sequence: 1})
	if !errors.Is(err, circuit.ErrEndless) {
		t.Fatalf("the step ends with %v", err)
	}
	for _, n := range v.p.Nodes() {
		if n.Rows > 1000 {
			t.Errorf("%s has put out %d rows", n.Label, n.Rows)
		}
	}
}

// A chunk ends anywhere: among peers, within a block, or in a group that the next chunk leaves alone.
func TestRunningInChunksEqualsOneStep(t *testing.T) {
	const query = "select id, sum(id % 3 - 1) over (partition by id / 700 order by id), rank() over (order by id % 40), row_number() over (order by v), " +
		"max(id * 7 % 500) over (order by id desc) from r"
	for seed := range uint64(testenv.Repeats(2, 4, 60)) {
		random, has := rand.New(rand.NewPCG(seed, 1)), map[int64]bool{}
		v, atOnce := newBoundedView(t, query, 64*limit.MiB), newBoundedView(t, query, 4*limit.GiB)
		v.p.SetSizes(circuit.Sizes{Piece: 1024 << (seed % 4)})
		for step := range 8 {
			first, percent, inserts := random.Int64N(1000), 1+random.IntN(90), step%3 != 2
			var rows []row.Row
			for id := first; id < first+1000; id++ {
				if has[id] != inserts && random.IntN(100) < percent {
					has[id] = inserts
					rows = append(rows, eventAt(id, time.Time{}))
				}
			}
			weight := map[bool]int64{true: 1, false: -1}[inserts]
			v.step(time.Time{}, rows, weight, tableR)
			atOnce.step(time.Time{}, rows, weight, tableR)
			if v.rows != atOnce.rows || v.sum != atOnce.sum {
				t.Fatalf("seed %d, step %d: the rows differ", seed, step)
			}
			if seed%2 == 1 {
				v.must(v.p.Evict())
			}
		}
	}
}

// The partitions are together several times as large as memory, and a change of one row in each alters all their results.
func TestWindowsOverWideRowsFitLittleMemory(t *testing.T) {
	const count, partitions = 12_000, 60
	rows := make([]row.Row, count+partitions)
	for i := range rows {
		rows[i] = eventAt(int64(len(rows)-i), time.Time{})
	}
	for _, window := range []string{"sum(id) over (partition by id % 2 order by id)", "lag(id) over (partition by id % 2 order by id)",
		"ntile(4) over (partition by id % 60 order by id)", "sum(id) over (partition by id % 60)",
		"(select count(*) from r b where b.id % 600 = a.id % 600 and b.k < a.wide)"} {
		t.Run(window, func(t *testing.T) {
			query := "select id, wide, " + window + " from (select id, repeat(id::text, 300) as wide from r) a"
			v, atOnce := newBoundedView(t, query, 8*limit.MiB), newBoundedView(t, query, 4*limit.GiB)
			v.fill(rows[:count])
			v.step(time.Time{}, rows[count:], 1, tableR)
			v.step(time.Time{}, rows[:count/2], -1, tableR)
			atOnce.step(time.Time{}, rows[count/2:], 1, tableR)
			if v.rows != atOnce.rows || v.sum != atOnce.sum {
				t.Errorf("the view has %d rows, or other ones than if it is computed at once", v.rows)
			}
		})
	}
}

func TestRowExecutorOfAStepAsksForRoom(t *testing.T) {
	rows := make([]row.Row, 3000)
	for i := range rows {
		rows[i] = eventAt(int64(i+1), time.Time{})
	}
	v := newBoundedView(t, "select sum(length(wide)) from (select max(repeat(k, 40)) over (order by id groups 1 preceding) as wide from r) w", 16*limit.MiB)
	inMemory := v.p.timed.disk
	inMemory.LargeGroup = 0
	v.must(v.p.UseDisk(inMemory, false))
	other := limit.Account{Pool: v.account.Pool}
	other.SetState(12 * limit.MiB)
	v.relieve = func() bool {
		defer other.Close()
		return other.State() > 0
	}
	v.step(time.Time{}, rows, 1, tableR)
	if v.rows != 1 || other.State() > 0 {
		t.Errorf("the view has %d rows, and the other holder %v", v.rows, other.State())
	}
}

func TestManyPeersAreComputedOnce(t *testing.T) {
	const count = 20_000
	rows := make([]row.Row, count)
	for i := range rows {
		rows[i] = eventAt(int64(i+1), time.Time{})
	}
	v := newBoundedView(t, "select id, sum(id) over (order by id % 2) from r", 64*limit.MiB)
	v.fill(rows)
	v.step(time.Time{}, rows[:count/2], -1, tableR)
	for _, n := range v.p.Nodes() {
		if n.Rows > 3*count {
			t.Errorf("%s has put out %d changes", n.Label, n.Rows)
		}
	}
}

// Each piece of the subquery's rows would otherwise compute it again for the outer rows of all keys.
func TestLargeChangeComputesSubqueriesAboutOnce(t *testing.T) {
	const count, keys = 20_000, 1000
	rows := make([]row.Row, count)
	for i := range rows {
		rows[i] = eventAt(int64(i+1), time.Time{})
	}
	v := newBoundedView(t, "select id, (select count(*) from r where r.id % 1000 = l.id and r.id > l.id) from l", 16*limit.MiB)
	v.p.SetSizes(circuit.Sizes{Piece: 8 * limit.KiB})
	v.step(time.Time{}, rows[:keys], 1, tableL)
	v.step(time.Time{}, rows, 1, tableR)
	for _, n := range v.p.Nodes() {
		if strings.HasPrefix(n.Label, "recompute") && n.Rows > 4*keys || v.rows != keys {
			t.Errorf("%s has put out %d changes for %d rows", n.Label, n.Rows, v.rows)
		}
	}
}

// A join without keys would compare each new row with all rows of the other side, and allocate megabytes for that.
func TestJoinOnArraysOrRecordsCostsItsPartners(t *testing.T) {
	start, rows := time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC), make([]row.Row, 1001)
	for i := range rows {
		rows[i] = eventAt(int64(i), start)
	}
	for _, key := range []string{"array[id]", "array[id::numeric, null]", "row(id, k)", "row(id::float8, array[k])"} {
		v := newBoundedView(t, "with x as materialized (select id, "+key+" as key from r) select a.id from x a join x b using (key)", limit.GiB)
		v.step(start, rows[1:], 1, tableR)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		v.step(start, rows[:1], 1, tableR)
		runtime.ReadMemStats(&after)
		if bytes := after.TotalAlloc - before.TotalAlloc; bytes > 300<<10 || v.rows != int64(len(rows)) {
			t.Errorf("%s: %d rows, of which the last has allocated %d bytes", key, v.rows, bytes)
		}
	}
}
