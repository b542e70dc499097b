package nodetest

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"syscall"
	"time"
)

// network is the proxy through which the members of a Cluster reach each other. A cut link holds its bytes back, as a network that loses
// packets does: nothing is reset, and they arrive when it heals. A member that is not running refuses connections.
type network struct {
	ln      net.Listener
	running sync.WaitGroup
	ctx     context.Context
	stop    context.CancelFunc
	mu      struct {
		sync.Mutex
		members map[string]bool
		links   map[direction]link
		changed chan struct{} // closed and replaced with links
	}
}

// direction names two members by their cluster addresses.
type direction struct{ from, to string }

type link struct {
	cut   bool
	delay time.Duration
}

func openNetwork() (*network, error) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	n := &network{ln: ln}
	n.ctx, n.stop = context.WithCancel(context.Background())
	n.mu.members, n.mu.links, n.mu.changed = map[string]bool{}, map[direction]link{}, make(chan struct{})
	n.running.Go(func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			n.running.Go(func() { n.serve(c) })
		}
	})
	return n, nil
}

func (n *network) close() {
	n.stop()
	_ = n.ln.Close()
	n.running.Wait()
}

// change calls f with the lock held.
func (n *network) change(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
	close(n.mu.changed)
	n.mu.changed = make(chan struct{})
}

// await waits while a link is cut, and returns its delay; ok is false when the network has closed.
func (n *network) await(d direction) (delay time.Duration, ok bool) {
	for {
		n.mu.Lock()
		l, changed := n.mu.links[d], n.mu.changed
		n.mu.Unlock()
		if !l.cut {
			return l.delay, true
		}
		select {
		case <-changed:
		case <-n.ctx.Done():
			return 0, false
		}
	}
}

// serve reads the line "FROM TO", and answers with one byte once it has connected.
func (n *network) serve(caller net.Conn) {
	defer func() { _ = caller.Close() }()
	defer context.AfterFunc(n.ctx, func() { _ = caller.Close() })()
	line, _ := bufio.NewReader(caller).ReadString('\n')
	from, to, _ := strings.Cut(strings.TrimSpace(line), " ")
	there, back := direction{from, to}, direction{to, from}
	n.mu.Lock()
	known := n.mu.members[to]
	n.mu.Unlock()
	n.await(there)
	if _, open := n.await(back); !open || !known {
		return
	}
	called, err := net.Dial("tcp", to)
	if err != nil {
		return
	}
	defer context.AfterFunc(n.ctx, func() { _ = called.Close() })()
	_, _ = caller.Write([]byte{1})
	var both sync.WaitGroup
	both.Go(func() { n.carry(there, caller, called) })
	n.carry(back, called, caller)
	both.Wait()
}

// carry passes on what from sends, and at last that it has closed.
func (n *network) carry(d direction, from, to net.Conn) {
	type packet struct {
		bytes []byte // nil: the end
		sent  time.Time
	}
	packets := make(chan packet, 256)
	go func() {
		defer close(packets)
		for buffer := make([]byte, 64<<10); ; {
			size, err := from.Read(buffer)
			if err != nil {
				packets <- packet{nil, time.Now()}
				return
			}
			packets <- packet{append([]byte{}, buffer[:size]...), time.Now()}
		}
	}()
	for p := range packets {
		if delay, open := n.await(d); open {
			time.Sleep(time.Until(p.sent.Add(delay)))
			_, _ = to.Write(p.bytes) // the other direction notices a closed connection
		}
	}
	_ = to.Close()
}

// dialThrough is node.Config.ClusterDial of a member whose links pass through a network.
func dialThrough(proxy, self string) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, address string) (net.Conn, error) {
		c, err := new(net.Dialer).DialContext(ctx, "tcp", proxy)
		if err != nil {
			return nil, err
		}
		stop := context.AfterFunc(ctx, func() { _ = c.Close() })
		if _, err = fmt.Fprintln(c, self, address); err == nil {
			_, err = io.ReadFull(c, make([]byte, 1))
		}
		if !stop() {
			return nil, ctx.Err()
		}
		if err != nil {
			_ = c.Close()
			return nil, &net.OpError{Op: "dial", Net: "tcp", Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}
		}
		return c, nil
	}
}
