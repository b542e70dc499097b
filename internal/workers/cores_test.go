package workers

import (
	"runtime"
	"testing"
	"time"
)

func allowSpareThreads(t *testing.T, variable string, threads int) {
	t.Setenv("GOMAXPROCS", variable)
	before := runtime.GOMAXPROCS(threads)
	t.Cleanup(func() {
		cores.Store(0)
		runtime.GOMAXPROCS(before)
	})
	AllowSpareThreads()
}

func awaitThreads(t *testing.T, isWanted func(threads int) bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !isWanted(runtime.GOMAXPROCS(0)); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("there are %d threads", runtime.GOMAXPROCS(0))
		}
	}
}

func TestSpareThreadsLastAsLongAsLongWork(t *testing.T) {
	n := runtime.NumCPU()
	allowSpareThreads(t, "", n)
	endFirst, endSecond := BeginLong(), BeginLong()
	awaitThreads(t, func(threads int) bool {
		NoteRequest()
		return threads > n
	})
	if Cores() != n || Count(1000) != n {
		t.Errorf("there are %d cores and %d workers instead of %d", Cores(), Count(1000), n)
	}
	endFirst()
	time.Sleep(spareKept + longAfter)
	if threads := runtime.GOMAXPROCS(0); threads <= n || threads > n+mostSpare {
		t.Errorf("the second work has %d threads", threads)
	}
	endSecond()
	awaitThreads(t, func(threads int) bool { return threads == n })
}

func TestSpareThreadsNeedARequestDuringLongWork(t *testing.T) {
	n := runtime.NumCPU()
	allowSpareThreads(t, "", n)
	NoteRequest()
	end := BeginRare()
	time.Sleep(10 * rareAfter)
	if threads := runtime.GOMAXPROCS(0); threads != n {
		t.Errorf("work that no request waits behind has %d threads instead of %d", threads, n)
	}
	awaitThreads(t, func(threads int) bool {
		NoteRequest()
		return threads > n
	})
	end()
	awaitThreads(t, func(threads int) bool { return threads == n })
}

func TestChosenNumberOfThreadsStays(t *testing.T) {
	for name, c := range map[string]struct {
		variable string
		threads  int
	}{
		"the operator's value": {"1", runtime.NumCPU()},
		"a quota":              {"", runtime.NumCPU() + 1},
	} {
		t.Run(name, func(t *testing.T) {
			allowSpareThreads(t, c.variable, c.threads)
			defer BeginLong()()
			time.Sleep(2 * longAfter)
			NoteRequest()
			time.Sleep(rareAfter)
			if threads := runtime.GOMAXPROCS(0); threads != c.threads {
				t.Errorf("%d threads became %d", c.threads, threads)
			}
		})
	}
}
