package workers

import (
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

// While long computations occupy all of Go's threads, a goroutine that wakes up may wait 10 ms for its turn, and a request wakes many in a
// row. With spare threads the operating system decides instead, and it prefers a thread that has slept.
//
// Spare threads make a load cost a tenth more CPU time, and short statements a third more. So they exist only from the first request
// that arrives during long work until that work has ended.
const (
	// mostSpare bounds the number of spare threads. Each has allocation caches of its own.
	mostSpare = 8
	// longAfter is the duration from which work is long. It exceeds the steps of a steady load, which spare threads would slow down.
	longAfter = 300 * time.Millisecond
	// rareAfter replaces longAfter for work that is no part of a steady load.
	rareAfter = 20 * time.Millisecond
	// spareKept is how long the spare threads outlast the work, which the stores' flushes and merges often follow.
	spareKept = 500 * time.Millisecond
)

var (
	// cores is 0 unless AllowSpareThreads has taken effect.
	cores atomic.Int32
	// longWork counts the long work that runs, or has ended less than spareKept ago.
	longWork struct {
		sync.Mutex
		count int
	}
	// awaitsRequest is set while there is long work without spare threads.
	awaitsRequest atomic.Bool
)

// Cores returns how many goroutines should compute side by side. Use it instead of GOMAXPROCS, which may include spare threads.
func Cores() int {
	if n := cores.Load(); n > 0 {
		return min(int(n), runtime.GOMAXPROCS(0))
	}
	return runtime.GOMAXPROCS(0)
}

// AllowSpareThreads lets NoteRequest change GOMAXPROCS, which applies to the whole process. It has no effect if the operator has set that
// variable, or if Go has lowered it to a CPU quota, which more threads would exhaust early.
func AllowSpareThreads() {
	if n := runtime.NumCPU(); os.Getenv("GOMAXPROCS") == "" && runtime.GOMAXPROCS(0) == n {
		cores.Store(int32(n))
	}
}

// BeginLong precedes background work that may compute for long. If it does, it counts as long work until shortly after the call of end.
func BeginLong() (end func()) { return beginLong(longAfter) }

// BeginRare is BeginLong for work that a definition, an erasure or a large append causes, which counts as long sooner.
func BeginRare() (end func()) { return beginLong(rareAfter) }

func beginLong(after time.Duration) (end func()) {
	if cores.Load() == 0 {
		return func() {}
	}
	timer := time.AfterFunc(after, func() { countLong(1) })
	return func() {
		if !timer.Stop() {
			time.AfterFunc(spareKept, func() { countLong(-1) })
		}
	}
}

// NoteLong says that the caller has computed for long, which counts as long work for a short time. It is for work that may also wait.
func NoteLong() {
	if cores.Load() > 0 {
		go countLong(1) // The lock may be held during a change of GOMAXPROCS, which is slow.
		time.AfterFunc(spareKept, func() { countLong(-1) })
	}
}

// NoteRequest says that a client is waiting for an answer. If there is long work, Go gets spare threads until all of it has ended.
func NoteRequest() {
	if awaitsRequest.Load() && awaitsRequest.Swap(false) {
		go addSpareThreads() // A change of GOMAXPROCS waits for a garbage collection to end.
	}
}

func addSpareThreads() {
	longWork.Lock()
	defer longWork.Unlock()
	if longWork.count > 0 && runtime.GOMAXPROCS(0) >= int(cores.Load()) { // With fewer threads, a quota has been set since the start.
		runtime.GOMAXPROCS(Cores() + min(2*Cores(), mostSpare))
	}
}

func countLong(change int) {
	longWork.Lock()
	defer longWork.Unlock()
	hadLongWork := longWork.count > 0
	longWork.count += change
	if longWork.count <= 0 {
		awaitsRequest.Store(false)
		runtime.SetDefaultGOMAXPROCS() // Go follows a changing CPU quota again, which any set value prevents.
	} else if !hadLongWork {
		awaitsRequest.Store(true)
	}
}
