package statistics

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
)

// slowIdentity is an expression that returns the first column after a delay.
type slowIdentity time.Duration

func (delay slowIdentity) Value(_ int, r row.Row) row.Value {
	time.Sleep(time.Duration(delay))
	return r[0]
}

func TestASlowExpressionIsSampledFromFewerRows(t *testing.T) {
	typ := row.T(row.Int8)
	var sample []row.Row
	for i := range int64(sampleRows) {
		sample = append(sample, row.Row{row.NewInt(i)})
	}
	for delay, want := range map[time.Duration]int{time.Microsecond: sampleRows, time.Millisecond: 201, time.Minute: 1} {
		synctest.Test(t, func(t *testing.T) {
			rel := &catalog.Relation{Exprs: []catalog.Expr{{Type: typ}}, Program: slowIdentity(delay)}
			keys, read := readKeys(rel, -1, sample)
			if read != want || len(keys) != want {
				t.Fatalf("at %v a row: %d keys of %d rows, want %d", delay, len(keys), read, want)
			}
			if read > 1 && slices.Max(keys) < keyOf(typ, row.NewInt(sampleRows/2)) {
				t.Errorf("at %v a row: the keys are only from the start of the sample", delay)
			}
			if c := summarize(typ, keys, float64(read), 1e6); !(c.Distinct >= 1 && c.Equal(row.NewInt(-1)) >= 0) {
				t.Errorf("at %v a row: %+v", delay, c)
			}
		})
	}
}
