package kafka

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/log/broker/brokertest"
	"github.com/miracledb/miracledb/log/record"
)

// Records that have left the memory go from their file to the socket: the same bytes, also of committed records, and to who reads them
// only after they were given up.
func TestAnswersFromFiles(t *testing.T) {
	o := brokertest.InMemory()
	o.FS, o.Dir, o.TailBytes = vfs.Default, t.TempDir(), 16*limit.MiB
	l := brokertest.Start(t, o)
	catalog := logCatalog{l}
	address := serve(t, l, catalog)
	noisy := noise(t, catalog, address)
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		if s, ok := l.Section(noisy, 0, log.ReadLimit{MaxBytes: maxFetchBytes, Memory: func(n int) []byte { return make([]byte, n) }}); ok {
			if s.Close(); s.Size > maxFetchBytes/2 {
				break
			}
		}
		if time.Now().After(deadline) {
			t.Fatal("the records stay in memory")
		}
	}
	want, err := l.Read(context.Background(), noisy, 0, log.ReadLimit{MaxBytes: maxFetchBytes})
	if err != nil {
		t.Fatal(err)
	}
	p := dial(t, address)
	for _, isolation := range []int8{readUncommitted, readCommitted} {
		q := fetchRequest("noise", 0, 0)
		q.IsolationLevel, q.MaxBytes, q.Topics[0].Partitions[0].PartitionMaxBytes = isolation, 50<<20, 50<<20
		a := p.ask(q).(*kmsg.FetchResponse).Topics[0].Partitions[0]
		if !bytes.Equal(a.RecordBatches, want) || (a.AbortedTransactions != nil) != (isolation == readCommitted) {
			t.Errorf("isolation %d: %d bytes, want %d; aborted %v", isolation, len(a.RecordBatches), len(want), a.AbortedTransactions)
		}
	}
	// Beside records that are still in memory, to a client that sleeps in the midst of either.
	fresh, err := catalog.CreateTopic(t.Context(), "fresh", 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	for i := range 4 {
		p.ask(produce(9, "fresh", 0, batch(t, record.None, strings.Repeat(fmt.Sprint(i), 700<<10))))
	}
	named := map[string]log.Partition{"noise": noisy, "fresh": {Topic: fresh.ID}}
	for _, order := range [][]string{{"noise", "fresh"}, {"fresh", "noise"}} {
		var q *kmsg.FetchRequest
		var parts [][]byte
		for _, name := range order {
			one := fetchRequest(name, 0, 0)
			one.MaxBytes, one.Topics[0].Partitions[0].PartitionMaxBytes = 50<<20, 3<<20
			if q != nil {
				one.Topics = append(q.Topics, one.Topics...)
			}
			q = one
			part, err := l.Read(t.Context(), named[name], 0, log.ReadLimit{MaxBytes: 3 << 20})
			if err != nil {
				t.Fatal(err)
			}
			parts = append(parts, part)
		}
		slow := dial(t, address)
		if err := slow.conn.(*net.TCPConn).SetReadBuffer(64 << 10); err != nil {
			t.Fatal(err)
		}
		slow.send(q)
		time.Sleep(3 * slowReaderTimeout)
		sleeping := sleeper{slow, bufio.NewReaderSize(slow.conn, 16)}
		answer, err := sleeping.wake()
		for i, part := range parts {
			if !bytes.Contains(answer, part) {
				t.Errorf("%v: %d bytes, %v, without the %d of %s", order, len(answer), err, len(part), order[i])
			}
		}
	}
	sleepers := doze(t, 3, address, "noise", nil)
	time.Sleep(2 * slowReaderTimeout)
	if _, err := l.DeleteRecords(context.Background(), noisy, -1); err != nil {
		t.Fatal(err)
	}
	for _, s := range sleepers {
		if answer, err := s.wake(); err != nil || !bytes.Contains(answer, want) {
			t.Errorf("%d bytes, %v", len(answer), err)
		}
	}
}

// unsendable is a log whose files the system cannot send.
type unsendable struct {
	*broker.Broker
	file uintptr
}

func (l unsendable) Section(_ log.Partition, offset int64, _ log.ReadLimit) (log.Section, bool) {
	return log.Section{File: l.file, Size: 1 << 20, End: offset + 1, Close: func() {}}, true
}

// Where a file system cannot have its files sent, the first client is hung up on, and asks again like all others.
func TestAnswersFromUnsendableFiles(t *testing.T) {
	dir, err := os.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	b, catalog := newLog(t)
	address := serve(t, unsendable{b, dir.Fd()}, catalog)
	if _, err := catalog.CreateTopic(t.Context(), "t", 1, nil); err != nil {
		t.Fatal(err)
	}
	dial(t, address).ask(produce(9, "t", 0, batch(t, record.None, "x")))
	first := dial(t, address)
	first.send(fetchRequest("t", 0, 0))
	if _, err := io.ReadAll(first.conn); err != nil {
		t.Error(err)
	}
	if a := dial(t, address).ask(fetchRequest("t", 0, 0)).(*kmsg.FetchResponse).Topics[0].Partitions[0]; len(a.RecordBatches) == 0 {
		t.Errorf("%+v", a)
	}
}
