package columnar

import (
	"fmt"
	"iter"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
)

// maxSegmentRows bounds a segment: rows are numbered by uint32, and rewriting one must stay cheap.
const maxSegmentRows = 16 << 20

// RelationChange is what a tick does to one relation. Deletes come first, then Rows.
type RelationChange struct {
	Relation delta.RelationID
	// Rows are appended; nil: none. The store keeps the record: its memory must be Go's (memory.DefaultAllocator). Its
	// schema makes the relation, or is that of it, or adds nullable columns at the end.
	Rows arrow.Record
	// Keys has the key of each row of a keyed relation: the row takes the place of the one with its key. nil for a
	// relation without keys.
	Keys [][]byte
	// Appends divides the Rows of a relation without keys among the appends of the tick; nil: all are of its last one.
	Appends []Append
	// New promises that the Keys are distinct and that no live row has one. It saves a search for each key.
	New bool
	// Deletes has the keys whose rows go; missing ones are no error.
	Deletes [][]byte
	// Edits change a keyed relation in their order, and Decode decodes their rows, which are never empty. The store copies the rows, and
	// decodes them when it needs to. Rows and Keys are then empty but not nil, and Rows is the same record for as long as Decode is the same.
	Edits  iter.Seq[Edit]
	Decode Decoder
	// Erase selects rows of a relation without keys that go; nil: none.
	Erase *Selection
	// Drop removes the relation and all its rows; nothing else may be set.
	Drop bool
	// Time is when the Rows of a stream came, and Expire removes the rows that came up to it. Both are Unix microseconds; 0: none.
	Time, Expire int64
	// Mark is the caller's note on the rows after this change. It is flushed with them, and the next change replaces it.
	Mark delta.Position
}

// Apply makes the changes of the appends up to pos visible, all at once. A tick at or below Position is skipped, and
// so is the part for a relation that has it from before a restart. Errors: Invalid when a tick goes across the Position
// of a relation during replay (see Positions); Unsupported for a schema that cannot follow; Unavailable when there is no
// descriptor or space for the files, then the same tick is to be given again, or when a tail file that is begun cannot be
// written, then the store is Stopped: reopen it.
func (s *Store) Apply(pos delta.Position, changes ...RelationChange) error {
	full, err := s.applyTick(pos, true, changes)
	if err != nil || !full {
		return err
	}
	// Twice the budget: Run is behind or not running.
	return s.flush(false)
}

// ApplyPart takes some of the changes up to pos: a tick may be larger than memory. No Snapshot is to be asked for
// until Apply has brought the rest. What a crash leaves of them is overwritten or skipped when the tick is given again, which must be
// one append.
func (s *Store) ApplyPart(pos delta.Position, changes ...RelationChange) error {
	// The flush comes first: a part that is given again after an error could not be told from the next one.
	full, err := s.applyTick(pos, false, nil)
	if full {
		err = s.flush(false)
	}
	if err == nil {
		_, err = s.applyTick(pos, false, changes)
	}
	return err
}

func (s *Store) applyTick(pos delta.Position, last bool, changes []RelationChange) (full bool, err error) {
	a := &s.apply
	a.Lock()
	defer a.Unlock()
	if a.failed != nil {
		return false, a.failed
	}
	if !a.position.Less(pos) {
		return s.full(), nil // maybe it is given again because its flush failed
	}
	if err := s.applyChanges(pos, changes); err != nil {
		return false, err
	}
	if last {
		a.position = pos
		s.endTick()
		s.publish()
	}
	return s.full(), nil
}

// applyChanges changes all of the relations, or none, or stops the store. Caller holds apply.
func (s *Store) applyChanges(pos delta.Position, changes []RelationChange) error {
	a := &s.apply
	if a.failed != nil {
		return a.failed
	}
	for i := range changes {
		if err := s.check(pos, &changes[i]); err != nil {
			return err
		}
	}
	tails, err := s.newTails(pos, changes)
	if err != nil {
		return err
	}
	defer tails.release()
	for i := range changes {
		if err := s.change(pos, &changes[i], tails); err != nil {
			a.failed = err
			return err
		}
	}
	s.kickIfDue()
	return nil
}

// kickIfDue asks Run for a flush if tails are over their budgets. Caller holds apply.
func (s *Store) kickIfDue() {
	if a := &s.apply; len(a.due) > 0 || a.memory >= int64(s.opts.AllTails) {
		select {
		case s.kick <- struct{}{}:
		default:
		}
	}
}

// noteChange counts the memory of a relation's tails again, and has the next version show it as it is now. Caller holds apply.
func (s *Store) noteChange(r *relation) {
	a, memory := &s.apply, int64(0)
	if a.relations[r.id] == r {
		memory = r.memory()
	}
	a.changed[r.id], a.memory, r.measured = true, a.memory+memory-r.measured, memory
	delete(a.due, r.id)
	if len(r.frozen) == 0 && memory >= int64(s.opts.RelationTail) {
		a.due[r.id] = true
	}
}

// full says that the tails hold twice their budget. Caller holds apply.
func (s *Store) full() bool { return s.apply.memory >= 2*int64(s.opts.AllTails) }

// newTails are the tails that a tick begins, by relation, made before anything is changed: there may be no descriptor for them.
type newTails map[delta.RelationID]*tail

func (s *Store) newTails(pos delta.Position, changes []RelationChange) (newTails, error) {
	tails := newTails{}
	for i := range changes {
		c := &changes[i]
		if c.Rows == nil || tails[c.Relation] != nil || pos.Compare(s.stands(c.Relation)) <= 0 {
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

// take gives the tail of a relation to its new owner; one is made where the tick changes a relation twice.
func (n newTails) take(s *Store, r *relation) (*tail, error) {
	t := n[r.id]
	if t == nil || !t.schema.Equal(r.schema) {
		return newTail(s.fs, s.tailPath(r.id), r.schema)
	}
	delete(n, r.id)
	return t, nil
}

// release removes those that nobody took.
func (n newTails) release() {
	for _, t := range n {
		t.release()
	}
}

// stands gives the Position that a relation had at Open.
func (s *Store) stands(id delta.RelationID) delta.Position {
	if r, ok := s.apply.relations[id]; ok && r.saved.Schemas != nil {
		return r.saved.Position
	}
	return s.apply.durable
}

// check finds every fault of a change before anything is changed.
func (s *Store) check(pos delta.Position, c *RelationChange) error {
	if at := s.stands(c.Relation); s.apply.position.Less(at) && at.Less(pos) {
		return errs.New(errs.Invalid, "columnar: the tick from %v to %v crosses %v, the position of relation %d", s.apply.position, pos, at, c.Relation)
	}
	if pos.Compare(s.stands(c.Relation)) <= 0 {
		return nil // The relation has the change, and perhaps later columns.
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
			return storable(c.Rows.Schema())
		}
		if r.keyed != (c.Keys != nil) {
			return errs.New(errs.Invalid, "columnar: relation %d: keyed is %v", c.Relation, r.keyed)
		}
		if !r.schema.Equal(c.Rows.Schema()) {
			if err := storable(c.Rows.Schema()); err != nil {
				return err
			}
			_, err := r.checkSchema(c.Rows.Schema())
			return err
		}
	}
	return nil
}

func (s *Store) change(pos delta.Position, c *RelationChange, tails newTails) error {
	if pos.Compare(s.stands(c.Relation)) <= 0 {
		return nil // has it from before the restart
	}
	r := s.apply.relations[c.Relation]
	if r != nil && (c.Edits == nil || c.Rows != r.backlog.shape) {
		if err := s.feed(r); err != nil {
			return err
		}
	}
	if c.Drop {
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
		r.history.Thinned = pos
	}
	if c.Expire != 0 && s.apply.aligned {
		r.expire(AlignedExpiry(c.Expire, c.Time), c.Time, unheld)
	} else if c.Expire != 0 {
		r.expire(c.Expire, c.Time, s.held(r.id))
	}
	if c.Erase != nil {
		if err := s.erase(r, c.Erase); err != nil {
			return err
		}
	}
	for _, key := range c.Deletes {
		r.kill(hashKey(s.apply.seed, key))
	}
	s.finishKills(r)
	if c.Rows == nil {
		return nil
	}
	return s.addRows(pos, r, c, tails)
}

// addRows is the part of change for Rows and Edits.
func (s *Store) addRows(pos delta.Position, r *relation, c *RelationChange, tails newTails) error {
	if !r.schema.Equal(c.Rows.Schema()) {
		if err := s.widen(r, c.Rows.Schema(), tails); err != nil {
			return err
		}
	}
	earlier := r.unfinished.rows
	if !r.keyed {
		rest := *c
		rest.Rows = r.unfinished.take(c.Rows)
		c, s.apply.unfinished[r.id] = &rest, true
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
		return s.postpone(r, c)
	}
	first := uint32(r.tail.rows())
	for _, key := range c.Keys {
		h := hashKey(s.apply.seed, key)
		if !c.New {
			r.kill(h) // of this very tick, too: a key's last version stays
		}
		r.addKey(h)
	}
	s.finishKills(r)
	through := pos
	if !r.keyed {
		r.live += c.Rows.NumRows()
		through = r.tail.place(pos, c, earlier)
	}
	if c.Time != 0 && s.apply.aligned {
		r.tail.arriveAligned(c, int64(first), through)
	} else if c.Time != 0 {
		r.tail.arrivals = r.tail.arrivals.add(arrival{int64(first) + c.Rows.NumRows(), c.Time, c.Time, through, newestOf(c.Rows)})
	}
	return r.tail.append(c.Rows)
}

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
	for _, g := range r.segments {
		s.apply.garbage = append(s.apply.garbage, &g.counted)
	}
	if d := r.saved.Deleted; d != nil {
		s.apply.garbage = append(s.apply.garbage, s.obsoleteFile(s.deletedPath(r.id, d.Number)))
	}
	for _, t := range r.tails() {
		t.release()
	}
}

// obsoleteFile is a file that goes when the next manifest is durable.
func (s *Store) obsoleteFile(path string) *counted {
	c := &counted{free: func(obsolete bool) {
		if obsolete {
			s.fs.Remove(path)
		}
	}}
	c.refs.Store(1)
	return c
}

func (s *Store) tailPath(rel delta.RelationID) string {
	return s.fs.PathJoin(s.opts.TailDir, fmt.Sprintf("r%d-%d.tail", rel, s.newFile()))
}

// newFile gives a number that no file had. Caller holds apply.
func (s *Store) newFile() uint64 {
	s.apply.nextFile++
	return s.apply.nextFile - 1
}
