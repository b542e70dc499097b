package ivm

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/lsm"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/processors/state"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/views/catalog"
)

// largeStates are queries whose state grows with the events, until a last event comes days later. The column k is a key that few events
// share, and v has one value.
var largeStates = []struct {
	name, sql string
	// ends says that no state is left after the last event.
	ends bool
}{
	{"groups", "select k, count(*) from s group by k", false},
	{"windows", "final: select k, window_start, count(*) from tumble(s, ts, '1 day') group by 1, 2", true},
	{"top-of-a-window", `final: select * from (select *, rank() over (partition by window_start order by n desc, k) as place
		from (select k, window_start, count(*) as n from tumble(s, ts, '1 day') group by 1, 2) counts) ranked where place <= 3`, true},
	{"distinct", "final: select window_start, count(distinct k), max(k) from tumble(s, ts, '1 day') group by 1", true},
	{"sessions", "final: select k, window_start, window_end, count(*) from session(s, ts, '1 day', k) group by 1, 2, 3", true},
	{"one-session", "final: select v, window_start, window_end, count(*), max(k) from session(s, ts, '1 day', v) group by 1, 2, 3", true},
	{"rows-of-a-session", "final: select id, k, window_start, window_end from session(s, ts, '1 day', v)", true},
	{"interval-join", "final: select a.id, b.id from s a left join s b on a.k = b.k and b.ts between a.ts + interval '1 ms' and a.ts + interval '1 day'", true},
	{"deduplicate", "final: select id from deduplicate(s, ts, '1 day', k)", true},
	{"pattern", "final: select * from s match_recognize (partition by k order by ts measures b.id as id pattern (a b) within interval '1' day define b as id > a.id)", true},
	{"one-partition", "late: select id, lag(k) over (order by ts) from s", false},
	{"now", "select id, k from s where ts > now() at time zone 'UTC' - interval '1 day'", true},
	{"one-customer", "select s.id, s.k, l.k from s left join l on l.id = s.v", false},
	{"running", "select id, k, sum(v) over (order by id) from s", false},
	{"median", "select percentile_disc(0.5) within group (order by k) from r", false},
	{"above-average", "select id, k from r where id > (select avg(id) from r)", false},
	{"jumping-limit", "select id, k from r where id > (select 6 * min(id) - 100 from r)", false},
	{"any-subquery", "select id, k, (select l.v from l) from s", false},
	{"one-rate", `select s.id, s.k, x.k from s
		left join lateral (select k from l where l.v = s.v and l.ts <= s.ts order by l.ts desc limit 1) x on true`, false},
	{"moving-session", "select id, k, window_start from session(r, ts, '1 day', v)", false},
	{"recursion", "with recursive x as (select id, k from r where id < 2 or id = 2500 union select r.id, r.k from x join r on r.id / 2 = x.id) select * from x", false},
	{"lists", "select id % 1000, string_agg(k, ',' order by id) from r group by 1", false},
	{"max", "select max(k), min(k) from r", false},
	{"one-fold", "select stddev(id), corr(id, length(k) + id % 7), bit_xor(id) from r", false},
	{"mode", "select mode() within group (order by k) from r", false},
	{"share-of-all", "select id, k, sum(id) over (), count(*) over () from r", false},
	{"tiles", "select id, k, ntile(7) over (partition by id < 100 order by id % 5) from r", false},
	{"long-frame", "select id, k, count(*) over (order by id rows 7000 preceding) from r", false},
	{"many-peers", "select id, k, rank() over w, sum(id) over w, row_number() over w from r window w as (order by least(id / 10, 5) + id / 11990)", false},
	{"one-search", "select * from r match_recognize (order by id measures b.k as k pattern (a b) define b as k > a.k)", false},
	{"long-top", "select id, k from r order by k limit 9000", false},
	{"long-top-of-events", "select id, k from s order by k limit 9000", false},
	{"far-offset", "select id, k from r order by k offset 9000 limit 5", false},
	{"many-ties", "select id, k from r order by id > 2 fetch first 1 row with ties", false},
	{"long-ranking", "select * from (select k, rank() over (order by id / 3) as n from r) x where n <= 9000", false},
	{"any-later", "select id, exists (select from r where r.v = l.v and r.k > l.k) from (select id, k, v from s where id < 3) l", false},
	{"orders-since", "select id, (select max(k) || count(*) from r where r.v = l.v and r.id > l.id) from (select id, v from s where id < 3) l", false},
}

// boundedView runs a query under a limit on its memory, as a server does. It sums up the hashes of its rows.
type boundedView struct {
	tb      testing.TB
	p       *Program
	timing  catalog.Timing
	account limit.Account
	store   *lsm.Map
	evicted int
	steps   uint64
	rows    int64
	sum     uint64
	// see, if set, is shown each row.
	see     func(b processors.Batch, i int)
	workers processors.Workers
	relieve func() bool
}

func newBoundedView(tb testing.TB, sql string, memory limit.Bytes) *boundedView {
	v := &boundedView{tb: tb, account: limit.Account{Pool: &limit.Pool{Name: "the views", Size: memory}}}
	stream := *streamS
	stream.Partitions, stream.Mapping, stream.Options = 1, catalog.CurrentMapping, map[string]string{"event_time": "ts", "watermark": "1 second"}
	sql, waits := strings.CutPrefix(sql, "late: ")
	if waits {
		stream.Options["watermark"] = "1 day"
	}
	sql, v.timing.Final = strings.CutPrefix(sql, "final: ")
	v.timing.Final = v.timing.Final || waits
	var err error
	v.p, err = Compile(tb.Context(), planOver(tb, sql, tableL, tableR, &stream), Options{View: 50, Final: v.timing.Final, Semantics: catalog.WatermarkSemantics})
	v.must(err)
	space, err := spill.Open(spill.Options{FS: vfs.Default, Dir: tb.TempDir()})
	v.must(err)
	v.p.SetSizes(circuit.Sizes{Piece: memory / 64})
	disk := circuit.Disk{Least: memory / 16, Large: memory / 256, NewTally: func() circuit.Tally { return space.NewTally() }}
	disk.LargeGroup = memory / 64
	v.p.UseSpill(func() exec.Spill { return exec.Spill{Space: space, From: memory / 16} })
	disk.Open = func() (_ state.Backing, err error) {
		if v.store == nil {
			cache := lsm.NewCache(lsm.CacheSizes{Blocks: max(memory/8, 2*limit.MiB), Filter: memory / 10}, storeLayout)
			defer cache.Close()
			v.store, err = cache.OpenMap(vfs.Default, tb.TempDir(), memory/32)
			tb.Cleanup(func() { v.must(v.store.Close()) })
		}
		return countedPuts{v.store, &v.evicted}, err
	}
	v.must(v.p.UseDisk(disk, false))
	return v
}

// countedPuts adds up the bytes of the records that are written to a Map.
type countedPuts struct {
	*lsm.Map
	bytes *int
}

func (c countedPuts) Put(key, value []byte) error {
	*c.bytes += len(key) + len(value)
	return c.Map.Put(key, value)
}

func (v *boundedView) must(err error) {
	v.tb.Helper()
	if err != nil {
		v.tb.Fatal(err)
	}
}

func (v *boundedView) add(b processors.Batch) error {
	var encoded []byte
	schema := outputSchema(v.p)
	for i := range b.Len() {
		if v.see != nil {
			v.see(b, i)
		}
		encoded = row.EncodeRow(encoded[:0], row.RowAt(b.Rows, i, schema, nil))
		v.rows, v.sum = v.rows+b.Weight(i), v.sum+uint64(b.Weight(i))*xxh3.Hash(encoded)
	}
	return nil
}

// step gives the view rows of those relations that it reads, all with one weight.
func (v *boundedView) step(now time.Time, rows []row.Row, weight int64, relations ...*catalog.Relation) {
	inputs := map[delta.RelationID]delta.Delta{}
	for _, rel := range relations {
		if !slices.Contains(v.p.Circuit.Inputs(), rel.ID) {
			continue
		}
		d := delta.Delta{Relation: rel.ID, Rows: record(rel, rows)}
		for i := 0; i < len(rows) && weight != 1; i++ {
			d.Weights = append(d.Weights, weight)
		}
		inputs[rel.ID] = d
	}
	ctx := processors.WithOverflow(v.context(), processors.Overflow{Bytes: int(v.account.Pool.Size / 32), Take: v.add})
	if v.workers != nil {
		ctx = processors.WithWorkers(ctx, v.workers, 0)
	}
	v.p.At(Moment{Now: now}, v.timing)
	v.steps++
	out, err := v.p.Circuit.Step(ctx, inputs, delta.Position{Epoch: 1, Sequence: v.steps})
	v.must(err)
	v.must(v.add(batchOf(out)))
	v.fitState()
}

// fill computes a new view from the rows of r.
func (v *boundedView) fill(rows []row.Row) {
	v.must(v.fillFrom(v.context(), relations{tableR.ID: rows}))
}

func (v *boundedView) fillFrom(ctx context.Context, inputs relations) error {
	read := func(id delta.RelationID, columns []int, yield func(processors.Batch) error) error {
		for chunk := range slices.Chunk(inputs[id], 100) {
			if err := yield(op.Columns(processors.Batch{Rows: record(tableR, chunk)}, columns)); err != nil {
				return err
			}
		}
		return nil
	}
	if err := v.p.Fill(ctx, delta.Position{Epoch: 1}, read, v.add); err != nil {
		return err
	}
	v.fitState()
	return nil
}

// create computes a view from stored rows, of which none may fail. It returns the result.
func (v *boundedView) create(now time.Time, inputs relations) (string, error) {
	v.p.At(Moment{Now: now}, v.timing)
	err := v.fillFrom(processors.WithFaults(v.context(), nil), inputs)
	return fmt.Sprint(v.rows, " rows, sum ", v.sum), err
}

func (v *boundedView) context() context.Context {
	ctx := processors.WithRelief(processors.WithAccount(v.tb.Context(), &v.account), v.relieve)
	return processors.WithFaults(ctx, func(f processors.Fault) error { return f.Err })
}

func (v *boundedView) fitState() {
	if v.p.Memory() > v.account.Pool.Size/3 {
		v.must(v.p.Evict())
	}
	v.account.SetWork(0)
	if !v.account.SetState(v.p.Memory()) {
		v.tb.Fatalf("%v of state stay in memory", v.p.Memory())
	}
}

func eventAt(id int64, at time.Time) row.Row {
	key := id
	if id%10 == 9 { // every tenth event has the key of an earlier one
		key = id/20*10 + id%9
	}
	r := make(row.Row, len(streamS.Columns))
	hash := xxh3.Hash128(binary.BigEndian.AppendUint64(nil, uint64(key))).Bytes()
	r[0], r[1], r[2], r[6] = row.NewInt(id), row.NewText(hex.EncodeToString(hash[:])), row.NewInt(1), row.NewTimestamp(at.UnixMicro())
	return r
}

// run gives the view some events, changes the one row that all of them refer to, and lets days pass. It returns the results on the way.
func (v *boundedView) run(events int64) (results []string) {
	const perStep = 2000
	start := time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
	now := start.Add(time.Hour)
	note := func() { results = append(results, fmt.Sprint(v.rows, " rows, sum ", v.sum)) }
	var rows []row.Row
	for id := range events {
		if rows = append(rows, eventAt(id, start.Add(time.Duration(id)*time.Millisecond))); len(rows) == perStep {
			v.step(now, rows, 1, streamS, tableR)
			rows = rows[:0]
		}
	}
	note()
	for _, weight := range []int64{1, -1} {
		v.step(now, []row.Row{eventAt(1, start)}, weight, tableL)
		note()
	}
	rows = rows[:0]
	for id := range min(perStep, events/perStep*perStep) {
		rows = append(rows, eventAt(id, start.Add(time.Duration(id)*time.Millisecond)))
	}
	v.step(now, rows, -1, tableR)
	later := start.Add(100 * time.Hour)
	v.step(later, []row.Row{eventAt(events, later)}, 1, streamS)
	note()
	return results
}

func (v *boundedView) countEvicted() (keys int) {
	v.must(v.store.CommitDeferred())
	v.must(v.store.Range([]byte{0}, []byte{0xff}, false, func(_, _ []byte) bool {
		keys++
		return true
	}))
	return keys
}

func TestStateOutgrowsMemory(t *testing.T) {
	const events, memory = 12_000, limit.MiB
	for _, c := range largeStates {
		t.Run(c.name, func(t *testing.T) {
			small, large := newBoundedView(t, c.sql, memory), newBoundedView(t, c.sql, limit.GiB)
			got, want := small.run(events), large.run(events)
			if fmt.Sprint(got) != fmt.Sprint(want) || large.rows == 0 {
				t.Errorf("the results are %q, and with enough memory %q", got, want)
			}
			if small.store == nil || large.store != nil {
				t.Fatalf("the disk is used with little memory: %v, and with enough: %v", small.store != nil, large.store != nil)
			}
			// The last event may have been evicted.
			if left := small.countEvicted(); c.ends && left > 2 {
				t.Errorf("%d keys are left on disk", left)
			}
		})
	}
}

// storedEvents returns the relations of boundedView.run as they are before its deletes, and the time of their last event.
func storedEvents(events int64) (relations, time.Time) {
	start := time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
	var rows []row.Row
	for id := range events {
		rows = append(rows, eventAt(id, start.Add(time.Duration(id)*time.Millisecond)))
	}
	later := start.Add(100 * time.Hour)
	return relations{tableL.ID: {eventAt(1, start)}, tableR.ID: rows, streamS.ID: append(slices.Clip(rows), eventAt(events, later))}, later
}

func TestStoredRowsOutgrowMemory(t *testing.T) {
	inputs, now := storedEvents(12_000)
	queries := map[string]string{
		"orders-of-a-customer": "select l.k, sum(length(r.k || l.k)) from l left join r on r.v = l.id group by 1",
		"partners-of-an-event": "select s.id, r.k from (select * from s where id < 4) s left join lookup(r) r on r.v = s.v",
	}
	for _, c := range largeStates {
		queries[c.name] = c.sql
	}
	for name, sql := range queries {
		t.Run(name, func(t *testing.T) {
			small := newBoundedView(t, sql, limit.MiB)
			want, err := newBoundedView(t, sql, limit.GiB).create(now, inputs)
			small.must(err)
			if got, err := small.create(now, inputs); got != want || err != nil {
				t.Errorf("the result is %s (%v), and with enough memory %s", got, err, want)
			}
		})
	}
}

// A key's rows stay on disk if they are many. Each of several events that look them up together gets all of them.
func TestEventsLookUpALargeKeyTogether(t *testing.T) {
	const sql = "select s.id, r.id, r.k from (select * from s where id < 40) s left join lookup(r) r on r.v = s.v"
	inputs, now := storedEvents(12_000)
	for _, r := range inputs[tableR.ID][100:] {
		r[2] = row.NewInt(r[0].Int())
	}
	v := newBoundedView(t, sql, limit.MiB)
	_, err := v.create(now, inputs)
	if err != nil || v.rows != 40*100 || v.store == nil {
		t.Errorf("the view has %d rows (%v), want %d; the disk is used: %v", v.rows, err, 40*100, v.store != nil)
	}
}

// The state of a join cannot be evicted while it passes pieces on. Whatever size it has then, the fill goes on.
func TestFillExceedsItsShareDuringAStep(t *testing.T) {
	const sql = "select l.k, r.k, count(*) from l left join r on r.v = l.id group by 1, 2"
	inputs, now := storedEvents(16_000)
	for memory := 3 * limit.MiB; memory < 4*limit.MiB; memory += 128 * limit.KiB {
		v := newBoundedView(t, sql, memory)
		if _, err := v.create(now, inputs); err != nil || v.rows != 14_400 {
			t.Errorf("%v give %d rows: %v", memory, v.rows, err)
		}
	}
}

// The input that a fill collects for an operator is bounded by its size, and not only by the number of rows in the state.
func TestFillOfWideRowsOfOneSession(t *testing.T) {
	inputs, now := storedEvents(6000)
	for _, r := range inputs[tableR.ID] {
		r[1] = row.NewText(strings.Repeat("x", 2000) + fmt.Sprint(r[0].Int()))
	}
	for memory := 12 * limit.MiB; memory < 14*limit.MiB; memory += limit.MiB / 2 {
		v := newBoundedView(t, "select id, k, window_start from session(r, ts, '1 day', v)", memory)
		cache := limit.Account{Pool: v.account.Pool}
		cache.SetState(memory / 4)
		if _, err := v.create(now, inputs); err != nil || v.rows != 6000 {
			t.Errorf("%v give %d rows: %v", memory, v.rows, err)
		}
	}
}

func TestLookupKeepsTheOrderOfNullKeys(t *testing.T) {
	v, now := newBoundedView(t, "select id from s where not exists (select from lookup(r) r where r.v = s.v)", limit.GiB), time.Unix(1e9, 0)
	events := []row.Row{eventAt(1, now), eventAt(2, now), eventAt(3, now)}
	events[1][2] = row.Null
	var ids []int64
	v.see = func(b processors.Batch, i int) {
		ids = append(ids, row.RowAt(b.Rows, i, outputSchema(v.p), nil)[0].Int())
	}
	v.step(now, events, 1, streamS)
	if !slices.Equal(ids, []int64{1, 2, 3}) {
		t.Errorf("the events are in the order %v", ids)
	}
}

func TestFailingWindowFailsItsCreate(t *testing.T) {
	inputs, now := storedEvents(12_000)
	v := newBoundedView(t, "final: select k, window_start, 1 / (max(id) - 7000) from tumble(s, ts, '1 day') group by 1, 2", limit.MiB)
	if _, err := v.create(now, inputs); err == nil || !strings.Contains(err.Error(), "division by zero") {
		t.Errorf("got %v, want a division by zero", err)
	}
}

// Keys that never return leave nothing on disk, although the state never becomes empty.
func TestEvictedStateFollowsTheWatermark(t *testing.T) {
	const perStep, open = 500, 4000
	for _, sql := range []string{"select id from deduplicate(s, ts, '4000 seconds', k)",
		"select k, window_start, window_end, count(*) from session(s, ts, '4000 seconds', k) group by 1, 2, 3"} {
		small, large := newBoundedView(t, "final: "+sql, limit.MiB), newBoundedView(t, "final: "+sql, limit.GiB)
		var rows []row.Row
		for id := range int64(10 * open) {
			at := time.Unix(1e9+id, 0)
			rows = append(rows, eventAt(id, at))
			if len(rows) == perStep {
				small.step(at, rows, 1, streamS)
				large.step(at, rows, 1, streamS)
				rows = nil
			}
		}
		if small.sum != large.sum || large.rows == 0 {
			t.Errorf("%s: the %d rows differ from the %d with enough memory", sql, small.rows, large.rows)
		}
		if left := small.countEvicted(); left > 4*open {
			t.Errorf("%s: %d keys are on disk", sql, left)
		}
	}
}

// The compiler does not recognize place + 0 as a bound, so that query keeps all rows of a window.
func TestFinalTopKeepsOnlyItsRows(t *testing.T) {
	for _, function := range []string{"row_number", "rank", "dense_rank"} {
		for _, window := range []string{"tumble(s, ts, '2 seconds')", "session(s, ts, '1 minute', v)"} {
			for _, order := range []string{"id % 200 desc", "nullif(id % 300, 7) nulls first, k < '8'", "(id % 170)::numeric * 1.0 ^ (id % 3)"} {
				for _, bound := range []string{"= 1", "= 12", "< 1", "<= 5", "<= 11 and id % 2 = 0", "< 100000"} {
					const query = "final: select id, place from (select *, %s() over (partition by window_start order by %s) as place from %s) ranked where %s %s"
					bounded := newBoundedView(t, fmt.Sprintf(query, function, order, window, "place", bound), limit.GiB)
					whole := newBoundedView(t, fmt.Sprintf(query, function, order, window, "place + 0", bound), limit.GiB)
					if got, want := bounded.run(4000), whole.run(4000); !slices.Equal(got, want) {
						t.Errorf("%s by %s of %s %s gives %q, want %q", function, order, window, bound, got, want)
					}
				}
			}
		}
	}
	for _, sql := range []string{"select distinct on (window_start) id from tumble(s, ts, '1 day') order by window_start, k",
		"select id from (select *, dense_rank() over (partition by window_start order by k) as place from tumble(s, ts, '1 day')) ranked where place < 9"} {
		v := newBoundedView(t, "final: "+sql, 4*limit.MiB)
		v.run(40_000)
		if v.rows == 0 || v.store != nil {
			t.Errorf("%s has %d rows, and uses the disk: %v", sql, v.rows, v.store != nil)
		}
	}
}

func TestPartnersOfOneEventOutgrowMemory(t *testing.T) {
	const partners = 30_000
	v, now := newBoundedView(t, "select s.id, r.k, r.id from s left join lookup(r) r on r.v = s.v", limit.MiB), time.Unix(1e9, 0)
	var rows []row.Row
	for id := range int64(partners) {
		rows = append(rows, eventAt(id, now))
	}
	for part := range slices.Chunk(rows, 1000) {
		v.step(now, part, 1, tableR)
	}
	rows[1][2] = row.NewInt(2)
	v.step(now, rows[:3], 1, streamS)
	if v.rows != 2*partners+1 {
		t.Errorf("the view has %d rows, want %d", v.rows, 2*partners+1)
	}
}

func cpu() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage)
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// BenchmarkLargeState reports the CPU time for each event, with enough memory and with a small part of that. Run it with -benchtime 1000000x.
func BenchmarkLargeState(b *testing.B) {
	for _, c := range largeStates {
		for _, memory := range []limit.Bytes{4 * limit.GiB, 32 * limit.MiB} {
			b.Run(fmt.Sprint(c.name, "/", memory), func(b *testing.B) {
				before := cpu()
				newBoundedView(b, c.sql, memory).run(int64(b.N))
				b.ReportMetric(float64(cpu()-before)/float64(b.N), "cpu-ns/event")
			})
		}
	}
}

// In the order of the table, each row would read a page of the sorted rows back from disk, and write it again.
func TestFillOfATopWritesItsRowsOnce(t *testing.T) {
	const events, rowBytes, sql = 30_000, 100, "select id, k from r order by k limit 20"
	inputs, _ := storedEvents(events)
	small, ample := newBoundedView(t, sql, limit.MiB), newBoundedView(t, sql, limit.GiB)
	small.fill(inputs[tableR.ID])
	ample.fill(inputs[tableR.ID])
	if small.rows != 20 || small.sum != ample.sum || small.evicted == 0 || small.evicted > 2*events*rowBytes {
		t.Errorf("%d rows with the sum %d, want %d; %d bytes were evicted", small.rows, small.sum, ample.sum, small.evicted)
	}
}
