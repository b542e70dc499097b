package columnar

import (
	"fmt"
	"iter"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
)

// This file applies a tick's changes, under the mutex Store.apply. New rows go to the relation's tail, its rows in memory that no Parquet
// segment has yet. A replaced, deleted or expired row is only marked dead. All changes are checked and the new tails are created first, so
// that a shortage of file descriptors or disk space changes nothing, and the tick can be retried. After the tick's last change a new
// version is published for readers. After a restart, a relation skips the ticks that it has on disk.

// maxSegmentRows limits the rows of a segment, because row numbers must fit into a uint32, and rewriting a segment must stay cheap.
const maxSegmentRows = 16 << 20

// RelationChange is what a tick does to one relation. Deletes are applied before Rows.
type RelationChange struct {
	Relation delta.RelationID
	// Rows are the rows to append, or nil. The store keeps the record, so its memory must come from Go (memory.DefaultAllocator). The first
	// record defines the relation's schema. Later records have the same schema, or add nullable columns at the end.
	Rows arrow.Record
	// Keys has the key of each row of a keyed relation, and each row replaces the row that had its key. Keys is nil for a relation without
	// keys.
	Keys [][]byte
	// Appends divides the Rows of a relation without keys among the appends of the tick. If it is nil, all rows belong to the last append.
	Appends []Append
	// New promises that the Keys are distinct and that none of them belongs to an existing row. It saves a search for each key.
	New bool
	// Deletes has the keys of the rows to delete. A missing key is not an error.
	Deletes [][]byte
	// Edits is an alternative to Rows and Deletes for a keyed relation. The edits are applied in order, and carry rows in the caller's
	// encoding, in which no row is empty. The store copies those rows, and calls Decode only when it needs them as columns (backlog.go). With
	// Edits, Rows and Keys must be empty but not nil. Rows then gives the schema, and must be the same record for as long as Decode is the
	// same function.
	Edits  iter.Seq[Edit]
	Decode Decoder
	// Drop removes the relation and all its rows; nothing else may be set.
	Drop bool
	// Time is when the Rows of a stream arrived. Expire is an expiry cutoff: the rows that arrived up to AlignedExpiry(Expire, Time) are
	// removed. Both are in Unix microseconds, and 0 means unset.
	Time, Expire int64
	// Mark is a Position that the store keeps with the relation for the caller, and does not interpret. It is flushed with the rows, and the
	// next change replaces it.
	Mark delta.Position
}

// Apply applies the changes of the tick that ends at pos, and makes them visible all at once. It ignores a tick that is not after the store's
// Position. During a replay it also skips the change of each relation that already has the tick on disk.
//
// Errors: Invalid if a replayed tick begins before and ends after the Position that a relation has on disk (see Positions). Unsupported for
// an incompatible schema. Unavailable if there is no file descriptor or disk space; the caller then applies the same tick again. After an
// error in the middle of the changes the store stops (see Stopped), and must be reopened.
func (s *Store) Apply(pos delta.Position, changes ...RelationChange) error {
	full, err := s.applyTick(pos, lastPart, changes)
	if err != nil || !full {
		return err
	}
	// The unflushed rows take twice their memory budget, so the background flushes of Run are behind or are not running.
	return s.flush(overBudgetOnly)
}

// ApplyPart applies one part of the tick that ends at pos, for a tick that is too large for memory. If the part has rows of a relation
// without keys, the tick must consist of one append. The caller must not ask for a Snapshot until Apply has applied the last part. After a
// crash the caller applies the whole tick again, and the rows that were already on disk are overwritten or skipped.
func (s *Store) ApplyPart(pos delta.Position, changes ...RelationChange) error {
	// The flush comes first. If it failed after the changes were applied, the caller would retry, and the store could not tell the repeated
	// part from the next part.
	full, err := s.applyTick(pos, earlierPart, nil) // Without changes, this only asks whether the memory is full.
	if full {
		err = s.flush(overBudgetOnly)
	}
	if err == nil {
		_, err = s.applyTick(pos, earlierPart, changes)
	}
	return err
}

// These are the values of applyTick's parameter last.
const (
	lastPart    = true
	earlierPart = false
)

// applyTick applies the changes. If they are the last part of their tick, it makes the tick visible to readers. The result full is true if
// the unflushed rows take twice their memory budget, in which case the caller must flush.
func (s *Store) applyTick(pos delta.Position, last bool, changes []RelationChange) (full bool, err error) {
	a := &s.apply
	a.Lock()
	defer a.Unlock()
	if a.failed != nil {
		return false, a.failed
	}
	if !a.position.Less(pos) {
		// The tick is already applied. The caller may be retrying because the flush after the tick failed, so it must learn whether to flush.
		return s.isMemoryFull(), nil
	}
	if err := s.applyChanges(pos, changes); err != nil {
		return false, err
	}
	if last {
		a.position = pos
		s.endTick()
		s.publish()
	} else {
		// The count makes the next flush call the function that DeriveFrom has set, before it saves a partly applied tick.
		a.sourceChanges++
	}
	return s.isMemoryFull(), nil
}

// applyChanges applies the changes of several relations. If validation or preparation fails, nothing has changed. A later failure stops the
// store, because the changes are then partly applied. The caller holds Store.apply.
func (s *Store) applyChanges(pos delta.Position, changes []RelationChange) error {
	a := &s.apply
	if a.failed != nil {
		return a.failed
	}
	for i := range changes {
		if err := s.checkChange(pos, &changes[i]); err != nil {
			return err
		}
	}
	tails, err := s.newTails(pos, changes)
	if err != nil {
		return err
	}
	defer tails.release()
	for i := range changes {
		if err := s.applyChange(pos, &changes[i], tails); err != nil {
			a.failed = err
			return err
		}
	}
	s.requestFlushIfDue()
	return nil
}

// requestFlushIfDue asks Run for a flush if the unflushed rows of one relation, or of all together, have reached their memory budget. The
// caller holds Store.apply.
func (s *Store) requestFlushIfDue() {
	if a := &s.apply; len(a.due) > 0 || a.memory >= int64(s.opts.AllTails) {
		select {
		case s.flushRequests <- struct{}{}:
		default:
		}
	}
}

// noteChange must follow each change of a relation. It recounts the memory of the relation's unflushed rows, notes whether they are due for a
// flush, and makes the next call of publish give readers a new copy of the relation. The caller holds Store.apply.
func (s *Store) noteChange(r *relation) {
	a, memory := &s.apply, int64(0)
	// A relation that has been dropped counts as using no memory.
	if a.relations[r.id] == r {
		memory = r.memory()
	}
	a.changed[r.id] = true
	a.memory += memory - r.accountedMemory
	r.accountedMemory = memory
	delete(a.due, r.id)
	// A relation with frozen tails is being flushed, or has had a flush fail, so it does not request another flush.
	if len(r.frozen) == 0 && memory >= int64(s.opts.RelationTail) {
		a.due[r.id] = true
	}
}

// isMemoryFull reports whether the unflushed rows take at least twice their budget, Options.AllTails. The caller holds Store.apply.
func (s *Store) isMemoryFull() bool { return s.apply.memory >= 2*int64(s.opts.AllTails) }

// newTails are the tails (buffers of unflushed rows) that a tick starts, by relation. They are created before anything is changed, because
// creating their files fails when the process is out of file descriptors.
type newTails map[delta.RelationID]*tail

// newTails creates a tail for each relation that gets rows and has no tail, or whose tail has another schema than the new rows.
func (s *Store) newTails(pos delta.Position, changes []RelationChange) (newTails, error) {
	tails := newTails{}
	for i := range changes {
		c := &changes[i]
		// No tail is needed if the change has no rows, if one is already prepared, or if the relation already has this tick on disk.
		if c.Rows == nil || tails[c.Relation] != nil || pos.Compare(s.savedPosition(c.Relation)) <= 0 {
			continue
		}
		r := s.apply.relations[c.Relation]
		if r == nil || r.tail == nil {
			if c.Rows.NumRows() == 0 && c.Edits == nil {
				continue
			}
		} else if r.schema.Equal(c.Rows.Schema()) {
			continue
		}
		t, err := newTail(s.fs, s.tailPath(c.Relation), c.Rows.Schema())
		if err != nil {
			tails.release()
			return nil, err
		}
		tails[c.Relation] = t
	}
	return tails, nil
}

// take hands over the tail (the buffer for unflushed rows) that was prepared for r. It creates a tail if none with r's schema was prepared,
// which happens when a tick changes a relation twice.
func (n newTails) take(s *Store, r *relation) (*tail, error) {
	t := n[r.id]
	if t == nil || !t.schema.Equal(r.schema) {
		return newTail(s.fs, s.tailPath(r.id), r.schema)
	}
	delete(n, r.id)
	return t, nil
}

// release removes the prepared tails that no relation has taken, together with their files.
func (n newTails) release() {
	for _, t := range n {
		t.release()
	}
}

// savedPosition returns the Position that a relation has on disk. Ticks up to that Position are skipped for the relation.
func (s *Store) savedPosition(id delta.RelationID) delta.Position {
	// saved is the relation's entry in the manifest. Its Schemas are nil if the manifest does not list the relation.
	if r, ok := s.apply.relations[id]; ok && r.saved.Schemas != nil {
		return r.saved.Position
	}
	if at, ok := s.apply.droppedFrom[id]; ok {
		return at
	}
	return s.apply.durable
}

// checkChange validates a change before anything is changed.
func (s *Store) checkChange(pos delta.Position, c *RelationChange) error {
	if at := s.savedPosition(c.Relation); s.apply.position.Less(at) && at.Less(pos) {
		return errs.New(errs.Invalid, "columnar: the tick from %v to %v crosses %v, the position of relation %d", s.apply.position, pos, at, c.Relation)
	}
	if pos.Compare(s.savedPosition(c.Relation)) <= 0 {
		return nil // The relation has this change on disk, and may have gained columns since, so the schemas need not match.
	}
	if c.Drop && (c.Rows != nil || c.Deletes != nil) {
		return errs.New(errs.Invalid, "columnar: relation %d is dropped and changed", c.Relation)
	}
	r := s.apply.relations[c.Relation]
	if c.Rows != nil {
		if c.Keys != nil && int64(len(c.Keys)) != c.Rows.NumRows() {
			return errs.New(errs.Invalid, "columnar: %d keys for %d rows of relation %d", len(c.Keys), c.Rows.NumRows(), c.Relation)
		}
		if r == nil {
			return checkStorable(c.Rows.Schema())
		}
		if r.keyed != (c.Keys != nil) {
			return errs.New(errs.Invalid, "columnar: relation %d: keyed is %v", c.Relation, r.keyed)
		}
		if !r.schema.Equal(c.Rows.Schema()) {
			if err := checkStorable(c.Rows.Schema()); err != nil {
				return err
			}
			return r.checkSchema(c.Rows.Schema())
		}
	}
	return nil
}

// applyChange applies one RelationChange.
func (s *Store) applyChange(pos delta.Position, c *RelationChange, tails newTails) error {
	if pos.Compare(s.savedPosition(c.Relation)) <= 0 {
		return nil // The relation already has this change on disk, from before the restart.
	}
	r := s.apply.relations[c.Relation]
	// The undecoded edits of earlier ticks must be applied first, unless this change only adds more edits with the same decoder.
	if r != nil && (c.Edits == nil || c.Rows != r.backlog.schemaRecord) {
		if err := s.drainBacklog(r); err != nil {
			return err
		}
	}
	if c.Drop {
		// The manifest is already at or past this tick, so this is a replay. Its later ticks may fill the relation again. Without an entry in
		// droppedFrom, savedPosition would return the manifest's Position, and those ticks would be skipped.
		if !s.apply.durable.Less(pos) {
			s.apply.droppedFrom[c.Relation] = s.savedPosition(c.Relation)
		} else {
			delete(s.apply.droppedFrom, c.Relation)
		}
		if r != nil {
			s.drop(r)
		}
		return nil
	}
	if r == nil {
		if c.Rows == nil {
			return nil
		}
		r = &relation{id: c.Relation, keyed: c.Keys != nil, schema: c.Rows.Schema()}
		s.apply.relations[r.id] = r
	}
	defer s.noteChange(r)
	r.dirty, r.mark = true, c.Mark
	if c.Expire != 0 {
		r.history.LastExpiry = pos
		r.expire(AlignedExpiry(c.Expire, c.Time), c.Time)
	}
	for _, key := range c.Deletes {
		r.markDead(hashKey(s.apply.seed, key))
	}
	// markDead searches only the tails, and queues the keys that it does not find there. This call looks those keys up in the segments.
	s.markDeadInSegments(r)
	if c.Rows == nil {
		return nil
	}
	return s.addRows(pos, r, c, tails)
}

// addRows adds the Rows of a change to the relation's unflushed rows (its tail), or queues the change's Edits for later decoding.
func (s *Store) addRows(pos delta.Position, r *relation, c *RelationChange, tails newTails) error {
	if !r.schema.Equal(c.Rows.Schema()) {
		if err := s.widen(r, c.Rows.Schema(), tails); err != nil {
			return err
		}
	}
	// A relation without keys counts the rows of the current tick, so that a replay can skip those that were flushed before a crash. earlier
	// is that count before this change. The set unfinished makes endTick reset the count.
	earlier := r.partialTick.rows
	if !r.keyed {
		rest := *c
		rest.Rows = r.partialTick.skipReplayed(c.Rows)
		c = &rest
		s.apply.unfinished[r.id] = true
	}
	if c.Rows.NumRows() == 0 && c.Edits == nil {
		return nil
	}
	if r.tail == nil {
		t, err := tails.take(s, r)
		if err != nil {
			return err
		}
		r.tail = t
	}
	if c.Edits != nil {
		return s.addToBacklog(r, c)
	}
	first := uint32(r.tail.rows())
	for _, key := range c.Keys {
		h := hashKey(s.apply.seed, key)
		if !c.New {
			r.markDead(h) // The old row may be from this same tick, so the key's last row wins.
		}
		r.addKey(h)
	}
	s.markDeadInSegments(r)
	// through is the Position of the last append that brought some of these rows.
	through := pos
	if !r.keyed {
		r.live += c.Rows.NumRows()
		through = r.tail.recordAppends(pos, c, earlier)
	}
	if c.Time != 0 {
		r.tail.recordArrivals(c, int64(first), through)
	}
	return r.tail.append(c.Rows)
}

// widen gives r a new schema, and moves the rows of its tail into a tail with that schema.
func (s *Store) widen(r *relation, schema *arrow.Schema, tails newTails) error {
	r.schema = schema
	if r.tail == nil {
		return nil
	}
	t, err := tails.take(s, r)
	if err != nil {
		return err
	}
	if err := r.tail.widenInto(t, &s.opts); err != nil {
		t.release()
		return err
	}
	r.tail.release()
	r.tail = t
	return nil
}

func (s *Store) drop(r *relation) {
	delete(s.apply.relations, r.id)
	s.noteChange(r)
	// The files in garbage are released by the next flush, once the manifest no longer names them.
	for _, g := range r.segments {
		s.apply.garbage = append(s.apply.garbage, &g.refCount)
	}
	s.apply.garbage = append(s.apply.garbage, r.replaced...)
	if d := r.saved.Deleted; d != nil {
		s.apply.garbage = append(s.apply.garbage, s.obsoleteFile(s.deletedPath(r.id, d.Number)))
	}
	for _, t := range r.tails() {
		t.release()
	}
}

// obsoleteFile returns a reference count for a file, to be added to the files that a flush releases. The flush removes the file once a
// manifest that does not name the file is durable.
func (s *Store) obsoleteFile(path string) *refCount {
	c := &refCount{free: func(obsolete bool) {
		if obsolete {
			s.fs.Remove(path)
		}
	}}
	c.refs.Store(1)
	return c
}

func (s *Store) tailPath(rel delta.RelationID) string {
	return s.fs.PathJoin(s.opts.TailDir, fmt.Sprintf("r%d-%d.tail", rel, s.newFileNumber()))
}

// newFileNumber returns a file number that has never been used. The caller holds Store.apply.
func (s *Store) newFileNumber() uint64 {
	s.apply.nextFile++
	return s.apply.nextFile - 1
}
