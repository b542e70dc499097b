package apply

import (
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
)

// A tick merges the rows of many appends. This file records, for each stream, which append and partition brought which rows. Views need
// that to advance their watermarks, and the column store needs it to read a stream's changes between two Positions.

// notePart records that the rows which a stream with a watermark has received since the last call came from the given partition.
func (a *Applier) notePart(id delta.RelationID, partition int32) {
	if c := a.open[id]; c != nil && c.Len() > a.noted[id] {
		a.noted[id] = c.Len()
		a.parts = append(a.parts, ivm.Append{Relation: id, Partition: partition, End: a.noted[id]})
	}
}

// noteAppend records in t the time of an append, and how many rows each stream with a watermark has after it.
func (a *Applier) noteAppend(t *tick.Tick, e *log.Entry) {
	t.Moment.Now, t.Moment.Waited = e.Time, a.endsWait(e)
	if t.Moment.Waited {
		t.Moment.Previous = a.findPreviousTime()
	}
	a.lastTime = e.Time
	for _, c := range a.grown {
		if a.watermarked[c.Rel.ID] {
			a.notePart(c.Rel.ID, ivm.Everywhere)
		}
	}
	a.parts = appendTxnEvents(a.appendAbandoned(a.parts, e), a.o.Catalog.Current(), e)
	for i, part := range a.parts {
		part.Time, part.More = e.Time, i < len(a.parts)-1
		t.Moment.Appends = append(t.Moment.Appends, part)
	}
	a.parts = a.parts[:0]
}

// arrivesBy returns the latest time at which a tick that contains e may end. until is the limit so far, and zero means none. The limit
// exists because a stream's rows count as having arrived at the end of their tick. In a replay a tick could span days, and its rows would
// outlive their retention by as much.
func (a *Applier) arrivesBy(e *log.Entry, until time.Time) time.Time {
	for i := range e.Batches {
		if rel, ok := a.o.Catalog.Current().ByTopic(e.Batches[i].Partition.Topic); ok && rel.Retention > 0 {
			if by := e.Time.Add(max(time.Second, rel.Retention/100)); until.IsZero() || by.Before(until) {
				until = by
			}
		}
	}
	return until
}

// growing notes that the current append may add rows to c.
func (a *Applier) growing(c *tick.Changes) {
	if c.Rel.Kind == catalog.Stream && !c.Growing {
		c.Growing, a.grown = true, append(a.grown, c)
	}
}

// endAppend attributes the streams' new rows to the append e.
func (a *Applier) endAppend(e *log.Entry) {
	for _, c := range a.grown {
		if n := len(c.Appends); c.Len() > 0 && (n == 0 || c.Appends[n-1].End < c.Len()) {
			c.Appends = append(c.Appends, columnar.Append{At: e.Position, End: c.Len(), Time: e.Time.UnixMicro()})
		}
		c.Growing = false
	}
	clear(a.grown)
	a.grown = a.grown[:0]
}
