package node

import (
	"context"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/server/node/mode"
	"github.com/miracledb/miracledb/server/runner/exchange"
)

// exchangeAlarmDelay is how long the exchange, which commits the shards' partial results of views to the log, may fail before an alarm is
// raised.
const exchangeAlarmDelay = 5 * time.Second

// exchangeFault has the error of the last attempt to commit the shards' partial results, and the time since which the attempts have been
// failing.
type exchangeFault struct {
	sync.Mutex
	err   error
	since time.Time
	holds exchange.Holds // has its own mutex
}

// runExchange carries the shards' partial results into the log while the node leads. A node that holds all rows runs it too, because views
// stay divided into stages when a sharded database is restored elsewhere.
func (n *Node) runExchange(ctx context.Context, t *term) error {
	return exchange.Run(ctx, exchange.Options{Exempt: n.Runner.Exempt, Log: t.Log, Sequencer: t.Sequencer, Catalog: n.Catalog, Tables: n.Tables, Versions: n.Versions,
		Shards: n.shards, Feed: n.Bus.Feed, Tally: n.spill.NewTally, Clock: clock.OrSystem(n.config.Log.Clock), Holds: &n.exchange.holds,
		Failed: func(err error) {
			n.exchange.Lock()
			defer n.exchange.Unlock()
			if n.exchange.err == nil {
				n.exchange.since = time.Now()
			}
			n.exchange.err = err
		}})
}

func (n *Node) raiseExchangeFault(raise mode.RaiseAlarm) {
	n.exchange.Lock()
	err, since := n.exchange.err, n.exchange.since
	n.exchange.Unlock()
	if err != nil && time.Since(since) > exchangeAlarmDelay {
		raise("error", "views that merge the results of shards, and their watermarks, stand still: "+err.Error(), errs.HintOf(err))
	}
}
