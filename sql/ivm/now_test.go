package ivm

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/views/catalog"
)

// The same local time of yesterday falls by an hour when the clocks go back, so rows that have left the filter return.
func TestTemporalFilterWhenTheClocksGoBack(t *testing.T) {
	zone, err := time.LoadLocation("America/New_York")
	if err != nil {
		t.Fatal(err)
	}
	for _, test := range []string{">", "<="} {
		v := newBoundedView(t, "select id from r", 64*limit.MiB)
		query := planOver(t, "select id from r where ts "+test+" now() - interval '1 day'", tableR)
		compile := func() {
			v.p, err = Compile(t.Context(), query, Options{View: 50, Settings: expr.Settings{Zone: zone}, Semantics: catalog.WatermarkSemantics})
			v.must(err)
		}
		compile()
		// There is a row for every ten minutes of local time, from midnight on October 31.
		const count = 30
		var rows []row.Row
		for i := range count {
			rows = append(rows, eventAt(int64(i), time.Date(2026, 10, 31, 0, 10*i, 0, 0, time.UTC)))
		}
		now := time.Date(2026, 11, 1, 0, 5, 0, 0, zone)
		v.step(now, rows, 1, tableR)
		for step := range count + 6 {
			var deleted []row.Row
			if step == 10 { // The row of 01:10 has left, and would return.
				deleted = []row.Row{rows[7]}
				rows = slices.Delete(rows, 7, 8)
				var saved bytes.Buffer
				v.must(v.p.Circuit.Checkpoint(&saved))
				compile()
				v.must(v.p.Circuit.Restore(&saved))
			} else {
				now = now.Add(10 * time.Minute)
			}
			v.step(now, deleted, -1, tableR)
			want := int64(0)
			for _, r := range rows {
				if isLater := 10*int(r[0].Int()) > 60*now.Hour()+now.Minute(); isLater == (test == ">") {
					want++
				}
			}
			if v.rows != want {
				t.Fatalf("%s at %v: %d rows, want %d", test, now, v.rows, want)
			}
		}
		if kept, _ := v.p.timed.thresholds[0].Size(); kept > 0 {
			t.Errorf("%s: %d rows are kept after the limit has passed all", test, kept)
		}
	}
}
