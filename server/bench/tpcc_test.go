package bench_test

import (
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/bench"
)

func TestTPCC(t *testing.T) {
	if testing.Short() {
		t.Skip("two servers take some seconds")
	}
	_, err := testenv.PostgresBin()
	testenv.Need(t, "PostgreSQL 15", err)
	r, err := bench.TPCC(t.Context(), bench.TPCCOptions{Warehouses: 2, Scale: 0.01, Runs: 1, Duration: time.Second})
	if err != nil {
		t.Fatal(err)
	}
	if err := r.Err(); err != nil || len(r.Checks) != 5 || len(r.Cases) != 6 || r.QPS <= 0 || r.Peer.QPS <= 0 {
		t.Errorf("%v %+v", err, r)
	}
}
