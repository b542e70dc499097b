package node

import (
	"context"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/node/expiry"
	"github.com/miracledb/miracledb/server/runner/tick"
)

// submitOrders appends the runner's orders outside a cluster. It refuses until the node serves clients, because the append would advance the
// time without saying that producers are being kept waiting: see markTime.
func (n *Node) submitOrders(ctx context.Context, orders tick.Orders) (*log.Ticket, error) {
	t := n.term()
	if err := log.Recovering(t.Ready); err != nil {
		return nil, err
	}
	return orders.Submit(ctx, t.Log, clock.OrSystem(n.config.Log.Clock).Now())
}

// expireFailures runs on the leader. It appends the orders by which old rejected records and old faults of views are removed.
func (n *Node) expireFailures(ctx context.Context, t *term) error {
	return expiry.ExpireFailures(ctx, expiry.FailureOptions{Log: n.Log, Writer: t.Log, Catalog: n.Catalog, Tables: n.Tables, Views: n.Views, Runner: n.Runner,
		Clock: clock.OrSystem(n.config.Log.Clock), Shard: n.config.Shard, TableLogRetention: n.config.TableLogRetention, WithoutViews: n.config.WithoutViews})
}

// pruneCatalog runs on the leader. It appends the records (prunes) that let the catalog's topic give up dropped definitions.
func (n *Node) pruneCatalog(ctx context.Context, t *term) error {
	return expiry.PruneCatalog(ctx, expiry.PruneOptions{Log: n.Log, Writer: t.Log, Catalog: n.Catalog, Runner: n.Runner,
		Clock: clock.OrSystem(n.config.Log.Clock), Logger: n.slog, History: n.config.History, MayWrite: n.mayAppendUnasked})
}

// mayAppendUnasked reports whether the node may append records that no client has asked for. It may not while the archive fails or another
// server has taken it over, because a restore would mistake such a record for a client's write to a superseded server.
func (n *Node) mayAppendUnasked() bool {
	a := n.archiver()
	if a == nil {
		return true
	}
	s := a.Status()
	return s.Err == nil && s.SupersededBy == ""
}
