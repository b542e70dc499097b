package node

import (
	"context"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/server/runner/exchange"
)

// exchangeAlarm is how long the writer's exchange may fail before that is an alarm.
const exchangeAlarm = 5 * time.Second

// exchangeFault is why the rounds of the exchange have failed since a time.
type exchangeFault struct {
	err   error
	since time.Time
}

// runExchange carries the results of the shards into the log while the node leads. A node that holds all rows runs it too, because a
// database keeps the stages of its views wherever it is restored.
func (n *Node) runExchange(ctx context.Context, t *term) error {
	return exchange.Run(ctx, exchange.Options{Exempt: n.Runner.Exempt, Log: t.log, Sequencer: t.sequencer, Catalog: n.Catalog, Tables: n.Tables, Versions: n.Versions,
		Shards: n.shards, Feed: n.Bus.Feed, Tally: n.spill.NewTally, Clock: clock.OrSystem(n.config.Log.Clock),
		Failed: func(err error) {
			n.streams.Lock()
			defer n.streams.Unlock()
			if n.streams.exchange.err == nil {
				n.streams.exchange.since = time.Now()
			}
			n.streams.exchange.err = err
		}})
}

func (n *Node) raiseExchangeFault(raise raiseAlarm) {
	n.streams.Lock()
	fault := n.streams.exchange
	n.streams.Unlock()
	if fault.err != nil && time.Since(fault.since) > exchangeAlarm {
		raise("error", "views that merge the results of shards, and their watermarks, stand still: "+fault.err.Error(), errs.HintOf(fault.err))
	}
}
