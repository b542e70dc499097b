package raft

import (
	"encoding/binary"

	etcd "go.etcd.io/raft/v3"
)

// reads tracks Raft's ReadIndex requests, by which Node.Confirm learns the leader's commit index. Raft drops them silently, so they are
// repeated, each time under a new number. An answer serves all callers that began before its request was sent.
type reads struct {
	// wanted is the least number that serves the newest caller.
	wanted, sent, answered uint64
	// index is the highest of all answers.
	index uint64
	// sentAt, sentTo and sentIn are the tick, leader and term of the last request.
	sentAt         int
	sentTo, sentIn uint64
}

// confirm returns the number that reads.answered must reach. Then reads.index covers every entry that was committed before the call.
func (c *core) confirm() uint64 {
	c.reads.wanted = c.reads.sent + 1
	return c.reads.wanted
}

func (c *core) requestRead() {
	r := &c.reads
	pending := r.sent > r.answered && r.sentTo == c.leader && r.sentIn == c.vote.Term && c.now-r.sentAt < 2*c.heartbeat
	if r.wanted <= r.answered || pending || c.leader == 0 || c.unsureOfCommit() {
		return
	}
	r.sent, r.sentAt, r.sentTo, r.sentIn = r.sent+1, c.now, c.leader, c.vote.Term
	c.raft.ReadIndex(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, c.run), r.sent))
}

// unsureOfCommit reports whether this is a sole voter that has committed nothing in its term. Raft would let it answer with the commit index
// that it has recovered, which may be too low.
func (c *core) unsureOfCommit() bool {
	return c.role == etcd.StateLeader && c.storage.termOf(c.commit) != c.vote.Term && len(c.members.confState().Voters) == 1
}

func (c *core) readAnswered(answer etcd.ReadState) {
	if p := answer.RequestCtx; len(p) == 16 && binary.BigEndian.Uint64(p) == c.run {
		c.reads.answered, c.reads.index = max(c.reads.answered, binary.BigEndian.Uint64(p[8:])), max(c.reads.index, answer.Index)
	}
}
