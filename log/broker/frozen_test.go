package broker

import (
	"reflect"
	"testing"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/logtest"
)

// A frozen state stays as it was, whatever changes before it is encoded.
func TestFrozenState(t *testing.T) {
	s := newState()
	s.time = 2 * expiryInterval
	p := log.Partition{Topic: logtest.NewTopicID()}
	s.addPartitions(p.Topic, 0, 2)
	write := func(id int64, sequence int32) {
		ps := s.partitions[p]
		w := rememberedWrite{sequence, sequence, ps.next, log.Position{Epoch: 1, Sequence: s.sequence}, s.time}
		s.trackTxn(ps, &batchInfo{producer: producerBatch{id: id}, transactional: true}, ps.next)
		ps.remember(producerBatch{id, 0, sequence, sequence}, w)
		ps.next++
	}
	for i := range int32(producerWindow) {
		write(1, i)
		write(2, i)
	}
	change := func(id string, status log.TxnStatus, epoch int16) {
		txnChanged{txnHeader{id: id, producer: log.TxnProducer{ID: int64(len(id)), Epoch: epoch}, status: status}}.apply(s)
	}
	for _, id := range []string{"a", "bb", "ccc"} {
		change(id, log.TxnOngoing, 0)
		txnJoined{id, []log.Partition{p}}.apply(s)
	}
	change("a", log.TxnCommitted, 0)
	want := decodeState(newDecoder(s.freeze().encode()), snapshotVersion)
	f, c := s.freeze(), s.clone()
	change("a", log.TxnOngoing, 1)
	change("bb", log.TxnAborted, 1)
	other := log.Partition{Topic: p.Topic, Index: 1}
	for _, id := range []string{"a", "bb", "ccc"} {
		txnJoined{id, []log.Partition{other}}.apply(s)
		txnOffsets{id, []log.TxnOffset{{Group: "g"}}}.apply(s)
	}
	write(1, producerWindow)
	write(3, 0)
	s.trackTxn(s.partitions[p], &batchInfo{marker: marker{isMarker: true, commit: true, producer: 2}}, 100)
	s.time += 2 * producerExpiry
	s.expire()
	if n := len(s.partitions[p].producers); n != 0 {
		t.Fatalf("%d producers are left after two days", n)
	}
	for name, f := range map[string]*frozenState{"frozen": f, "cloned": c.freeze()} {
		d := newDecoder(f.encode())
		if got := decodeState(d, snapshotVersion); d.Err() != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("%s: %v, %+v, want %+v", name, d.Err(), got.partitions[p], want.partitions[p])
		}
	}
}
