package apply

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/changes"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
)

// The rows that one append brings to streams may not fit in memory (large.go). The applier then decodes the records only to find those that
// it must reject, in the background if it can (background.go), and not at all if SQL has written them. The tick gets a function,
// tick.Parts, which decodes them with an Applier of its own and passes the rows on in parts.

// streamParts is the state of an append whose rows of streams may not fit in memory.
type streamParts struct {
	// areDropped says that the rows do not fit, and that the tick's readers will decode them again.
	areDropped bool
	// yield takes the parts in the Applier that decodes them again, and is nil in any other.
	yield func(stream delta.RelationID, deltas changes.Deltas) error
	// declared are the streams whose past the append has read.
	declared []*catalog.Relation
}

// limitStreams bounds the rows that streams have gathered in the current append. It is called before a batch is decoded.
func (a *Applier) limitStreams() error {
	if !a.size.isUnbounded {
		return nil
	}
	rows, bytes := 0, 0
	for _, c := range a.streamsInAppend {
		rows += c.Len()
		bytes += c.Rows.Bytes()
	}
	s := &a.streams
	if s.yield == nil && int64(bytes) > a.o.TickBytes() {
		s.areDropped = true
	}
	if staysInTick := s.yield == nil && !s.areDropped; staysInTick {
		return nil
	}
	if rows < a.o.PieceRows() && bytes < a.o.PieceBytes() {
		return nil
	}
	return a.emitParts()
}

// emitParts removes the rows that each stream has gathered, and yields them unless they are dropped.
func (a *Applier) emitParts() error {
	for _, c := range a.streamsInAppend {
		if c.Len() == 0 {
			continue
		}
		if a.streams.areDropped {
			c.Discard()
			continue
		}
		if a.watermarked[c.Rel.ID] {
			a.noteArrival(c.Rel.ID, ivm.AllPartitions)
		}
		part, err := c.TakePart()
		if err != nil {
			return err
		}
		if err := a.streams.yield(c.Rel.ID, ivm.PartDeltas(part, a.arrivals)); err != nil {
			return err
		}
	}
	a.arrivals = a.arrivals[:0]
	clear(a.attributedRows)
	return nil
}

// deferStreams is called at the end of an append. If some rows of streams did not fit in memory, it discards the remaining rows too, and
// sets t.Parts, with which the tick's readers decode all of them from the log.
func (a *Applier) deferStreams(t *tick.Tick, e *log.Entry) error {
	if !a.streams.areDropped {
		return nil
	}
	snap, declared, entry := a.o.Catalog.Current(), a.streams.declared, *e
	t.InParts = slices.Clone(declared)
	for topic := range topicsOf(e) {
		if rel, ok := snap.ByTopic(topic); ok && rel.Kind == catalog.Stream && !slices.Contains(t.InParts, rel) {
			t.InParts = append(t.InParts, rel)
		}
	}
	if len(t.InParts) == 0 {
		return nil
	}
	t.PartsBytes = batchBytes(e)
	t.Parts = func(ctx context.Context, yield func(delta.RelationID, changes.Deltas) error) error {
		second := newApplier(a.o, a.replayEnd)
		second.size.isUnbounded, second.streams.yield = true, yield
		return second.reread(ctx, snap, declared, &entry)
	}
	return a.emitParts()
}

// reread decodes the past of the streams that an append has declared, and then the records of streams that take effect with it. It writes
// nothing, because the Applier has no batch.
func (a *Applier) reread(ctx context.Context, snap *catalog.Snapshot, declared []*catalog.Relation, e *log.Entry) error {
	for _, rel := range declared {
		if err := a.applyHistory(ctx, rel, e.Position); err != nil {
			return err
		}
	}
	a.at, a.fromSQL = e.Position, e.Txn != 0
	isStream := func(topic log.TopicID) bool {
		rel, ok := snap.ByTopic(topic)
		return ok && rel.Kind == catalog.Stream
	}
	err := a.readEffects(ctx, e, isStream, func(b log.PartitionBatch) error {
		rel, _ := snap.ByTopic(b.Partition.Topic)
		return a.applyStreamBatch(snap, rel, b)
	})
	if err != nil {
		return err
	}
	return a.emitParts()
}
