package maintain

import (
	"context"
	"sync"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
)

// gate admits guests, which take early steps (early.go), while the view maintainer only works on single views. Whoever uses a view meanwhile
// holds its mutex, and the rest of the view maintainer's state does not change.
type gate struct {
	mu struct {
		sync.Mutex
		// running is the context of Follow while the gate is open or has guests.
		running context.Context
		open    bool
		// punctual counts the guests that entered while the gate was open. Further guests may enter for as long as the view maintainer waits for
		// the punctual guests anyway, so that a slow guest does not block the rest.
		punctual int
		// queued are the ticks after the current tick.
		queued []*tick.Tick
	}
	guests sync.WaitGroup
}

// openDuring admits guests while work runs, and then waits until they have left.
func (g *gate) openDuring(running context.Context, work func()) {
	g.mu.Lock()
	g.mu.open, g.mu.running = true, running
	g.mu.Unlock()
	work()
	g.mu.Lock()
	g.mu.open = false
	g.mu.Unlock()
	g.guests.Wait()
}

// guest is one stay behind the gate.
type guest struct {
	gate     *gate
	running  context.Context
	punctual bool
	queued   []*tick.Tick
}

// enter returns nil unless the gate admits a guest now. The guest must leave.
func (g *gate) enter() *guest {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.mu.open {
		g.mu.punctual++
	} else if g.mu.punctual == 0 {
		return nil
	}
	g.guests.Add(1)
	return &guest{gate: g, running: g.mu.running, punctual: g.mu.open, queued: g.mu.queued}
}

// isWelcome reports whether the guest may begin another step.
func (g *guest) isWelcome() bool {
	g.gate.mu.Lock()
	defer g.gate.mu.Unlock()
	return g.gate.mu.open || !g.punctual && g.gate.mu.punctual > 0
}

func (g *guest) leave() {
	g.gate.mu.Lock()
	defer g.gate.mu.Unlock()
	if g.punctual {
		g.gate.mu.punctual--
	}
	g.gate.guests.Done()
}

// noteQueued shows guests a tick that the applier no longer changes.
func (g *gate) noteQueued(t *tick.Tick) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.mu.queued = append(g.mu.queued, t)
}

// forgetThrough removes the ticks up to a Position. The gate must have no guests.
func (g *gate) forgetThrough(p log.Position) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for len(g.mu.queued) > 0 && !p.Less(g.mu.queued[0].To) {
		g.mu.queued[0], g.mu.queued = nil, g.mu.queued[1:]
	}
}

// admitGuests opens the gate during work, which must lock each view that it uses.
func (mt *maintainer) admitGuests(ctx context.Context, work func()) {
	if mt.current == nil {
		work()
		return
	}
	prepareForSharing(mt.current.Deltas)
	mt.o.gate.openDuring(ctx, work)
}

// workOn opens the gate during work that uses no view but v.
func (mt *maintainer) workOn(ctx context.Context, v *view, work func()) {
	v.mu.Lock()
	defer v.mu.Unlock()
	mt.o.relief.begin(v) // a guest that lacks memory evicts any view that is not in use
	mt.admitGuests(ctx, func() {
		defer mt.o.relief.end(v)
		work()
	})
}
