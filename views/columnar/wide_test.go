package columnar

import (
	"fmt"
	"testing"

	"github.com/apache/arrow/go/v17/arrow"
)

// Flushes of wide rows do not write the earlier ones again each time, and no read gets more than a tail's worth of them at once.
func TestWideRows(t *testing.T) {
	const flushes, rows, width, tail = 64, 50, 2000, 100_000
	s := openStore(t, Options{RelationTail: tail})
	defer s.Close()
	written := map[*segment]bool{}
	for i := range flushes {
		keys := make([]string, rows)
		for k := range keys {
			keys[k] = fmt.Sprintf("%0*d", width, i*rows+k)
		}
		if err := s.Apply(at(uint64(i+1)), RelationChange{Relation: stream, Rows: record(keys, make([]int64, rows))}); err != nil {
			t.Fatal(err)
		}
		if err := s.Flush(); err != nil {
			t.Fatal(err)
		}
		segments := s.apply.relations[stream].segments
		if written[segments[len(segments)-1].segment] = true; len(segments) > 8 {
			t.Fatalf("%d segments after %d flushes", len(segments), i+1)
		}
	}
	var total, read int64
	for g := range written {
		total += g.rows
	}
	if total > 5*flushes*rows {
		t.Errorf("%d rows were written for %d", total, flushes*rows)
	}
	snap, err := s.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer snap.Close()
	r, _ := snap.Relation(stream)
	err = r.Read(t.Context(), nil, func(rec arrow.Record) error {
		if read += rec.NumRows(); recordBytes(rec) > tail+2*width {
			return fmt.Errorf("a record of %d bytes", recordBytes(rec))
		}
		return nil
	})
	if err != nil || read != flushes*rows {
		t.Fatalf("%d rows, %v", read, err)
	}
}
