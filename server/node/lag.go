package node

import (
	"cmp"
	"context"
	"time"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
)

// recoveryPatience is runner.Options.RecoveryPatience. Other nodes rely on the views of a node that is ready, and a rebuild, a repair or a
// restore is incomplete without them, so only an ordinary start of a single node serves early.
func (n *Node) recoveryPatience() time.Duration {
	forks := n.Log.History().Forks
	restored := len(forks) > 0 && forks[len(forks)-1].Resumed.IsZero()
	if !n.traits.solitary || n.sandbox || restored || n.dir.has(rebuildSignal) || n.rebuild != tick.FromLog || n.config.WithoutViews {
		return 0
	}
	return cmp.Or(n.config.RecoveryPatience, 3*time.Second)
}

// newThrottle returns the hook that bounds the lag of views; nil: there is no bound. Topics without a relation cost the views nothing.
func (n *Node) newThrottle() log.AdmissionHook {
	if n.config.MaxViewLag == 0 {
		return nil
	}
	throttle := runner.NewThrottle(n.config.MaxViewLag, func() log.Position { return n.Runner.Published() })
	return func(ctx context.Context, a log.Append, submit func(log.Append) (*log.Ticket, error)) (*log.Ticket, error) {
		for _, b := range a.Batches {
			if rel, ok := n.Catalog.Current().ByTopic(b.Partition.Topic); ok && (rel.Kind == catalog.Stream || rel.Kind == catalog.Table) {
				return throttle.Admit(ctx, a, submit)
			}
		}
		return submit(a)
	}
}
