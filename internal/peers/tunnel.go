package peers

import (
	"context"
	"net"

	"google.golang.org/grpc"
)

const (
	// tunnelLanes is over how many connections the tunnels to one node are spread, since a connection has at most maxExchanges.
	tunnelLanes = 16
	// tunnelPiece bounds one message of a tunnel, and tunnelWindow the bytes that wait for a caller that does not read.
	tunnelPiece  = 32 << 10
	tunnelWindow = 512 << 10
)

// HandleTunnel accepts the tunnels of a method. accept gets the greeting and this node's end of the tunnel, which it owns unless it returns an
// error. That error reaches the caller. gone ends when the caller has closed its end.
func (p *Peers) HandleTunnel(method string, accept func(gone context.Context, greeting []byte, c net.Conn) error) {
	p.register(method, func(greeting []byte, s grpc.ServerStream) error {
		inner, outer := net.Pipe()
		defer inner.Close()
		defer context.AfterFunc(s.Context(), func() { inner.Close() })()
		if err := accept(s.Context(), greeting, outer); err != nil {
			return err
		}
		// An empty message tells the caller that the tunnel is accepted.
		if err := s.SendMsg([][]byte{}); err != nil {
			return err
		}
		go copyFromStream(inner, s.RecvMsg) // it ends with the stream, when this function returns
		copyToStream(s.SendMsg, inner)
		return nil
	})
}

// Tunnel opens a stream of bytes in both directions to the node at an address. It ends with ctx, or when either end is closed. The caller
// gets all that the handler has written before it closed its end.
func (p *Peers) Tunnel(ctx context.Context, address, method string, greeting []byte) (net.Conn, error) {
	c, err := p.connect(address, forTunnels+purpose(p.tunnels.Add(1)%tunnelLanes))
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	s, err := c.begin(ctx, method, greeting)
	if err == nil {
		// The first message says that the tunnel is accepted.
		if err = s.RecvMsg(new([]byte)); err != nil {
			err = fromStatus(ctx, s, address, err)
		}
	}
	if err != nil {
		cancel()
		return nil, err
	}
	inner, outer := net.Pipe()
	context.AfterFunc(ctx, func() { inner.Close() })
	go func() {
		defer cancel()
		copyFromStream(inner, s.RecvMsg)
	}()
	go copyToStream(s.SendMsg, inner)
	return callerEnd{outer, cancel}, nil
}

// callerEnd ends its stream when it is closed, even while the other node takes no bytes.
type callerEnd struct {
	net.Conn
	cancel context.CancelFunc
}

func (c callerEnd) Close() error {
	c.cancel()
	return c.Conn.Close()
}

func copyFromStream(to net.Conn, receive func(any) error) {
	for {
		var message []byte
		if receive(&message) != nil {
			return
		}
		if _, err := to.Write(message); err != nil {
			return
		}
	}
}

func copyToStream(send func(any) error, from net.Conn) {
	buffer := make([]byte, tunnelPiece)
	for {
		n, err := from.Read(buffer)
		if err != nil {
			return
		}
		if n > 0 && send(borrowed(buffer[:n])) != nil {
			return
		}
	}
}
