package workers

import (
	"runtime"
	"testing"
)

func TestSpareThreadsAreNoWorkers(t *testing.T) {
	n := runtime.NumCPU()
	for name, c := range map[string]struct {
		variable string
		threads  int
		isRaised bool
	}{
		"all cores":            {"", n, true},
		"the operator's value": {"1", n, false},
		"a quota":              {"", n + 1, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("GOMAXPROCS", c.variable)
			defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(c.threads))
			defer cores.Store(0)
			AddSpareThreads()
			AddSpareThreads()
			if threads := runtime.GOMAXPROCS(0); threads > c.threads != c.isRaised || threads > n+mostSpare {
				t.Errorf("%d threads became %d", c.threads, threads)
			}
			if Cores() != c.threads || Count(1000) != c.threads {
				t.Errorf("there are %d cores and %d workers instead of %d", Cores(), Count(1000), c.threads)
			}
		})
	}
}
