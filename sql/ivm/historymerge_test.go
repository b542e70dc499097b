package ivm

import (
	"testing"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
)

func TestKeptSketchesFollowRetractions(t *testing.T) {
	sketch := func(name string, values ...float64) row.Row {
		call := optimize.AggregateOf(name, nil, &expr.Column{Typ: row.T(row.Float8)})
		state := call.Func.NewAccumulator(typesOf(call.Args), call.Typ)
		for _, v := range values {
			if err := state.Add(nil, []row.Value{row.NewFloat(v)}); err != nil {
				t.Fatal(err)
			}
		}
		result, err := state.Result(nil)
		if err != nil {
			t.Fatal(err)
		}
		return row.Row{result}
	}
	// A 1 and a 2 have expired, and the change replaces the other 2 by a 4.
	want := []float64{1, 2, 3, 4}
	for _, name := range []string{"percentile_agg", "exact_percentile_agg", "hyperloglog"} {
		got, err := histogramRule(0)(nil, sketch(name, 1, 2, 2, 3), sketch(name, 2, 3), sketch(name, 3, 4))
		if err != nil || row.Compare(got, sketch(name, want...)[0]) != 0 {
			t.Errorf("%s is not that of %v: %v", name, want, err)
		}
	}
}
