package raft

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"

	"github.com/miracledb/miracledb/internal/clock"
)

// methodLocate is the peer call that returns a member's directory.
const methodLocate = "raft.Locate"

// directory has the cluster addresses of a member and of the members that it reaches, by id.
type directory struct {
	Cluster   string            `json:"cluster"`
	Addresses map[uint64]string `json:"addresses"`
}

func (c *core) directory() directory {
	d := directory{c.cluster, map[uint64]string{}}
	for _, x := range c.members.Members {
		if c.live(x.ID) {
			d.Addresses[x.ID] = c.address(x.ID)
		}
	}
	return d
}

// locate takes from another member's directory the addresses of the members that this one does not reach.
func (c *core) locate(d directory) {
	for id, address := range d.Addresses {
		if p := c.peers[id]; p != nil && d.Cluster == c.cluster && !c.live(id) {
			p.located = address
		}
	}
}

func (n *Node) serveLocate(context.Context, []byte) (answer []byte, err error) {
	n.locked(func(c *core) { answer = marshal(c.directory()) })
	return answer, nil
}

// locateLoop asks the nodes of Options.Join, and the live members, for the members that are missing. A member that has moved alone sends
// its address to the others at each heartbeat, but two that have both moved would only dial each other's old addresses.
func (n *Node) locateLoop(ctx context.Context) error {
	for clock.Sleep(ctx, n.timing.ticks(n.timing.election/2)) {
		var addresses []string
		n.locked(func(c *core) {
			if live := c.directory().Addresses; len(live) < len(c.members.Members) {
				delete(live, c.self.ID)
				addresses = slices.AppendSeq(slices.Clone(n.opts.Join), maps.Values(live))
			}
		})
		slices.Sort(addresses)
		round, cancel := context.WithTimeout(ctx, n.timing.ticks(n.timing.election))
		var asking sync.WaitGroup
		for _, address := range slices.Compact(addresses) {
			asking.Go(func() {
				var d directory
				if answer, err := n.opts.Peers.Call(round, address, methodLocate, nil); err == nil && json.Unmarshal(answer, &d) == nil {
					n.step(func(c *core) { c.locate(d) })
				}
			})
		}
		asking.Wait()
		cancel()
	}
	return nil
}
