package kafka

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/log"
)

// noticing is how long a test gives the server to see that a client has gone.
const noticing = 200 * time.Millisecond

// Offsets whose client has gone before they were durable are the group's all the same: the log has them, and would bring them up
// at the next start.
func TestCommitOutlivesItsClient(t *testing.T) {
	l := newMemLog()
	for _, name := range []string{"t", log.OffsetsTopic} {
		l.CreateTopic(context.Background(), name, 1, nil)
	}
	s, address, _, _ := startServer(t, l, shutdownGrace)
	l.mu.Lock()
	l.hold = true
	l.mu.Unlock()
	p := dial(t, address)
	q := kmsg.NewPtrOffsetCommitRequest()
	q.SetVersion(8)
	q.Group, q.Generation = "g", -1
	q.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 5}}}}
	p.send(q)
	for l.waiting() == 0 {
		time.Sleep(time.Millisecond)
	}
	p.conn.Close()
	for deadline := time.Now().Add(noticing); s.connections() > 0 && time.Now().Before(deadline); {
		time.Sleep(time.Millisecond)
	}
	l.release()
	for deadline := time.Now().Add(time.Minute); s.connections() > 0; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the connection does not end")
		}
	}
	if code, offset := groupOffset(dial(t, address), "g", "t", false); code != 0 || offset != 5 {
		t.Errorf("code %d, offset %d, want 5", code, offset)
	}
}

func (s *Server) connections() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.mu.conns)
}

// leavingLog ends a transaction only when its client has been gone for a while.
type leavingLog struct {
	Log
	client net.Conn
	ended  chan struct{}
}

func (l *leavingLog) EndTxn(ctx context.Context, id string, p log.TxnProducer, commit, bump bool) (log.TxnProducer, []log.TxnOffset, error) {
	defer close(l.ended)
	l.client.Close()
	select {
	case <-ctx.Done():
	case <-time.After(noticing):
	}
	return l.Log.EndTxn(ctx, id, p, commit, bump)
}

// A producer that dies while its transaction commits has read what it has read: who takes over begins behind it.
func TestTransactionOutlivesItsClient(t *testing.T) {
	b, catalog := newLog(t)
	if _, err := catalog.CreateTopic(context.Background(), "t", 1, nil); err != nil {
		t.Fatal(err)
	}
	l := &leavingLog{Log: b, ended: make(chan struct{})}
	address := serve(t, l, catalog)
	tx := &txnPeer{peer: dial(t, address), id: "copier"}
	tx.init(4)
	if code := txnCommitOffset(tx.peer, tx, "g", "t", 42); code != 0 {
		t.Fatal(code)
	}
	l.client = tx.conn
	q := kmsg.NewPtrEndTxnRequest()
	q.SetVersion(3)
	q.TransactionalID, q.ProducerID, q.ProducerEpoch, q.Commit = tx.id, tx.producer.ID, tx.producer.Epoch, true
	tx.send(q)
	<-l.ended
	p := dial(t, address)
	for deadline := time.Now().Add(noticing); ; time.Sleep(time.Millisecond) {
		code, offset := groupOffset(p, "g", "t", true)
		if code == 0 && offset == 42 {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("code %d, offset %d, want 42", code, offset)
		}
	}
}
