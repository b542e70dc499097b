package heap

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
)

// A batch may leave the changes of some relations to a background batch, so that the batches after it need not wait for a large write. That
// takes three steps:
//   - Batch.DeferToBackground stores an Omission, a record of the missing changes, as a part of the original batch. From then on, reads of
//     those relations wait.
//   - Store.BeginOmitted begins the background batch, whose commit deletes the Omission.
//   - Background.End takes a new snapshot and wakes the readers. The snapshots that were taken since the first step read those relations from
//     the new snapshot.
//
// The background batches of one relation commit in order, and no other batch uses the relation until they have ended. A reader therefore
// waits only for the relation's last background batch up to the reader's Position. The background batches of different relations are
// independent. After a crash, Store.Omissions says what the replay must write again.

// Omission records that the relations and indexes in IDs lack the changes of the appends in (From, To], although the store has advanced past
// those appends. A background batch writes the changes later.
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
	it, err := s.db.NewIter(metaBounds(metaOmission))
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

// Omissions returns the background writes that were unfinished when the store was last closed or crashed, oldest first. The caller must write
// those changes again. Reads do not wait for them.
func (s *Store) Omissions() []Omission { return slices.Clone(s.omissions) }

// Background represents a large write that goes on while later batches commit. The Omission says which changes are missing, and the readers
// of those relations wait until End is called.
type Background struct {
	Omission
	store *Store
	// done is closed by End, after either result or err has been set. holders counts the references to result: one of the store, and one of
	// each snapshot or caller of Hold that may need it.
	done    chan struct{}
	result  *Snapshot
	err     error
	holders atomic.Int32
}

// DeferToBackground records that the batch omits the changes of the given relations and indexes, which a background batch will write
// (Store.BeginOmitted). It must be the last call before Commit. The caller must call End on the result.
func (b *Batch) DeferToBackground(ids []delta.RelationID) *Background {
	s := b.store
	g := &Background{Omission: Omission{From: s.Position(), To: b.pos, IDs: ids}, store: s, done: make(chan struct{})}
	g.holders.Store(1)
	_ = b.fail(b.b.Set(g.key(), g.value(), nil)) // The batch remembers an error, and Commit returns it.
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range ids {
		// The relation counts as changed at once, so that a reader of changes does not skip it while its undo records are still unwritten.
		s.mu.lastChange[id] = b.pos
		s.mu.background[id] = append(s.mu.background[id], g)
	}
	s.publishBackgrounds()
	return g
}

// BeginOmitted starts a background batch, which writes changes that an earlier batch has left out (DeferToBackground). It covers the appends
// from first through last, which must be the earliest appends that o still lacks. o must be the earliest Omission of its relations. The
// commit shortens the stored Omission, or deletes it if last is its end.
func (s *Store) BeginOmitted(o Omission, first, last delta.Position) (*Batch, error) {
	// The list of relations is empty but not nil, so the batch advances neither a relation's Position nor the store's. A nil list would
	// advance the store's.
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
	_ = b.fail(err) // The batch remembers an error, and Commit returns it.
	return b, nil
}

// End must be called after the background batch has committed or failed. It wakes the readers that wait for the batch. After a failure, all
// reads of the batch's relations fail until the store is opened again.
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
	for _, id := range g.IDs {
		// The background batches of a relation end in order, so g is the first in the list.
		s.mu.background[id] = slices.Delete(s.mu.background[id], 0, 1)
		if len(s.mu.background[id]) == 0 {
			delete(s.mu.background, id)
		}
	}
	s.publishBackgrounds()
	s.mu.Unlock()
	g.release()
}

// Hold keeps the snapshot that Result returns open until release is called. Calling release more than once is harmless. Hold must be called
// before End.
func (g *Background) Hold() (release func()) {
	g.holders.Add(1)
	return sync.OnceFunc(g.release)
}

// Result returns a snapshot of the store from just after the background batch. The caller must have called Hold, and End must have been
// called without a failure.
func (g *Background) Result() *Snapshot { return g.result }

func (g *Background) release() {
	if g.holders.Add(-1) == 0 {
		_ = g.result.Close() // The snapshot was only read, so an error loses nothing.
	}
}

// isRunning reports whether End has yet to be called. Like await, it treats a nil Background as one that has ended.
func (g *Background) isRunning() bool {
	if g == nil {
		return false
	}
	select {
	case <-g.done:
		return false
	default:
		return true
	}
}

func (g *Background) await(ctx context.Context) error {
	if g == nil {
		return nil
	}
	select {
	case <-g.done:
		return g.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// IsBehind reports whether a background batch is still writing a relation or an index, so that a read of it would have to wait.
func (s *Store) IsBehind(id delta.RelationID) bool { return s.lastBackground(id).isRunning() }

// Await waits until no background batch is writing a relation or an index, which is then at the store's Position. Every read waits in the
// same way, but cannot be canceled.
func (s *Store) Await(ctx context.Context, id delta.RelationID) error {
	return s.lastBackground(id).await(ctx)
}

// IsBehind reports whether a background batch is still writing changes of a relation or an index that belong in the snapshot. A read through
// the snapshot would then have to wait.
func (s *Snapshot) IsBehind(id delta.RelationID) bool { return s.background[id].isRunning() }

// Await waits until any background batch has written the changes of a relation or an index up to the snapshot's Position.
func (s *Snapshot) Await(ctx context.Context, id delta.RelationID) error {
	return s.background[id].await(ctx)
}

// backgrounds maps each relation or index with unfinished background writes to the background batch for which its readers wait. The map is
// immutable once it is built.
type backgrounds map[delta.RelationID]*Background

// publishBackgrounds rebuilds lastBackgrounds, the copy of mu.background that readers use without a lock. It must follow each change of
// mu.background. The caller holds the store's mutex.
func (s *Store) publishBackgrounds() {
	last := backgrounds{}
	for id, list := range s.mu.background {
		last[id] = list[len(list)-1]
	}
	s.lastBackgrounds.Store(&last)
}

func (s *Store) lastBackground(id delta.RelationID) *Background {
	if last := s.lastBackgrounds.Load(); last != nil {
		return (*last)[id]
	}
	return nil
}

// holdBackgrounds returns, for each relation, the last unfinished background batch that ends at or before the given Position. It takes a
// reference to each, which the caller must release. The caller holds the store's mutex.
func (s *Store) holdBackgrounds(through delta.Position) backgrounds {
	if len(s.mu.background) == 0 {
		return nil
	}
	held := backgrounds{}
	for id, list := range s.mu.background {
		for _, g := range slices.Backward(list) {
			if !through.Less(g.To) {
				g.holders.Add(1)
				held[id] = g
				break
			}
		}
	}
	return held
}

func (b backgrounds) release() {
	for _, g := range b {
		g.release()
	}
}

// snapshotFor returns the snapshot from which to read a relation or an index. That is s itself, unless a background batch was still writing
// the relation when s was taken. In that case snapshotFor waits for the batch, and returns the state that the batch has left. The result is
// valid until s is closed.
func (s *Snapshot) snapshotFor(id delta.RelationID) (*Snapshot, error) {
	g := s.background[id]
	if g == nil {
		return s, nil
	}
	if err := g.await(context.Background()); err != nil {
		return nil, err
	}
	// The data comes from the later snapshot. The Position, and the earlier rows of a snapshot from AsOf (past), remain those of s.
	return &Snapshot{s: g.result.s, state: g.result.state, epoch: g.result.epoch, pos: s.pos, past: s.past}, nil
}
