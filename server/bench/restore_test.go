package bench_test

import (
	"testing"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/bench"
)

func TestRestore(t *testing.T) {
	if testing.Short() {
		t.Skip("seven servers take some seconds")
	}
	r, err := bench.Restore(t.Context(), bench.RestoreOptions{Rows: 2000})
	if errs.Is(err, errs.Unavailable) {
		testenv.Need(t, "PostgreSQL 15 and pgBackRest", err)
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := r.Err(); err != nil || len(r.Checks) != 1 || len(r.Cases) != 7 || r.Ratio <= 0 || r.Cases[2].Peer.Size <= 0 {
		t.Errorf("%v %+v", err, r)
	}
}
