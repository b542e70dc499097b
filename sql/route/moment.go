package route

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/views/catalog"
)

// Moment is a snapshot of all stores, with the transaction's own changes, as a statement found them when it began. All queries of a stable
// function read it, so that they see the same state as the calling statement.
type Moment struct {
	// src.heapSnapshot belongs to src.version, unless that is nil.
	src source
	// sharers counts the calls of Share that no Close has followed.
	sharers int
}

// FixMoment returns a Moment with the present state. The caller must close it.
func (s *Reader) FixMoment(ctx context.Context) (m *Moment, err error) {
	m = &Moment{}
	if err := s.fixStores(ctx, &m.src); err != nil {
		return nil, err
	}
	if s.session.Modes().AsOf == "" {
		m.src.own = s.session.Begin().Freeze()
	}
	return m, nil
}

// fixStores gives src a snapshot of the committed state. It waits for no view, because it is not known yet which views will be read.
func (s *Reader) fixStores(ctx context.Context, src *source) (err error) {
	hasOtherVersion := s.fixedVersion != nil || s.session.Modes().AsOf != "" || s.needsSnapshot()
	// No version exists while the server recovers, but the tables can be read already.
	if !hasOtherVersion && !s.o.Versions.Empty() {
		if src.version, err = s.awaitVersion(ctx, s.minReadPosition(false)); err == nil {
			src.heapSnapshot = src.version.Value.Tables
		}
		return err
	}
	if err := s.o.Sequencer.AwaitAcknowledged(ctx); err != nil {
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
func (m *Moment) Open() bool { return m != nil && m.src.heapSnapshot != nil }

// Share keeps the moment open until one more Close. It returns nil if the moment is not open.
func (m *Moment) Share() *Moment {
	if !m.Open() {
		return nil
	}
	m.sharers++
	return m
}

// Close releases the state once nobody shares it. m may be nil.
func (m *Moment) Close() {
	switch {
	case m == nil:
	case m.sharers > 0:
		m.sharers--
	default:
		if m.src.version != nil {
			m.src.heapSnapshot = nil
		}
		_ = m.src.close()
	}
}

// ReadAt makes the frame's queries read the snapshot m. A query ignores m if one of its relations was created or altered after m was taken.
func (s *Frame) ReadAt(m *Moment) { s.moment = m }

// sharedSource returns the source whose snapshot a query must share: that of the enclosing statement, or else the one set by ReadAt. It
// returns nil if the query takes its own snapshot.
func (s *Frame) sharedSource(r *Route) *source {
	if s.enclosing != nil || !s.moment.Open() {
		return s.enclosing
	}
	at := s.moment.src.heapSnapshot.Position()
	if slices.ContainsFunc(r.relations, func(rel *catalog.Relation) bool { return at.Less(rel.RowsSince) }) {
		return nil
	}
	return &s.moment.src
}

// acquireAtMoment returns the version of the frame's Moment, if the query shares it. Otherwise it acquires a recent version that has the
// query's views.
func (s *Frame) acquireAtMoment(ctx context.Context, r *Route) (Version, error) {
	shared := s.sharedSource(r)
	if s.enclosing != nil || shared == nil || shared.version == nil || s.checkPinned(shared.version.Value, r.relations) != nil {
		return s.acquire(ctx, r.readsViews, r.relations...)
	}
	s.AdvanceReadPosition(shared.version.Value.At)
	return shared.version.Retain(), nil
}
