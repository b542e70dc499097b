package raft

import (
	"encoding/binary"
	"encoding/json"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/varint"
)

// The kinds of messages.
const (
	wireNote = 1
	wireRaft = 2
)

// sharedPayload is the size from which a payload is sent as a separate part instead of being copied.
const sharedPayload = 4 << 10

// encode returns a message as byte slices to be sent in a row. It leaves out sender and receiver, which the connection identifies. The
// format is the acknowledged entry, the kind, and then either a note as JSON, or Raft's message as protobuf followed by its entries.
func (m message) encode() [][]byte {
	p := binary.AppendUvarint(binary.AppendUvarint(make([]byte, 0, 128), m.acknowledged.Index), m.acknowledged.Term)
	if m.note != nil {
		return [][]byte{append(p, wireNote), marshal(m.note)}
	}
	r := m.raft
	head, _ := proto.Marshal(&pb.Message{ // has no required field
		Type: r.Type, Term: r.Term, LogTerm: r.LogTerm, Index: r.Index, Commit: r.Commit, Reject: r.Reject, RejectHint: r.RejectHint, Context: r.Context,
		From: r.From,
	})
	p = append(binary.AppendUvarint(append(p, wireRaft), uint64(len(head))), head...)
	var parts [][]byte
	for _, e := range r.GetEntries() {
		for _, n := range [...]uint64{uint64(e.GetType()), e.GetTerm(), e.GetIndex(), uint64(len(e.GetData()))} {
			p = binary.AppendUvarint(p, n)
		}
		if len(e.GetData()) < sharedPayload {
			p = append(p, e.GetData()...)
		} else {
			parts, p = append(parts, p, e.GetData()), nil
		}
	}
	return append(parts, p)
}

// decodeMessage returns a message whose entries point into p.
func decodeMessage(from, to uint64, p []byte) (m message, err error) {
	d, valid := varint.NewDecoder(p), false
	m.from, m.to, m.acknowledged.Index, m.acknowledged.Term = from, to, d.Uint(), d.Uint()
	switch d.Uint() {
	case wireNote:
		m.note = &note{}
		valid = json.Unmarshal(d.Rest(), m.note) == nil
	case wireRaft:
		m.raft = &pb.Message{}
		valid = proto.Unmarshal(d.Bytes(), m.raft) == nil
		m.raft.To = &to
		for len(d.Rest()) > 0 {
			kind := pb.EntryType(d.Uint())
			id := [2]uint64{d.Uint(), d.Uint()} // term and index
			m.raft.Entries = append(m.raft.Entries, &pb.Entry{Type: &kind, Term: &id[0], Index: &id[1], Data: d.Bytes()})
		}
		valid = valid && wellFormed(m.raft)
	}
	if !valid || d.Err() != nil {
		return m, errs.New(errs.Invalid, "member %d has sent an invalid message", from)
	}
	return m, nil
}

// wellFormed reports whether a message is one that members send. Raft trusts its input, so it must be checked here.
func wellFormed(m *pb.Message) bool {
	switch m.GetType() {
	case pb.MsgApp:
		for i, e := range m.GetEntries() {
			if kind := e.GetType(); e.GetIndex() != m.GetIndex()+1+uint64(i) || kind != pb.EntryNormal && kind != pb.EntryConfChangeV2 {
				return false
			}
		}
	case pb.MsgReadIndex:
		return len(m.GetEntries()) == 1
	case pb.MsgAppResp, pb.MsgVote, pb.MsgVoteResp, pb.MsgPreVote, pb.MsgPreVoteResp, pb.MsgSnap, pb.MsgHeartbeat, pb.MsgHeartbeatResp,
		pb.MsgTimeoutNow, pb.MsgReadIndexResp:
	default:
		return false
	}
	return m.GetTerm() > 0
}
