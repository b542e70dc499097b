package httpserver

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"sync/atomic"
)

// sniffingListener takes HTTP in clear and over TLS on one port: the first byte tells them apart.
type sniffingListener struct {
	net.Listener
	config *tls.Config
}

// Sniff returns a listener that takes TLS too.
func Sniff(ln net.Listener, config *tls.Config) net.Listener { return sniffingListener{ln, config} }

func (l sniffingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &sniffedConn{Conn: c, config: l.config}, nil
}

// sniffedConn chooses between TLS and plain text in its first Read, which only one goroutine calls. Deadlines are those of the embedded Conn.
type sniffedConn struct {
	net.Conn
	config *tls.Config
	begun  bool
	first  []byte // read, and not given to anybody yet
	secure atomic.Pointer[tls.Conn]
}

// handshakeRecord is how a TLS connection begins, and no HTTP request does (RFC 8446, section 5.1).
const handshakeRecord = 0x16

func (c *sniffedConn) Read(b []byte) (int, error) {
	if !c.begun && len(b) > 0 {
		var first [1]byte
		if n, err := c.Conn.Read(first[:]); n == 0 {
			return 0, err
		}
		c.begun, c.first = true, first[:]
		if first[0] == handshakeRecord {
			c.secure.Store(tls.Server(&begunConn{c.Conn, c.first}, c.config))
		}
	}
	if s := c.secure.Load(); s != nil {
		return s.Read(b)
	}
	if len(c.first) > 0 && len(b) > 0 {
		n := copy(b, c.first)
		c.first = c.first[n:]
		return n, nil
	}
	return c.Conn.Read(b)
}

func (c *sniffedConn) Write(b []byte) (int, error) {
	if s := c.secure.Load(); s != nil {
		return s.Write(b)
	}
	return c.Conn.Write(b)
}

func (c *sniffedConn) Close() error {
	if s := c.secure.Load(); s != nil {
		return s.Close()
	}
	return c.Conn.Close()
}

// begunConn returns the byte that was read to detect TLS, and then the rest of the connection.
type begunConn struct {
	net.Conn
	first []byte
}

func (c *begunConn) Read(b []byte) (int, error) {
	if len(c.first) > 0 && len(b) > 0 {
		n := copy(b, c.first)
		c.first = c.first[n:]
		return n, nil
	}
	return c.Conn.Read(b)
}

type connKey struct{}

// rememberConn lets tellTLS know a request's connection.
func rememberConn(ctx context.Context, c net.Conn) context.Context {
	if l, ok := c.(*limitedConn); ok {
		c = l.Conn
	}
	return context.WithValue(ctx, connKey{}, c)
}

// ConnOf returns the connection that Serve has accepted for a request, or nil.
func ConnOf(r *http.Request) net.Conn {
	c, _ := r.Context().Value(connKey{}).(net.Conn)
	return c
}

// Relayed is a connection of a client whose TLS, if any, has ended at another node.
type Relayed interface {
	net.Conn
	ClientTLS() *tls.ConnectionState
}

// tellTLS gives requests the state of their TLS connection, which http.Server knows only of its own.
func tellTLS(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if c, ok := ConnOf(r).(*sniffedConn); ok {
			if s := c.secure.Load(); s != nil {
				state := s.ConnectionState()
				r.TLS = &state
			}
		} else if c, ok := ConnOf(r).(Relayed); ok {
			r.TLS = c.ClientTLS()
		}
		h.ServeHTTP(w, r)
	})
}
