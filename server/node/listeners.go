package node

import (
	"context"
	"io"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/miracledb/miracledb/connectors/fault"
	"github.com/miracledb/miracledb/connectors/feed"
	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/connectors/identity"
	"github.com/miracledb/miracledb/connectors/mcp"
	"github.com/miracledb/miracledb/connectors/registry"
	"github.com/miracledb/miracledb/connectors/studio"
	"github.com/miracledb/miracledb/connectors/tabular"
	"github.com/miracledb/miracledb/connectors/websocket"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/node/httpserver"
	"github.com/miracledb/miracledb/server/node/tunnel"
	"github.com/miracledb/miracledb/sql/session"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file assembles the HTTP handler from the node's components, once for each term, a period in which the node keeps its role as leader
// or follower. It also sets the connection limits of all listeners, and registers the node's general metrics.

// The connection limit of each listener. A Kafka or HTTP connection costs two goroutines and their buffers, and a PostgreSQL one a session.
const (
	maxKafka = 10_000
	maxHTTP  = 10_000
	maxPG    = 2_000
	// For every sessionsPerSpareConnection sessions, one extra connection is allowed, for clients that log in, cancel a query or are being refused.
	sessionsPerSpareConnection = 10
)

// connectionLimit returns a listener's connection limit: at most most, and at most a fifth of the process's file descriptors, so that the three
// listeners together leave two fifths for files.
func connectionLimit(most int) int { return min(most, max(1, vfs.Descriptors()/5)) }

// clientLimits returns the limits of the HTTP listener. drainTimeout is how long clients get to receive their last responses when the listener
// stops.
func clientLimits(drainTimeout time.Duration) httpserver.Limits {
	return httpserver.Limits{Connections: connectionLimit(maxHTTP), Header: 10 * time.Second, Idle: 2 * time.Minute, Stall: time.Minute, Parting: drainTimeout}
}

// maxSessions bounds the SQL sessions of all protocols.
func maxSessions() int { return max(connectionLimit(maxPG), 2*session.ReservedSessions) }

// newHandler serves HTTP for one term.
func (n *Node) newHandler(t *term) http.Handler {
	name, _, _ := net.SplitHostPort(n.addresses().HTTP)
	o := identity.Options{Gate: n.gate, Sessions: n.sessions, Provider: n.provider,
		Hosts: n.config.HTTPHosts, Names: []string{name}, Proxies: n.config.TrustedProxies, Connections: connectionLimit(maxHTTP)}
	o.Admit = tunnel.RequireSameRole
	if !t.Leads {
		o.Admit = func(next http.Handler) http.Handler { return httpapi.OnFollower(n.replication(), next) }
	}
	authenticated := identity.New(o, n.recordAppendWaits(n.newRoutes(t)))
	api := websocket.Reconnecting(httpapi.AfterRecovery(t.Ready, authenticated))
	h := studio.Handler(httpapi.CrossOrigin(n.config.HTTPHosts, api))
	if !t.Leads {
		h = httpapi.KeepHeader(h)
	}
	if n.config.Secure {
		return identity.RequireTLS(h)
	}
	return h
}

func (n *Node) newRoutes(t *term) http.Handler {
	d := t.Database
	return httpapi.New(httpapi.Options{
		Database:      d,
		Catalog:       n.Catalog,
		Metrics:       n.metrics.registry,
		Ready:         t.Ready,
		Unready:       n.checkReady,
		Backup:        n.backupFor,
		Branch:        n.Branch,
		Flow:          n.describeFlow,
		Health:        n.health,
		Log:           t.Log,
		Versions:      n.Versions,
		Size:          d.Size,
		Visible:       n.awaitVisible,
		Guard:         d.Guard(),
		Caller:        d.Caller,
		May:           d.May,
		LogFor:        d.LogFor,
		BeginAppend:   d.BeginAppend,
		CreateTopic:   d.CreateTopic,
		Cluster:       n.parts.Operator,
		AppendHistory: func(ctx context.Context, batch []byte) error { return n.appendOwn(ctx, httpapi.HistoryTopic, batch) },
		Registry:      registry.Authorize(registry.New(n.Schemas, n.dir.Meta.ClusterID), d, n.Log),
		MCP:           func(api http.Handler) http.Handler { return mcp.Handler(api, n.config.MCPWrites, n.config.MCPTools) },
		Schemas:       n.Schemas,
		LoadSchemas:   n.parts.LoadSchemas,
		Subscribe:     websocket.Handler(n.Bus.Feed, t.hub),
	})
}

// checkReady returns the reason why the node should get no requests now, or nil. With leader, being a follower is such a reason.
func (n *Node) checkReady(leader bool) error {
	role, _ := n.role()
	switch t := n.term(); {
	case !t.Continues(role):
		return errs.New(errs.Unavailable, "the node's role is changing")
	case !t.Leads && leader:
		return errs.New(errs.Unavailable, "this node is a follower")
	case !t.Leads:
		if err := n.parts.Replica.Unready(); err != nil {
			return err
		}
		if n.Runner.IsLoading() {
			return errs.New(errs.Unavailable, "this follower's views are loading their state")
		}
		return n.parts.Unfit()
	case n.parts.Outage() != nil:
		return errs.New(errs.Unavailable, "the Kafka cluster is not available")
	}
	return nil
}

// planLiveQuery plans a live query for its subscribers.
func (n *Node) planLiveQuery(ctx context.Context, q feed.Request) (feed.Query, error) {
	r := session.StandingRequest{User: q.User, Claims: q.Claims, Text: q.Query, Follows: q.Follow}
	if len(q.Params) > 0 || q.Follow {
		r.Params = func(f row.Format, types []row.Type) ([]row.Value, error) {
			return tabular.Arguments(f, types, q.Params)
		}
	}
	return n.term().Database.LiveWith(ctx, r)
}

// awaitVisible waits until queries can see the append at p: until a version, a readable state of all stores, exists at or after p.
func (n *Node) awaitVisible(ctx context.Context, p log.Position) (log.Position, error) {
	return n.AwaitVersion(ctx, n.Log, p)
}

// metrics are the node's Prometheus metrics, for /metrics.
type metrics struct {
	registry        *prometheus.Registry
	rejectedRecords *prometheus.CounterVec
	failedBackups   prometheus.Counter
	sql             *sqlMeter
}

func newMetrics() *metrics {
	m := &metrics{registry: prometheus.NewRegistry(),
		rejectedRecords: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "miracledb_rejected_records_total",
			Help: "Records that a relation has rejected, which are in its __rejected."}, []string{"relation"})}
	m.failedBackups = prometheus.NewCounter(prometheus.CounterOpts{Name: "miracledb_backup_failures_total", Help: "Backups that have failed."})
	m.sql = newSQLMeter(m.registry)
	m.registry.MustRegister(m.rejectedRecords, m.failedBackups, collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return m
}

func (m *metrics) countRejected(rel *catalog.Relation, records int) {
	m.rejectedRecords.WithLabelValues(relationLabel(rel)).Add(float64(records))
}

func (m *metrics) addGauge(name, help string, value func() float64) {
	m.registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, value))
}

// observe registers the gauges that are read from the node's components at each scrape.
func (m *metrics) observe(n *Node) {
	m.addGauge("miracledb_log_sequence", "Sequence of the newest durable append.",
		func() float64 { return float64(n.Log.End().Sequence) })
	m.addGauge("miracledb_views_sequence", "Sequence up to which the published version of the views has followed.",
		func() float64 { return float64(n.Runner.Complete().Sequence) })
	m.registry.MustRegister(viewFaults{n}, viewUsage{n}, changeMetrics{n}, resourceCollector{n})
	m.observeLiveQueries(n)
	m.addGauge("miracledb_sessions", "Open SQL sessions.", func() float64 { return float64(len(n.term().Database.Activities())) })
}

// observeRole adds the gauges of a node that may be a follower.
func (m *metrics) observeRole(n *Node) {
	m.addGauge("miracledb_leader", "1 on the leader, 0 on a follower.", func() float64 {
		if n.term().Leads {
			return 1
		}
		return 0
	})
	m.addGauge("miracledb_age_seconds", "Time since this node's tables last had every commit, as a leader with a majority has confirmed.",
		func() float64 { return n.parts.Replica.Age().Seconds() })
}

// acceptTLSToo wraps the HTTP listener so that it also accepts TLS on the same port, if the node has a certificate.
func (n *Node) acceptTLSToo(ln net.Listener) net.Listener {
	if n.tls.http == nil {
		return ln
	}
	return httpserver.Sniff(ln, n.tls.http.Config())
}

// answerWhileOpening answers HTTP requests with the error reason until stop is called. No client can be authenticated yet, so reason must
// reveal no details.
func (n *Node) answerWhileOpening(ctx context.Context, reason error) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	answer := func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/healthz" {
			_, _ = io.WriteString(w, "ok\n")
			return
		}
		w.Header().Set("Retry-After", "1")
		fault.Write(w, reason)
	}
	var serving sync.WaitGroup
	serving.Go(func() {
		ln := newTermListener(n.listeners.http)
		defer func() { _ = ln.Close() }()
		if err := httpserver.Serve(ctx, n.acceptTLSToo(ln), http.HandlerFunc(answer), clientLimits(singleNodeDrainTimeout)); ctx.Err() == nil && err != nil {
			n.logConnectionError(err)
		}
	})
	return func() {
		cancel()
		serving.Wait()
	}
}
