package ivm

import (
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
)

// Each query has two rows, and had one before it was corrected.
func TestOnlyStoredViewsKeepEarlierResults(t *testing.T) {
	day := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	rows := []row.Row{eventAt(1, day), eventAt(2, day.AddDate(0, 0, 1))}
	for _, sql := range []string{
		"select id from (select id, count(*) over (order by ts::date range interval '12 hours' preceding) n from r) x where n = 1",
		"select a.id from r a left join r b on b.id = a.id + 1 group by 1 having count(date_trunc('day', coalesce(b.ts, '2000-01-01'))) = 1",
	} {
		for _, c := range []struct {
			options Options
			want    int64
		}{
			{Options{View: 50, Semantics: catalog.StreamSemantics}, 1},
			{Options{View: 50, Semantics: catalog.WatermarkSemantics}, 2},
			{Options{Semantics: catalog.StreamSemantics}, 2},
		} {
			v := newBoundedView(t, sql, 64*limit.MiB)
			var err error
			v.p, err = Compile(t.Context(), planOver(t, sql, tableR), c.options)
			v.must(err)
			v.step(day, rows, 1, tableR)
			if v.rows != c.want {
				t.Errorf("%s\nhas %d rows as view %d under version %d, want %d", sql, v.rows, c.options.View, c.options.Semantics, c.want)
			}
		}
	}
}
