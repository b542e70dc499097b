package node

import (
	"runtime"
	"runtime/debug"
	runtimemetrics "runtime/metrics"

	"github.com/miracledb/miracledb/internal/limit"
)

// maxGCPercent bounds how far a nearly empty heap may grow before a collection.
const maxGCPercent = 800

// keepHeadroom lets the heap grow by at least room bytes between two collections. Go's default waits for as much garbage as there is live data,
// so a server with little live data would collect many times a second. The memory limit still holds.
func keepHeadroom(room limit.Bytes) {
	live := []runtimemetrics.Sample{{Name: "/gc/heap/live:bytes"}}
	runtimemetrics.Read(live)
	debug.SetGCPercent(gcPercent(room, limit.Bytes(live[0].Value.Uint64())))
	runtime.AddCleanup(new(*byte), keepHeadroom, room) // runs after the next collection
}

func gcPercent(room, live limit.Bytes) int {
	return int(min(max(100*room/max(live, 1), 100), maxGCPercent))
}
