package follow

import (
	"context"
	"sync"
	"time"
)

// reliefPatience is how long a view that is computed beside the follower waits for its turn. The follower may be waiting for that view.
const reliefPatience = 3 * time.Second

// relief makes room for a step that lacks memory, by evicting the state of views that are not being stepped.
type relief struct {
	views *Views
	mu    struct {
		sync.Mutex
		// ended is signaled when a step ends.
		ended sync.Cond
		// running are the follower's views that are in a step; waiting counts those of them that wait for ended.
		running map[*view]bool
		waiting int
		// failed are the errors of evictions. Only the follower's goroutine may stop a view.
		failed map[*view]error
	}
}

func newRelief(views *Views) *relief {
	r := &relief{views: views}
	r.mu.ended.L, r.mu.running, r.mu.failed = &r.mu.Mutex, map[*view]bool{}, map[*view]error{}
	return r
}

// begin waits for an eviction that is under way, and keeps the view's state from others until end.
func (r *relief) begin(v *view) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.running[v] = true
}

func (r *relief) end(v *view) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.mu.running, v)
	r.mu.ended.Broadcast()
}

// relieve is called within a step of the view, and reports whether the step should ask the pool again.
func (v *view) relieve(ctx context.Context) (again bool) {
	defer v.watched.pause()()
	r := v.o.relief
	if !v.beside {
		return r.withinTick()
	}
	if v.unrelieved {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, reliefPatience)
	defer cancel()
	v.unrelieved = nil != r.views.do(ctx, func(context.Context) error {
		again = r.views.follower.evictLargest()
		return nil
	})
	return again
}

// withinTick evicts the largest idle view, or else waits for the end of another view's step.
func (r *relief) withinTick() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	// A coarser tier reads the state of a finer one in its own step.
	v := r.views.follower.largestEvictable(func(v *view) bool {
		return !r.mu.running[v] && r.mu.failed[v] == nil && !v.rel.Expires() && !v.rel.Growing()
	})
	switch {
	case v != nil:
		if err := v.evict(); err != nil {
			r.mu.failed[v] = err
		}
	case len(r.mu.running) == r.mu.waiting+1:
		return false
	default:
		r.mu.waiting++
		r.mu.ended.Wait()
		r.mu.waiting--
	}
	return true
}

// stopFailed stops the views whose eviction has failed. No step is running.
func (f *follower) stopFailed() {
	r := f.o.relief
	r.mu.Lock()
	defer r.mu.Unlock()
	for v, err := range r.mu.failed {
		if v.broken == nil {
			f.breaks(v, err)
		}
	}
	clear(r.mu.failed)
}
