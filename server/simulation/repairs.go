package simulation

import (
	"context"
	"strconv"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/simulation/machine"
)

// breakView makes the next step of a final view, or of a single node's tier, panic on one server. A single node's view stays stopped until
// it is replaced, or the node starts again, which is at the next check at the latest. In a cluster, breakView waits until the member has
// taken the view from the others. With "after" the member also loses its power after so many changes of files.
func (r *run) breakView(o Operation) error {
	if err := r.check(Operation{}); err != nil {
		return err
	}
	name := o.subject()
	isBreakable := views[name].closes != "" || name == tierView && len(r.servers) == 1
	if !isBreakable || r.model.worlds[0].of("definitions")[name] == nil {
		return nil
	}
	s := r.victim(o)
	rows, err := r.client.rows(s, "SELECT '"+name+"'::regclass::oid AS id")
	if err != nil {
		return r.judge("finding "+name, err)
	}
	oid, _ := strconv.Atoi(rows[0]["id"])
	err = s.current.withNode(func(_ context.Context, n *node.Node) error {
		if view, ok := n.Catalog.Current().ByOID(delta.RelationID(oid)); ok {
			s.failingView.Store(uint32(view.ID))
		}
		return nil
	})
	if err != nil {
		return r.judge("finding "+name, err)
	}
	r.disturbed = true
	if err := r.writeSQL(Operation{Words: []string{"click(1,1,12)", "click(1,9,40)", "reading(3)"}}); err != nil {
		return err
	}
	if !await(func() bool { return s.failingView.Load() == 0 }) {
		return violation("a view equals its query", "%s takes no step on %s", name, s.Address)
	}
	if len(r.servers) == 1 {
		s.current.hasStoppedView, r.hadStoppedView = true, true
		return nil
	}
	if after := o.number("after"); after > 0 {
		s.PlanCrash(after, machine.Crash{PowerCut: true})
	}
	time.Sleep(electionTime)
	return eventually(func() error {
		if err := r.revive(); err != nil {
			return err
		}
		if _, err := r.client.rows(s, "TABLE "+name); err != nil {
			return violation("members repair a view", "%s on %s: %v", name, s.Address, err)
		}
		return nil
	})
}

// beforeStep is node.Config.BeforeStep.
func (s *server) beforeStep(ctx context.Context, view delta.RelationID) {
	if view != 0 && s.failingView.CompareAndSwap(uint32(view), 0) {
		panic("a planted fault")
	}
	if s.config.BeforeStep != nil {
		s.config.BeforeStep(ctx, view)
	}
}
