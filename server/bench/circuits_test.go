package bench_test

import (
	"math"
	"os"
	"testing"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/bench"
)

// passes checks that a bench has so many checks and cases, and that all checks hold.
func passes(t *testing.T, checks, cases int) func(*bench.Result, error) {
	if testing.Short() {
		t.Skip("a bench installs its peers")
	}
	return func(r *bench.Result, err error) {
		t.Helper()
		if errs.Is(err, errs.Unavailable) {
			testenv.Need(t, "the bench's peers", err)
		}
		if err != nil {
			t.Fatal(err)
		}
		if err := r.Err(); err != nil || len(r.Checks) != checks || len(r.Cases) != cases {
			t.Errorf("%v: checks %v, %d cases, notes %q", err, r.Checks, len(r.Cases), r.Notes)
		}
	}
}

// All 29 queries equal DuckDB's batch answers, as circuits and as live views of a server. None is recomputed whole.
func TestNexmark(t *testing.T) {
	passes(t, 2, 2*29+2)(bench.Nexmark(t.Context(), bench.NexmarkOptions{Events: 10_000, Parts: []string{"engine", "server"}}))
}

func TestNexmarkBesideFlink(t *testing.T) {
	if !testenv.Conformance() {
		t.Skip("it takes minutes: set MIRACLEDB_CONFORMANCE")
	}
	jars, err := testenv.InstallFlink()
	testenv.Need(t, "Apache Flink", err)
	passes(t, 2, 29+2)(bench.Nexmark(t.Context(), bench.NexmarkOptions{Events: 10_000, Parts: []string{"flink"}, FlinkJars: jars}))
	passes(t, 2, 1+1)(bench.Nexmark(t.Context(), bench.NexmarkOptions{Events: 10_000, Parts: []string{"pipeline"}, Queries: []string{"q5"}, FlinkJars: jars}))
}

func TestTPCHViews(t *testing.T) {
	passes(t, 3, 22+3)(bench.TPCHViews(t.Context(), bench.TPCHViewsOptions{TPCHOptions: bench.TPCHOptions{Scale: 0.01, Runs: 2}}))
}

func TestState(t *testing.T) {
	passes(t, 1, 4)(bench.State(t.Context(), bench.StateOptions{Keys: []int{1000, 60_000}, Ticks: 2}))
}

func TestViewsBesideAnotherProgram(t *testing.T) {
	verify := passes(t, 1, 2)
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	r, err := bench.Views(t.Context(), bench.ViewsOptions{Events: 20_000, ServerOptions: bench.ServerOptions{Against: self}})
	verify(r, err)
	for _, c := range r.Cases {
		if c.Peer == nil || min(c.BytesPerEvent, c.Peer.BytesPerEvent) < 40 {
			t.Errorf("%s: %+v beside %+v, but each event is written at least once", c.Name, c.Figures, c.Peer)
		}
	}
}

func TestOrdersInEachFormat(t *testing.T) {
	verify := passes(t, 1, 6)
	r, err := bench.Views(t.Context(), bench.ViewsOptions{Events: 5000, Cases: []string{"orders"}, Shapes: []string{"flat", "nested-irregular"},
		ServerOptions: bench.ServerOptions{BatchBytes: 16384, Compression: "zstd"}})
	verify(r, err)
	for _, c := range r.Cases {
		if math.Abs(c.UserPerEvent+c.SystemPerEvent-c.CPUPerEvent) > 0.01 {
			t.Errorf("%s: %+v", c.Name, c.Figures)
		}
	}
}

func TestNeighbours(t *testing.T) {
	r, err := bench.Neighbours(t.Context(), bench.NeighboursOptions{Rows: 20_000, Cases: []string{"update", "table-producer", "table-index"}})
	if err != nil || len(r.Cases) != 3 {
		t.Fatal(r, err)
	}
	for _, c := range r.Cases {
		if c.P50 <= 0 || c.Longest < c.P99 {
			t.Errorf("%s: %+v", c.Name, c.Figures)
		}
	}
}

func TestOutgrow(t *testing.T) {
	testenv.OnlyInConformance(t)
	r, err := bench.Outgrow(t.Context(), bench.OutgrowOptions{Keys: 3000, Width: 32, Memory: "128MiB"})
	if err != nil || r.Err() != nil || len(r.Cases) != 14 {
		t.Fatal(r, err)
	}
}
