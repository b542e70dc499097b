package viewstore

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/iolock"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/version"
)

// mirrors holds the mirrors of all views, which are columnar copies for DuckDB, the analytical engine (see the type mirror). This file
// creates them, adds them to the snapshots that queries read, and keeps them across restarts (mark and resume). Each mirror is changed
// only by the goroutine that currently owns its view's task.
//
// The mirrors have a column store of their own, which takes no part in a replay. Its Positions are not those of the log, and only count
// its own writes. All rows also exist in the views' key-value store (the heap), so a mirror can simply be dropped after an error.
type mirrors struct {
	o    *tick.Options
	byID sync.Map
	// writing serializes the writes to the mirrors' column store. isReady is set once the first write after startup has brought all relations
	// in that store to the same Position.
	writing iolock.Mutex
	isReady bool
}

func (ms *mirrors) find(id delta.RelationID) *mirror {
	if m, ok := ms.byID.Load(id); ok {
		return m.(*mirror)
	}
	return nil
}

// begin returns a view's mirror, and creates an empty mirror if the view has none. It returns nil for a view without columns.
func (ms *mirrors) begin(rel *catalog.Relation) *mirror {
	if ms.find(rel.ID) == nil && len(rel.Columns) > 0 {
		ms.byID.Store(rel.ID, newMirror(ms, rel))
	}
	return ms.find(rel.ID)
}

// dropOnError drops a mirror unless err is nil, and reports an unexpected error.
func (ms *mirrors) dropOnError(m *mirror, err error) {
	if err == nil {
		return
	}
	ms.drop(m.rel.ID)
	if err != errUnread && !errs.Is(err, errs.NotFound) {
		ms.o.ReportDelay(fmt.Errorf("mirror of view %q: %w", m.rel.Name, err))
	}
}

func (ms *mirrors) drop(id delta.RelationID) {
	ms.byID.Delete(id)
	_ = ms.write(columnar.RelationChange{Relation: id, Drop: true}) // This fails only if the store has stopped.
}

// write applies changes to the column store that has the mirrors, under that store's next Position.
func (ms *mirrors) write(changes ...columnar.RelationChange) error {
	ms.writing.Lock()
	defer ms.writing.Unlock()
	store := ms.o.Mirrors
	if !ms.isReady {
		if err := store.Apply(slices.MaxFunc(store.Positions(), log.Position.Compare)); err != nil {
			return err
		}
		ms.isReady = true
	}
	if len(changes) == 0 {
		return nil
	}
	return store.Apply(log.Position{Sequence: store.Position().Sequence + 1}, changes...)
}

// apply applies a change of a view to the view's mirror, if it has one. The change must already be written to b.
func (ms *mirrors) apply(enc *encoder, d delta.Delta, b *Batch) {
	if m := ms.find(enc.rel.ID); m != nil {
		ms.dropOnError(m, errs.Guard(func() error { return m.apply(enc, d, b) }))
	}
}

// AddMirror makes a view's columnar copy (its mirror) available to the queries that read the given snapshot, if the copy is complete. The
// caller must own the view's task, and the view must be at the snapshot's Position.
func (s *Store) AddMirror(id delta.RelationID, to *version.Version) {
	if m := s.mirrors.find(id); m != nil {
		s.mirrors.dropOnError(m, m.publish(to))
	}
}

// MirrorFill builds the columnar copy (the mirror) of one view over several calls of Continue, between which the view may change.
type MirrorFill struct{ mirror *mirror }

// Continue copies more of the view's rows to its mirror, for about the duration turn, and reports whether rows remain. It returns false
// once the mirror is complete or has been dropped, and if the view cannot have a mirror.
func (f *MirrorFill) Continue(of Rows, turn time.Duration) bool {
	h, ok := of.(*heapRows)
	if !ok || !h.isResumed {
		return false
	}
	if f.mirror == nil {
		f.mirror = h.mirrors.begin(h.rel)
	}
	m := f.mirror
	// The loop also ends if the mirror has been dropped or replaced since the first call.
	for began := time.Now(); m != nil && m == h.mirrors.find(h.rel.ID) && !m.complete.Load(); {
		if time.Since(began) >= turn {
			return true
		}
		// A query is waiting for the mirror, so it must not be dropped as unread.
		m.wasRead.Store(true)
		h.mirrors.dropOnError(m, errs.Guard(func() error { return m.fill(h.o.Views) }))
	}
	return false
}

// AddIdleMirrors adds to a new snapshot of the database the columnar copies (mirrors) of those views that are already up to date in it. A
// damaged mirror is skipped, and is dropped in its view's next step.
func (s *Store) AddIdleMirrors(to *version.Version) {
	for id, m := range s.mirrors.byID.Range {
		if _, missing := to.Missing[id.(delta.RelationID)]; !missing {
			_ = m.(*mirror).publish(to)
		}
	}
}

// mark records that a view's complete mirror is valid at the given Position, up to which the view's stored rows are about to become
// durable. Any later change of the mirror removes the mark, so after a crash the method resume never keeps a mirror with changes that the
// stored rows have lost.
func (ms *mirrors) mark(id delta.RelationID, at log.Position) {
	if m := ms.find(id); m != nil && m.complete.Load() && m.savedAt != at {
		m.savedAt = at
		ms.dropOnError(m, ms.write(columnar.RelationChange{Relation: id, Mark: at}))
	}
}

// FlushMirrors makes the mirrors durable. A failure is only reported, because the mirrors can be rebuilt.
func (s *Store) FlushMirrors() { s.mirrors.flush() }

func (ms *mirrors) flush() {
	if err := ms.o.Mirrors.Flush(); err != nil {
		ms.o.ReportDelay(err)
	}
}

// findSaved returns the Position at which a checkpoint has marked each of the given views' mirrors as valid, or zero for a mirror without
// a mark. If ids is nil, it covers all mirrors in the store.
func (ms *mirrors) findSaved(ids ...delta.RelationID) (map[delta.RelationID]log.Position, error) {
	// A write without changes only brings all relations of the store to the same Position.
	if err := ms.write(); err != nil {
		return nil, err
	}
	saved, err := ms.o.Mirrors.Snapshot()
	if err != nil {
		return nil, err
	}
	if ids == nil {
		ids = saved.Relations()
	}
	marks := map[delta.RelationID]log.Position{}
	for _, id := range ids {
		if columns, ok := saved.Relation(id); ok {
			marks[id] = columns.Mark
		}
	}
	return marks, saved.Close()
}

// resume updates a mirror from before the restart to match the view's stored rows, or drops the mirror if no checkpoint has marked it as
// valid. It must be called when the replay has reached the Position of the stored rows, before they first change.
func (ms *mirrors) resume(rel *catalog.Relation) {
	marks, err := ms.findSaved(rel.ID)
	if err != nil {
		ms.o.ReportDelay(err)
	}
	mark, isSaved := marks[rel.ID]
	stored := ms.o.Views.PositionOf(rel.ID)
	switch {
	case !isSaved:
	case mark.IsZero() || stored.Less(mark):
		ms.drop(rel.ID)
	case ms.begin(rel) != nil:
		m := ms.find(rel.ID)
		ms.dropOnError(m, m.catchUp(mark))
		ms.mark(rel.ID, stored)
	}
}

// DropOrphanedMirrors drops the saved mirrors whose views are not in the catalog.
func (s *Store) DropOrphanedMirrors(snap *catalog.Snapshot) {
	ms := &s.mirrors
	marks, err := ms.findSaved()
	if err != nil {
		ms.o.ReportDelay(err)
	}
	for id := range marks {
		if _, ok := snap.ByID(id); !ok && ms.find(id) == nil {
			ms.drop(id)
		}
	}
}
