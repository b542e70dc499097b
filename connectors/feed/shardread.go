package feed

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/varint"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// shardRequest asks a shard for its rows of a relation at To, or for their changes after From.
type shardRequest struct {
	Relation delta.RelationID
	// Columns is the width of the coordinator's definition, which may be older than the shard's.
	Columns int
	Kind    readKind
	From    Place
	To      log.Position
}

// readKind names the method of reader that a shard runs.
type readKind uint8

const (
	readRows readKind = iota
	readDifference
	readHistory
)

// messageBytes is the size at which a shard sends the changes that it has encoded.
const messageBytes = 256 << 10

// shardStream returns the handler with which each shard answers a shardRequest. shardmerge.go sends the requests and merges the answers.
func (o *Options) shardStream() dist.Stream {
	return dist.Stream{Method: "feed.Read", Answer: func(ctx context.Context, held dist.Version, body []byte, send func([]byte) error) error {
		var q shardRequest
		if err := json.Unmarshal(body, &q); err != nil {
			return err
		}
		if err := held.Await(ctx, q.Relation); err != nil {
			return err
		}
		v := held.Value
		rel, ok := v.Catalog.ByID(q.Relation)
		if !ok {
			return errs.New(errs.NotFound, "the relation was dropped or replaced while its changes were followed")
		}
		var message []byte
		err := (&reader{o: o, rel: rel, ownShard: true}).answer(ctx, v, &q, func(at origin, before, after row.Row) (err error) {
			if message = appendChange(message, at, before, after, q.Columns); len(message) >= messageBytes {
				message, err = message[:0], send(message)
			}
			return err
		})
		if err != nil || len(message) == 0 {
			return err
		}
		return send(message)
	}}
}

var errPassed = errors.New("the history has passed the Position that was asked for")

// answer reads this node's shard. The version may be later than the request's end.
func (r *reader) answer(ctx context.Context, v *version.Version, q *shardRequest, fn visitor) error {
	if err := r.checkShard(v, q); err != nil {
		return err
	}
	if r.readsParent(q) && !r.rel.AppendOnly {
		fn = r.ownKeys(fn)
	}
	switch stream := r.rel.Kind == catalog.Stream; {
	case q.Kind == readRows && stream:
		return r.byPartition(func(fn visitor) error { return r.rowsAt(ctx, v, q.To, fn) }, fn)
	case stream:
		return r.byPartition(func(fn visitor) error { return r.appended(ctx, v, q.From.After, q.To, fn) }, fn)
	case q.Kind == readRows:
		return r.rowsAt(ctx, v, q.To, fn)
	case q.Kind == readDifference:
		return r.difference(ctx, v, q.From.After, q.To, fn)
	}
	err := r.history(ctx, v, q.From, func(o origin, before, after row.Row) error {
		if q.To.Less(o.at) {
			return errPassed
		}
		return fn(o, before, after)
	})
	if errors.Is(err, errPassed) {
		return nil
	}
	return err
}

// first returns the earliest Position whose rows the answer depends on.
func (q *shardRequest) first() log.Position {
	if q.Kind == readRows {
		return q.To
	}
	return q.From.After
}

// readsParent reports whether a request reaches back to before this shard was split off, when the stored rows were those of the larger parent
// shard. It is false for the closed windows that a shard computes as its part of a view, which keep their Positions in whichever shard
// inherits them.
func (r *reader) readsParent(q *shardRequest) bool {
	until := r.o.Split.Until
	return r.rel.Kind != catalog.Stream && !(r.rel.AppendOnly && r.rel.PartOf != 0) &&
		!until.IsZero() && !until.Less(q.first()) && !until.Less(r.o.Catalog.Created(r.rel))
}

// ownKeys leaves out the rows that have gone to the siblings of this node's shard.
func (r *reader) ownKeys(fn visitor) visitor {
	own := func(one row.Row) row.Row {
		if one == nil || !r.o.Shards.Shard().Holds(ingest.ShardPartition(r.rel, one[r.rel.Spread.Key])) {
			return nil
		}
		return one
	}
	return func(o origin, before, after row.Row) error {
		if before, after = own(before), own(after); before == nil && after == nil {
			return nil
		}
		return fn(o, before, after)
	}
}

// checkShard fails unless this node knows its shard's rows at both ends of a request.
func (r *reader) checkShard(v *version.Version, q *shardRequest) error {
	if err := dist.Unreadable(r.o.Catalog, v.Catalog, r.rel); err != nil {
		return err
	}
	if err := r.running(v); err != nil || r.rel.Kind == catalog.Stream {
		return err
	}
	first := q.first()
	if key, _ := r.rel.Placement(); r.readsParent(q) && (key < 0 || !v.Catalog.PlacedByKey(r.rel.ID)) {
		return errs.New(errs.NotFound, "%w: shard %v did not exist at %v", log.ErrHistoryRemoved, r.o.Shards.Shard(), first)
	}
	if r.rel.Kind != catalog.MaterializedView {
		return nil
	}
	for _, at := range []log.Position{first, q.To} {
		if _, unknown, err := r.o.findUnknown(r.rel, at); err != nil || unknown {
			if err != nil {
				return err
			}
			return r.notKnown(at)
		}
	}
	if q.To == v.At {
		return nil
	}
	failed, err := r.failedAt(v, q.To)
	if failed {
		return errs.SQL(codes.ObjectNotInPrerequisiteState, "materialized view %q had an error at position %v", r.rel.Name, q.To)
	}
	return err
}

// ordinalBits is the part of origin.n that counts a stream's rows within one partition of an append. The partition is above it.
const ordinalBits = 36

// byPartition visits the rows of each append by partition, and then by offset. That order, and each row's origin, are the same for any number
// of shards.
func (r *reader) byPartition(read func(visitor) error, fn visitor) error {
	var at log.Position
	var entry []byte
	sorted, counts := r.o.Tally(), map[int32]int64{}
	defer sorted.Close()
	flush := func() error {
		return sorted.Each(func(entry []byte, _ int64) error {
			one, _, err := row.DecodeRow(entry[8:], nil, nil)
			if err != nil {
				return err
			}
			return fn(origin{at: at, n: int64(binary.BigEndian.Uint64(entry))}, nil, one)
		})
	}
	key, placement := r.rel.Placement()
	placed := !numberedByShard(r.rel)
	err := read(func(o origin, _, one row.Row) error {
		if o.at != at && len(counts) > 0 {
			err := flush()
			sorted.Close()
			sorted, counts = r.o.Tally(), map[int32]int64{}
			if err != nil {
				return err
			}
		}
		partition := r.o.Shards.Shard().Index - 1
		at = o.at
		if placed {
			partition = ingest.PartitionOfKey(placement, r.rel.Columns[key].Type, one[key])
		}
		entry = row.EncodeRow(binary.BigEndian.AppendUint64(entry[:0], uint64(int64(partition)<<ordinalBits|counts[partition])), one)
		counts[partition]++
		return sorted.Add(entry, 1)
	})
	if err != nil {
		return err
	}
	return flush()
}

// ShardChange is the change of one row in one shard. Before and After are encoded rows, or empty.
type ShardChange struct {
	At log.Position
	// Key and N identify the row within its shard.
	Key           []byte
	N             int64
	Before, After []byte
}

func appendChange(b []byte, o origin, before, after row.Row, columns int) []byte {
	b = binary.AppendVarint(binary.AppendUvarint(binary.AppendUvarint(b, uint64(o.at.Epoch)), o.at.Sequence), o.n)
	b = append(binary.AppendUvarint(b, uint64(len(o.key))), o.key...)
	var length [binary.MaxVarintLen64]byte
	for _, r := range [2]row.Row{before, after} {
		start := len(b)
		if r != nil {
			b = row.EncodeRow(b, r[:min(len(r), columns)])
		}
		b = slices.Insert(b, start, binary.AppendUvarint(length[:0], uint64(len(b)-start))...)
	}
	return b
}

// eachChange calls fn with the changes in a message, from which they borrow.
func eachChange(message []byte, fn func(ShardChange) error) (err error) {
	for d := varint.NewDecoder(message); err == nil && !d.Done(); {
		c := ShardChange{At: log.Position{Epoch: uint32(d.Uint()), Sequence: d.Uint()}, N: d.Int(), Key: d.Bytes(), Before: d.Bytes(), After: d.Bytes()}
		if err = d.Err(); err == nil {
			err = fn(c)
		}
	}
	return err
}
