package peerset

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/node/replica"
	"github.com/miracledb/miracledb/server/node/tunnel"
)

const (
	// tunnelMethod carries a client's connection from a follower to the leader. Its greeting is a tunnel.Client.
	tunnelMethod = "node.Tunnel"
	// deposedGrace is how long a tunnel stays open after its leader was replaced, for the responses in progress.
	deposedGrace = 2 * time.Second
)

// TunnelToLeader opens a connection that carries a client of this follower to the leader. It tries again through an election, which is safe
// because the client's bytes follow only afterwards.
func (p *Set) TunnelToLeader(ctx context.Context, client tunnel.Client) (net.Conn, error) {
	greeting, err := json.Marshal(client)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, replica.ConfirmWithin)
	defer cancel()
	for again := true; again; again = p.replica.MayLogIn() == nil && clock.Sleep(ctx, RetryPause) {
		if leader := p.replica.Leader(); leader.ID != 0 {
			if c, err := p.openTunnel(ctx, leader, greeting); err == nil {
				return c, nil
			}
		}
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		return nil, errs.New(errs.Unavailable, "this node's role is changing")
	}
	return nil, errs.New(errs.Unavailable, "this follower reaches no leader")
}

// openTunnel returns a tunnel that ends when its leader is replaced, so that no client waits for a leader that hangs. ctx bounds the opening.
func (p *Set) openTunnel(ctx context.Context, leader log.Member, greeting []byte) (net.Conn, error) {
	lasts, end := context.WithCancel(context.WithoutCancel(ctx))
	defer context.AfterFunc(ctx, end)()
	go func() {
		defer end()
		p.awaitDeposed(lasts, leader.ID)
	}()
	c, err := p.Peers.Tunnel(lasts, leader.Addresses.Cluster, tunnelMethod, greeting)
	if err != nil {
		end()
		return nil, err
	}
	return watchedTunnel{c, end}, nil
}

// awaitDeposed returns when this node has not known a member as the leader for deposedGrace, or when ctx ends.
func (p *Set) awaitDeposed(ctx context.Context, id uint64) {
	for doubted := false; ctx.Err() == nil; {
		role, changed := p.role()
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
