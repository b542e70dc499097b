package maintain

import (
	"context"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
)

func TestAStopDoesNotWaitForAFullQueue(t *testing.T) {
	r := &Views{ticks: make(chan *tick.Tick, queuedTicks)}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	r.BeginStop()
	for i := range queuedTicks + 2 {
		if err := r.Send(ctx, &tick.Tick{}, func() bool { return true }); err != nil {
			t.Fatal(err)
		}
		if i == queuedTicks {
			<-r.ticks
		}
	}
	if len(r.ticks) != queuedTicks-1 {
		t.Error("a tick follows a tick that was discarded")
	}
}

// Nobody waits for the ticks, and they exceed the bytes of the queue.
func TestProducedTicksPassALongStep(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	r := &Views{ticks: make(chan *tick.Tick, maxTicks), o: options{Options: tick.Options{LocalLog: true, Memory: &limit.Pool{Size: limit.MiB}}, watch: newWatchdog(nil)}}
	r.o.watch.mu.slow[&watchedStep{rel: &catalog.Relation{}, blocks: true, cancel: cancel}] = struct{}{}
	for range 100 {
		if err := r.Send(ctx, &tick.Tick{To: log.Position{Sequence: 1}, Produced: true}, func() bool { return false }); err != nil {
			t.Fatal(err)
		}
	}
}
