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

// Origin describes a client whose connection one node relays to another. The relaying node supplies it.
type Origin struct {
	Address netip.AddrPort
	// TLS is the state of the client's TLS connection, or nil without TLS. It includes the client's certificates only if they were verified.
	TLS *tls.ConnectionState
	// Binding is the hash of the server certificate that the client has seen, for SCRAM's channel binding.
	Binding []byte
	// Untrusted is set if the relaying node requires credentials from every client at this address.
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

// relay forwards the client's startup or cancel message to the node that runs the sessions, and then copies all bytes in both directions. It never
// reconnects, so no statement is repeated. It always returns an error, once the connection is over.
func (c *conn) relay(ctx context.Context, code uint32, body []byte) error {
	o := Origin{TLS: c.tlsState, Binding: c.channelBinding}
	o.Address, _ = netip.ParseAddrPort(c.net.RemoteAddr().String())
	if gate := c.server.o.Gate; gate != nil {
		// A secure gate requires TLS, except for a cancel request. The parameters are parsed only to name the user in the audit log.
		if gate.Secure && c.tlsState == nil && code != codeCancel {
			params, _, _ := parseParameters(body)
			gate.Failed(access.Visit{Listener: ListenerName, Name: params["user"], From: o.Address.Addr()}, access.ErrClear)
			return c.fatal(access.ErrClear)
		}
		// Near is true for this machine's own addresses, and for those that are configured as trusted.
		o.Untrusted = !gate.Near(o.Address.Addr())
	}
	other, err := c.server.o.Relay(ctx, o)
	if err != nil {
		return c.fatal(err)
	}
	c.limitRead(time.Time{}) // The startup timeout is lifted here, because the other node enforces its own.
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		// The header of the first message has already been consumed, so it is rebuilt: the length, which includes these 8 bytes, and the code.
		head := binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(nil, uint32(len(body)+8)), code)
		_, _ = other.Write(append(head, body...)) // A write error is ignored, because the copy in the opposite direction fails too.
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

// relayLogin forwards the other node's messages to the client, up to the first ReadyForQuery, which completes the login. Until then, Server.add may
// close the connection to make room for a newer one.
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
