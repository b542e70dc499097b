package ingest

import (
	"context"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views/catalog"
)

// readBytes is how much of the log Appended reads at once.
const readBytes = 1 << 20

// Appended calls fn with the rows that the appends in (from, to] have added to an append-only relation. A stream needs its codec. For a topic
// without a schema, codec is nil and the rows come from RawRow. Errors: NotFound when the records are no longer kept, and fn's.
func Appended(ctx context.Context, l log.Log, rel *catalog.Relation, codec *Codec, from, to log.Position, fn func(log.Position, row.Row) error) error {
	a := appendedReader{log: l, rel: rel, codec: codec, fn: fn}
	if codec != nil {
		a.committed = NewCommitted(rel)
		a.committed.Codec = func() (*Codec, error) { return codec, nil }
	}
	for at := from; at.Less(to); {
		entries, err := l.ReadFrom(ctx, at, readBytes)
		if err != nil {
			return err
		}
		for _, e := range entries {
			if to.Less(e.Position) {
				return nil
			}
			at = e.Position
			if e.Thinned {
				if err := a.checkRecordsRetained(at); err != nil {
					return err
				}
			}
			err := record.Effects(ctx, l, &e, func(topic log.TopicID) bool { return topic == rel.Topic }, func(b log.PartitionBatch) error {
				return a.emitBatch(&e, b)
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

type appendedReader struct {
	log       log.Log
	rel       *catalog.Relation
	codec     *Codec
	committed *Committed
	it        record.Iterator
	fn        func(log.Position, row.Row) error
}

// checkRecordsRetained is called for an append of which retention or compaction has removed records. It fails if they may include records of this
// relation.
func (a *appendedReader) checkRecordsRetained(at log.Position) error {
	topic, ok := a.log.TopicByID(a.rel.Topic)
	for i := range topic.Partitions {
		p := log.Partition{Topic: topic.ID, Index: i}
		bounds, err := a.log.Bounds(p)
		if err != nil {
			return err
		}
		firstIntact, err := a.log.PositionOf(p, bounds.Clean)
		if err != nil {
			return err
		}
		neverCleaned := bounds.Clean == 0
		cleanedOnlyEarlier := bounds.Clean < bounds.End && firstIntact.Less(at)
		ok = ok && (neverCleaned || cleanedOnlyEarlier)
	}
	if !ok {
		return errs.New(errs.NotFound, "%w: records of %q written at %v are gone", log.ErrHistoryRemoved, a.rel.Name, at)
	}
	return nil
}

func (a *appendedReader) emitBatch(e *log.Entry, b log.PartitionBatch) error {
	at := e.Position
	if a.codec != nil {
		reader := Reader(a.codec)
		if e.Txn != 0 {
			reader = a.committed
		}
		d, err := reader.Decode(b.Batch, Place{Topic: b.Partition.Topic, Partition: b.Partition.Index, Position: at})
		if err != nil {
			return err
		}
		for i := range d.Changes {
			if err := a.fn(at, d.Changes[i].Row); err != nil {
				return err
			}
		}
		return nil
	}
	return a.it.Each(b.Batch, func(_ int32, rec record.Record) error {
		r, err := RawRow(b.Partition.Index, rec)
		if err != nil {
			return err
		}
		return a.fn(at, r)
	})
}
