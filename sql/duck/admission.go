package duck

import (
	"context"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/internal/limit"
)

const (
	// queryOverhead is about what a large query takes in buffers that DuckDB's own limit does not count.
	queryOverhead = 96 * limit.MiB
	// admitEvery is how often one more query may start without a seat. The pause lets its memory show in the child's resident size.
	admitEvery = time.Second
	// admitPatience is how long a query waits for memory before the row executor gets it.
	admitPatience = 3 * time.Second
)

var errMemoryInUse = &Unsupported{Reason: "its memory is in use"}

// admission keeps concurrent queries from taking the child far beyond its memory limit.
type admission struct {
	// seats has a token for each running query. Its capacity is the number of queries that always fit into the memory limit.
	seats chan struct{}
	// last is when a query last started without a seat, in Unix nanoseconds.
	last atomic.Int64
}

// admit waits for a seat, or lets the query start without one while the child is within its limit. leave ends its turn.
func (e *Engine) admit(ctx context.Context) (leave func(), err error) {
	a := &e.admission
	for began := time.Now(); ; {
		select {
		case a.seats <- struct{}{}:
			return func() { <-a.seats }, nil
		case <-ctx.Done():
			return nil, canceled(ctx)
		case now := <-time.After(admitEvery):
			switch last, full := a.last.Load(), resident(e.PID()) > e.options.MemoryLimit; {
			case full && now.Sub(began) >= admitPatience:
				return nil, errMemoryInUse
			case !full && now.UnixNano()-last >= int64(admitEvery) && a.last.CompareAndSwap(last, now.UnixNano()):
				return func() {}, nil
			}
		}
	}
}

// resident is the resident memory of a process; 0 when it is not known.
func resident(pid int) limit.Bytes {
	var size, pages limit.Bytes
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	_, _ = fmt.Sscanf(string(text), "%d %d", &size, &pages) // a child that has just died has no memory
	return pages * limit.Bytes(os.Getpagesize())
}
