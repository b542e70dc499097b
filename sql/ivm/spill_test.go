package ivm

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors/circuit"
)

// newStreamingView returns a view for which some dozens of rows are a large group, and a chunk of a change.
func newStreamingView(t *testing.T, sql string, evictsAlways bool) *boundedView {
	v := newBoundedView(t, sql, 64*limit.MiB)
	disk := v.p.timed.disk
	disk.LargeGroup, disk.Large, disk.Least, disk.Always = limit.KiB, 4*limit.KiB, 0, evictsAlways
	v.must(v.p.UseDisk(disk, false))
	v.p.SetSizes(circuit.Sizes{Piece: limit.KiB})
	return v
}

// Groups and sets of peers grow and shrink across the size from which they are streamed, by changes of one row or of many chunks.
func TestStreamedGroupsEqualThoseInMemory(t *testing.T) {
	for _, sql := range []string{
		"select id, rank() over w, sum(id * 0.1::float8) over w, lag(id) over w from r window w as (partition by id % 2 order by v)",
		"select id, max(id) over (order by v) from r",
		"select v, row_number() over (order by v) from r",
		"select id, ntile(3) over (partition by v order by id % 4), avg(id * 0.1::float8) over (partition by v) from r",
		"select id, count(*) over (order by v range 2 preceding) from r",
		"select id, (select sum(b.id) from r b where b.v = a.v and b.id < a.id) from r a where id % 9 = 0",
	} {
		for seed := range uint64(4) {
			rng := rand.New(rand.NewPCG(seed, 5))
			streamed, plain := newStreamingView(t, sql, seed == 0), newBoundedView(t, sql, limit.GiB)
			var stored []row.Row
			for step := range int64(14) {
				change, weight := make([]row.Row, []int{1, 20, 400}[rng.IntN(3)]), int64(1)
				for i := range change {
					change[i] = eventAt(1000*step+int64(i), time.Time{})
					change[i][2] = row.NewInt([]int64{rng.Int64N(200), 50, 51, 200 + step/4}[rng.IntN(4)])
				}
				if len(change) <= len(stored) && rng.IntN(2) == 0 {
					rng.Shuffle(len(stored), func(i, k int) { stored[i], stored[k] = stored[k], stored[i] })
					change, stored, weight = stored[:len(change)], stored[len(change):], -1
				} else {
					stored = append(stored, change...)
				}
				streamed.step(time.Time{}, change, weight, tableR)
				plain.step(time.Time{}, change, weight, tableR)
				if streamed.sum != plain.sum {
					t.Fatalf("%s, seed %d, step %d: the %d rows differ from the %d in memory", sql, seed, step, streamed.rows, plain.rows)
				}
			}
			filled := newStreamingView(t, sql, seed == 1)
			filled.fill(stored)
			if filled.sum != plain.sum {
				t.Errorf("%s, seed %d: the %d rows of a new view differ from the %d in memory", sql, seed, filled.rows, plain.rows)
			}
		}
	}
}

// Each computation of a large group takes one tally, so their number shows how often a change has computed it.
func TestLargeGroupIsComputedOnceForAllChunks(t *testing.T) {
	inputs, _ := storedEvents(3000)
	for _, sql := range []string{"select id, count(*) over () from r", "select id, count(*) over (order by v) from r"} {
		v, tallies := newStreamingView(t, sql, false), 0
		disk, newTally := v.p.timed.disk, v.p.timed.disk.NewTally
		disk.NewTally = func() circuit.Tally {
			tallies++
			return newTally()
		}
		v.must(v.p.UseDisk(disk, false))
		v.step(time.Time{}, inputs[tableR.ID], 1, tableR)
		if v.rows != 3000 || tallies != 2 { // The other one sorts the change.
			t.Errorf("%s has %d rows, and has taken %d tallies", sql, v.rows, tallies)
		}
	}
}

func TestFewRowsHaveAResultBeyondMemory(t *testing.T) {
	inputs, now := storedEvents(300)
	for _, sql := range []string{
		"select time_bucket_gapfill(1, id, 0, 40000), locf(max(k)) from r where id < 3 group by 1",
		"select id % 100, time_bucket_gapfill(1, id, 0, 400), locf(max(k)) from r group by 1, 2",
		"select id, string_agg(repeat(k, 30), ',') over (order by id rows 20 preceding) from r",
		"select a.id, x.* from r a, lateral (select b.id, repeat(b.k, 200) from r b where b.id / 20 = a.id / 20 and b.id <> a.id offset a.id % 2) x where a.id < 40",
	} {
		small, large := newBoundedView(t, sql, 2*limit.MiB), newBoundedView(t, sql, limit.GiB)
		for _, v := range []*boundedView{small, large} {
			v.step(now, inputs[tableR.ID], 1, tableR)
			v.step(now, inputs[tableR.ID][1:2], -1, tableR)
		}
		if small.sum != large.sum || large.rows == 0 {
			t.Errorf("%s: the %d rows differ from the %d with enough memory", sql, small.rows, large.rows)
		}
	}
}

// Only the frames around a change are computed, although the change's own rows would be too many for one cut.
func TestManyNewRowsComputeNoWholePartition(t *testing.T) {
	inputs, _ := storedEvents(3000)
	v := newBoundedView(t, "select id, lag(k) over (order by id) from r", 64*limit.MiB)
	disk, newTally := v.p.timed.disk, v.p.timed.disk.NewTally
	disk.LargeGroup = 16 * limit.KiB
	disk.NewTally = func() circuit.Tally {
		t.Error("the partition is streamed")
		return newTally()
	}
	v.must(v.p.UseDisk(disk, false))
	v.step(time.Time{}, inputs[tableR.ID], 1, tableR)
	if v.rows != 3000 {
		t.Errorf("the view has %d rows", v.rows)
	}
}

func TestShowsHashOrder(t *testing.T) {
	for sql, want := range map[string]bool{
		"select r.v, count(*), sum(l.id) from r join l using (k) group by 1":       false,
		"select v, string_agg(k, '') from r group by 1":                            false,
		"select * from (select id from r limit 3) x join l using (id)":             false,
		"select sum(l.id::float8) from r join l using (k)":                         true,
		"select k from r group by k order by count(*) limit 3":                     true,
		"select array(select distinct k from r)":                                   true,
		"select distinct on (k) l.id from r join l using (k)":                      true,
		"select row_number() over (), k from (select k from r except select '') x": true,
	} {
		if got := ShowsHashOrder(planOver(t, sql, tableL, tableR)); got != want {
			t.Errorf("%s: %v", sql, got)
		}
	}
}

// The groups are small after the first step, and together larger than memory after the second.
func TestLongResultsAreComputedAFewAtATime(t *testing.T) {
	inputs, now := storedEvents(4000)
	const list = "md5(string_agg(repeat(k, 16), ',' order by id))"
	for _, sql := range []string{
		"select id % 100, " + list + " from s group by 1",
		"select id % 100, md5(string_agg(repeat('x', 512 * v::int), '')) from s group by 1",
		"final: select id % 100, " + list + " from tumble(s, ts, '1 day') group by 1, window_start",
		"final: select id % 100, md5(string_agg(repeat('x', 512 * v::int), '')) from tumble(s, ts, '1 day') group by 1, window_start",
	} {
		t.Run(sql, func(t *testing.T) {
			var results []string
			for _, memory := range []limit.Bytes{limit.GiB, 2 * limit.MiB} {
				stepped, events := newBoundedView(t, sql, memory), inputs[streamS.ID]
				for _, rows := range [][]row.Row{events[:100], events[100:4000], events[4000:]} {
					stepped.step(now, rows, 1, streamS)
				}
				created, err := newBoundedView(t, sql, memory).create(now, inputs)
				stepped.must(err)
				results = append(results, fmt.Sprint(stepped.rows, " rows, sum ", stepped.sum), created)
			}
			if len(slices.Compact(slices.Clone(results))) != 1 {
				t.Errorf("the results differ: %q", results)
			}
		})
	}
}
