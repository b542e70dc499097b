package workers

import (
	"os"
	"runtime"
	"sync/atomic"
)

// mostSpare bounds the number of threads that AddSpareThreads adds. Each has allocation caches of its own.
const mostSpare = 8

// cores is 0 unless GOMAXPROCS includes spare threads.
var cores atomic.Int32

// Cores returns how many goroutines should compute side by side. Use it instead of GOMAXPROCS, which may include spare threads.
func Cores() int {
	if n := cores.Load(); n > 0 {
		return int(n)
	}
	return runtime.GOMAXPROCS(0)
}

// AddSpareThreads lets Go run more goroutines at once than the machine has cores. It applies to the whole process.
//
// While long computations occupy all of Go's threads, a goroutine that wakes up may wait 10 ms for its turn, and a request wakes many in
// a row. With a spare thread the operating system decides instead, and it prefers a thread that has slept.
//
// It changes nothing if the operator has set GOMAXPROCS, or if Go has lowered it to a CPU quota, which more threads would exhaust early.
func AddSpareThreads() {
	n := runtime.NumCPU()
	if os.Getenv("GOMAXPROCS") != "" || runtime.GOMAXPROCS(0) != n {
		return
	}
	cores.Store(int32(n))
	runtime.GOMAXPROCS(n + min(2*n, mostSpare))
}
