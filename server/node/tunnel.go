package node

import (
	"context"
	"net"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/connectors/identity"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/node/httpserver"
	"github.com/miracledb/miracledb/server/node/tasks"
	"github.com/miracledb/miracledb/server/node/tunnel"
	"github.com/miracledb/miracledb/sql/pgwire"
)

// A follower relays some client connections to the leader, through a tunnel between the two members. The leader serves a tunnel like a
// connection to its own PostgreSQL or HTTP listener.

// relaySession opens a tunnel to the leader for a PostgreSQL client of this follower.
func (n *Node) relaySession(ctx context.Context, o pgwire.Origin) (net.Conn, error) {
	c, err := n.parts.DialLeader(ctx, tunnel.Describe(pgwire.ListenerName, o))
	if err != nil {
		return nil, errs.SQL(codes.CannotConnectNow, "cannot pass the session to the leader: %v", err).
			WithHint("Connect again. `miracledb cluster status` shows the members.")
	}
	return c, nil
}

// acceptTunnel passes a tunnel to the present term's server for its protocol.
func (n *Node) acceptTunnel(gone context.Context, greeting []byte, c net.Conn) error {
	conn, err := tunnel.NewConn(gone, greeting, c)
	if err != nil {
		return err
	}
	t := n.term()
	if t == nil || !t.Leads || log.Recovering(t.Ready) != nil {
		return log.ErrNotLeader
	}
	ln := t.tunnels[conn.Protocol()]
	if ln == nil {
		return errs.New(errs.Unsupported, "the leader accepts no tunnel for protocol %.100q", conn.Protocol())
	}
	if !ln.Deliver(conn) {
		return log.ErrNotLeader
	}
	return nil
}

// serveTunnels starts a leader's servers for the clients of followers. o are the options of its own PostgreSQL listener.
func (n *Node) serveTunnels(t *term, parts *tasks.Group, o pgwire.Options) {
	sessions, requests := tunnel.NewListener(), tunnel.NewListener()
	t.tunnels, o.TLS = map[string]*tunnel.Listener{pgwire.ListenerName: sessions, identity.ListenerName: requests}, nil
	parts.Run("PostgreSQL through followers", func(ctx context.Context) error { return pgwire.New(o).Serve(ctx, sessions) })
	parts.Run("HTTP through followers", func(ctx context.Context) error {
		return httpserver.Serve(ctx, requests, t.handler(), clientLimits(n.drainTimeout(t)))
	})
}
