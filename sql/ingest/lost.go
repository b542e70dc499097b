package ingest

import (
	"cmp"
	"context"
	"slices"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// Some releases wrongly rejected rows that SQL had committed, when they replayed the log. Such rows are among the relation's rejected
// records instead of in the relation. This file finds them in the log, so that the caller can commit them again unless the row has changed
// since.

// Lost is a change that SQL committed and that a release up to 0.20261225 rejected when it replayed the log.
type Lost struct {
	RecordChange
	Partition int32
	Offset    int64
	// Superseded says that a later record or TRUNCATE has changed the row.
	Superseded bool
}

// FindLost returns the changes that SQL committed and that an earlier release wrongly put among a relation's rejected records, in the log's
// order. rejected has their offsets, ascending, for each partition. It reads the log from the oldest of them to its end. truncated is the
// sequence of the last append before the table's last TRUNCATE.
func FindLost(ctx context.Context, l log.Log, c *Codec, rejected map[int32][]int64, truncated uint64) ([]Lost, error) {
	f := lostFinder{codec: c, committed: NewCommitted(c.Relation), rejected: rejected, newest: map[string]int{}}
	at, end := l.End(), l.End()
	for index, offsets := range rejected {
		p := log.Partition{Topic: c.Relation.Topic, Index: index}
		b, err := l.Bounds(p)
		if err != nil {
			return nil, err
		}
		if offsets[len(offsets)-1] < b.Start {
			continue
		}
		first, err := l.PositionOf(p, max(offsets[0], b.Start))
		if err != nil {
			return nil, err
		}
		first.Sequence-- // ReadFrom returns the appends after a Position.
		if first.Less(at) {
			at = first
		}
	}
	for at.Less(end) {
		entries, err := l.ReadFrom(ctx, at, readBytes)
		for i := 0; i < len(entries) && err == nil; i++ {
			e := &entries[i]
			at, f.truncated = e.Position, e.Position.Sequence <= truncated
			err = record.Effects(ctx, l, e, func(t log.TopicID) bool { return t == c.Relation.Topic }, func(b log.PartitionBatch) error {
				return f.it.Each(b.Batch, func(_ int32, r record.Record) error { return f.visit(r, b.Partition.Index, e.Txn != 0) })
			})
		}
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return nil, err
		}
	}
	return f.lost, nil
}

type lostFinder struct {
	codec     *Codec
	committed *Committed
	rejected  map[int32][]int64
	it        record.Iterator
	lost      []Lost
	truncated bool           // TRUNCATE has come after the append that is being read
	newest    map[string]int // the index in lost of each key's last change
}

// visit handles the next record that took effect.
func (f *lostFinder) visit(r record.Record, partition int32, bySQL bool) (err error) {
	_, rejected := slices.BinarySearch(f.rejected[partition], r.Offset)
	var change RecordChange
	if bySQL {
		var reason string
		if change, reason = f.committed.Change(r); reason != "" {
			return nil
		}
	} else if !rejected && len(f.newest) > 0 {
		change.Key, _, err = f.codec.findRowKey(r, partition)
	}
	if i, ok := f.newest[string(change.Key)]; ok {
		f.lost[i].Superseded = true
	}
	if bySQL && rejected {
		if change.Key != nil {
			f.newest[string(change.Key)] = len(f.lost)
		}
		f.lost = append(f.lost, Lost{RecordChange: change, Partition: partition, Offset: r.Offset, Superseded: f.truncated})
	}
	return err
}
