package pgwire

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"io"
	"net"
	"net/netip"
	"time"

	"github.com/miracledb/miracledb/log/access"
)

// A node that does not run its clients' sessions itself relays their connections to the node that does (Options.Relay). The first node
// terminates TLS, and then copies bytes in both directions. It describes the client in an Origin, so that the second node can authenticate
// the client as if it had connected directly.

// Origin is what the node to which a client has connected knows about that client.
type Origin struct {
	Address netip.AddrPort
	// TLS is nil for a client without TLS. It has the client's certificates only if they are verified.
	TLS *tls.ConnectionState
	// Binding is the hash of the certificate that the client has seen, for SCRAM's channel binding.
	Binding []byte
	// Untrusted is set if the first node requires credentials from every client at this address.
	Untrusted bool
}

// Relayed is a connection that another node's Options.Relay has opened. Its RemoteAddr is the client's.
type Relayed interface {
	net.Conn
	Origin() Origin
	// Gone ends when the client has disconnected.
	Gone() context.Context
}

// adopt gives a relayed connection the TLS state and the trust of the client's original connection.
func (c *conn) adopt(o Origin) {
	c.tlsState, c.channelBinding, c.untrusted = o.TLS, o.Binding, o.Untrusted
	if o.TLS != nil && len(o.TLS.PeerCertificates) > 0 {
		c.certificateName = o.TLS.PeerCertificates[0].Subject.CommonName
	}
}

// relay passes a startup or cancel message to another node, and then all bytes in both directions. It never connects a second time, so no
// statement is repeated. It returns an error when the connection is over.
func (c *conn) relay(ctx context.Context, code uint32, body []byte) error {
	o := Origin{TLS: c.tlsState, Binding: c.channelBinding}
	o.Address, _ = netip.ParseAddrPort(c.net.RemoteAddr().String())
	if gate := c.server.o.Gate; gate != nil {
		if gate.Secure && c.tlsState == nil && code != codeCancel {
			params, _, _ := parseParameters(body)
			gate.Failed(access.Visit{Listener: ListenerName, Name: params["user"], From: o.Address.Addr()}, access.ErrClear)
			return c.fatal(access.ErrClear)
		}
		o.Untrusted = !gate.Near(o.Address.Addr())
	}
	other, err := c.server.o.Relay(ctx, o)
	if err != nil {
		return c.fatal(err)
	}
	c.limitRead(time.Time{}) // the other node limits the login
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		head := binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(nil, uint32(len(body)+8)), code)
		_, _ = other.Write(append(head, body...)) // the other direction notices a failure
		_, _ = c.in.WriteTo(other)
		// The client has gone, but the other node gets time to finish: the last bytes may be a cancel request, and a pending response may
		// be the outcome of a commit.
		_ = other.SetReadDeadline(time.Now().Add(c.server.o.ShutdownGrace))
	}()
	if c.relayLogin(other) == nil {
		c.server.markStarted(c.accepted)
		_, _ = io.Copy(c.net, other)
	}
	_, _ = other.Close(), c.net.Close()
	<-sent
	return io.EOF
}

// relayLogin passes on the other node's messages up to its first ReadyForQuery. Until then the connection may be evicted for a newer
// connection: see Server.add.
func (c *conn) relayLogin(other net.Conn) error {
	for {
		head := make([]byte, 5)
		if _, err := io.ReadFull(other, head); err != nil {
			return err
		}
		body, err := io.ReadAll(io.LimitReader(other, int64(binary.BigEndian.Uint32(head[1:]))-4))
		if err == nil {
			_, err = c.net.Write(append(head, body...))
		}
		if err != nil || head[0] == 'Z' {
			return err
		}
	}
}
