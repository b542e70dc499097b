package raft

import (
	"bytes"
	"os"
	"reflect"
	"slices"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/journal"
)

// Any bytes are refused, or are a message that is the same after it was encoded again.
func FuzzMessage(f *testing.F) {
	entry := func(index uint64, size int) *pb.Entry {
		return &pb.Entry{Type: pb.EntryNormal.Enum(), Term: new(uint64(3)), Index: &index, Data: bytes.Repeat([]byte{byte(index)}, size)}
	}
	for _, m := range []message{
		{note: &note{Term: 3, Report: Report{Notes: map[string]string{"a": "b"}}}},
		{acknowledged: journal.EntryID{Index: 7, Term: 2}, raft: &pb.Message{
			Type: pb.MsgApp.Enum(), From: new(uint64(1)), To: new(uint64(2)), Term: new(uint64(3)), Index: new(uint64(7)),
			Entries: []*pb.Entry{entry(8, 5), entry(9, sharedPayload), entry(10, 1), entry(11, sharedPayload+1)},
		}},
	} {
		p := slices.Concat(m.encode()...)
		if got, err := decodeMessage(1, 2, p); err != nil || !sameMessage(got, m) {
			f.Fatalf("%v: %v", got, err)
		}
		f.Add(p)
		f.Add(p[:len(p)-1])
	}
	f.Fuzz(func(t *testing.T, p []byte) {
		m, err := decodeMessage(1, 2, p)
		if errs.Is(err, errs.Invalid) {
			return
		}
		first := slices.Concat(m.encode()...)
		if again, err := decodeMessage(1, 2, first); err != nil || !bytes.Equal(first, slices.Concat(again.encode()...)) {
			t.Fatalf("%v becomes %v: %v", m, again, err)
		}
	})
}

func sameMessage(a, b message) bool {
	return a.acknowledged == b.acknowledged && reflect.DeepEqual(a.note, b.note) && proto.Equal(a.raft, b.raft)
}

// The golden file is never rewritten.
func TestStateOfVersion1(t *testing.T) {
	state, err := os.ReadFile("testdata/v1/state.json")
	must(t, err)
	c := Checkpoint{Index: 9, Term: 4, State: bytes.TrimSpace(state)}
	got, err := c.decode()
	want := saved{
		Version: 1, Cluster: "NEW", Self: 3, Vote: journal.Vote{Term: 5, For: 1}, Outline: []byte{9, 4},
		Acknowledged: map[uint64]journal.EntryID{1: {Index: 8, Term: 4}},
		Membership: membership{HighestID: 4, Level: 1, Members: []member{
			{Member: log.Member{ID: 1, Addresses: log.Addresses{Cluster: "db1:7400", PG: "db1:5432"}, Voter: true, Version: "1.0", Level: 1}},
			{Member: log.Member{ID: 3, Addresses: log.Addresses{Cluster: "db3:7400"}, Follow: true, Level: 2}, Nonce: "n"},
		}},
	}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%+v: %v", got, err)
	}
	for state, kind := range map[string]errs.Kind{`{"version":2,"self":"x"}`: errs.Unsupported, string(state[:40]): errs.Corrupt, "": errs.Corrupt} {
		if _, err := Open(Options{From: Checkpoint{State: []byte(state)}}); !errs.Is(err, kind) {
			t.Errorf("%s: %v", state, err)
		}
	}
}
