package memory

import (
	"runtime"
	"runtime/debug"
	runtimemetrics "runtime/metrics"

	"github.com/miracledb/miracledb/internal/limit"
)

// maxGCPercent bounds how far a nearly empty heap may grow before a collection.
const maxGCPercent = 800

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
	live := []runtimemetrics.Sample{{Name: "/gc/heap/live:bytes"}}
	runtimemetrics.Read(live)
	size := limit.Bytes(live[0].Value.Uint64())
	if c.room > 0 {
		debug.SetGCPercent(gcPercent(c.room, size))
	}
	debug.SetMemoryLimit(int64(min(max(c.wanted, size+leastHeadroom), c.most)))
	runtime.AddCleanup(new(*byte), collector.adjust, c)
}

func gcPercent(room, live limit.Bytes) int {
	return int(min(max(100*room/max(live, 1), 100), maxGCPercent))
}
