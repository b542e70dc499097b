package peerset

import (
	"errors"
	"testing"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/inspect"
	"github.com/miracledb/miracledb/server/runner/maintain"
)

func TestCompareDigests(t *testing.T) {
	table := maintain.Checked{ID: 1, Name: "table public.t", Digest: inspect.Digest{Rows: 2, Hash: "a"}}
	view := maintain.Checked{ID: 2, Name: "view public.v", Digest: inspect.Digest{Rows: 1, Hash: "b"}}
	stopped := func(why string) maintain.Checked { return maintain.Checked{ID: 2, Name: view.Name, Stopped: why} }
	otherRows, otherFaults := view, view
	otherRows.Hash, otherFaults.Faults = "c", 1
	for name, c := range map[string]struct {
		first, second []maintain.Checked
		err           error
		equal         bool
		differences   int
	}{
		"equal":           {first: []maintain.Checked{table, view}, second: []maintain.Checked{view, table}, equal: true},
		"other rows":      {first: []maintain.Checked{table, view}, second: []maintain.Checked{table, otherRows}, differences: 1},
		"other faults":    {first: []maintain.Checked{table, view}, second: []maintain.Checked{table, otherFaults}, differences: 1},
		"missing":         {first: []maintain.Checked{table}, second: []maintain.Checked{table, view}, differences: 1},
		"stopped on one":  {first: []maintain.Checked{table, view}, second: []maintain.Checked{table, stopped("memory")}, differences: 1},
		"stopped on both": {first: []maintain.Checked{table, stopped("9 MiB")}, second: []maintain.Checked{table, stopped("8 MiB")}, equal: true},
		"no answer":       {first: []maintain.Checked{table, view}, err: errors.New("down")},
	} {
		got := CompareDigests(log.Position{Epoch: 1, Sequence: 9}, []MemberDigests{{ID: 1, Relations: c.first}, {ID: 2, Relations: c.second, Err: c.err}})
		if got.Equal != c.equal || got.Relations != 2 || len(got.Differences) != c.differences || c.differences > 0 && got.Differences[0].Relation != view.Name {
			t.Errorf("%s: %+v", name, got)
		}
	}
}
