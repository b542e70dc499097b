package feed

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// A sharded relation is read by asking one replica of each shard (shardread.go), and merging the answers by Position and key.

// gathers reports whether the reader must collect the relation's rows from all shards. A node that holds all rows of a sharded relation
// gathers too, so that they have the same order.
func (r *reader) gathers(v *version.Version) bool { return !r.ownShard && v.Catalog.Sharded(r.rel) }

// numberedByShard reports whether equal rows of a relation may be in several shards. Their identities then depend on the number of shards.
func numberedByShard(rel *catalog.Relation) bool {
	if _, sharded := rel.ShardKey(); sharded {
		return !rel.PlacedByKey()
	}
	return rel.Spread != nil && rel.Spread.Partitions == 0 && !rel.Keyed() && !rel.AppendOnly
}

// gather visits the merged answers of all shards. If a replica is lost, it starts again with other replicas, and skips the changes that it
// has visited already.
func (r *reader) gather(ctx context.Context, q shardRequest, fn visitor) (err error) {
	q.Relation, q.Columns = r.rel.ID, len(r.rel.Columns)
	visited := 0
	for range dist.Retries + 1 {
		seen := 0
		err = r.merge(ctx, &q, func(o origin, before, after row.Row) error {
			seen++
			if seen <= visited {
				return nil
			}
			visited++
			if r.rel.AppendOnly && q.Kind != readHistory { // no later change names the row, so its place in the answer identifies it
				o = origin{at: q.To, n: int64(seen)}
			}
			return fn(o, before, after)
		})
		if !errors.Is(err, dist.ErrLost) || visited > 0 && q.Kind == readRows && r.rel.Expires() { // the first rows may have expired since
			break
		}
	}
	return err
}

// shardAnswer iterates over the changes of one shard. head is the next change.
type shardAnswer struct {
	shard int
	head  ShardChange
	next  func() (ShardChange, bool)
	err   error
}

func compareHeads(a, b *shardAnswer) int {
	if a.head.At == b.head.At && len(a.head.Key)+len(b.head.Key) == 0 {
		return cmp.Or(cmp.Compare(a.head.N, b.head.N), a.shard-b.shard)
	}
	return cmp.Or(a.head.At.Compare(b.head.At), bytes.Compare(a.head.Key, b.head.Key), a.shard-b.shard)
}

var errUnread = errors.New("the rest of the answer is not read")

func (r *reader) merge(ctx context.Context, q *shardRequest, fn visitor) error {
	team, err := r.o.convene(ctx, q.To, r.rel.ID)
	if err != nil {
		return err
	}
	defer team.Release()
	if own := r.o.Shards.Shard().Count; team.Size() != int(own) && numberedByShard(r.rel) {
		return errs.SQL(codes.CannotConnectNow, "the changes of %q need all %d shards of this node's set", r.rel.Name, own)
	}
	var open []*shardAnswer // by their heads
	advance := func(a *shardAnswer) error {
		var more bool
		if a.head, more = a.next(); more {
			i, _ := slices.BinarySearchFunc(open, a, compareHeads)
			open = slices.Insert(open, i, a)
		}
		return a.err
	}
	for shard := 0; shard < team.Size() && err == nil; shard++ {
		a := &shardAnswer{shard: shard}
		var stop func()
		a.next, stop = iter.Pull(func(yield func(ShardChange) bool) {
			a.err = r.o.ask(ctx, team, shard, q, func(c ShardChange) error {
				if !yield(c) {
					return errUnread
				}
				return nil
			})
		})
		defer stop()
		err = advance(a)
	}
	var taken []*shardAnswer
	for err == nil && len(open) > 0 {
		taken = append(taken[:0], open[:r.countSameRow(open)]...)
		open = slices.Delete(open, 0, len(taken))
		err = r.visit(taken, team.Size(), fn)
		for i := 0; i < len(taken) && err == nil; i++ {
			err = advance(taken[i])
		}
	}
	return err
}

// convenePatience bounds the wait for the shards, and for a version that all of them have. No such version comes while no node writes the
// log.
const convenePatience = 30 * time.Second

func (o *Options) convene(ctx context.Context, at log.Position, relation delta.RelationID) (*dist.Team, error) {
	ctx, cancel := context.WithTimeout(ctx, convenePatience)
	defer cancel()
	return o.Shards.Convene(ctx, o.Versions, at, relation)
}

// countSameRow returns how many of the first answers have a change of the same row at their head, which is 1 or 2. A row whose key stays
// while its shard key changes is deleted in one shard and inserted in another. The two must become one change, because a subscriber that got
// the delete last would lose the row.
func (r *reader) countSameRow(open []*shardAnswer) int {
	if len(open) < 2 || r.rel.Kind != catalog.MaterializedView || !r.rel.Keyed() || r.rel.AppendOnly {
		return 1
	}
	if a, b := &open[0].head, &open[1].head; a.At != b.At || !bytes.Equal(a.Key, b.Key) {
		return 1
	}
	return 2
}

// visit combines the next changes of some shards, which concern the same row, into one change, and passes it to fn.
func (r *reader) visit(answers []*shardAnswer, shards int, fn visitor) (err error) {
	a := answers[0]
	o := origin{a.head.At, a.head.Key, a.head.N}
	if r.rel.Spread != nil && numberedByShard(r.rel) {
		o.n = o.n*int64(shards) + int64(a.shard)
	}
	var before, after []byte
	for _, one := range answers {
		if len(one.head.Before) > 0 {
			before = one.head.Before
		}
		if len(one.head.After) > 0 {
			after = one.head.After
		}
	}
	var both [2]row.Row
	for i, encoded := range [2][]byte{before, after} {
		if len(encoded) > 0 {
			if both[i], err = r.decode(encoded); err != nil {
				return err
			}
		}
	}
	return fn(o, both[0], both[1])
}

func (o *Options) ask(ctx context.Context, team *dist.Team, shard int, q *shardRequest, fn func(ShardChange) error) error {
	body, _ := json.Marshal(q) // numbers
	return team.Ask(ctx, shard, o.shardStream(), body, func(message []byte) error { return eachChange(message, fn) })
}

// ShardChanges calls fn with one shard's net changes of a view, from a Position that all nodes have computed (a shared cut) up to the
// Team's version. If from is zero, it passes the shard's rows instead. A change is valid until fn returns. It fails with NotFound if the
// shard does not know its rows at that cut.
func (f *Feed) ShardChanges(ctx context.Context, team *dist.Team, shard int, view *catalog.Relation, from log.Position, fn func(ShardChange) error) error {
	q := &shardRequest{Relation: view.ID, Columns: len(view.Columns), Kind: readDifference, From: Place{After: from}, To: team.Version.At}
	if from.IsZero() {
		q.Kind = readRows
	}
	return f.o.ask(ctx, team, shard, q, fn)
}
