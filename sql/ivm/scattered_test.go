package ivm

import (
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/limit"
)

// Consecutive rows belong to different groups here. In that order, each piece of a change would read all groups back from disk, and write
// them again.
func TestScatteredChangeRewritesNoGroupForEachPiece(t *testing.T) {
	const events, rowBytes = 30_000, 100
	inputs, _ := storedEvents(events)
	rows := inputs[tableR.ID]
	for name, sql := range map[string]string{
		"max":        "select id % 1000, count(distinct k), max(k) from r group by 1",
		"string_agg": "select id % 1000, string_agg(k, ',' order by id) from r group by 1",
		"median":     "select id % 1000, percentile_disc(0.5) within group (order by k) from r group by 1",
		"top":        "select id, k from (select id, k, row_number() over (partition by id % 1000 order by k, id) as n from r) x where n <= 2",
	} {
		t.Run(name, func(t *testing.T) {
			small, ample := newBoundedView(t, sql, limit.MiB), newBoundedView(t, sql, limit.GiB)
			check := func(what string, change func(*boundedView)) {
				small.evicted = 0
				change(small)
				change(ample)
				if small.rows != ample.rows || small.sum != ample.sum {
					t.Errorf("%s: %d rows with the sum %d, want %d with %d", what, small.rows, small.sum, ample.rows, ample.sum)
				}
				if small.evicted == 0 || small.evicted > 3*events*rowBytes {
					t.Errorf("%s: %d bytes were evicted", what, small.evicted)
				}
			}
			check("fill", func(v *boundedView) { v.fill(rows) })
			check("delete", func(v *boundedView) { v.step(time.Time{}, rows[:events/2], -1, tableR) })
			check("insert", func(v *boundedView) { v.step(time.Time{}, rows[:events/2], 1, tableR) })
		})
	}
}

// A fill collects rows for a top-n. Another operator's growth may evict the top-n before it has taken them.
func TestFillKeepsTheRowsThatWaitDuringAnEviction(t *testing.T) {
	const sql = `select id, k from (select id, k, row_number() over (partition by id / 3 order by k, id) as n
		from (select a.id, a.k || b.k as k from r a join r b on a.id = b.id) d) x where n <= 2`
	inputs, _ := storedEvents(12_000)
	rows := inputs[tableR.ID]
	ample := newBoundedView(t, sql, limit.GiB)
	ample.fill(rows)
	for memory := 512 * limit.KiB; memory < 3*limit.MiB; memory += 256 * limit.KiB {
		small := newBoundedView(t, sql, memory)
		small.fill(rows)
		if small.rows != ample.rows || small.sum != ample.sum {
			t.Errorf("with %v: %d rows with the sum %d, want %d with %d", memory, small.rows, small.sum, ample.rows, ample.sum)
		}
	}
}
