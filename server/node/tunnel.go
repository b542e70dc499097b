package node

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/connectors/fault"
	"github.com/miracledb/miracledb/connectors/identity"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/peers"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/sql/pgwire"
)

const (
	// tunnelMethod carries a client's connection from a follower to the leader. Its greeting is a tunneledClient.
	tunnelMethod = "node.Tunnel"
	// deposedGrace is how long a tunnel outlasts its leader's office, for the answers that are under way.
	deposedGrace = 2 * time.Second
)

// tunneledClient is what a follower tells the leader of a client. The leader authenticates the client itself.
type tunneledClient struct {
	// Protocol is pgwire.Door or identity.Door.
	Protocol string         `json:"protocol"`
	Address  netip.AddrPort `json:"address"`
	// TLSVersion is 0 for a client in clear. Certificate is the client's, if the follower has verified one.
	TLSVersion  uint16 `json:"tls_version,omitempty"`
	CipherSuite uint16 `json:"cipher_suite,omitempty"`
	Certificate []byte `json:"certificate,omitempty"`
	// Binding and Untrusted are those of pgwire.Origin.
	Binding   []byte `json:"binding,omitempty"`
	Untrusted bool   `json:"untrusted,omitempty"`
	// Role is the role as which the follower has authenticated an HTTP request.
	Role string `json:"role,omitempty"`
}

func describeClient(protocol string, o pgwire.Origin) tunneledClient {
	c := tunneledClient{Protocol: protocol, Address: o.Address, Binding: o.Binding, Untrusted: o.Untrusted}
	if o.TLS != nil {
		c.TLSVersion, c.CipherSuite = o.TLS.Version, o.TLS.CipherSuite
		if len(o.TLS.PeerCertificates) > 0 {
			c.Certificate = o.TLS.PeerCertificates[0].Raw
		}
	}
	return c
}

// DialLeader: see httpapi.Follower.
func (r *replica) DialLeader(request *http.Request) (net.Conn, error) {
	address, _ := netip.ParseAddrPort(request.RemoteAddr)
	client := describeClient(identity.Door, pgwire.Origin{Address: address, TLS: request.TLS})
	client.Role = access.RoleOf(request.Context())
	return r.n.dialLeader(request.Context(), client)
}

// relaySession is pgwire.Options.Relay.
func (n *Node) relaySession(ctx context.Context, o pgwire.Origin) (net.Conn, error) {
	c, err := n.dialLeader(ctx, describeClient(pgwire.Door, o))
	if err != nil {
		return nil, errs.SQL(codes.CannotConnectNow, "cannot pass the session to the leader: %v", err).
			WithHint("Connect again. `miracledb cluster status` shows the members.")
	}
	return c, nil
}

// tunnelToLeader is modeParts.dialLeader. It tries again through an election, which is safe because the client's bytes follow only afterwards.
func (p *peerSet) tunnelToLeader(ctx context.Context, client tunneledClient) (net.Conn, error) {
	greeting, err := json.Marshal(client)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, confirmWithin)
	defer cancel()
	for again := true; again; again = p.replica.MayLogIn() == nil && clock.Sleep(ctx, forwardPause) {
		if leader := p.replica.Leader(); leader.ID != 0 {
			if c, err := p.openTunnel(ctx, leader, greeting); err == nil || errors.Is(err, peers.ErrNoTunnels) {
				return c, err
			}
		}
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		return nil, errs.New(errs.Unavailable, "this node's role is changing")
	}
	return nil, errs.New(errs.Unavailable, "this follower reaches no leader")
}

// openTunnel returns a tunnel that ends when its leader is replaced, so that no client waits for a leader that hangs. ctx bounds the opening.
func (p *peerSet) openTunnel(ctx context.Context, leader log.Member, greeting []byte) (net.Conn, error) {
	lasts, end := context.WithCancel(context.WithoutCancel(ctx))
	defer context.AfterFunc(ctx, end)()
	go func() {
		defer end()
		p.awaitDeposed(lasts, leader.ID)
	}()
	c, err := p.peers.Tunnel(lasts, leader.Addresses.Cluster, tunnelMethod, greeting)
	if err != nil {
		end()
		return nil, err
	}
	return watchedTunnel{c, end}, nil
}

// awaitDeposed returns when this node has not known a member as the leader for deposedGrace, or when ctx ends.
func (n *Node) awaitDeposed(ctx context.Context, id uint64) {
	for doubted := false; ctx.Err() == nil; {
		role, changed := n.role()
		switch {
		case role.Leader.ID == id:
			doubted = false
			select {
			case <-changed:
			case <-ctx.Done():
			}
		case doubted:
			return
		default:
			doubted = clock.Sleep(ctx, deposedGrace)
		}
	}
}

// watchedTunnel is the follower's end of a tunnel. Closing it ends the watch of its leader.
type watchedTunnel struct {
	net.Conn
	end context.CancelFunc
}

func (w watchedTunnel) Close() error {
	w.end()
	return w.Conn.Close()
}

// acceptTunnel gives a tunnel to the present term's server of its protocol.
func (n *Node) acceptTunnel(gone context.Context, greeting []byte, c net.Conn) error {
	tunnel := &tunneledConn{Conn: c, gone: gone}
	if err := json.Unmarshal(greeting, &tunnel.client); err != nil {
		return errs.New(errs.Invalid, "invalid greeting: %w", err)
	}
	t := n.term()
	if t == nil || !t.leads || log.Recovering(t.ready) != nil {
		return log.ErrNotLeader
	}
	ln := t.tunnels[tunnel.client.Protocol]
	if ln == nil {
		return errs.New(errs.Unsupported, "the leader accepts no tunnel for protocol %.100q", tunnel.client.Protocol)
	}
	select {
	case ln.arrived <- tunnel:
		return nil
	case <-ln.closed:
	case <-gone.Done():
	}
	return log.ErrNotLeader
}

// serveTunnels starts a leader's servers for the clients of followers. o are the options of its own PostgreSQL listener.
func (n *Node) serveTunnels(t *term, parts *group, o pgwire.Options) {
	sessions, requests := newTunnelListener(), newTunnelListener()
	t.tunnels, o.TLS = map[string]*tunnelListener{pgwire.Door: sessions, identity.Door: requests}, nil
	parts.run("PostgreSQL through followers", func(ctx context.Context) error { return pgwire.New(o).Serve(ctx, sessions) })
	parts.run("HTTP through followers", func(ctx context.Context) error {
		return serveHTTP(ctx, requests, t.handler(), clientLimits(n.parting(t)))
	})
}

// requireSameRole refuses a forwarded request that the leader has authenticated as another role than the follower has.
func requireSameRole(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if c, ok := r.Context().Value(connKey{}).(*tunneledConn); ok && c.client.Role != access.RoleOf(r.Context()) {
			fault.Write(w, errs.SQL(codes.InvalidAuthorizationSpecification, "the leader does not know this client as role %q", c.client.Role).
				WithHint("Log in again."))
			return
		}
		next.ServeHTTP(w, r)
	})
}

// tunneledConn is the leader's end of a tunnel. It implements pgwire.Relayed.
type tunneledConn struct {
	net.Conn
	client tunneledClient
	gone   context.Context
}

func (c *tunneledConn) RemoteAddr() net.Addr  { return net.TCPAddrFromAddrPort(c.client.Address) }
func (c *tunneledConn) Gone() context.Context { return c.gone }

func (c *tunneledConn) Origin() pgwire.Origin {
	o := pgwire.Origin{Address: c.client.Address, Binding: c.client.Binding, Untrusted: c.client.Untrusted}
	if c.client.TLSVersion != 0 {
		o.TLS = &tls.ConnectionState{HandshakeComplete: true, Version: c.client.TLSVersion, CipherSuite: c.client.CipherSuite}
		o.TLS.PeerCertificates, _ = x509.ParseCertificates(c.client.Certificate) // without one the client needs a password
	}
	return o
}

// tunnelListener is the net.Listener of the tunnels of one protocol and term.
type tunnelListener struct {
	arrived chan net.Conn
	closed  chan struct{}
	once    sync.Once
}

func newTunnelListener() *tunnelListener {
	return &tunnelListener{arrived: make(chan net.Conn), closed: make(chan struct{})}
}

func (l *tunnelListener) Addr() net.Addr { return &net.TCPAddr{} }

func (l *tunnelListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.arrived:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *tunnelListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}
