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

// The session that creates an index writes the index's entries before the definition commits. Otherwise the applier would have to build them,
// and every commit would wait for that. Such entries are called staged. The session calls StageIndex, then CatchUp to bring the entries up to
// date with the table, and finally Release. The applier adopts the staged entries when it reaches the definition (adoptStaged). If there are
// none, as in a replay or on a follower, it builds the index itself.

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
	// ended is set once the applier has claimed the entries or Release has discarded them. CatchUp then fails.
	ended atomic.Bool

	mu      sync.Mutex
	entries *heap.EntryWriter
	// at is the Position of the table's snapshot that the entries reflect. It is zero while the entries are incomplete.
	at log.Position
}

var (
	errStagingEnded = errs.New(errs.Conflict, "another definition has taken the place of the new index")
	errDuplicate    = errors.New("two rows have the same entry")
)

// StageIndex begins to build the index x of an existing table, before the index's definition commits. rel is the table's definition with that
// index. The caller must call Release.
func (a *Applier) StageIndex(rel *catalog.Relation, x *catalog.Index) *StagedIndex {
	s := &StagedIndex{applier: a, rel: rel, index: x, entries: a.o.Tables.StageIndex(x.ID, x.Unique)}
	s.progress.relation, s.progress.index, s.progress.rows = rel.ID, x.ID, a.o.Tables.Stats(rel.ID).Rows
	a.staged.mu.Lock()
	defer a.staged.mu.Unlock()
	// The index's id may be in use, because a later leader of the cluster may have given it to another index. CatchUp then fails.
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

// CatchUp updates the index entries to the table's newest rows, and returns the number of rows that were new or changed. It calls check with
// each of those rows; isDuplicate says that another row has the same entry in a unique index. If check fails, CatchUp returns its error.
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

// catchUp does the work of CatchUp, and requires s.mu. It calls proceed before each row, and stops if proceed returns an error.
func (s *StagedIndex) catchUp(proceed func() error, check func(row.Row, bool) error) error {
	tables, from := s.applier.o.Tables, s.at
	snap, err := tables.Snapshot()
	if err != nil {
		return err
	}
	defer func() { _ = snap.Close() }() // The snapshot was only read.
	add := func(key, encoded []byte) error {
		// encoded is nil for a deleted row, which gets no entries.
		if err := proceed(); err != nil || encoded == nil {
			return err
		}
		return s.add(key, encoded, check)
	}
	// s.at stays zero if this call fails, which marks the entries as incomplete.
	s.at = log.Position{}
	if !from.IsZero() {
		err = s.applyChanges(snap, from, add)
	}
	// The entries are built from all rows on the first call, and also if the undo records since the last call have been removed.
	if from.IsZero() || errs.Is(err, errs.NotFound) {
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
	// The entries from an earlier attempt are discarded first.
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

// applyChanges updates the index entries for the rows that have changed between the Position from and the snapshot. It removes all outdated
// entries before it adds any, because two rows may have swapped their values in a unique index.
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
		// In a unique index, the entry stays if it now belongs to another row.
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

// Release discards the index entries that the session has built, unless the applier has adopted them for the committed index.
func (s *StagedIndex) Release() {
	// The applier must not begin another index with this id meanwhile, so the index stays listed until its entries are gone.
	s.mu.Lock()
	if !s.ended.Swap(true) {
		_ = s.entries.Discard() // If this fails, the server's next start removes the entries.
	}
	s.mu.Unlock()
	list := &s.applier.staged
	list.mu.Lock()
	defer list.mu.Unlock()
	if list.byID[s.index.ID] == s {
		delete(list.byID, s.index.ID)
	}
}

// adoptStaged brings the entries that a session has built for the new index x up to date, and makes them part of the write batch. It reports
// false if no session has built them, or if they are incomplete, have duplicates or were built for a different definition.
func (a *Applier) adoptStaged(rel *catalog.Relation, x *catalog.Index) (bool, error) {
	a.staged.mu.Lock()
	s := a.staged.byID[x.ID]
	a.staged.mu.Unlock()
	if s == nil {
		return false, nil
	}
	// The flag is set before the lock is taken, so that a running CatchUp stops and releases the lock.
	wasReleased := s.ended.Swap(true)
	s.mu.Lock()
	defer s.mu.Unlock()
	if wasReleased {
		return false, nil
	}
	if !s.at.IsZero() && bytes.Equal(describeEntries(s.rel, s.index), describeEntries(rel, x)) {
		// This last update must not be interrupted, so its first callback never fails. It checks the rows only for duplicates.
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
	text, _ := json.Marshal([]any{rel.ID, rel.Columns, rel.Exprs, rel.LazyIndexes, x}) // This cannot fail: the catalog encodes the same values.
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
