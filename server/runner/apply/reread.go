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

// The rows that one append adds to streams may not fit in memory (large.go). The applier then keeps none of them. It decodes a producer's
// records only to find those that it must reject, in the background if it can (background.go), and skips the records of SQL. Instead of the
// rows, the tick gets the function Tick.Parts, which decodes the records with an Applier of its own and yields the rows a part at a time.

// streamParts tracks whether the rows that the current append adds to streams are kept in the tick, dropped, or yielded in parts. They are
// kept if areDropped is false and yield is nil.
type streamParts struct {
	// areDropped says that the rows do not fit, and that the tick's readers will decode them again.
	areDropped bool
	// yield receives each part of the rows. It is set only in the Applier that Tick.Parts creates to decode the records again.
	yield func(stream delta.RelationID, deltas changes.Deltas) error
	// declared are the streams that the append creates over topics which already have records.
	declared []*catalog.Relation
}

// limitStreams bounds the memory of the stream rows that the current append has gathered, by dropping them or yielding them as a part. It is
// called before each record batch is decoded.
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

// emitParts empties the rows that each stream has gathered. It discards them if a.streams.areDropped is set, and otherwise passes them to
// a.streams.yield.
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

// reread is the body of Tick.Parts. It decodes the earlier records of the streams in declared, which the append e creates over existing
// topics. It then decodes the stream records that take effect with e. It writes nothing to the heap, because this Applier has no write batch.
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
