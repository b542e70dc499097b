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

// maxBacklogEdits is the number of edits at which a backlog is decoded and added to the columns. It is limited because ticks wait meanwhile.
const maxBacklogEdits = 16 << 10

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
	schemaRecord arrow.Record // the RelationChange.Rows that came with decode
	decode       Decoder
	edits        []waitingEdit
	rows         []byte
	// unresolved are the copies of the relation in published versions that lack some of the edits, oldest first.
	unresolved []*Relation
}

type waitingEdit struct {
	hash keyHash
	// from and to are the row's place in backlog.rows. They are equal for a deletion.
	from, to int
	isNew    bool
}

// waitingEditBytes is the memory of a waitingEdit.
const waitingEditBytes = 40

func (b *backlog) memory() int64 { return int64(len(b.rows) + waitingEditBytes*len(b.edits)) }

// pendingChanges describes the changes that a published Relation still lacks. Usually they are the undecoded changes in
// source.backlog.edits[:edits]. A reader calls Relation.resolve, which returns a copy that includes the changes.
type pendingChanges struct {
	source *relation
	edits  int
	// ended is set if the relation lacks a Background instead of edits. It is closed when that ends.
	ended chan struct{}
	// resolved is the relation including what it lacked. It is nil until the edits are decoded and added.
	resolved atomic.Pointer[Relation]
}

// addToBacklog adds the Edits of a change to the backlog. Caller holds apply.
func (s *Store) addToBacklog(r *relation, c *RelationChange) error {
	b := &r.backlog
	b.schemaRecord, b.decode = c.Rows, c.Decode
	for e := range c.Edits {
		b.edits = append(b.edits, waitingEdit{hashKey(s.apply.seed, e.Key), len(b.rows), len(b.rows) + len(e.Row), e.New})
		b.rows = append(b.rows, e.Row...)
		if len(b.edits) >= maxBacklogEdits || b.memory() >= int64(s.opts.RelationTail/4) {
			if err := s.drainBacklog(r); err != nil {
				return err
			}
		}
	}
	return nil
}

// attachPending notes that w, the relation's copy for the newest version, lacks the edits that are not decoded yet. Caller holds apply.
func (r *relation) attachPending(w *Relation) *Relation {
	if b := &r.backlog; len(b.edits) > 0 {
		w.pending = &pendingChanges{source: r, edits: len(b.edits)}
		b.unresolved = append(slices.DeleteFunc(b.unresolved, func(old *Relation) bool { return old.refs.Load() == 0 }), w)
	}
	return w
}

// drainBacklog decodes the edits that wait in a relation's backlog, and adds them to its columns. It pauses at the Position of each snapshot that
// is still open, so that the snapshot gets exactly its own rows. An error stops the store. Caller holds apply.
func (s *Store) drainBacklog(r *relation) (err error) {
	b, applied := &r.backlog, 0
	if len(b.edits) == 0 {
		return nil
	}
	for _, w := range b.unresolved {
		if !w.retainIfHeld() {
			continue
		}
		if err == nil {
			err = s.applyEdits(r, b.edits[applied:w.pending.edits])
		}
		resolved := s.snapshotRelation(r)
		resolved.failure = err
		applied = w.pending.edits
		w.pending.resolved.Store(resolved)
		w.release()
	}
	if err == nil {
		err = s.applyEdits(r, b.edits[applied:])
	}
	b.edits, b.rows, b.unresolved = b.edits[:0], b.rows[:0], nil
	s.apply.failed = cmp.Or(s.apply.failed, err)
	s.noteChange(r)
	return err
}

// applyEdits removes the rows that some edits replace, and adds the last version of each key to the tail.
func (s *Store) applyEdits(r *relation, edits []waitingEdit) error {
	t, first := r.tail, uint32(r.tail.rows())
	rows := make([][]byte, 0, len(edits))
	for _, e := range edits {
		encoded := r.backlog.rows[e.from:e.to]
		if !e.isNew {
			if at, ok := t.liveRow(e.hash); ok && at >= first && len(encoded) > 0 {
				rows[at-first] = encoded // An earlier one of these edits added the key, and its row is not decoded yet.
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

// resolve returns the relation including the changes that it lacks. It decodes the waiting edits or waits for other work if necessary.
func (r *Relation) resolve() *Relation {
	if r == nil || r.pending == nil {
		return r
	}
	if r.pending.ended != nil {
		<-r.pending.ended
		return cmp.Or(r.pending.resolved.Load().resolve(), r)
	}
	if r.pending.resolved.Load() == nil {
		r.store.apply.Lock()
		defer r.store.apply.Unlock()
		_ = r.store.drainBacklog(r.pending.source) // The error is also stored in the failure field of the relation that is returned.
	}
	return r.pending.resolved.Load()
}
