package ivm

import (
	"io"
	"slices"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/workers"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/processors/op"
)

// namingSplicer gives its images short names, and counts what a checkpoint writes beside them.
type namingSplicer struct {
	memorySplicer
	images  [][]byte
	written int
}

func (s *namingSplicer) Write(b []byte) (int, error) {
	s.written += len(b)
	return s.memorySplicer.Write(b)
}

func (s *namingSplicer) Store(write func(io.Writer) error) (processors.Saved, error) {
	image, err := s.memorySplicer.Store(write)
	s.images = append(s.images, image)
	s.written += len(image)
	return processors.Saved{byte(len(s.images) - 1)}, err
}

func (s *namingSplicer) Splice(name processors.Saved) error {
	return s.memorySplicer.Splice(s.images[name[0]])
}

func eventsFrom(first, count int64, start time.Time) (rows []row.Row) {
	for id := first; id < first+count; id++ {
		rows = append(rows, eventAt(id, start.Add(time.Duration(id)*time.Second)))
	}
	return rows
}

func TestCheckpointCostsWhatHasChanged(t *testing.T) {
	for name, sql := range map[string]string{
		"groups":      "select k, count(*), count(distinct id) from s group by 1",
		"distinct":    "select distinct k from s",
		"top":         "select * from (select k, id, row_number() over (partition by k order by ts) as n from s) x where n <= 2",
		"running":     "select id, sum(id) over (partition by k order by ts) from s",
		"windows":     "late: select k, window_start, count(*) from tumble(s, ts, '1 day') group by 1, 2",
		"sessions":    "late: select k, window_start, window_end, count(*) from session(s, ts, '1 day', k) group by 1, 2, 3",
		"join":        "late: select a.id, b.id from s a join s b on a.k = b.k and b.ts between a.ts + interval '1 ms' and a.ts + interval '1 day'",
		"deduplicate": "late: select id from deduplicate(s, ts, '1 day', k)",
		"pattern":     "late: select * from s match_recognize (partition by k order by ts measures b.id as id pattern (a b) within interval '1' day define b as id > a.id)",
	} {
		for _, partition := range []limit.Bytes{0, 64 * limit.KiB} {
			v, start := newBoundedView(t, sql, limit.GiB), timeOfAppend(0)
			now := start.Add(12 * time.Hour)
			v.p.SetSizes(circuit.Sizes{Partition: partition})
			v.step(now, eventsFrom(0, 20_000, start), 1, streamS)
			v.step(now, eventsFrom(0, 1, start), 1, streamS)
			var saved namingSplicer
			v.must(v.p.Circuit.Checkpoint(&saved))
			whole := saved.written
			for round, restarts := range []bool{false, true} {
				if restarts {
					v.p = newBoundedView(t, sql, limit.GiB).p
					v.must(v.p.Circuit.Restore(&saved))
				}
				for range 3 { // A key costs the same however often it has changed.
					v.step(now, eventsFrom(int64(5000+200*round), 200, start.Add(5*time.Hour)), 1, streamS)
				}
				saved.Reset()
				saved.written = 0
				v.must(v.p.Circuit.Checkpoint(&saved))
				if saved.written > whole/20 {
					t.Errorf("%s, partitions from %v, restart %t: %d of %d bytes are written for a hundredth of the keys", name, partition, restarts, saved.written, whole)
				}
			}
		}
	}
}

func TestPartitionedWindowsCloseInOrder(t *testing.T) {
	for _, piece := range []limit.Bytes{0, 4 * limit.KiB, 64 * limit.KiB} {
		v, start := newBoundedView(t, "late: select window_start, id, count(*) from tumble(s, ts, '2 minutes') group by 1, 2", limit.GiB), timeOfAppend(0)
		var times []int64
		v.see = func(b processors.Batch, i int) { times = append(times, op.TimeAt(b.Rows.Column(0), i)) }
		v.p.SetSizes(circuit.Sizes{Partition: 1, Piece: piece})
		end := start.AddDate(0, 0, 3)
		v.step(end, eventsFrom(0, 3000, start), 1, streamS)
		v.step(end, eventsFrom(0, 1, end), 1, streamS)
		if len(v.p.Partitioned()) != 1 || len(times) != 3000 || !slices.IsSorted(times) {
			t.Errorf("pieces of %v: %d partitioned operators have closed %d groups, in order: %t", piece, len(v.p.Partitioned()), len(times), slices.IsSorted(times))
		}
	}
}

func TestWorkersShareWindowFunctionsAndKeepTheOrder(t *testing.T) {
	for _, sql := range []string{
		"select id, sum(id) over (partition by id % 50 order by id) from s",
		"select id, ntile(3) over (partition by id % 50 order by id) from s",
		"late: select id, lag(id) over (partition by id % 50, time_bucket('10 minutes', ts) order by ts) from s",
		"late: select id from deduplicate(s, ts, '1 day', k)",
		"late: select * from (select id, ts, id % 50 as g from s) s match_recognize (partition by g order by ts measures b.id as id pattern (a b) define b as id > a.id)",
	} {
		var rows [2][]string
		shares := 0
		for i := range rows {
			v, start := newBoundedView(t, sql, limit.GiB), timeOfAppend(0)
			v.see = func(b processors.Batch, at int) {
				rows[i] = append(rows[i], string(row.EncodeRow(nil, row.RowAt(b.Rows, at, outputSchema(v.p), nil))))
			}
			if i == 1 {
				v.workers = func(tasks int, do func(int) error) error {
					shares += tasks
					return workers.EachOn(4, tasks, func(_, task int) error { return do(task) })
				}
			}
			end := start.AddDate(0, 0, 3)
			v.step(end, eventsFrom(1, 3000, start), 1, streamS)
			v.step(end, eventsFrom(0, 1, end), 1, streamS)
		}
		if shares < 4 || len(rows[0]) < 1000 || !slices.Equal(rows[0], rows[1]) {
			t.Errorf("%s: %d shares give %d rows, and one call gives %d", sql, shares, len(rows[1]), len(rows[0]))
		}
	}
}
