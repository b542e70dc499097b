package tick

import (
	"context"
	"encoding/json"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
)

// cutHeader is the header in which a record of catalog.TimeTopic has its Orders: docs/internals/format/cut.md.
const cutHeader = "miracledb.cut"

// Orders are the decisions that the leader makes for all members at a shared cut. That is a Position at which every member of a cluster
// ends a tick, and computes all views except those in Exempt. Orders travel in the log, so all members act on them at the same Position.
// A node outside a cluster appends the orders that expire something too, so that a replay of its log gives the same rows.
type Orders struct {
	// Expire has, for some streams, the instant in Unix microseconds up to which their rows may expire.
	Expire map[delta.RelationID]int64 `json:"expire,omitempty"`
	// Exempt are slow views, and the views that read them, which need not be computed at this cut.
	Exempt []delta.RelationID `json:"exempt,omitempty"`
	// Check asks the members to keep their version of the cut for a comparison.
	Check bool `json:"check,omitempty"`
	// Announcements move the watermarks of views over sharded streams.
	Announcements []ivm.Announcement `json:"announcements,omitempty"`
	// Rejected has, for some streams, the offset in each partition below which rejected records expire.
	Rejected map[delta.RelationID]map[int32]int64 `json:"rejected,omitempty"`
	// Faults has, for some views, the instant in Unix microseconds up to which the records of their skipped faults (rows on which the query
	// failed) expire.
	Faults map[delta.RelationID]int64 `json:"faults,omitempty"`
	// Start is set for the first cut of a leader. It is derived from the record's key.
	Start bool `json:"-"`
	// Waited says that the cut ends a period in which the server was stopped or waiting: see ivm.Moment.EndsOutage. It is also derived from the
	// record's key.
	Waited bool `json:"-"`
}

// ExpiresFailures reports whether the orders expire rejected records or faults.
func (o *Orders) ExpiresFailures() bool { return len(o.Rejected)+len(o.Faults) > 0 }

// Submit appends a shared cut with the orders, and does not wait for it. The cut may use the disk's reserve, because on a full disk it may
// expire rows, and subscribers wait for it.
func (o *Orders) Submit(ctx context.Context, to log.Log, now time.Time) (*log.Ticket, error) {
	topic, ok := to.Topic(catalog.TimeTopic)
	if !ok {
		return nil, errs.New(errs.Unavailable, "appending a shared cut: %w", log.ErrNotLeader)
	}
	orders, err := json.Marshal(o)
	if err != nil {
		return nil, err
	}
	var b record.Builder
	b.Add(now.UnixMilli(), []byte("cut"), []byte(now.UTC().Format(time.RFC3339Nano)), record.Header{Key: []byte(cutHeader), Value: orders})
	batch, err := b.Build()
	if err != nil {
		return nil, err
	}
	return to.Submit(ctx, log.Append{Batches: []log.PartitionBatch{{Partition: log.Partition{Topic: topic.ID}, Batch: batch}}, Reserve: true})
}

// ReadOrders reads a batch of catalog.TimeTopic.
func ReadOrders(batches []byte) (o Orders, err error) {
	err = new(record.Iterator).Each(batches, func(_ int32, r record.Record) error {
		o.Start = string(r.Key) == "start"
		o.Waited = o.Start || string(r.Key) == catalog.WaitKey
		for _, h := range r.Headers {
			if string(h.Key) == cutHeader && json.Unmarshal(h.Value, &o) != nil {
				return errs.New(errs.Corrupt, "the orders of a shared cut are invalid")
			}
		}
		return nil
	})
	return o, err
}
