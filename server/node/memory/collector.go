package memory

import (
	"runtime"
	"runtime/debug"
	runtimemetrics "runtime/metrics"

	"github.com/miracledb/miracledb/internal/limit"
)

// minGCPercent and maxGCPercent bound how far the heap may grow before a collection.
const minGCPercent, maxGCPercent = 25, 800

// garbagePerScanned is how many bytes of garbage repay the scan of one byte.
const garbagePerScanned = 8

// leastHeadroom is how far Go's memory limit stays above the live data. About a third of it goes to the runtime itself. Closer to its limit
// the collector runs continuously, although it cannot free live data.
const leastHeadroom = 48 * limit.MiB

// collector has the settings of Go's garbage collector.
type collector struct {
	// room is how much the heap may grow between two collections within the limit, or 0 to leave that to GOGC. Go's default waits for as
	// much garbage as there is live data, so a server with little live data would collect many times a second.
	room limit.Bytes
	// wanted is the memory limit, and most is GOMEMLIMIT.
	wanted, most limit.Bytes
}

// adjust applies the settings now and after each collection.
func (c collector) adjust() {
	heap := []runtimemetrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/heap:bytes"}}
	runtimemetrics.Read(heap)
	size, scanned := limit.Bytes(heap[0].Value.Uint64()), limit.Bytes(heap[1].Value.Uint64())
	if c.room > 0 {
		debug.SetGCPercent(gcPercent(c.room, size, scanned))
	}
	debug.SetMemoryLimit(int64(min(max(c.wanted, size+leastHeadroom), c.most)))
	runtime.AddCleanup(new(*byte), collector.adjust, c) // The object is garbage at once, so the next collection calls adjust again.
}

// gcPercent returns the garbage that the next collection waits for, as a percentage of the live data. scanned is the part of that data which
// has pointers. The work of a collection is in proportion to it, so a heap of columns and operators' state, which have none, is cheap to
// collect. Letting it double, as Go does, would cost more in page faults than it saves.
func gcPercent(room, live, scanned limit.Bytes) int {
	garbage := max(room, min(garbagePerScanned*scanned, live))
	return int(min(max(100*garbage/max(live, 1), minGCPercent), maxGCPercent))
}
