package runner

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/workers"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views/catalog"
)

func TestFastProducerWaitsForTheApplier(t *testing.T) {
	t.Run("narrow", func(t *testing.T) { testFastProducer(t, 4097, 1024) })
	t.Run("cheap", func(t *testing.T) { testFastProducer(t, 4097, 128) })
	t.Run("wide", func(t *testing.T) { testFastProducer(t, 30, 200_000) })
}

func testFastProducer(t *testing.T, records int, cost int64) {
	var b record.Builder
	for range records {
		b.Add(0, nil, nil)
	}
	batch, err := b.Build()
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		r := &Runner{}
		r.mu.changed = make(chan struct{})
		jobs := workers.NewQueue[delta.RelationID](1)
		r.fairness.findJobs = func(_ []*catalog.Record, ids []delta.RelationID) []*workers.Job {
			return jobs.Find(func(id delta.RelationID) bool { return id == ids[0] })
		}
		r.fairness.costOf = func(log.TopicID) int64 { return cost }
		var end log.Position
		produce := func(when string, id delta.RelationID, want time.Duration) {
			began := time.Now()
			_, err := r.AdmitFairly(t.Context(), id, log.Append{Batches: []log.PartitionBatch{{Batch: batch}}}, func(log.Append) (*log.Ticket, error) {
				end.Sequence++
				return log.NewTicket(log.Appended{Position: end}), nil
			})
			if waited := time.Since(began); err != nil || waited != want {
				t.Errorf("%s: waited %v instead of %v: %v", when, waited, want, err)
			}
		}
		r.NoteReader()
		r.fairness.noteWrite(1, time.Now())
		produce("alone", 1, 0)
		produce("still alone", 1, 0)
		r.fairness.noteWrite(2, time.Now())
		produce("at first", 1, 0)
		produce("another relation", 2, 0)
		produce("while the applier is stuck", 1, maxFairnessWait)
		time.AfterFunc(time.Millisecond, func() { r.setApplied(end) })
		produce("until the applier has caught up", 1, time.Millisecond)
		jobs.Add([]delta.RelationID{1}, 0, false, func() error {
			time.Sleep(maxFairnessWait + time.Millisecond)
			return nil
		}, func(error) {})
		r.setApplied(end)
		produce("while a background job is stuck", 1, maxFairnessWait)
		r.setApplied(end)
		produce("until that job has ended", 1, time.Millisecond)
		time.Sleep(busyWindow)
		r.setApplied(end)
		produce("after a quiet second", 1, 0)
		if isCheap := int64(records)*cost < maxUnappliedCost; isCheap {
			produce("with a cheap batch unapplied", 1, 0)
		} else {
			produce("with a costly batch unapplied", 1, maxFairnessWait)
		}
		time.Sleep(fairnessWindow)
		r.fairness.noteWrite(2, time.Now())
		produce("without readers", 1, 0)
	})
}
