package raft

import (
	"context"
	"encoding/json"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/peers"
)

const (
	methodMessages = "raft.Messages"
	// maxQueuedBytes and maxQueued bound the queue of one connection. Raft stays below them unless it resends messages.
	maxQueuedBytes = 2 * maxInflightBytes
	maxQueued      = 2 * maxInflightMessages
)

// links are the two connections to one member, so that heartbeats, votes and acknowledgements never wait behind entries.
type links struct {
	address          string
	control, entries *link
	stop             context.CancelFunc
}

// link sends messages to one address, and connects again after each failure.
type link struct {
	node    *Node
	id      uint64
	address string
	// control is set for the link of all messages but entries. Whether it is connected decides whether the member counts as down.
	control bool
	queue   chan message
	queued  atomic.Int64
	// retry ends the pause after a failure.
	retry signal
}

func (l *links) start(ctx context.Context, workers *sync.WaitGroup) {
	ctx, l.stop = context.WithCancel(ctx)
	workers.Go(func() { l.control.run(ctx) })
	workers.Go(func() { l.entries.run(ctx) })
}

func (m message) size() (bytes int64) {
	for _, e := range m.raft.GetEntries() {
		bytes += int64(len(e.GetData()))
	}
	return bytes
}

// post queues a message, or drops it. Raft repeats what is lost.
func (n *Node) post(c *core, m message) {
	ls := n.mu.links[m.to]
	if ls == nil {
		address := c.address(m.to)
		if address == "" {
			return
		}
		to := func(control bool) *link {
			return &link{node: n, id: m.to, address: address, control: control, queue: make(chan message, maxQueued), retry: make(signal, 1)}
		}
		ls = &links{address: address, control: to(true), entries: to(false)}
		n.mu.links[m.to] = ls
		n.mu.start(ls)
	}
	l := ls.control
	if m.raft.GetType() == pb.MsgApp {
		l = ls.entries
	}
	if l.queued.Load() < maxQueuedBytes && len(l.queue) < maxQueued {
		l.queued.Add(m.size())
		l.queue <- m
	} else if !l.control {
		c.dropped(m.to)
	}
}

// pruneLinks closes the links to members that were removed or have moved.
func (n *Node) pruneLinks(c *core) {
	for id, l := range n.mu.links {
		if c.peers[id] == nil || c.address(id) != l.address {
			l.stop()
			delete(n.mu.links, id)
		}
	}
}

func (l *link) run(ctx context.Context) {
	n := l.node
	backoff := clock.Backoff{First: n.timing.tick, Longest: n.timing.ticks(2 * n.timing.heartbeat)}
	for {
		var g greeting
		n.locked(func(c *core) { g = c.greeting(l.id) })
		accepted, began := false, time.Now()
		err := n.opts.Peers.Pipe(ctx, l.address, methodMessages, marshal(g), func(ctx context.Context, send func([][]byte) error) {
			accepted = true
			l.feed(ctx, send)
		})
		if ctx.Err() != nil {
			return
		}
		// A broken connection does not show that the member is down, but a failed reconnect does. So the pause after one that worked is
		// short.
		backoff.Next()
		if accepted && time.Since(began) > n.timing.tick {
			backoff.Reset()
		}
		for len(l.queue) > 0 {
			l.queued.Add(-(<-l.queue).size())
		}
		n.step(func(c *core) {
			if !l.control {
				c.dropped(l.id)
			} else if !accepted {
				c.connected(l.id, err)
			}
		})
		select {
		case <-time.After(backoff.Last()):
		case <-l.retry:
		case <-ctx.Done():
			return
		}
	}
}

func (l *link) feed(ctx context.Context, send func([][]byte) error) {
	if l.control {
		l.node.step(func(c *core) { c.connected(l.id, nil) })
	}
	for {
		select {
		case m := <-l.queue:
			l.queued.Add(-m.size())
			if send(m.encode()) != nil {
				return
			}
		case <-ctx.Done():
			return
		}
	}
}

// accept serves a connection from another member.
func (n *Node) accept(request []byte) (receive func([]byte) error, err error) {
	var g greeting
	if json.Unmarshal(request, &g) != nil || g.From == 0 || g.From == g.To {
		return nil, errs.New(errs.Invalid, "invalid greeting")
	}
	err = errs.New(errs.Unavailable, "%w: it is starting or stopping", peers.ErrUnreachable)
	n.step(func(c *core) {
		if err = c.greeted(g); err != nil {
			c.warn(errs.New(errs.KindOf(err), "refused a connection: %w", err))
		} else if l := n.mu.links[g.From]; l != nil && c.peers[g.From] != nil && c.peers[g.From].down != nil {
			l.control.retry.raise() // it is back
			l.entries.retry.raise()
		}
	})
	return func(p []byte) error {
		m, err := decodeMessage(g.From, g.To, p)
		if now := n.opts.Now(); err == nil && !n.step(func(c *core) { err = c.receive(m, now) }) {
			return errStopped
		}
		return err
	}, err
}
