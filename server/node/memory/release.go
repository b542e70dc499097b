package memory

import (
	"context"
	"runtime/debug"
	runtimemetrics "runtime/metrics"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
)

const (
	// memoryInterval is how often the process looks whether a burst of work is over.
	memoryInterval = 5 * time.Second
	// An interval that allocates more than busyAllocations bytes is busy. That much garbage is worth a collection.
	busyAllocations = 16 << 20
	// An interval that allocates less than idleAllocations bytes is idle.
	idleAllocations = 1 << 20
)

// work detects the end of a burst of work. A burst ends with the first interval that is not busy after a busy one. Slow work has no busy
// interval, and ends with the first idle one after it has allocated busyAllocations in total.
type work struct {
	allocated, returned uint64 // the total of allocated bytes at the last call, and at the end of the last burst
	busy                bool
}

// ended reports whether a burst has ended since the last call. allocated is the total that the process has ever allocated.
func (w *work) ended(allocated uint64) bool {
	busy, idle := allocated-w.allocated > busyAllocations, allocated-w.allocated < idleAllocations
	ended := w.busy && !busy || idle && allocated-w.returned > busyAllocations
	w.allocated, w.busy = allocated, busy
	if ended {
		w.returned = allocated
	}
	return ended
}

// Release gives what a burst of work has left behind back to the system when it has ended. Go would keep it until its next
// collection, two minutes later when nothing else happens.
func Release(ctx context.Context) error {
	sample := []runtimemetrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	for w := (work{}); clock.Sleep(ctx, memoryInterval); {
		runtimemetrics.Read(sample)
		if w.ended(sample[0].Value.Uint64()) {
			debug.FreeOSMemory()
		}
	}
	return nil
}
