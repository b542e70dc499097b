package duck

import (
	"errors"
	"testing"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
)

// A query of wide rows holds its reservation until it ends in any way, and keeps no narrow query out.
func TestWideBatchesAreReserved(t *testing.T) {
	e := start(t, Options{})
	source := func(batch limit.Bytes) *Source {
		return &Source{Columns: testColumns, Widest: func(int) (int64, int64) { return maxBatchRows, int64(batch) }}
	}
	wide, scans := source(e.MemoryLimit()/5), []Scan{{Columns: []int{3}}}
	count := sqlText("select count(c3) from %s t", scans, row.Int8)
	open, err := e.Query(t.Context(), sqlText("select range from range(10000000) left join %s t on true", scans, row.Int8), []*Source{wide})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := all(t.Context(), e, count, wide); !errors.As(err, new(*Unsupported)) {
		t.Errorf("a second wide query: %v", err)
	}
	if _, err := all(t.Context(), e, count, source(narrowBatch)); err != nil {
		t.Errorf("a narrow query: %v", err)
	}
	open.Close()
	if _, err := all(t.Context(), e, sqlText("select missing from %s t", scans, row.Int8), wide); err == nil {
		t.Error("an invalid query succeeds")
	}
	for range 2 {
		if _, err := all(t.Context(), e, count, wide); err != nil {
			t.Errorf("a wide query after the others have ended: %v", err)
		}
	}
}
