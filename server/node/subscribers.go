package node

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/connectors/identity"
	"github.com/miracledb/miracledb/connectors/live"
	"github.com/miracledb/miracledb/sql/session"
)

// A follower forwards records to the leader under the name of their topic. It forwards a web user's logout under logoutSubject instead.
const logoutSubject = "/logout"

// openLogins prepares the authentication of web pages: the identity provider and the login sessions. Both outlive changes of the node's
// role.
func (n *Node) openLogins() {
	store := termWriter{n.Log, n}
	n.provider = identity.NewProvider(n.config.JWT, n.slog)
	n.sessions = &identity.Sessions{Cluster: func() string { return n.parts.DatabaseID() }, Store: store,
		Secret: func(ctx context.Context) ([]byte, error) { return feed.Secret(ctx, store) },
		Share: func(ctx context.Context, logout []byte) error {
			if n.term().Leads {
				return identity.RecordLogout(ctx, store, logout)
			}
			return n.parts.Forward(ctx, logoutSubject, logout)
		}}
}

func (n *Node) newHub(d *session.Database) *live.Hub {
	return live.New(live.Options{Database: d, Feed: n.Bus.Feed, Log: n.Log, Catalog: n.Catalog, Versions: n.Versions,
		Memory: n.budget.Statements, Spill: n.spill, EvictAlways: n.config.Spill.State})
}

// LiveQueries returns the figures of the live queries since the node's role last changed.
func (n *Node) LiveQueries() live.Stats { return n.term().hub.Stats() }

func (m *metrics) observeLiveQueries(n *Node) {
	m.addGauge("miracledb_live_queries", "Different queries that subscribers follow.", func() float64 { return float64(n.LiveQueries().Queries) })
	m.addGauge("miracledb_live_subscriptions", "Subscriptions to live queries.", func() float64 { return float64(n.LiveQueries().Subscriptions) })
	m.addGauge("miracledb_live_memory_bytes", "Memory of the circuits and results of live queries.", func() float64 { return float64(n.LiveQueries().Memory) })
	m.registry.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "miracledb_live_reruns_total",
		Help: "Times that a live query was run whole, because no circuit could follow it."}, func() float64 { return float64(n.LiveQueries().Reruns) }))
}
