package columnar

import (
	"context"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
)

// The store normally applies one tick (a batch of appends) at a time, so a very large append would hold up all relations. This file lets
// the relations of that append catch up in the background instead. Meanwhile each snapshot has an empty placeholder for such a relation.
// Its readers wait until the placeholder's pending.ended is closed, and then find the real relation in pending.resolved.

// Background applies the changes that one large tick has for some relations, while later ticks are applied to the other relations.
// Until it ends, its relations keep their old Position in the manifest, their readers wait, and only later Backgrounds may change them, in
// order.
type Background struct {
	store    *Store
	from, to delta.Position
	// placeholders has, for each relation, the placeholder that snapshots contain until the Background ends.
	placeholders map[*relation]*Relation
}

// BeginBackground begins a Background for some relations with keys and some without, given by their schemas. It is called before the Apply of the
// tick that ends at to. The caller must call End.
func (s *Store) BeginBackground(to delta.Position, keyed, unkeyed map[delta.RelationID]*arrow.Schema) *Background {
	a := &s.apply
	a.Lock()
	defer a.Unlock()
	g := &Background{store: s, from: a.position, to: to, placeholders: map[*relation]*Relation{}}
	for id, schema := range keyed {
		g.add(&relation{id: id, keyed: true, schema: schema})
	}
	for id, schema := range unkeyed {
		g.add(&relation{id: id, schema: schema})
	}
	return g
}

// add includes a relation in the Background. empty has its id and schema but no rows. It provides the placeholder for snapshots, and
// becomes the relation if the store does not have it yet. Caller holds apply.
func (g *Background) add(empty *relation) {
	s := g.store
	placeholder := s.snapshotRelation(empty)
	placeholder.pending = &pendingChanges{ended: make(chan struct{})}
	r := s.apply.relations[empty.id]
	if r == nil { // A manifest without the relation would say that it is empty at the store's Position.
		r = empty
		r.dirty = true
		s.apply.relations[r.id] = r
	}
	placeholder.size = r.measure()
	g.placeholders[r] = placeholder
	r.background = append(r.background, g)
	s.noteChange(r)
}

// Apply applies some of the changes of one relation. Other ticks wait meanwhile, so a call should have few changes. Rows without keys must
// belong to a tick of one append, as for Store.ApplyPart. Errors: those of Store.Apply.
func (g *Background) Apply(changes ...RelationChange) error { return g.apply(false, changes...) }

// Finish applies the last changes of one relation without keys, and makes all its changes visible. Both happen under one hold of the lock,
// so no flush can save a partial tick in between. Unlike in Apply, the rows may therefore belong to several appends.
func (g *Background) Finish(changes ...RelationChange) error { return g.apply(true, changes...) }

func (g *Background) apply(isLast bool, changes ...RelationChange) error {
	s := g.store
	s.apply.Lock()
	needsFlush := s.apply.memory >= 3*int64(s.opts.AllTails)/2 // The other ticks would soon have to wait for the flush.
	if isLast {                                                // A tick may be waiting for this call already.
		needsFlush = s.isMemoryFull()
	}
	s.apply.Unlock()
	if needsFlush {
		if err := s.flush(overBudgetOnly); err != nil {
			return err
		}
	}
	s.apply.Lock()
	defer s.apply.Unlock()
	if err := s.applyChanges(g.to, changes); err != nil {
		return err
	}
	s.apply.sourceChanges++
	r := s.apply.relations[changes[0].Relation]
	if isLast {
		g.finishRelation(r)
	}
	return s.drainBacklog(r)
}

// Save makes the changes durable before End makes them visible. They must be complete, and no relation may have had a Finish.
func (g *Background) Save() error {
	s := g.store
	s.apply.Lock()
	g.from = g.to
	for r := range g.placeholders {
		r.partialTick, r.dirty = partialTick{}, true
	}
	s.apply.Unlock()
	return s.Flush()
}

// End makes the changes visible. After a failure, all reads of the relations fail until the store is opened again.
func (g *Background) End(failure error) {
	s := g.store
	s.apply.Lock()
	defer s.apply.Unlock()
	for r, placeholder := range g.placeholders {
		if failure == nil {
			g.finishRelation(r)
		} else {
			placeholder.failure = failure
			close(placeholder.pending.ended)
		}
	}
}

// finishRelation ends the Background for one relation. Caller holds apply.
func (g *Background) finishRelation(r *relation) {
	s, placeholder := g.store, g.placeholders[r]
	delete(g.placeholders, r)
	placeholder.pending.resolved.Store(r.attachPending(s.snapshotRelation(r)))
	close(placeholder.pending.ended)
	placeholder.release()
	r.background = slices.Delete(r.background, 0, 1)
	r.partialTick, r.dirty = partialTick{}, true
	s.noteChange(r)
}

// IsBehind reports whether a Background was changing the relation when the snapshot was taken.
func (s *Snapshot) IsBehind(id delta.RelationID) bool {
	r, ok := s.v.relations.get(id)
	return ok && r.pending != nil && r.pending.ended != nil
}

// Await waits until the Backgrounds that the relation lacks have ended. Snapshot.Relation waits too, but cannot be canceled.
func (s *Snapshot) Await(ctx context.Context, id delta.RelationID) error {
	if !s.IsBehind(id) {
		return nil
	}
	r, _ := s.v.relations.get(id)
	select {
	case <-r.pending.ended:
		return r.failure
	case <-ctx.Done():
		return ctx.Err()
	}
}

// positionOf returns the Position that a relation has reached. Caller holds apply.
func (s *Store) positionOf(r *relation) delta.Position {
	if len(r.background) > 0 {
		return r.background[0].from
	}
	return s.apply.position
}

// snapshotOrPlaceholder returns a new reference to the immutable copy of r for the next version, or to a placeholder whose readers wait if a
// Background is changing r. Caller holds apply.
func (s *Store) snapshotOrPlaceholder(r *relation) *Relation {
	if len(r.background) == 0 {
		return r.attachPending(s.snapshotRelation(r))
	}
	placeholder := r.background[len(r.background)-1].placeholders[r]
	placeholder.retain()
	return placeholder
}
