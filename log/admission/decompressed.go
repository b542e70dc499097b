package admission

import "sync/atomic"

// decompressedRoom is the memory that one call of Produce holds for decompressed batches. The call may wait for long before the log's own
// budget counts them, so all calls together take at most Hooks.DecompressedBytes. A batch for which there is no room is decompressed again by
// its readers.
type decompressedRoom struct {
	limit func() int64 // nil for no room
	total *atomic.Int64
	own   int64
}

// take reserves n bytes, and reports whether there was room.
func (r *decompressedRoom) take(n int) bool {
	if r.limit == nil {
		return false
	}
	if r.total.Add(int64(n)) > r.limit() {
		r.total.Add(-int64(n))
		return false
	}
	r.own += int64(n)
	return true
}

func (r *decompressedRoom) release() {
	if r.own > 0 {
		r.total.Add(-r.own)
	}
}
