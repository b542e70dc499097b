package node

import (
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// termListener is a listener for the server of one term, a period in which the node keeps its role as leader or follower. Closing it leaves
// the socket open, so clients that connect between two terms wait in the backlog.
type termListener struct {
	Listener
	closed atomic.Bool
	once   sync.Once
}

// newTermListener wraps ln in a listener whose Close leaves the socket open. The previous wrapper of ln must be closed, and its Accept must have
// returned.
func newTermListener(ln net.Listener) net.Listener {
	l := &termListener{Listener: ln.(Listener)}
	_ = l.SetDeadline(time.Time{}) // Accept reports a closed socket
	return l
}

func (l *termListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil && l.closed.Load() {
		return nil, net.ErrClosed
	}
	return c, err
}

func (l *termListener) Close() error {
	l.once.Do(func() {
		l.closed.Store(true)
		_ = l.SetDeadline(time.Unix(1, 0)) // A deadline in the past interrupts Accept.
	})
	return nil
}

// closeListeners closes the sockets of the clients' listeners. It may be called again.
func (n *Node) closeListeners() {
	for _, ln := range n.clientListeners() {
		_ = ln.Close()
	}
}

func (n *Node) clientListeners() []net.Listener {
	l := n.listeners
	return slices.DeleteFunc([]net.Listener{l.kafka, l.kafkaTLS, l.pg, l.pgLeader, l.http}, func(ln net.Listener) bool { return ln == nil })
}

// closeAllButHTTP closes the sockets of the listeners that cannot tell a client why the node is unavailable.
func (n *Node) closeAllButHTTP() {
	for _, ln := range n.clientListeners() {
		if ln != n.listeners.http {
			_ = ln.Close()
		}
	}
}
