package columnar

import (
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/row"
)

// A wide default on many narrow rows is never in memory once for each row: not in a tail, not in a read and not in a merge.
func TestWideDefault(t *testing.T) {
	const rows, width, tail, most = 10_000, 10_000, 1 << 20, 30 << 20
	var peak int64
	s := openStore(t, Options{RelationTail: tail})
	defer s.Close()
	narrow := func(from int64) RelationChange {
		numbers := make([]int64, rows)
		for i := range numbers {
			numbers[i] = from + int64(i)
		}
		return RelationChange{Relation: stream, Rows: record(make([]string, rows), numbers)}
	}
	text, fields := strings.Repeat("x", width), narrow(0).Rows.Schema().Fields()
	addColumn := func(name string, before *string) RelationChange {
		fields = append(fields, row.ArrowField(row.Column{Name: name, Type: row.T(row.Text), Before: before}))
		return RelationChange{Relation: stream, Rows: emptyRecord(arrow.NewSchema(fields, nil))}
	}
	before := liveHeap()
	check := func(stage string, want int64, failures ...error) {
		t.Helper()
		r, _ := snapshotOf(t, s, failures...).Relation(stream)
		var seen int64
		visit := func(_ Origin, rec arrow.Record, i int) error {
			if seen%(rows/2) == 0 {
				peak = max(peak, liveHeap())
			}
			if rec.Column(1).(*array.Int64).Value(i) != seen%want || rec.Column(2).(*array.String).Value(i) != text || !rec.Column(3).IsNull(i) {
				return fmt.Errorf("row %d is wrong", seen%want)
			}
			seen++
			return nil
		}
		err := errors.Join(r.VisitFrom(t.Context(), 0, visit), r.Read(t.Context(), nil, func(rec arrow.Record) (err error) {
			for i := 0; i < int(rec.NumRows()) && err == nil; i++ {
				err = visit(Origin{}, rec, i)
			}
			return err
		}))
		if err != nil || seen != 2*want || peak-before > most {
			t.Errorf("%s: %d rows in two reads of %d, and the heap grew by %d MiB: %v", stage, seen, want, (peak-before)>>20, err)
		}
	}
	check("in a segment and a tail", 2*rows, s.Apply(at(1), narrow(0)), s.Flush(), s.Apply(at(2), narrow(rows)),
		s.Apply(at(3), addColumn("wide", &text)), s.Apply(at(4), addColumn("empty", nil)))
	var start, end runtime.MemStats
	runtime.ReadMemStats(&start)
	err := s.Flush()
	runtime.ReadMemStats(&end)
	if allocated := end.TotalAlloc - start.TotalAlloc; allocated > rows*width || len(s.apply.relations[stream].segments) != 1 {
		t.Errorf("the merge allocated %d MiB, and left %d segments", allocated>>20, len(s.apply.relations[stream].segments))
	}
	check("merged", 2*rows, err)
}
