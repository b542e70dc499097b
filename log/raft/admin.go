package raft

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	etcd "go.etcd.io/raft/v3"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/peers"
	"github.com/miracledb/miracledb/log"
)

// This file has the requests that change a cluster: joining, transferring leadership, and removing a member. Any member accepts them and
// forwards them to the leader, which repeats each step (persist) until the change is committed or waiting cannot help. members.go and
// leader.go have the rules.

const (
	methodJoin     = "raft.Join"
	methodNonce    = "raft.Nonce"
	methodCluster  = "raft.Cluster"
	methodTransfer = "raft.Transfer"
	methodRemove   = "raft.Remove"

	// The leader waits leaderPatience election timeouts for a request to become possible, and the caller callerPatience for a result.
	leaderPatience = 3
	callerPatience = 8
	// joinAttempt bounds one request to join, and joinPause is the time between two rounds of them.
	joinAttempt = 15 * time.Second
	joinPause   = 250 * time.Millisecond
)

// request is an operator's request to the leader of a term.
type request struct {
	Cluster string `json:"cluster"`
	Term    uint64 `json:"term"`
	Member  uint64 `json:"member"`
}

type joinRequest struct {
	Self  log.Member `json:"self"`
	Nonce string     `json:"nonce"`
	// Clock is the new member's time in Unix nanoseconds.
	Clock     int64 `json:"clock"`
	Forwarded bool  `json:"forwarded,omitempty"`
	// Answers says that the new member serves methodNonce, so the leader can dial back.
	Answers bool `json:"answers,omitempty"`
}

// Admission is a new member's id, and the members from which it can copy its data.
type Admission struct {
	ID      uint64       `json:"id"`
	Leader  log.Member   `json:"leader"`
	Members []log.Member `json:"members,omitempty"`
}

func (n *Node) handle() {
	p := n.opts.Peers
	if p == nil {
		return
	}
	p.HandlePipe(methodMessages, n.accept)
	p.Handle(methodLocate, n.serveLocate)
	p.Handle(methodJoin, n.serveJoin)
	p.Handle(methodCluster, func(context.Context, []byte) ([]byte, error) { return []byte(n.mu.core.cluster), nil }) // it never changes
	for _, method := range []string{methodTransfer, methodRemove} {
		p.Handle(method, func(ctx context.Context, body []byte) ([]byte, error) {
			var r request
			if err := json.Unmarshal(body, &r); err != nil {
				return nil, errs.New(errs.Invalid, "invalid request: %w", err)
			}
			return nil, n.serve(ctx, method, r)
		})
	}
}

// Join asks the members at some addresses until the cluster has admitted this node as a learner. Requests with the same nonce get the same
// id. It fails when ctx ends or a retry cannot help, and reports the other errors through p.Warn.
func Join(ctx context.Context, p *peers.Peers, addresses []string, self log.Member, nonce string) (a Admission, err error) {
	if len(addresses) == 0 {
		return a, errs.New(errs.Invalid, "joining needs the address of a member")
	}
	p.Handle(methodNonce, func(context.Context, []byte) ([]byte, error) { return []byte(nonce), nil })
	warned, answers := warned{}, p.Start()
	for {
		for _, address := range addresses {
			if address == self.Addresses.Cluster && len(addresses) > 1 { // the operator may give every node the same list
				continue
			}
			attempt, cancel := context.WithTimeout(ctx, joinAttempt)
			answer, failure := p.Call(attempt, address, methodJoin, marshal(joinRequest{Self: self, Nonce: nonce, Clock: time.Now().UnixNano(), Answers: answers}))
			cancel()
			switch kind := errs.KindOf(failure); {
			case failure == nil:
				return a, json.Unmarshal(answer, &a)
			case kind != errs.Unavailable && kind != errs.Canceled:
				return a, failure
			case ctx.Err() == nil:
				if err = failure; warned.due(err) {
					p.Warn(errs.New(errs.Unavailable, "still trying to join through %s: %w", address, err))
				}
			}
		}
		if !clock.Sleep(ctx, joinPause) {
			return a, errs.New(errs.Canceled, "this node was not admitted: %w", errors.Join(context.Cause(ctx), err))
		}
	}
}

// checkJoin refuses to start a member of one cluster if Options.Join leads to another cluster. It skips the addresses of its own members,
// because another cluster at such an address is that node's fault.
func (n *Node) checkJoin(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, n.timing.ticks(n.timing.election))
	defer cancel()
	s, _ := n.Status(ctx)
	for _, address := range n.opts.Join {
		if slices.ContainsFunc(s.Members, func(m MemberStatus) bool { return m.Addresses.Cluster == address }) {
			continue
		}
		if id, err := n.opts.Peers.Call(ctx, address, methodCluster, nil); err == nil && string(id) != s.Cluster && !slices.Contains(n.opts.Former, string(id)) {
			return errs.New(errs.Denied, "%w than the node at %s", ErrOtherCluster, address).
				WithHint("To join that cluster, start with an empty data directory. To keep this one, start without that address in --join.")
		}
	}
	return nil
}

func (n *Node) serveJoin(ctx context.Context, body []byte) ([]byte, error) {
	var r joinRequest
	if err := json.Unmarshal(body, &r); err != nil {
		return nil, errs.New(errs.Invalid, "invalid request to join: %w", err)
	}
	skew := time.Until(time.Unix(0, r.Clock))
	var a Admission
	var self uint64
	n.locked(func(c *core) { a.Leader, a.Members, self = c.member(c.leader), c.members.list(), c.self.ID })
	switch {
	case a.Leader.ID == 0 || a.Leader.ID != self && r.Forwarded:
		return nil, errs.New(errs.Unavailable, "the cluster has no leader")
	case a.Leader.ID != self:
		r.Forwarded = true
		return n.opts.Peers.Call(ctx, a.Leader.Addresses.Cluster, methodJoin, marshal(r))
	}
	if err := n.dialBack(ctx, r); err != nil {
		return nil, err
	}
	err := n.persist(ctx, func(c *core) (done bool, err error) {
		a.ID, err = c.admit(r.Self, r.Nonce, skew)
		return a.ID != 0, err
	})
	return marshal(a), err
}

// dialBack fails unless this node can reach the joining node at its advertised address. A node that can only connect outwards would copy all
// data and then never receive an entry.
func (n *Node) dialBack(ctx context.Context, r joinRequest) error {
	if !r.Answers {
		return nil
	}
	nonce, err := n.opts.Peers.Call(ctx, r.Self.Addresses.Cluster, methodNonce, nil)
	if err == nil && string(nonce) != r.Nonce {
		err = errs.New(errs.Invalid, "another node answers at %s", r.Self.Addresses.Cluster)
	}
	if e, ok := errors.AsType[*errs.Error](err); ok {
		return errs.New(e.Kind, "the leader cannot connect back to this node: %w", err).
			WithHint("%s", cmp.Or(e.Hint, "The other members must reach this node at the address of --cluster, or of --advertise."))
	}
	return err
}

// persist calls try after each step of the core, while this node is the leader. It returns when try is done, fails with anything but
// Unavailable, or has run out of time.
func (n *Node) persist(ctx context.Context, try func(*core) (done bool, err error)) error {
	deadline := 0
	return n.await(ctx, func(c *core) (bool, error) {
		if c.role != etcd.StateLeader {
			return false, notLeader()
		}
		if deadline == 0 {
			deadline = c.now + leaderPatience*c.election
		}
		defer n.carryOut(c)
		done, err := try(c)
		mayRetry := errs.Is(err, errs.Unavailable) && c.now <= deadline
		switch {
		case done, err != nil && !mayRetry:
			return done, err
		case c.now > deadline+c.election:
			return false, notYet("the other members have not answered in time")
		}
		return false, nil
	})
}

// serve carries out a request on the leader. A transfer that succeeds ends with log.ErrNotLeader.
func (n *Node) serve(ctx context.Context, method string, r request) error {
	s := n.State()
	removesSelf := method == methodRemove && r.Member == s.Self
	transfersToOther := method != methodRemove && r.Member != s.Self
	if s.Leads && n.opts.Resigning != nil && (removesSelf || transfersToOther) {
		n.opts.Resigning(ctx)
	}
	return n.persist(ctx, func(c *core) (bool, error) {
		switch {
		case r.Cluster != c.cluster || r.Term != c.vote.Term:
			return true, notLeader()
		case method == methodRemove:
			return c.remove(r.Member)
		case r.Member == c.self.ID:
			return true, nil
		case c.transferee() != 0:
			return false, nil
		}
		return false, c.transfer(r.Member)
	})
}

// command sends a request to the leader, and again to each new leader, until one has carried it out or reached returns true.
func (n *Node) command(parent context.Context, method string, id uint64, reached func(*core) bool) error {
	ctx, cancel := context.WithTimeout(parent, n.timing.ticks(callerPatience*n.timing.election))
	defer cancel()
	for {
		var r request
		var leader log.Member
		var done, local bool
		err := n.await(ctx, func(c *core) (bool, error) {
			r, leader, local = request{c.cluster, c.vote.Term, id}, c.member(c.leader), c.leader == c.self.ID
			p := c.peers[c.leader]
			peerLeads := p != nil && p.note != nil && p.note.Leads && p.note.Term == r.Term
			if !c.leads() && !peerLeads {
				return false, nil
			}
			done = reached(c)
			return true, nil
		})
		switch {
		case errs.Is(err, errs.Canceled) && parent.Err() == nil:
			return errs.New(errs.Unavailable, "the cluster has no leader").WithHint(MajorityHint)
		case err != nil || done:
			return err
		case local:
			err = n.serve(ctx, method, r)
		default:
			_, err = n.opts.Peers.Call(ctx, leader.Addresses.Cluster, method, marshal(r))
		}
		if !errors.Is(err, log.ErrNotLeader) && !errors.Is(err, peers.ErrUnreachable) || !clock.Sleep(ctx, n.timing.tick/10) {
			return err
		}
	}
}

// Transfer hands leadership to a voter that has caught up or, if id is 0, to the one that lags least. It returns when that member leads.
func (n *Node) Transfer(ctx context.Context, id uint64) error {
	var first uint64
	return n.command(ctx, methodTransfer, id, func(c *core) bool {
		if first == 0 {
			first = c.leader
		}
		return c.leader == id || id == 0 && c.leader != first
	})
}

// Remove removes a member permanently, unless the rest would lack a live majority. A leader that is removed transfers leadership first.
func (n *Node) Remove(ctx context.Context, id uint64) error {
	err := n.command(ctx, methodRemove, id, func(*core) bool { return false })
	if errors.Is(err, ErrRemoved) && n.State().Self == id {
		return nil
	}
	return err
}
