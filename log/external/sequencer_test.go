package external

import (
	"context"
	"testing"
	"time"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/logtest"
)

// An append that waits until nothing is on its way has its turn, however many others write.
func TestIdleUnderLoad(t *testing.T) {
	in := &instance{t: t, brokers: broker(t)}
	l := in.start(t)
	busy, quiet := logtest.CreateTopic(t, l, "busy", 1, nil), logtest.CreateTopic(t, l, "quiet", 1, nil)
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan struct{})
	const writers = 32
	for range writers {
		go func() {
			defer func() { done <- struct{}{} }()
			for ctx.Err() == nil {
				_, err := log.Commit(ctx, l, log.Append{Batches: []log.PartitionBatch{{Partition: log.Partition{Topic: busy.ID}, Batch: logtest.Batch(t, 1, "x")}}})
				if err != nil && ctx.Err() == nil {
					t.Error(err)
					return
				}
			}
		}()
	}
	time.Sleep(time.Second)
	p := log.Partition{Topic: quiet.ID}
	for i := range 5 {
		b, err := l.Bounds(p)
		must(t, err)
		waiting, cancel := context.WithTimeout(ctx, 15*time.Second)
		_, err = log.Commit(waiting, l, log.Append{Batches: []log.PartitionBatch{{Partition: p, Batch: logtest.Batch(t, 1, "y")}}, Expect: []log.Expect{{Partition: p, NextOffset: b.End}}})
		cancel()
		if err != nil {
			t.Errorf("append %d: %v", i, err)
			break
		}
	}
	stop()
	for range writers {
		<-done
	}
}
