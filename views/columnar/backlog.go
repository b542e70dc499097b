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

// maxBacklogEdits is the number of queued edits at which they are decoded into columns even though no reader needs them. The limit keeps each
// round of decoding short, because ticks wait for it.
const maxBacklogEdits = 16 << 10

// Edit is the change of one key, with its row in the caller's encoding.
type Edit struct {
	// Row is nil for a deletion.
	Key, Row []byte
	// New promises that no live row has the key.
	New bool
}

// Decoder converts the encoded rows of Edits into one Arrow record. The store calls it from any goroutine, one call at a time.
type Decoder func(rows [][]byte) (arrow.Record, error)

// backlog holds the Edits of a relation that are not decoded into columns yet. They are decoded when a reader asks for the relation, before a
// flush, before any other kind of change, and when there are many. So a small tick builds no Arrow arrays, and only the last value of a
// frequently changed row is decoded. A relation with a backlog always has a tail (a buffer for unflushed rows), so decoding never has to
// create a tail's file, which could fail.
type backlog struct {
	schemaRecord arrow.Record // the empty RelationChange.Rows that came with decode; a different record means a different decoder
	decode       Decoder
	edits        []waitingEdit
	rows         []byte
	// unresolved has the copies of the relation that were published to readers while some edits were still undecoded, oldest first.
	unresolved []*Relation
}

type waitingEdit struct {
	hash keyHash
	// from and to are the row's place in backlog.rows. They are equal for a deletion.
	from, to int
	isNew    bool
}

// waitingEditBytes is the size of a waitingEdit struct in memory.
const waitingEditBytes = 40

func (b *backlog) memory() int64 { return int64(len(b.rows) + waitingEditBytes*len(b.edits)) }

// pendingChanges describes the changes that a published Relation still lacks. Usually they are the undecoded changes in
// source.backlog.edits[:edits]. A reader calls Relation.resolve, which returns a copy that includes the changes.
type pendingChanges struct {
	source *relation
	edits  int
	// ended is not nil if the missing changes are those of a large tick that is applied in the background, instead of undecoded edits. The
	// channel is closed when that Background ends.
	ended chan struct{}
	// resolved is a copy of the relation that includes the missing changes. It is nil until they have been applied.
	resolved atomic.Pointer[Relation]
}

// addToBacklog queues the Edits of a change without decoding them, and decodes the queue whenever it grows too large. The caller holds
// Store.apply.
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

// attachPending records in w, a new immutable copy of r for readers, how many undecoded edits the copy lacks. It also registers w, so that
// drainBacklog completes the copy later. It returns w. The caller holds Store.apply.
func (r *relation) attachPending(w *Relation) *Relation {
	if b := &r.backlog; len(b.edits) > 0 {
		w.pending = &pendingChanges{source: r, edits: len(b.edits)}
		// Copies that no snapshot holds any more are dropped from the list, because nobody can read them.
		b.unresolved = append(slices.DeleteFunc(b.unresolved, func(old *Relation) bool { return old.refs.Load() == 0 }), w)
	}
	return w
}

// drainBacklog decodes the queued edits of a relation, and adds them to its columns. It pauses at the Position of each snapshot that is still
// open, and gives that snapshot a copy of the relation with exactly the edits up to there. An error stops the store. The caller holds
// Store.apply.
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

// applyEdits marks the rows that the edits replace or delete as dead. It then decodes the last row of each key, and adds those rows to the
// relation's unflushed rows.
func (s *Store) applyEdits(r *relation, edits []waitingEdit) error {
	t, first := r.tail, uint32(r.tail.rows())
	rows := make([][]byte, 0, len(edits))
	for _, e := range edits {
		encoded := r.backlog.rows[e.from:e.to]
		if !e.isNew {
			if at, ok := t.liveRow(e.hash); ok && at >= first && len(encoded) > 0 {
				// An earlier edit of this call has added the key. Its row is not decoded yet, so the new row simply takes its place.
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

// resolve returns the complete relation for a copy that was published before all of its changes were applied (pendingChanges). If necessary,
// it decodes the queued edits, or waits for the Background that applies the changes.
func (r *Relation) resolve() *Relation {
	if r == nil || r.pending == nil {
		return r
	}
	if r.pending.ended != nil {
		<-r.pending.ended
		// resolved is nil if the Background has failed, and r then carries the error. Otherwise resolved may itself lack undecoded edits.
		return cmp.Or(r.pending.resolved.Load().resolve(), r)
	}
	if r.pending.resolved.Load() == nil {
		r.store.apply.Lock()
		defer r.store.apply.Unlock()
		_ = r.store.drainBacklog(r.pending.source) // The error is also stored in the failure field of the relation that is returned.
	}
	return r.pending.resolved.Load()
}
