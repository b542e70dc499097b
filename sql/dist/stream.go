package dist

import (
	"context"
	"errors"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/version"
)

// Stream is a Service whose answer is a sequence of messages.
type Stream struct {
	Method string
	// Answer must await the views that it reads. It may reuse a message when send has returned.
	Answer func(ctx context.Context, v Version, request []byte, send func([]byte) error) error
}

// ServeStream answers other nodes' calls of a stream. A nil Cluster has no other nodes.
func (c *Cluster) ServeStream(s Stream) {
	if c == nil {
		return
	}
	c.o.Peers.HandleStream(s.Method, func(ctx context.Context, body []byte, send func([]byte) error) (err error) {
		v, request, err := (&worker{c: c}).acquireExactly(ctx, body)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, v.Release()) }()
		return s.Answer(ctx, v, request, send)
	})
}

// Shard returns this node's shard.
func (c *Cluster) Shard() log.Shard {
	if c == nil {
		return log.Shard{Index: 1, Count: 1}
	}
	return c.o.Shard
}

// Team is one replica of each shard, all of which hold the version at one shared cut. If there are shards of several counts, it has those
// of this node's count, unless one of them is missing.
type Team struct {
	// Version is this node's.
	Version *version.Version
	held    Version
	cut     *Cut
	workers []assignment

	cluster  *Cluster
	versions *views.Latest[*version.Version]
}

// Convene returns the Team of the newest shared cut, which is at or after a Position and has some views on this node. The caller releases
// it. Errors: those of Cut.Await.
func (c *Cluster) Convene(ctx context.Context, versions *views.Latest[*version.Version], at log.Position, needed ...delta.RelationID) (*Team, error) {
	for attempt := 0; ; attempt++ {
		held, err := versions.AcquireFor(ctx, views.Need{At: at, Views: needed, Shared: true})
		if err != nil {
			return nil, err
		}
		t := &Team{Version: held.Value, held: held, cluster: c, versions: versions, workers: []assignment{{member: member{shard: c.Shard()}}}}
		if !c.Partial() {
			return t, nil
		}
		t.cut = c.At(held.Value.At)
		if t.workers, err = t.cut.assign(ctx, &Part{ownSet: true}); err == nil {
			return t, nil
		}
		t.Release()
		passed, ok := errors.AsType[*Passed](err)
		if !ok || attempt == Retries {
			return nil, err
		}
		at = passed.Newest
	}
}

// Release ends the holds.
func (t *Team) Release() {
	_ = t.held.Release() // nothing is written through a version
	if t.cut != nil {
		t.cut.Release()
	}
}

// Size is the number of shards.
func (t *Team) Size() int { return len(t.workers) }

// Ask passes the answer of the shard with an index, from 0, to receive, which borrows each message. An error with ErrLost says that another
// Team may succeed.
func (t *Team) Ask(ctx context.Context, shard int, s Stream, request []byte, receive func([]byte) error) error {
	w := t.workers[shard]
	if w.address == "" {
		return s.Answer(ctx, t.held, request, receive)
	}
	var refused error
	err := t.cut.c.o.Peers.Stream(ctx, w.address, s.Method, append(t.cut.c.request(w.shard, t.cut.at).encode(), request...), func(message []byte) error {
		refused = receive(message)
		return refused
	})
	if refused != nil {
		return refused
	}
	// failed marks a lost worker in the cut, and turns its error into ErrLost.
	return (&gathered{ctx: ctx, cut: t.cut}).failed(&input{assignment: w}, err)
}
