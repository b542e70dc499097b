package maintain

import (
	"context"
	"sync"
	"time"
)

// reliefPatience is how long a view that is computed in another goroutine waits for the view maintainer to evict state.
// The wait must be bounded, because the view maintainer may itself be waiting for that view.
const reliefPatience = 3 * time.Second

// relief makes room for a step that lacks memory, by evicting the state of views that are not being stepped.
type relief struct {
	views *Views
	mu    struct {
		sync.Mutex
		// ended is signaled when a step ends.
		ended sync.Cond
		// running counts the open calls of begin for each view that is in use, and waiting counts how many of those views wait
		// for ended.
		running map[*view]int
		waiting int
		// failed holds the errors of evictions until stopFailed runs, because only the view maintainer's goroutine may
		// stop a view.
		failed map[*view]error
	}
}

func newRelief(views *Views) *relief {
	r := &relief{views: views}
	r.mu.ended.L = &r.mu.Mutex
	r.mu.running = map[*view]int{}
	r.mu.failed = map[*view]error{}
	return r
}

// begin waits for any eviction in progress, and then protects the view's state from eviction by other steps until end
// is called. Calls may nest.
func (r *relief) begin(v *view) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.running[v]++
}

func (r *relief) end(v *view) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.running[v]--; r.mu.running[v] == 0 {
		delete(r.mu.running, v)
		r.mu.ended.Broadcast()
	}
}

// relieve tries to free memory for a step of the view that has run out of it. It reports whether the step should ask
// the pool again.
func (v *view) relieve(ctx context.Context) (again bool) {
	defer v.watched.pause()()
	r := v.o.relief
	if !v.beside {
		return r.relieveWithinTick() || v.overdraw()
	}
	if v.unrelieved {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, reliefPatience)
	defer cancel()
	err := r.views.doAnyTime(ctx, func(context.Context) error {
		again = r.views.maintainer.evictLargest()
		return nil
	})
	v.unrelieved = err != nil
	return again
}

// overdraw spares a step that would fit if the results of other views did not wait for the end of the tick, unless the pool is far exceeded.
func (v *view) overdraw() bool {
	a := &v.account
	if a.Spared || a.Work() >= a.Pool.Size-a.Pool.MaxState() || a.Pool.Used() > a.Pool.Size+a.Pool.Size/4 {
		return false
	}
	a.Spared = true // until runGuarded returns
	return true
}

// relieveWithinTick evicts the largest view that is not in a step, or else waits until another view's step ends. It
// reports false when all other running steps are waiting too.
func (r *relief) relieveWithinTick() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	// Finer tiers are not evicted here, because a coarser tier reads their state during its own step.
	v := r.views.maintainer.findLargestEvictable(func(v *view) bool {
		return r.mu.running[v] == 0 && r.mu.failed[v] == nil && !v.rel.Expires() && !v.rel.Growing()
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

// stopFailed stops the views whose eviction has failed. It must not be called while a step is running.
func (mt *maintainer) stopFailed() {
	r := mt.o.relief
	r.mu.Lock()
	defer r.mu.Unlock()
	for v, err := range r.mu.failed {
		if v.broken == nil {
			mt.stopView(v, err)
		}
	}
	clear(r.mu.failed)
}
