package columnar

import (
	"cmp"
	"slices"
	"sync/atomic"

	"github.com/apache/arrow/go/v17/arrow"
)

// Turning every small commit into Arrow arrays would be wasted on a table that nobody scans. A table's changes therefore wait, still
// encoded, in a backlog, and are decoded into its tail, the in-memory columns, only when needed. A snapshot that is published meanwhile
// records how many of the waiting changes belong to it (pendingChanges). drainBacklog then gives the snapshot a copy of the relation with
// exactly those changes.

// backlogEdits is the number of edits at which a backlog is decoded and added to the columns. It is limited because ticks wait meanwhile.
const backlogEdits = 16 << 10

// Edit is the change of one key, with its row in the caller's encoding.
type Edit struct {
	// Row is nil for a deletion.
	Key, Row []byte
	// New promises that no live row has the key.
	New bool
}

// Decoder makes a record of the rows of Edits. The store calls it from any goroutine, one call at a time.
type Decoder func(rows [][]byte) (arrow.Record, error)

// backlog holds the Edits that a relation's columns lack, still in the caller's encoding. They are decoded and added to the columns
// when a snapshot's reader asks for the relation, before a flush or any other kind of change, and when there are many. So a small tick
// builds no Arrow arrays, and only the last version of a frequently changed row is decoded. A relation with a backlog always has a tail, so
// draining it never has to create a file.
type backlog struct {
	shape  arrow.Record // the RelationChange.Rows that came with decode
	decode Decoder
	edits  []waitingEdit
	rows   []byte
	// owed are the copies of the relation in published versions that lack some of the edits, oldest first.
	owed []*Relation
}

type waitingEdit struct {
	hash keyHash
	// from and to are the row's place in backlog.rows. They are equal for a deletion.
	from, to int
	isNew    bool
}

func (b *backlog) memory() int64 { return int64(len(b.rows) + 40*len(b.edits)) }

// debt describes the changes that a published Relation still lacks. Usually they are the undecoded changes in
// source.backlog.edits[:edits]. A reader calls Relation.resolve, which returns a copy that includes the changes.
type debt struct {
	of    *relation
	edits int
	// ended is set if the relation lacks a Background instead of edits. It is closed when that ends.
	ended chan struct{}
	// paid is the relation including what it lacked. It is nil until the edits are decoded and added.
	paid atomic.Pointer[Relation]
}

// postpone adds the Edits of a change to the backlog. Caller holds apply.
func (s *Store) postpone(r *relation, c *RelationChange) error {
	b := &r.backlog
	b.shape, b.decode = c.Rows, c.Decode
	for e := range c.Edits {
		b.edits = append(b.edits, waitingEdit{hashKey(s.apply.seed, e.Key), len(b.rows), len(b.rows) + len(e.Row), e.New})
		b.rows = append(b.rows, e.Row...)
		if len(b.edits) >= backlogEdits || b.memory() >= int64(s.opts.RelationTail/4) {
			if err := s.feed(r); err != nil {
				return err
			}
		}
	}
	return nil
}

// owe notes that w, the relation's copy for the newest version, lacks the edits that are not decoded yet. Caller holds apply.
func (r *relation) owe(w *Relation) *Relation {
	if b := &r.backlog; len(b.edits) > 0 {
		w.debt = &debt{of: r, edits: len(b.edits)}
		b.owed = append(slices.DeleteFunc(b.owed, func(old *Relation) bool { return old.refs.Load() == 0 }), w)
	}
	return w
}

// feed decodes the edits that wait in a relation's backlog, and adds them to its columns. It pauses at the Position of each snapshot that
// is still open, so that the snapshot gets exactly its own rows. An error stops the store. Caller holds apply.
func (s *Store) feed(r *relation) (err error) {
	b, fed := &r.backlog, 0
	if len(b.edits) == 0 {
		return nil
	}
	for _, w := range b.owed {
		if !w.retainIfHeld() {
			continue
		}
		if err == nil {
			err = s.feedEdits(r, b.edits[fed:w.debt.edits])
		}
		paid := s.view(r)
		paid.failure = err
		fed = w.debt.edits
		w.debt.paid.Store(paid)
		w.release()
	}
	if err == nil {
		err = s.feedEdits(r, b.edits[fed:])
	}
	b.edits, b.rows, b.owed = b.edits[:0], b.rows[:0], nil
	s.apply.failed = cmp.Or(s.apply.failed, err)
	s.noteChange(r)
	return err
}

// feedEdits removes the rows that some edits replace, and adds the last version of each key to the tail.
func (s *Store) feedEdits(r *relation, edits []waitingEdit) error {
	t, first := r.tail, uint32(r.tail.rows())
	rows := make([][]byte, 0, len(edits))
	for _, e := range edits {
		encoded := r.backlog.rows[e.from:e.to]
		if !e.isNew {
			if at, ok := t.liveRow(e.hash); ok && at >= first && len(encoded) > 0 {
				rows[at-first] = encoded
				continue
			}
			r.markDead(e.hash)
		}
		if len(encoded) > 0 {
			r.addKey(e.hash)
			rows = append(rows, encoded)
		}
	}
	s.markDeadInSegments(r)
	if len(rows) == 0 {
		return nil
	}
	rec, err := r.backlog.decode(rows)
	if err != nil {
		return err
	}
	return t.append(rec)
}

// complete returns the relation including the changes that it lacks. It decodes the waiting edits or waits for other work if necessary.
func (r *Relation) complete() *Relation {
	if r == nil || r.debt == nil {
		return r
	}
	if r.debt.ended != nil {
		<-r.debt.ended
		return cmp.Or(r.debt.paid.Load().complete(), r)
	}
	if r.debt.paid.Load() == nil {
		r.store.apply.Lock()
		defer r.store.apply.Unlock()
		_ = r.store.feed(r.debt.of) // The error is also stored in the failure field of the relation that is returned.
	}
	return r.debt.paid.Load()
}
