package node

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"net/netip"
	"time"

	"github.com/miracledb/miracledb/connectors/identity"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/server/node/replica"
	"github.com/miracledb/miracledb/server/node/tunnel"
	"github.com/miracledb/miracledb/sql/pgcatalog"
	"github.com/miracledb/miracledb/sql/pgwire"
)

// replication adds what only the node knows to its Replica, which tracks how far the node is behind the leader. It implements
// session.Replication and httpapi.Follower.
type replication struct {
	*replica.Replica
	n *Node
}

func (n *Node) replication() replication { return replication{n.parts.Replica, n} }

// MayQuery implements session.Replication. It lets a superuser query a member that has no leader, but only once the member has run long
// enough to find one.
func (r replication) MayQuery(user string) error {
	err := r.MayLogIn()
	if err == nil {
		return nil
	}
	s, role := r.n.parts.RaftStatus(), r.n.gate.Store.Current().Role(user)
	isLeaderless := s.Self != 0 && s.Leader == 0
	isSuperuser := role != nil && role.Superuser
	if isLeaderless && isSuperuser && time.Since(r.n.runningSince) > r.MaxAge {
		return nil
	}
	return err
}

// Replayed implements session.Replication.
func (r replication) Replayed() (log.Position, time.Time) {
	at := r.n.Tables.Position()
	committed, _ := r.n.Log.TimeOf(at)
	return at, committed
}

// Standbys implements session.Replication.
func (r replication) Standbys() (list []pgcatalog.Standby) {
	s := r.n.parts.RaftStatus()
	for _, m := range s.Members {
		if m.Reachable && m.ID != s.Self {
			list = append(list, pgcatalog.Standby{Member: m.Member, Flushed: cmp.Or(m.Report.End, m.Report.Position), Replayed: m.Report.Position,
				FlushLag: m.Lag - m.Report.Lag, ReplayLag: m.Lag, Reported: time.Now().Add(-m.Contact)})
		}
	}
	return list
}

// Remedy implements session.Replication.
func (r replication) Remedy(alone string) string { return r.n.disk.Remedy(alone) }

// DialLeader implements httpapi.Follower.
func (r replication) DialLeader(request *http.Request) (net.Conn, error) {
	address, _ := netip.ParseAddrPort(request.RemoteAddr)
	client := tunnel.Describe(identity.ListenerName, pgwire.Origin{Address: address, TLS: request.TLS})
	client.Role = access.RoleOf(request.Context())
	return r.n.parts.DialLeader(request.Context(), client)
}

// catchUp waits until the tables have every record that was acknowledged anywhere before the call.
func (n *Node) catchUp(ctx context.Context) error {
	if n.traits.FailsOver {
		return n.parts.Replica.Confirm(ctx)
	}
	return n.term().Sequencer.CatchUp(ctx)
}

// watchAge runs the Replica until ctx ends. A follower is ready once it has caught up and its views have loaded their state. It answers
// clients before that, but a rolling restart must not go on to the next member, or none would have those views.
func (n *Node) watchAge(ctx context.Context) error {
	return n.parts.Replica.Watch(ctx, func() {
		if t := n.term(); !t.Leads && log.Recovering(t.Ready) == nil && !n.Runner.IsLoading() {
			n.announceReady()
		}
	})
}
