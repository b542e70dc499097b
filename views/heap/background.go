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

// A batch may leave some relations to a background batch, so that the batches after it need not wait for a large write. The steps are:
//
//  1. Batch.DeferToBackground records the Omission with the batch's Position. From then on, a read of those relations waits.
//  2. Store.BeginOmitted begins the background batch, whose commit removes that record.
//  3. Background.End takes a new snapshot. Snapshots that were taken since step 1 read those relations from it.
//
// The background batches of one relation commit in their order, and no other batch uses the relation until they have ended. A reader
// therefore waits only for the relation's last background batch up to the reader's Position. The background batches of different relations
// are independent. After a crash, Omissions says what the replay must write again.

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

// DeferToBackground records that the batch omits the changes of some relations and indexes. It must be the last call before Commit. The caller must
// call End on the result.
func (b *Batch) DeferToBackground(ids []delta.RelationID) *Background {
	s := b.store
	g := &Background{Omission: Omission{From: s.Position(), To: b.pos, IDs: ids}, store: s, done: make(chan struct{})}
	g.holders.Store(1)
	_ = b.fail(b.b.Set(g.key(), g.value(), nil)) // Commit returns it.
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range ids {
		s.mu.lastChange[id] = b.pos
		s.mu.background[id] = append(s.mu.background[id], g)
	}
	s.publishBackgrounds()
	return g
}

// BeginOmitted starts the background batch for the appends from first through last. It writes the changes that an earlier batch has left
// out (DeferToBackground). The appends must be the first of o, which must be the earliest Omission of its relations.
func (s *Store) BeginOmitted(o Omission, first, last delta.Position) (*Batch, error) {
	// An empty list of owners, unlike nil, gives a batch that moves no Position: neither a relation's nor the store's.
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
	for _, id := range g.IDs {
		s.mu.background[id] = slices.Delete(s.mu.background[id], 0, 1)
		if len(s.mu.background[id]) == 0 {
			delete(s.mu.background, id)
		}
	}
	s.publishBackgrounds()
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
	if g.holders.Add(-1) == 0 {
		_ = g.result.Close() // It has only been read.
	}
}

// isRunning and await treat a nil Background as one that has ended.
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

// IsBehind reports whether a read of a relation or an index has to wait.
func (s *Store) IsBehind(id delta.RelationID) bool { return s.lastBackground(id).isRunning() }

// Await waits until a relation or an index has reached the store's Position. Every read does so too, but cannot be canceled.
func (s *Store) Await(ctx context.Context, id delta.RelationID) error {
	return s.lastBackground(id).await(ctx)
}

// IsBehind reports whether a read of a relation or an index through the snapshot has to wait.
func (s *Snapshot) IsBehind(id delta.RelationID) bool { return s.background[id].isRunning() }

// Await waits until a relation or an index has reached the snapshot's Position.
func (s *Snapshot) Await(ctx context.Context, id delta.RelationID) error {
	return s.background[id].await(ctx)
}

// backgrounds has, for each relation or index that is behind, the background batch that its readers wait for. It is never changed.
type backgrounds map[delta.RelationID]*Background

// publishBackgrounds is called after a change of mu.background. The caller holds the store's mutex.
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

// holdBackgrounds returns each relation's last background batch up to a Position. The caller holds the store's mutex.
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

// snapshotFor returns the snapshot from which a relation or an index is read: s itself, or the result of the background batch that writes it,
// for which it waits. The result is valid until s is closed.
func (s *Snapshot) snapshotFor(id delta.RelationID) (*Snapshot, error) {
	g := s.background[id]
	if g == nil {
		return s, nil
	}
	if err := g.await(context.Background()); err != nil {
		return nil, err
	}
	return &Snapshot{s: g.result.s, state: g.result.state, epoch: g.result.epoch, pos: s.pos, past: s.past}, nil
}
