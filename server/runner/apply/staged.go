package apply

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
)

// The session that creates an index writes its entries before the definition commits, so that the applier, and with it every commit, need
// not wait for them. The applier adopts these staged entries when it reaches the definition. If there are none, as in a replay or on a
// follower, it fills the index itself.

// stagedIndexes are the indexes that sessions are building.
type stagedIndexes struct {
	mu   sync.Mutex
	byID map[delta.RelationID]*StagedIndex
}

// StagedIndex has the entries of a table's index whose definition is not in the log yet.
type StagedIndex struct {
	applier  *Applier
	rel      *catalog.Relation
	index    *catalog.Index
	progress indexProgress
	// ended is set once the applier or Release has taken the index.
	ended atomic.Bool

	mu      sync.Mutex
	entries *heap.EntryWriter
	// at is the Position of the rows that the entries reflect. It is zero while the entries are incomplete.
	at log.Position
}

var (
	errStagingEnded = errs.New(errs.Conflict, "another definition has taken the place of the new index")
	errDuplicate    = errors.New("two rows have the same entry")
)

// StageIndex begins to build an index of a committed table. rel is the definition that has the index. The caller must call Release.
func (a *Applier) StageIndex(rel *catalog.Relation, x *catalog.Index) *StagedIndex {
	s := &StagedIndex{applier: a, rel: rel, index: x, entries: a.o.Tables.StageIndex(x.ID, x.Unique)}
	s.progress.relation, s.progress.index, s.progress.rows = rel.ID, x.ID, a.o.Tables.Stats(rel.ID).Rows
	a.staged.mu.Lock()
	defer a.staged.mu.Unlock()
	// A later leader may have given the id to another index.
	if a.staged.byID[x.ID] != nil || hasIndex(a.o.Catalog.Current(), x.ID) {
		s.ended.Store(true)
		return s
	}
	if a.staged.byID == nil {
		a.staged.byID = map[delta.RelationID]*StagedIndex{}
	}
	a.staged.byID[x.ID] = s
	return s
}

func hasIndex(snap *catalog.Snapshot, id delta.RelationID) bool {
	for _, rel := range snap.WithInternal() {
		for x := range rel.IndexesWithEntries() {
			if x.ID == id {
				return true
			}
		}
	}
	return false
}

// CatchUp updates the entries to the table's newest rows, and returns the number of rows that were new or changed. It calls check with each
// of those rows; isDuplicate says that another row has the same entry in a unique index. An error of check is returned.
func (s *StagedIndex) CatchUp(ctx context.Context, check func(r row.Row, isDuplicate bool) error) (changed int64, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	proceed := func() error {
		if s.ended.Load() {
			return errStagingEnded
		}
		return context.Cause(ctx)
	}
	if err := proceed(); err != nil {
		return 0, err
	}
	before := s.progress.done.Load()
	err = s.catchUp(proceed, check)
	return s.progress.done.Load() - before, err
}

// catchUp is CatchUp for the holder of the mutex. An error of proceed interrupts it.
func (s *StagedIndex) catchUp(proceed func() error, check func(row.Row, bool) error) error {
	tables, from := s.applier.o.Tables, s.at
	snap, err := tables.Snapshot()
	if err != nil {
		return err
	}
	defer func() { _ = snap.Close() }() // it has only been read
	add := func(key, encoded []byte) error {
		if err := proceed(); err != nil || encoded == nil {
			return err
		}
		return s.add(key, encoded, check)
	}
	s.at = log.Position{}
	if !from.IsZero() {
		err = s.applyChanges(snap, from, add)
	}
	if from.IsZero() || errs.Is(err, errs.NotFound) { // the changes are no longer kept
		err = s.fill(snap, add)
	}
	if err == nil {
		err = s.entries.Flush()
	}
	if err == nil {
		s.at = snap.Position()
	}
	return err
}

func (s *StagedIndex) fill(snap *heap.Snapshot, add func(key, encoded []byte) error) error {
	if s.progress.done.Load() > 0 {
		if err := s.entries.Discard(); err != nil {
			return err
		}
	}
	it := snap.Scan(s.rel.ID, nil, nil, false)
	for it.Next() {
		if err := add(it.Key(), it.Value()); err != nil {
			return errors.Join(err, it.Close())
		}
	}
	return errors.Join(it.Err(), it.Close())
}

// applyChanges removes all outdated entries before it adds any, because rows may have exchanged their values in a unique index.
func (s *StagedIndex) applyChanges(snap *heap.Snapshot, from log.Position, add func(key, encoded []byte) error) error {
	tables := s.applier.o.Tables
	err := tables.History(snap, s.rel.ID, from, func(_ log.Position, d heap.Difference) error { return s.remove(d.Key, d.Old) })
	if err != nil {
		return err
	}
	return tables.History(snap, s.rel.ID, from, func(_ log.Position, d heap.Difference) error {
		newest, _, err := snap.Get(s.rel.ID, d.Key)
		if err != nil {
			return err
		}
		return add(d.Key, newest)
	})
}

// findOther reports whether entry belongs, in a unique index, to a row other than the row at key.
func (s *StagedIndex) findOther(entry, key []byte) (bool, error) {
	if !s.index.Unique {
		return false, nil
	}
	owner, found, err := s.entries.Get(entry)
	return found && !bytes.Equal(owner, key), err
}

func (s *StagedIndex) add(key, encoded []byte, check func(row.Row, bool) error) error {
	s.progress.done.Add(1)
	r, err := rows.Decode(s.rel, encoded)
	if err != nil {
		return err
	}
	isDuplicate := false
	for _, entry := range rows.Entries(s.rel, s.index, r, key) {
		if isDuplicate, err = s.findOther(entry, key); err != nil {
			return err
		}
		if err := s.entries.Set(entry, key); err != nil {
			return err
		}
	}
	if err := check(r, isDuplicate); err != nil {
		return err
	}
	return s.flushIfFull()
}

func (s *StagedIndex) remove(key, encoded []byte) error {
	if encoded == nil {
		return nil
	}
	r, err := rows.Decode(s.rel, encoded)
	if err != nil {
		return err
	}
	for _, entry := range rows.Entries(s.rel, s.index, r, key) {
		isOthers, err := s.findOther(entry, key)
		if err == nil && !isOthers {
			err = s.entries.Delete(entry)
		}
		if err != nil {
			return err
		}
	}
	return s.flushIfFull()
}

func (s *StagedIndex) flushIfFull() error {
	if !s.entries.IsFull() {
		return nil
	}
	return s.entries.Flush()
}

// Release removes the entries, unless the applier has adopted them.
func (s *StagedIndex) Release() {
	// The applier must not begin another index with this id meanwhile, so the index stays listed until its entries are gone.
	s.mu.Lock()
	if !s.ended.Swap(true) {
		_ = s.entries.Discard() // if this fails, the next start removes them
	}
	s.mu.Unlock()
	list := &s.applier.staged
	list.mu.Lock()
	defer list.mu.Unlock()
	if list.byID[s.index.ID] == s {
		delete(list.byID, s.index.ID)
	}
}

// adoptStaged makes the batch adopt the staged entries of a new index. It reports false if there are none, or if they are unusable.
func (a *Applier) adoptStaged(rel *catalog.Relation, x *catalog.Index) (bool, error) {
	a.staged.mu.Lock()
	s := a.staged.byID[x.ID]
	a.staged.mu.Unlock()
	if s == nil {
		return false, nil
	}
	wasReleased := s.ended.Swap(true)
	s.mu.Lock()
	defer s.mu.Unlock()
	if wasReleased {
		return false, nil
	}
	if !s.at.IsZero() && bytes.Equal(describeEntries(s.rel, s.index), describeEntries(rel, x)) {
		err := s.catchUp(func() error { return nil }, func(_ row.Row, isDuplicate bool) error {
			if isDuplicate {
				return errDuplicate
			}
			return nil
		})
		if err == nil {
			return true, a.batch.AdoptIndex(x.ID)
		}
	}
	return false, s.entries.Discard()
}

// describeEntries returns an encoding of everything that decides which entries an index has.
func describeEntries(rel *catalog.Relation, x *catalog.Index) []byte {
	text, _ := json.Marshal([]any{rel.ID, rel.Columns, rel.Exprs, rel.LazyIndexes, x}) // cannot fail, because the catalog encodes the same values
	return text
}

// findFilling returns the progress of one index that is being built, or nil.
func (l *stagedIndexes) findFilling() (first *indexProgress) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.byID {
		if !s.ended.Load() && (first == nil || s.index.ID < first.index) {
			first = &s.progress
		}
	}
	return first
}
