package feed

import (
	"bytes"
	"context"
	"encoding/binary"
	"math"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/parametric"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
	"github.com/miracledb/miracledb/views/version"
)

// An append-only view is read like a stream, with two differences. All its rows are replaced when it is computed again with another result.
// And the members of a cluster agree on its rows only at shared cuts (Positions at which all members compute all views), and not always on
// their order.

// Restarted fails with NotFound if the rows that an append-only view had at a Position have been replaced.
func Restarted(v *version.Version, rel *catalog.Relation, at log.Position) error {
	if restarted := v.Restarted(rel); !at.IsZero() && at.Less(restarted) {
		return errs.New(errs.NotFound, "materialized view %q was computed again at position %v, and has other rows", rel.Name, restarted)
	}
	return nil
}

// isViewOfEvents reports whether a relation is an append-only view of a keyed stream.
func (o *Options) isViewOfEvents(rel *catalog.Relation) bool {
	return rel.AppendOnly && parametric.CarriesEvents(o.Catalog.Current(), rel)
}

// viewEvents visits the new rows of an append-only view for a subscriber that follows its events and keeps no rows (a follower). If the
// view has been computed again, the rows that replaced the old ones are sent only to a follower that has received nothing. A follower that
// had not received all of the old rows can continue only after an erasure, because the new rows do not have their Positions.
func (r *reader) viewEvents(ctx context.Context, v *version.Version, from, to log.Position, fn visitor) error {
	of, err := r.columns(ctx, v)
	if of == nil {
		return err
	}
	restarted := v.Restarted(r.rel)
	switch {
	case !from.Less(restarted):
	case from.IsZero() && !r.rel.Expires():
		if err := Restarted(v, r.rel, to); err != nil {
			return err
		}
		return of.RowsAt(ctx, to, r.inserted(fn))
	case from.IsZero():
	case from.Less(of.History.Expired):
		q := r.findEventQuery(v, from)
		if q == nil {
			return Restarted(v, r.rel, from)
		}
		if err := r.computed(ctx, v, q, from, earlier(to, restarted), fn); err != nil || !restarted.Less(to) {
			return err
		}
		from = restarted
	default:
		from = restarted
	}
	return r.appended(ctx, v, from, to, fn)
}

// viewHistory visits the new rows of an append-only view after from, transaction by transaction. Rows that have replaced earlier rows, when
// the view was computed again, are not new events, so it leaves them out.
func (r *reader) viewHistory(ctx context.Context, v *version.Version, from Place, fn visitor) error {
	of, err := r.columns(ctx, v)
	if of == nil {
		return err
	}
	after := from.After
	switch restarted := of.Derived.Restarted; {
	case !after.Less(restarted):
	case !after.Less(of.History.Expired):
		after = restarted
	case from.Skip == 0: // A place among the rows of a tick does not say which event it has reached.
		if q := r.findEventQuery(v, after); q != nil {
			if err := r.computed(ctx, v, q, after, restarted, fn); err != nil {
				return err
			}
			after = restarted
		}
	}
	if !r.atCuts(v) {
		return of.Appended(ctx, after, v.At, r.inserted(fn))
	}
	for after.Less(v.At) {
		var next log.Position
		err := of.Appended(ctx, after, v.At, r.inserted(func(o origin, _, _ row.Row) error { next = o.at; return errFound }))
		if err != errFound {
			return err
		}
		cut := from.Within // A place in the middle of a cut's changes names that cut.
		if from.Skip == 0 || cut.Less(next) {
			if cut, err = r.nextCut(v, next, nil); err != nil {
				return err
			}
		}
		span := func(fn visitor) error { return of.Appended(ctx, after, cut, r.inserted(fn)) }
		if err := r.inSharedOrder(v, span, func(o origin, _, one row.Row) error { return fn(origin{cut, o.key, o.n}, nil, one) }); err != nil {
			return err
		}
		after = cut
	}
	return nil
}

// errFound ends a scan early, once it has found the row that it looks for.
var errFound = errs.New(errs.Internal, "the scan has found a row")

// inSharedOrder visits the rows of read in an order that is the same on all members of a cluster, so that a token among them stays valid
// after a failover. That is the stored order, except for a view that interleaves several inputs or closes windows: its rows are sorted by
// their timestamps, their key and their encoding. The order of a sharded view must not depend on the number of shards either. Its rows come
// by partition if they show the shard key, and are sorted otherwise.
func (r *reader) inSharedOrder(v *version.Version, read func(visitor) error, fn visitor) error {
	sharded := r.rel.Spread != nil
	if !r.rel.Interleaved && !sharded || !r.atCuts(v) {
		return read(fn)
	}
	if !r.rel.Interleaved && r.rel.Spread.Partitions > 0 {
		return r.byPartition(func(fn visitor) error {
			return read(func(_ origin, _, one row.Row) error { return fn(origin{}, nil, one) }) // the replicas' ticks differ
		}, fn)
	}
	var times []int
	for i, c := range r.rel.Columns {
		if row.KindOf(c.Type.OID) == row.KindTimestamp && !c.Hidden {
			times = append(times, i)
		}
	}
	sorted := r.o.Tally()
	defer sorted.Close()
	var entry []byte
	ordinal := int64(math.MaxInt64) // the members agree on the ordinals of all rows together, so they are given out again in the new order
	err := read(func(o origin, _, one row.Row) error {
		entry, ordinal = entry[:0], min(ordinal, o.n)
		for _, i := range times {
			instant := uint64(0)
			if !one[i].IsNull() {
				instant = uint64(one[i].Int()) ^ 1<<63
			}
			entry = binary.BigEndian.AppendUint64(entry, instant)
		}
		entry = row.EncodeRow(rows.Key(entry, r.rel, one), one)
		entry = binary.BigEndian.AppendUint32(entry, uint32(len(rows.Key(nil, r.rel, one))))
		return sorted.Add(entry, 1)
	})
	if err != nil {
		return err
	}
	return sorted.Each(func(entry []byte, count int64) error {
		end := len(entry) - 4
		one, err := rows.Decode(r.rel, bytes.Clone(entry[8*len(times)+int(binary.BigEndian.Uint32(entry[end:])):end]))
		for ; count > 0 && err == nil; count-- {
			err = fn(origin{key: entry, n: ordinal}, nil, one)
			ordinal++
		}
		return err
	})
}
