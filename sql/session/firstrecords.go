package session

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/schemachange"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
)

// The rows that SQL inserts move the watermark of all partitions until a producer writes, so that a stream without producers closes its
// windows. A producer's first records in a partition may then be behind that watermark, although they are in order. A closed window cannot
// count them, so they are refused. From its first produced record on, a partition holds the watermark back itself.

// recentOffsets is how far back a partition is searched for a produced record.
const recentOffsets = 256

// AwaitsProducers reports whether the watermark of a relation waits for each of several partitions.
func AwaitsProducers(r *catalog.Relation) bool {
	return r.Kind == catalog.Stream && r.Partitions > 1 && r.Options["watermark"] != "" && r.Options["idle_timeout"] == "" && r.Mapping >= catalog.ExactSemantics
}

// CheckFirstRecords fails with a *log.RecordError if a final view would drop a record of a produced append that is among the first of
// its partition. It may wait for the views.
func (d *Database) CheckFirstRecords(ctx context.Context, topic log.TopicID, batches []log.PartitionBatch) error {
	var it record.Iterator
	for i := range batches {
		b := &batches[i]
		if b.Partition.Topic != topic || d.hasProducer(ctx, b.Partition) {
			continue
		}
		stream, ok := d.o.Catalog.Current().ByTopic(topic)
		if !ok || !AwaitsProducers(stream) {
			return nil
		}
		closed, err := d.findClosed(ctx, stream)
		if err != nil || closed.view == nil {
			return err
		}
		codec, err := d.o.Codec(stream)
		if err != nil {
			return err
		}
		err = it.Each(b.Readable(), func(index int32, r record.Record) error {
			at, err := codec.EventTime(r, b.Partition.Index)
			if reason := closed.whyLate(at); err == nil && reason != "" {
				return errs.New(errs.Constraint, "%q refuses the record: %w", stream.Name, &log.RecordError{Index: int(index), Message: reason})
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// checkFirstRecords is CheckFirstRecords for the records that statements write.
func (a *Append) checkFirstRecords(ctx context.Context, records []*Inserted) (failed *Inserted, err error) {
	lacking, known := map[log.Partition]bool{}, map[*catalog.Relation]closedTime{}
	lacksProducer := func(p log.Partition) bool {
		if _, ok := lacking[p]; !ok {
			lacking[p] = !a.db.hasProducer(ctx, p)
		}
		return lacking[p]
	}
	for _, r := range records {
		stream, mayBeFirst := r.Target.Relation, false
		if !AwaitsProducers(stream) || a.s.snapshot().Sharded(stream) || !slices.Contains(r.Columns, stream.EventTime()) {
			continue
		}
		for i := int32(0); i < r.Target.Topic.Partitions && !mayBeFirst; i++ {
			mayBeFirst = (r.Envelope.Partition < 0 || r.Envelope.Partition == i) && lacksProducer(log.Partition{Topic: stream.Topic, Index: i})
		}
		if !mayBeFirst {
			continue
		}
		if _, ok := known[stream]; !ok {
			if known[stream], err = a.db.findClosed(ctx, stream); err != nil {
				return nil, err
			}
		}
		if reason := known[stream].whyLate(r.Row[stream.EventTime()]); reason != "" {
			return r, errs.New(errs.Invalid, "%q refuses the record: %s", stream.Name, reason)
		}
	}
	return nil, nil
}

// hasProducer reports whether a partition is known to have a committed event that counts for its own event time.
func (d *Database) hasProducer(ctx context.Context, p log.Partition) bool {
	if _, ok := d.produced.Load(p); ok {
		return true
	}
	bounds, _ := d.o.Log.Bounds(p) // A partition that does not exist has no records.
	stream, isDeclared := d.o.Catalog.Current().ByTopic(p.Topic)
	r, err := record.ReadCommittedFrom(d.o.Log, p, max(bounds.Start, bounds.Stable-recentOffsets))
	for err == nil && isDeclared && r.Next(ctx) {
		if b := r.Batch(); (ingest.IsForOwnPartition(b.Bytes) || !d.isFromSQL(ctx, p, b)) && d.hasEventTime(stream, p, b) {
			d.produced.Store(p, true)
			return true
		}
	}
	return false
}

// hasEventTime reports whether a batch has a valid event with a time.
func (d *Database) hasEventTime(stream *catalog.Relation, p log.Partition, b record.Batch) bool {
	var it record.Iterator
	codec, err := d.o.Codec(stream)
	if err != nil || !AwaitsProducers(stream) || it.Reset(b) != nil {
		return false
	}
	for it.Next() {
		if at, err := codec.EventTime(it.Record(), p.Index); err == nil && !at.IsNull() {
			return true
		}
	}
	return false
}

// closedTime is the highest watermark that a final view has for a stream. view is nil if none has one.
type closedTime struct {
	view      *catalog.Relation
	watermark int64
}

func (d *Database) findClosed(ctx context.Context, stream *catalog.Relation) (closedTime, error) {
	closed, need := closedTime{watermark: math.MinInt64}, views.Need{At: d.o.Log.End()}
	readers := d.o.Catalog.Current().WithDependents(stream)
	for _, v := range readers {
		if v.Final {
			need.Views = append(need.Views, v.ID)
		}
	}
	if need.Views == nil {
		return closed, nil
	}
	held, err := d.o.Versions.AcquireFor(ctx, need)
	if err != nil {
		return closed, err
	}
	defer func() { _ = held.Release() }() // The version is only read.
	for _, id := range need.Views {
		view, ok := held.Value.Catalog.ByID(id)
		watermarks := held.Value.View(id).Watermarks
		if !ok || !slices.ContainsFunc(watermarks, func(w int64) bool { return w > closed.watermark }) {
			continue
		}
		program, err := schemachange.InspectView(view, held.Value.Catalog)
		if err != nil {
			return closed, err
		}
		inputs := program.TimedInputs()
		for i, input := range inputs[:min(len(inputs), len(watermarks))] {
			if watermarks[i] > closed.watermark && slices.ContainsFunc(readers, func(r *catalog.Relation) bool { return r.ID == input }) {
				closed = closedTime{view, watermarks[i]}
			}
		}
	}
	return closed, nil
}

// whyLate says why an event is refused, or returns "".
func (c closedTime) whyLate(eventTime row.Value) string {
	if c.view == nil || eventTime.IsNull() || eventTime.Int() >= c.watermark {
		return ""
	}
	return fmt.Sprintf("its event time is behind the watermark %s, which rows of SQL have set before its partition had a producer, so a final view would drop it; "+
		"begin with later events, or load these while the stream has no final view", time.UnixMicro(c.watermark).UTC().Format(time.RFC3339Nano))
}
