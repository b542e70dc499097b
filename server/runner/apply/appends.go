package apply

import (
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
)

// A tick merges the rows of many appends. This file records, for each stream, which append and partition brought which rows. Views need
// that to advance their watermarks, and the column store needs it to read a stream's changes between two Positions.

// noteArrival attributes a stream's new rows, those gathered since the last call, to the given partition. The stream must have a watermark,
// which depends on the progress of each partition.
func (a *Applier) noteArrival(id delta.RelationID, partition int32) {
	if c := a.streamChanges[id]; c != nil && c.Len() > a.attributedRows[id] {
		a.attributedRows[id] = c.Len()
		a.arrivals = append(a.arrivals, ivm.Append{Relation: id, Partition: partition, End: a.attributedRows[id]})
	}
}

// countsForItsPartition reports whether a batch of a stream moves the event time of its own partition, and of no other.
func (a *Applier) countsForItsPartition(stream *catalog.Relation, b log.PartitionBatch) bool {
	return a.watermarked[stream.ID] && (!a.fromSQL || stream.Partitions > 1 && ingest.IsForOwnPartition(b.Batch))
}

// noteAppend records in t.Moment what watermarks need to know about the append e: its time, the rows that it has brought to each partition of
// a stream with a watermark, and its effect on open Kafka transactions.
func (a *Applier) noteAppend(t *tick.Tick, e *log.Entry) {
	t.Moment.Now, t.Moment.EndsOutage = e.Time, a.endsWait(e)
	if t.Moment.EndsOutage {
		t.Moment.Previous = a.findPreviousTime()
	}
	a.lastTime = e.Time
	// The rows that have no partition yet, such as those that SQL has inserted, count for all partitions.
	for _, c := range a.streamsInAppend {
		if a.watermarked[c.Rel.ID] {
			a.noteArrival(c.Rel.ID, ivm.AllPartitions)
		}
	}
	// All entries of one append get its time. More is set in each but the last, which tells the views that they are one atomic write.
	a.arrivals = appendTxnEvents(a.appendAbandoned(a.arrivals, e), a.o.Catalog.Current(), e)
	for i, part := range a.arrivals {
		part.Time, part.More = e.Time, i < len(a.arrivals)-1
		t.Moment.Appends = append(t.Moment.Appends, part)
	}
	a.arrivals = a.arrivals[:0]
}

// startOfCell returns the start of the time interval that contains the append e (see tick.Tick.CellStart). The rows that an append-only view
// adds in one interval expire together. The result is 0 if no such view has a retention.
func (a *Applier) startOfCell(e *log.Entry) int64 {
	if a.temporal.leastRetention == 0 {
		return 0
	}
	return columnar.StartOfCell(e.Time, a.temporal.leastRetention)
}

// addStreamToAppend lists c among the streams to which the current append may add rows. It ignores any other kind of relation.
func (a *Applier) addStreamToAppend(c *tick.Changes) {
	if c.Rel.Kind == catalog.Stream && !c.Growing {
		c.Growing, a.streamsInAppend = true, append(a.streamsInAppend, c)
	}
}

// endAppend records, in each stream that has received rows from the append e, that those rows came from e.
func (a *Applier) endAppend(e *log.Entry) {
	for _, c := range a.streamsInAppend {
		// End is the number of the stream's rows in the tick after an append, so e has added rows if the stream has more than the last End.
		if n := len(c.Appends); c.Len() > 0 && (n == 0 || c.Appends[n-1].End < c.Len()) {
			c.Appends = append(c.Appends, columnar.Append{At: e.Position, End: c.Len(), Time: e.Time.UnixMicro()})
		}
		c.Growing = false
	}
	clear(a.streamsInAppend)
	a.streamsInAppend = a.streamsInAppend[:0]
}
