package bench_test

import (
	"testing"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/bench"
)

// All 22 queries give DuckDB's answers, from the segments and from cached columns.
func TestTPCH(t *testing.T) {
	if testing.Short() {
		t.Skip("it installs DuckDB and the generator")
	}
	r, err := bench.TPCH(t.Context(), bench.TPCHOptions{Scale: 0.01, Runs: 1})
	if errs.Is(err, errs.Unavailable) {
		testenv.Need(t, "DuckDB and tpchgen-cli from PyPI", err)
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := r.Err(); err != nil || len(r.Checks) == 0 || len(r.Cases) != 2*22+5 || r.Ratio <= 0 {
		t.Errorf("%v %+v", err, r)
	}
}
