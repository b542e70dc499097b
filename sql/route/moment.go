package route

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/views/catalog"
)

// Moment is the state that a statement shares with the stable functions that it calls. It has the transaction's own changes from before the
// statement, and a snapshot of the stores. That snapshot is taken by the first query that needs it, once that query has its table locks.
type Moment struct {
	// src.heapSnapshot is nil until the snapshot is taken. It belongs to src.version, unless that is nil.
	src source
	// holders counts NewMoment and the calls of Share, minus the calls of Close.
	holders int
}

// NewMoment returns the Moment of a statement that is about to begin. The caller must close it.
func (s *Reader) NewMoment() *Moment {
	m := &Moment{holders: 1}
	if s.session.Modes().AsOf == "" {
		m.src.own = s.session.Begin().Freeze()
	}
	return m
}

// fixMoment takes the snapshot of the frame's Moment, if it has none and the query r needs it.
func (s *Frame) fixMoment(ctx context.Context, r *Route) error {
	readsNothing := len(r.relations) == 0 && !r.needsSnapshot
	if !s.moment.Open() || s.moment.src.heapSnapshot != nil || readsNothing {
		return nil
	}
	return s.fixStores(ctx, &s.moment.src)
}

// fixStores gives src a snapshot of the committed state. It waits for no view, because it is not known yet which views will be read.
func (s *Reader) fixStores(ctx context.Context, src *source) (err error) {
	hasOtherVersion := s.fixedVersion != nil || s.session.Modes().AsOf != "" || s.needsSnapshot()
	// No version exists while the server recovers, but the tables can be read already.
	if !hasOtherVersion && !s.o.Versions.Empty() {
		if src.version, err = s.awaitRecent(ctx, false); err == nil {
			src.heapSnapshot = src.version.Value.Tables
		}
		return err
	}
	if err := s.awaitCommits(ctx); err != nil {
		return err
	}
	if s.session.Modes().Latest {
		if err := s.awaitTables(ctx, s.o.Log.End()); err != nil {
			return err
		}
	}
	src.heapSnapshot, err = s.o.Tables.Snapshot()
	return err
}

// Open reports whether the moment can be read. m may be nil.
func (m *Moment) Open() bool { return m != nil && m.holders > 0 }

// Share keeps the moment open until one more Close. It returns nil if the moment is not open.
func (m *Moment) Share() *Moment {
	if !m.Open() {
		return nil
	}
	m.holders++
	return m
}

// Close releases the state once nobody shares it. m may be nil.
func (m *Moment) Close() {
	if !m.Open() {
		return
	}
	m.holders--
	if m.holders > 0 {
		return
	}
	if m.src.version != nil {
		m.src.heapSnapshot = nil
	}
	_ = m.src.close() // The snapshot was only read, so an error does not matter.
}

// ReadAt makes the frame's queries read the snapshot m. A query ignores m if one of its tables was created or altered after m was taken.
func (s *Frame) ReadAt(m *Moment) { s.moment = m }

// sharedSource returns the source whose snapshot a query must share: that of the enclosing statement, or else the one set by ReadAt. It
// returns nil if the query takes its own snapshot.
func (s *Frame) sharedSource(r *Route) *source {
	if s.enclosing != nil || !s.moment.Open() || s.moment.src.heapSnapshot == nil {
		return s.enclosing
	}
	at := s.moment.src.heapSnapshot.Position()
	hasNewerRows := func(rel *catalog.Relation) bool {
		return rel.Kind != catalog.MaterializedView && at.Less(rel.RowsSince)
	}
	if slices.ContainsFunc(r.relations, hasNewerRows) {
		return nil
	}
	return &s.moment.src
}

// acquireAtMoment returns the version of the source that the query shares, if there is one. Otherwise it acquires a recent version that has the
// query's views.
func (s *Frame) acquireAtMoment(ctx context.Context, r *Route) (Version, error) {
	shared := s.sharedSource(r)
	if shared == nil || shared.version == nil {
		if s.session.Modes().Stale && r.readsViews && !r.hasNestedQueries && !s.Writes && !s.holdsNewestRows() {
			if h, err := s.acquireStale(ctx, s.session.ReadsSince(s.Reads...), r.relations); h != nil || err != nil {
				return h, err
			}
		}
		return s.acquire(ctx, r.readsViews, r.relations...)
	}
	if err := s.checkPinned(shared.version.Value, r.relations); err != nil {
		return nil, err
	}
	s.AdvanceReadPosition(shared.version.Value.At)
	return shared.version.Retain(), nil
}
