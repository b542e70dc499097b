package record

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/miracledb/miracledb/log"
)

// At returns the record at an offset, in memory that the caller owns. ok is false if compaction has removed it, or the offset has no data
// record.
func At(ctx context.Context, l log.Log, p log.Partition, offset int64) (r Record, ok bool, err error) {
	data, err := l.Read(ctx, p, offset, log.ReadLimit{MaxBytes: 1}) // Read returns one whole batch, however low the limit.
	if err != nil || len(data) == 0 {
		return r, false, err
	}
	b, _, err := Parse(data)
	if err != nil || b.Control() {
		return r, false, err
	}
	var it Iterator
	if err := it.Reset(b); err != nil {
		return r, false, err
	}
	for it.Next() {
		if r := it.Record(); r.Offset == offset {
			r.Headers = slices.Clone(r.Headers)
			return r, true, nil // the iterator is local, so its memory is not reused
		}
	}
	return r, false, it.Err()
}

// Cut is a partition as it was at an instant.
type Cut struct {
	// Start is the first offset that is kept now. End is the offset after the last record at that instant. Stable is the first offset of a
	// transaction that was open then, or End, so a reader of committed records would have stopped there.
	Start, Stable, End int64
}

// AsOf returns the Position of an instant, and each partition of a topic as it was then. It searches for open transactions only if
// transactions is set. Errors: ErrHistoryRemoved.
func AsOf(ctx context.Context, l log.Log, t log.Topic, at time.Time, transactions bool) (log.Position, []Cut, error) {
	position, err := l.PositionAt(at)
	if err != nil {
		return position, nil, err
	}
	// A transaction that was open at the instant began at most LongestTxn before it. If that time is no longer kept, search from the start.
	before, err := l.PositionAt(at.Add(-l.Properties().LongestTxn()))
	if err != nil {
		before = log.Position{}
	}
	cuts := make([]Cut, t.Partitions)
	for i := range cuts {
		p, c := log.Partition{Topic: t.ID, Index: int32(i)}, &cuts[i]
		bounds, err := l.Bounds(p)
		if err != nil {
			return position, nil, err
		}
		c.Start = bounds.Start
		if c.End, err = l.EndAt(p, position); err != nil {
			return position, nil, err
		}
		c.Stable = c.End
		if !transactions {
			continue
		}
		from, err := l.EndAt(p, before)
		if err == nil {
			c.Stable, err = stable(ctx, l, p, from, c.End)
		}
		if err != nil {
			return position, nil, err
		}
	}
	return position, cuts, nil
}

// stable returns the first record of the oldest transaction that is open at end, of those that began at from or later.
func stable(ctx context.Context, l log.Log, p log.Partition, from, end int64) (int64, error) {
	open := map[int64]int64{}
	r := NewReader(l, p, from, end)
	for r.Next(ctx) {
		b := r.Batch()
		if _, begun := open[b.ProducerID]; b.Control() {
			delete(open, b.ProducerID)
		} else if b.Transactional() && !begun {
			open[b.ProducerID] = b.BaseOffset
		}
	}
	if r.Err() != nil {
		return end, r.Err()
	}
	first := end
	for _, at := range open {
		first = min(first, at)
	}
	return first, nil
}

// IsFromSQL reports whether the append with the sequence of at is a SQL commit. The append may be from an earlier epoch than at. One that is
// outside the log's history counts as a producer's.
func IsFromSQL(ctx context.Context, l log.Log, at log.Position) (bool, error) {
	for epoch := at.Epoch; epoch > 0; epoch-- {
		entries, err := l.ReadFrom(ctx, log.Position{Epoch: epoch, Sequence: at.Sequence - 1}, 1)
		if !errors.Is(err, log.ErrHistoryRemoved) {
			return err == nil && entries[0].Txn != 0, err
		}
	}
	return false, nil
}
