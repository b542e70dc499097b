package tunnel

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"net"
	"net/http"
	"net/netip"
	"sync"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/connectors/fault"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/server/node/httpserver"
	"github.com/miracledb/miracledb/sql/pgwire"
)

// Client is what a follower tells the leader of a client. The leader authenticates the client itself.
type Client struct {
	// Protocol names the client's protocol: pgwire.ListenerName for PostgreSQL's, or identity.ListenerName for HTTP.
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

// Describe returns the greeting for a client of a protocol.
func Describe(protocol string, o pgwire.Origin) Client {
	c := Client{Protocol: protocol, Address: o.Address, Binding: o.Binding, Untrusted: o.Untrusted}
	if o.TLS != nil {
		c.TLSVersion, c.CipherSuite = o.TLS.Version, o.TLS.CipherSuite
		if len(o.TLS.PeerCertificates) > 0 {
			c.Certificate = o.TLS.PeerCertificates[0].Raw
		}
	}
	return c
}

// RequireSameRole refuses a forwarded request that the leader has authenticated as another role than the follower has.
func RequireSameRole(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if c, ok := httpserver.ConnOf(r).(*Conn); ok && c.client.Role != access.RoleOf(r.Context()) {
			fault.Write(w, errs.SQL(codes.InvalidAuthorizationSpecification, "the leader does not know this client as role %q", c.client.Role).
				WithHint("Log in again."))
			return
		}
		next.ServeHTTP(w, r)
	})
}

// Conn is the leader's end of a tunnel. It implements pgwire.Relayed and httpserver.Relayed.
type Conn struct {
	net.Conn
	client Client
	gone   context.Context
}

// NewConn reads the greeting of a tunnel. gone ends when its client has left.
func NewConn(gone context.Context, greeting []byte, c net.Conn) (*Conn, error) {
	tunnel := &Conn{Conn: c, gone: gone}
	if err := json.Unmarshal(greeting, &tunnel.client); err != nil {
		return nil, errs.New(errs.Invalid, "invalid greeting: %w", err)
	}
	return tunnel, nil
}

// Protocol is that of the Client.
func (c *Conn) Protocol() string { return c.client.Protocol }

// ClientTLS: see httpserver.Relayed.
func (c *Conn) ClientTLS() *tls.ConnectionState { return c.Origin().TLS }

func (c *Conn) RemoteAddr() net.Addr  { return net.TCPAddrFromAddrPort(c.client.Address) }
func (c *Conn) Gone() context.Context { return c.gone }

func (c *Conn) Origin() pgwire.Origin {
	o := pgwire.Origin{Address: c.client.Address, Binding: c.client.Binding, Untrusted: c.client.Untrusted}
	if c.client.TLSVersion != 0 {
		o.TLS = &tls.ConnectionState{HandshakeComplete: true, Version: c.client.TLSVersion, CipherSuite: c.client.CipherSuite}
		o.TLS.PeerCertificates, _ = x509.ParseCertificates(c.client.Certificate) // without one the client needs a password
	}
	return o
}

// Listener is the net.Listener of the tunnels of one protocol and term.
type Listener struct {
	arrived chan net.Conn
	closed  chan struct{}
	once    sync.Once
}

// NewListener returns an open Listener.
func NewListener() *Listener {
	return &Listener{arrived: make(chan net.Conn), closed: make(chan struct{})}
}

// Deliver waits until Accept has returned a tunnel, and reports false if the listener was closed or the client has left before.
func (l *Listener) Deliver(c *Conn) bool {
	select {
	case l.arrived <- c:
		return true
	case <-l.closed:
	case <-c.gone.Done():
	}
	return false
}

func (l *Listener) Addr() net.Addr { return &net.TCPAddr{} }

func (l *Listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.arrived:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *Listener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}
