package heap

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
)

// A batch may leave some relations to a background batch, so that the batches after it need not wait for a large write. The steps are:
//
//  1. Batch.Leave records the Omission with the batch's Position. From then on, a read of those relations waits.
//  2. Store.BeginOmitted begins the background batch, whose commit removes that record. Background batches commit in their order.
//  3. Background.End takes a snapshot, from which the snapshots of the meantime read those relations.
//
// Until all background batches have ended, each includes the relations of the previous background batch, and no other batch uses those
// relations. A reader therefore waits only for the last background batch up to its Position. After a crash, Omissions says what the replay
// must write again.

// Omission says that some relations and indexes lack the appends in (From, To].
type Omission struct {
	From, To delta.Position
	IDs      []delta.RelationID
}

func (o Omission) key() []byte { return o.To.AppendBinary(slices.Clone(metaOmission)) }

func (o Omission) value() []byte {
	value := o.From.AppendBinary(nil)
	for _, id := range o.IDs {
		value = binary.BigEndian.AppendUint32(value, uint32(id))
	}
	return value
}

func decodeOmission(key, value []byte) (o Omission, err error) {
	if len(value) < delta.PositionSize || (len(value)-delta.PositionSize)%4 != 0 {
		return o, errs.New(errs.Corrupt, "heap: the record of an omission has %d bytes", len(value))
	}
	for id := range slices.Chunk(value[delta.PositionSize:], 4) {
		o.IDs = append(o.IDs, delta.RelationID(binary.BigEndian.Uint32(id)))
	}
	if o.From, err = delta.DecodePosition(value); err != nil {
		return o, err
	}
	o.To, err = delta.DecodePosition(key[len(metaOmission):])
	return o, err
}

func (s *Store) loadOmissions() error {
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: metaOmission, UpperBound: []byte{spaceMeta, metaOmission[1] + 1}})
	if err != nil {
		return wrap("open", err)
	}
	for ok := it.First(); ok && err == nil; ok = it.Next() {
		var o Omission
		o, err = decodeOmission(it.Key(), it.Value())
		s.omissions = append(s.omissions, o)
	}
	return errors.Join(err, wrap("open", it.Close()))
}

// Omissions returns the background writes that were unfinished when the store was last closed or crashed, oldest first. No read waits for
// them.
func (s *Store) Omissions() []Omission { return slices.Clone(s.omissions) }

// Background is an Omission that a background batch is to write, and for which readers wait.
type Background struct {
	Omission
	store *Store
	// Either result or err is set when done is closed. holders counts the store and the snapshots that may need the result.
	done    chan struct{}
	result  *Snapshot
	err     error
	holders atomic.Int32
}

// Leave records that the batch omits the changes of some relations and indexes. It must be the last call before Commit. The caller must
// call End on the result.
func (b *Batch) Leave(ids []delta.RelationID) *Background {
	s := b.store
	g := &Background{Omission: Omission{From: s.Position(), To: b.pos, IDs: ids}, store: s, done: make(chan struct{})}
	g.holders.Store(1)
	_ = b.fail(b.b.Set(g.key(), g.value(), nil)) // Commit returns it.
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range ids {
		s.mu.changed[id] = b.pos
	}
	s.mu.background = append(s.mu.background, g)
	s.lastBackground.Store(g)
	return g
}

// BeginOmitted starts the background batch for the appends from first through last. It writes the changes that an earlier batch has left
// out (Leave). The appends must be the first of o, which must be the earliest Omission.
func (s *Store) BeginOmitted(o Omission, first, last delta.Position) (*Batch, error) {
	b, err := s.BeginFor(first, []delta.RelationID{}...)
	if err != nil {
		return nil, err
	}
	o.From = last
	if o.From == o.To {
		err = b.b.Delete(o.key(), nil)
	} else {
		err = b.b.Set(o.key(), o.value(), nil)
	}
	_ = b.fail(err) // Commit returns it.
	return b, nil
}

// End is called after the background batch has committed or failed, and wakes its readers. After a failure, all reads of its relations fail
// until the store is opened again.
func (g *Background) End(failure error) {
	defer close(g.done)
	s := g.store
	if failure == nil {
		g.result, failure = s.snapshot()
	}
	if failure != nil {
		g.err = errs.New(errs.Unavailable, "the tables have stopped: %v", failure)
		return
	}
	s.mu.Lock()
	s.mu.background = slices.Delete(s.mu.background, 0, 1)
	s.lastBackground.CompareAndSwap(g, nil)
	s.mu.Unlock()
	g.release()
}

// Hold keeps the Result until release is called, which may be done repeatedly. It must be called before End.
func (g *Background) Hold() (release func()) {
	g.holders.Add(1)
	return sync.OnceFunc(g.release)
}

// Result returns the store as the background batch has left it. It is for a caller of Hold, once End has been called without a failure.
func (g *Background) Result() *Snapshot { return g.result }

func (g *Background) release() {
	if g != nil && g.holders.Add(-1) == 0 {
		_ = g.result.Close() // It has only been read.
	}
}

func (g *Background) has(id delta.RelationID) bool { return g != nil && slices.Contains(g.IDs, id) }

func (g *Background) isAwaited(id delta.RelationID) bool {
	if !g.has(id) {
		return false
	}
	select {
	case <-g.done:
		return false
	default:
		return true
	}
}

func (g *Background) await(ctx context.Context, id delta.RelationID) error {
	if !g.has(id) {
		return nil
	}
	select {
	case <-g.done:
		return g.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// IsBehind reports whether a read of a relation or an index has to wait.
func (s *Store) IsBehind(id delta.RelationID) bool { return s.lastBackground.Load().isAwaited(id) }

// Await waits until a relation or an index has reached the store's Position. Every read does so too, but cannot be canceled.
func (s *Store) Await(ctx context.Context, id delta.RelationID) error {
	return s.lastBackground.Load().await(ctx, id)
}

// IsBehind is Store.IsBehind for a snapshot.
func (s *Snapshot) IsBehind(id delta.RelationID) bool { return s.background.isAwaited(id) }

// Await is Store.Await for a snapshot.
func (s *Snapshot) Await(ctx context.Context, id delta.RelationID) error {
	return s.background.await(ctx, id)
}

// holdBackground returns the last background batch up to a Position, or nil. The caller holds the store's mutex.
func (s *Store) holdBackground(through delta.Position) *Background {
	for _, g := range slices.Backward(s.mu.background) {
		if !through.Less(g.To) {
			g.holders.Add(1)
			return g
		}
	}
	return nil
}

// snapshotFor returns the snapshot from which a relation or an index is read: s itself, or the result of the background batch that writes it,
// for which it waits. The result is valid until s is closed.
func (s *Snapshot) snapshotFor(id delta.RelationID) (*Snapshot, error) {
	g := s.background
	if !g.has(id) {
		return s, nil
	}
	if err := g.await(context.Background(), id); err != nil {
		return nil, err
	}
	return &Snapshot{s: g.result.s, state: g.result.state, epoch: g.result.epoch, pos: s.pos, past: s.past}, nil
}
