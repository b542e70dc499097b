package temporary

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
)

// memory is the size of the heap's memtable, and also that of its block cache.
const memory = 16 * limit.MiB

// batchRows is how many rows are written at once, so that a large transaction or index takes bounded memory here.
const batchRows = 20_000

// Store has the rows of all sessions' temporary tables. Its methods may be called from any goroutine.
type Store struct {
	fs    vfs.FS
	dir   string
	space *spill.Space
	room  func() error
	fatal func(error)
	next  atomic.Uint32
	open  atomic.Pointer[heap.Store] // nil until the first table is made
	mu    struct {
		sync.Mutex // of writers
		position   delta.Position
		changed    map[delta.RelationID]delta.Position
		indexes    map[delta.RelationID]bool // the indexes that have been filled
		closed     bool
	}
}

// Open removes what an earlier run left in dir. room returns an error while the disk is full, and fatal is heap.Options.Fatal.
func Open(fs vfs.FS, dir string, space *spill.Space, room func() error, fatal func(error)) (*Store, error) {
	if err := fs.RemoveAll(dir); err != nil {
		return nil, errs.New(errs.Unavailable, "temporary tables: %w", err)
	}
	s := &Store{fs: fs, dir: dir, space: space, room: room, fatal: fatal}
	s.next.Store(uint32(catalog.FirstTemporaryID))
	s.mu.changed, s.mu.indexes = map[delta.RelationID]delta.Position{}, map[delta.RelationID]bool{}
	s.mu.position.Epoch = 1
	return s, nil
}

// Close removes all rows.
func (s *Store) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.closed = true
	var err error
	if h := s.open.Swap(nil); h != nil {
		err = h.Close()
	}
	return errors.Join(err, s.fs.RemoveAll(s.dir))
}

func (s *Store) heap() *heap.Store { return s.open.Load() }

// ID returns an id that no other object has. There are about 134 million for one run of the server.
func (s *Store) ID() delta.RelationID { return delta.RelationID(s.next.Add(1)) }

// CheckIDs fails with 54000 once ID has left the range of temporary ids.
func (s *Store) CheckIDs() error {
	if catalog.IsTemporary(delta.RelationID(s.next.Load())) {
		return nil
	}
	return errs.SQL(codes.ProgramLimitExceeded, "this server has used all ids for temporary objects").WithHint("Restart the server.")
}

// Prepare opens the heap, so that a table can be made.
func (s *Store) Prepare() error {
	if s.heap() != nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.heap() != nil {
		return nil
	}
	if s.mu.closed {
		return errs.New(errs.Unavailable, "the server is stopping")
	}
	if err := s.room(); err != nil { // A heap that cannot write its first files would stop the server.
		return err
	}
	h, err := heap.Open(heap.Options{FS: s.fs, Dir: s.dir, Cache: memory, MemTable: memory, Spill: s.space, Fatal: s.fatal})
	if err == nil {
		s.open.Store(h)
	}
	return err
}

// CheckRoom fails while the disk is full. It comes before a commit that adds rows or entries, because Write and Define would wait for space.
func (s *Store) CheckRoom() error { return s.room() }

// Changed reports when a table's rows changed last: two equal answers mean the same rows.
func (s *Store) Changed(rel delta.RelationID) delta.Position {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.changed[rel]
}

// batch runs fn in a batch of its own. The caller holds the mutex.
func (s *Store) batch(fn func(*heap.Batch) error) error {
	h := s.heap()
	if h == nil {
		return errs.New(errs.Unavailable, "the server is stopping")
	}
	next := s.mu.position
	next.Sequence++
	b, err := h.Begin(next)
	if err != nil {
		return err
	}
	if err := fn(b); err != nil {
		b.Discard()
		return err
	}
	if err := b.Commit(); err != nil {
		return err
	}
	s.mu.position = next
	h.SetUndoFloor(next) // nobody asks for the past
	return nil
}

// Drop removes tables with their rows and indexes.
func (s *Store) Drop(tables ...*catalog.Relation) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.heap() == nil || len(tables) == 0 {
		return nil
	}
	return s.batch(func(b *heap.Batch) error {
		for _, t := range tables {
			delete(s.mu.changed, t.ID)
			if err := b.Drop(t.ID); err != nil {
				return err
			}
			for x := range t.IndexesWithEntries() {
				delete(s.mu.indexes, x.ID)
				if err := b.DropIndex(x.ID); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// Define brings the indexes of a table from one definition to the next; old is nil for a new one.
func (s *Store) Define(old, next *catalog.Relation) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	had := map[delta.RelationID]bool{}
	if old != nil {
		for x := range old.IndexesWithEntries() {
			had[x.ID] = true
		}
	}
	for x := range next.IndexesWithEntries() {
		if had[x.ID] {
			delete(had, x.ID)
			continue
		}
		if err := fill(s.heap(), next, x, x.ID, s.batch); err != nil {
			return err
		}
		s.mu.indexes[x.ID] = true
	}
	if len(had) == 0 {
		return nil
	}
	return s.batch(func(b *heap.Batch) error {
		for id := range had {
			delete(s.mu.indexes, id)
			if err := b.DropIndex(id); err != nil {
				return err
			}
		}
		return nil
	})
}

// BuildIndex computes the entries of an index from the rows of any heap, and returns the id under which it has stored them. DropIndex
// removes them. Other sessions can write between its batches.
func (s *Store) BuildIndex(ctx context.Context, from heap.Reader, rel *catalog.Relation, x *catalog.Index) (delta.RelationID, error) {
	if err := s.Prepare(); err != nil {
		return 0, err
	}
	if err := s.room(); err != nil {
		return 0, err
	}
	id := s.ID()
	err := fill(from, rel, x, id, func(fn func(*heap.Batch) error) error {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.batch(fn)
	})
	if err != nil {
		_ = s.DropIndex(id) // the first error says more
	}
	return id, err
}

// DropIndex removes the entries that BuildIndex has stored.
func (s *Store) DropIndex(id delta.RelationID) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.batch(func(b *heap.Batch) error { return b.DropIndex(id) })
}

// fill writes the entries of an index under an id, in batches.
func fill(from heap.Reader, rel *catalog.Relation, x *catalog.Index, id delta.RelationID, batch func(func(*heap.Batch) error) error) (err error) {
	it := from.Scan(rel.ID, nil, nil, false)
	defer func() { err = errors.Join(err, it.Close()) }()
	for more := true; more; {
		err := batch(func(b *heap.Batch) error {
			for range batchRows {
				if more = it.Next(); !more {
					return it.Err()
				}
				r, err := rows.Decode(rel, it.Value())
				if err != nil {
					return err
				}
				for _, entry := range rows.Entries(rel, x, r, it.Key()) {
					if err := b.SetIndex(id, entry, it.Key()); err != nil {
						return err
					}
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// Write applies a transaction's final change of each row. It removes all old rows and index entries before it adds any new one, because a
// unique value may move from one row to another.
func (s *Store) Write(changes []txn.Change) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, apply := range []func(*heap.Batch, *txn.Change) error{remove, add} {
		for rest := changes; len(rest) > 0; {
			part := rest[:min(batchRows, len(rest))]
			rest = rest[len(part):]
			err := s.batch(func(b *heap.Batch) error {
				for i := range part {
					if err := apply(b, &part[i]); err != nil {
						return err
					}
				}
				return nil
			})
			if err != nil {
				return err
			}
		}
	}
	for _, c := range changes {
		s.mu.changed[c.Relation.ID] = s.mu.position
	}
	return nil
}

// remove takes a row away with its index entries.
func remove(b *heap.Batch, c *txn.Change) error {
	old, found, err := b.Delete(c.Relation.ID, c.Key)
	if err != nil || !found {
		return err
	}
	before, err := rows.Decode(c.Relation, old)
	if err != nil {
		return err
	}
	for x := range c.Relation.IndexesWithEntries() {
		for _, entry := range rows.Entries(c.Relation, x, before, c.Key) {
			if err := b.DeleteIndex(x.ID, entry); err != nil {
				return err
			}
		}
	}
	return nil
}

// add writes a row with its index entries.
func add(b *heap.Batch, c *txn.Change) error {
	if c.New == nil {
		return nil
	}
	if _, _, err := b.Set(c.Relation.ID, c.Key, rows.Encode(c.New)); err != nil {
		return err
	}
	for x := range c.Relation.IndexesWithEntries() {
		for _, entry := range rows.Entries(c.Relation, x, c.New, c.Key) {
			if err := b.SetIndex(x.ID, entry, c.Key); err != nil {
				return err
			}
		}
	}
	return nil
}
