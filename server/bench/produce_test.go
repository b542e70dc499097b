package bench_test

import (
	"os"
	"testing"

	"github.com/miracledb/miracledb/server/bench"
)

func TestProduce(t *testing.T) {
	if testing.Short() {
		t.Skip("two servers take some seconds")
	}
	self, _ := os.Executable()
	r, err := bench.Produce(t.Context(), bench.ProduceOptions{Rows: []int{3000}, Records: 10_000, Runs: 1, ServerOptions: bench.ServerOptions{Against: self}})
	if err != nil {
		t.Fatal(err)
	}
	if err := r.Err(); err != nil || len(r.Checks) != 1 || len(r.Cases) != 2 || r.Peer == nil || r.EventsPerSecond <= 0 {
		t.Errorf("%v %+v", err, r)
	}
}
