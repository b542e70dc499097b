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

// This file writes and reads the records in which the node that writes the log tells all nodes when to end a tick, and what to do there.

// cutHeader is the name of the record header that holds the Orders, as JSON, in catalog.TimeTopic. See docs/internals/format/cut.md.
const cutHeader = "miracledb.cut"

// Orders are the decisions that the leader makes for all members of a cluster at a shared cut. A shared cut is a Position at which every
// member ends a tick, and computes all views except those in Exempt. Orders are written to the log, so all members act on them at the same
// Position. A node outside a cluster also appends its orders to expire data, so that a replay of its log gives the same rows.
type Orders struct {
	// Expire has, for some streams, the instant in Unix microseconds up to which their rows may expire.
	Expire map[delta.RelationID]int64 `json:"expire,omitempty"`
	// Exempt lists the views that the members need not compute at this Position: slow views, and the views that read them.
	Exempt []delta.RelationID `json:"exempt,omitempty"`
	// Check asks each member to keep its snapshot of this Position for a while, so that the members' data can be compared.
	Check bool `json:"check,omitempty"`
	// Announcements move the watermarks of views over sharded streams.
	Announcements []ivm.Announcement `json:"announcements,omitempty"`
	// Rejected has, for some streams, the offset in each partition below which rejected records expire.
	Rejected map[delta.RelationID]map[int32]int64 `json:"rejected,omitempty"`
	// Faults has, for some views, the instant in Unix microseconds up to which the records of their skipped faults (rows on which the query
	// failed) expire.
	Faults map[delta.RelationID]int64 `json:"faults,omitempty"`
	// InCluster says that the leader of a cluster has appended the record. A single node that replays the log then follows the shared cuts.
	InCluster bool `json:"cluster,omitempty"`
	// Start is set in the first Orders that a leader appends. It is derived from the record's key.
	Start bool `json:"-"`
	// Waited says that the record ends a period in which the server was stopped or waiting, so that streams do not count as idle during that
	// period (see ivm.Moment.EndsOutage). Like Start, it is derived from the record's key.
	Waited bool `json:"-"`
}

// ExpiresFailures reports whether the orders expire rejected records or faults.
func (o *Orders) ExpiresFailures() bool { return len(o.Rejected)+len(o.Faults) > 0 }

// Submit appends a record with the orders to catalog.TimeTopic, and does not wait until it is durable. The append may use the reserved disk
// space, because on a full disk the orders may free space by expiring rows, and because subscribers wait for the record.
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
	// The record's key says what kind of record it is, and its value is the time. The orders are in a header.
	b.Add(now.UnixMilli(), []byte("cut"), []byte(now.UTC().Format(time.RFC3339Nano)), record.Header{Key: []byte(cutHeader), Value: orders})
	batch, err := b.Build()
	if err != nil {
		return nil, err
	}
	return to.Submit(ctx, log.Append{Batches: []log.PartitionBatch{{Partition: log.Partition{Topic: topic.ID}, Batch: batch}}, Reserve: true})
}

// ReadOrders decodes the Orders in a record batch of catalog.TimeTopic.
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
