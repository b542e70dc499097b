package external

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/logtest"
)

const (
	produceKey = 0
	initKey    = 22
	endKey     = 26
)

// loss is one request to come that the cluster does not get, or whose answer it sends in vain.
type loss struct {
	key    uint16
	answer bool
}

// losses are due one after another.
type losses struct {
	sync.Mutex
	due []loss
}

func (l *losses) take(key uint16) (one loss, ok bool) {
	l.Lock()
	defer l.Unlock()
	if len(l.due) == 0 || l.due[0].key != key {
		return loss{}, false
	}
	one, l.due = l.due[0], l.due[1:]
	return one, true
}

func (l *losses) dial(ctx context.Context, network, address string) (net.Conn, error) {
	c, err := (&net.Dialer{}).DialContext(ctx, network, address)
	return &losingConn{Conn: c, losses: l}, err
}

type losingConn struct {
	net.Conn
	losses *losses
	mu     sync.Mutex
	deaf   bool
}

var errLost = errors.New("the connection was lost")

func (c *losingConn) Write(b []byte) (int, error) {
	if one, ok := c.losses.take(binary.BigEndian.Uint16(b[4:])); ok {
		if !one.answer {
			c.Close()
			return 0, errLost
		}
		c.mu.Lock()
		c.deaf = true
		c.mu.Unlock()
	}
	return c.Conn.Write(b)
}

func (c *losingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.deaf {
		c.Close()
		return 0, errLost
	}
	return n, err
}

// Whatever request or answer is lost on the way, each append is there once, in its order, and its ticket says so.
func TestLostAnswers(t *testing.T) {
	in := &instance{t: t, brokers: broker(t)}
	l, err := Open(t.Context(), in.options())
	must(t, err)
	l.cluster.client.Close()
	lost := &losses{}
	l.cluster.client, err = kgo.NewClient(append(l.cluster.client.Opts(), kgo.Dialer(lost.dial))...)
	must(t, err)
	l.cluster.admin = kadm.NewClient(l.cluster.client)
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- l.Run(ctx) }()

	topic := logtest.CreateTopic(t, l, "t", 2, nil)
	from := l.End()
	var want []string
	for i, due := range [][]loss{nil, {{endKey, true}}, {{endKey, false}}, {{produceKey, true}}, {{produceKey, false}},
		{{produceKey, true}, {produceKey, true}}, {{endKey, true}, {initKey, true}}, {{endKey, true}, {initKey, false}},
		{{produceKey, true}, {endKey, true}, {initKey, true}, {initKey, true}}, nil} {
		lost.Lock()
		lost.due = due
		lost.Unlock()
		a := log.Append{}
		for p := range topic.Partitions {
			value := fmt.Sprintf("%d.%d", i, p)
			want = append(want, value)
			a.Batches = append(a.Batches, log.PartitionBatch{Partition: log.Partition{Topic: topic.ID, Index: p}, Batch: logtest.Batch(t, 1, value)})
		}
		at, err := log.Commit(t.Context(), l, a)
		if err != nil {
			t.Fatalf("%+v: %v", due, err)
		}
		for p := range topic.Partitions {
			data, err := l.Read(t.Context(), a.Batches[p].Partition, at.Offsets[p], log.ReadLimit{MaxBytes: 1})
			must(t, err)
			if values, first, _ := logtest.Values(t, data); first != at.Offsets[p] || values[0] != want[len(want)-int(topic.Partitions-p)] {
				t.Errorf("%+v: offset %d has %v at %d", due, at.Offsets[p], values, first)
			}
		}
		lost.Lock()
		if len(lost.due) > 0 {
			t.Errorf("%+v: %+v was not lost", due, lost.due)
		}
		lost.Unlock()
	}
	effects(t, l, from, strings.Join(want, " "))
	stop()
	must(t, <-done)
	must(t, l.Close())
	effects(t, in.start(t), from, strings.Join(want, " "))
}
