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

// Background applies the changes that one large tick has for some relations, while later ticks are applied to the other relations. Until the
// Background ends, its relations keep their old Position in the manifest, and their readers wait. Any further change of those relations must
// go through a later Background, and the Backgrounds of a relation must run in order.
type Background struct {
	store    *Store
	from, to delta.Position
	// placeholders has, for each relation, the placeholder that snapshots contain until the Background ends.
	placeholders map[*relation]*Relation
}

// BeginBackground starts to apply a large tick to some relations in the background, so that later ticks need not wait for it. keyed and
// unkeyed have the schemas of those relations, with and without keys. It must be called before the Apply of that tick, which ends at the
// Position to. The caller must call End on the result.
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

// add includes a relation in the Background. The argument has the relation's id and schema, but no rows. Snapshots get a copy of it as a
// placeholder until the Background ends. The caller holds Store.apply.
func (g *Background) add(empty *relation) {
	s := g.store
	placeholder := s.snapshotRelation(empty)
	placeholder.pending = &pendingChanges{ended: make(chan struct{})}
	r := s.apply.relations[empty.id]
	// A new relation is registered at once. Otherwise a flush would omit it from the manifest, which would mean that the relation is empty at
	// the store's Position, and a replay would skip its rows.
	if r == nil {
		r = empty
		r.dirty = true
		s.apply.relations[r.id] = r
	}
	placeholder.size = r.measure()
	g.placeholders[r] = placeholder
	r.background = append(r.background, g)
	s.noteChange(r)
}

// Apply applies a part of the changes of one relation. Other ticks wait during the call, so each call should have few changes. If the
// relation has no keys, the tick must consist of one append, as for Store.ApplyPart. Errors: those of Store.Apply.
func (g *Background) Apply(changes ...RelationChange) error { return g.apply(false, changes...) }

// Finish applies the last changes of one relation without keys, and makes all its changes visible. It does both without releasing the store's
// lock, so no flush can save a partly applied tick in between. The rows may therefore belong to several appends, which Background.Apply does
// not allow.
func (g *Background) Finish(changes ...RelationChange) error { return g.apply(true, changes...) }

func (g *Background) apply(isLast bool, changes ...RelationChange) error {
	s := g.store
	s.apply.Lock()
	// This goroutine flushes at 1.5 times the memory budget, because at twice the budget the other ticks would have to wait for a flush.
	needsFlush := s.apply.memory >= 3*int64(s.opts.AllTails)/2
	// A tick may already be waiting for the last part, so that part flushes only if it must.
	if isLast {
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
	// The count makes the next flush call the function that DeriveFrom has set, before it saves a partly applied tick.
	s.apply.sourceChanges++
	r := s.apply.relations[changes[0].Relation]
	if isLast {
		g.finishRelation(r)
	}
	// Any queued Edits are decoded now, so that no later reader or tick has to wait for that work.
	return s.drainBacklog(r)
}

// Save makes the Background's changes durable before End makes them visible. All changes must have been applied, and Finish must not have
// been called.
func (g *Background) Save() error {
	s := g.store
	s.apply.Lock()
	// A flush saves the relations at the Position g.from (see positionOf). The tick is now complete, so the count of its rows that a replay
	// would have to skip (partialTick) is reset.
	g.from = g.to
	for r := range g.placeholders {
		r.partialTick, r.dirty = partialTick{}, true
	}
	s.apply.Unlock()
	return s.Flush()
}

// End ends the Background and wakes the readers of its relations. If failure is nil, the changes become visible. Otherwise all reads of those
// relations fail until the store is opened again.
func (g *Background) End(failure error) {
	s := g.store
	s.apply.Lock()
	defer s.apply.Unlock()
	for r, placeholder := range g.placeholders {
		if failure == nil {
			g.finishRelation(r)
		} else {
			// The Background stays in r.background, so later snapshots get a placeholder too.
			placeholder.failure = failure
			close(placeholder.pending.ended)
		}
	}
}

// finishRelation makes the Background's changes of one relation visible, and wakes the readers that wait for them. The caller holds
// Store.apply.
func (g *Background) finishRelation(r *relation) {
	s, placeholder := g.store, g.placeholders[r]
	delete(g.placeholders, r)
	placeholder.pending.resolved.Store(r.attachPending(s.snapshotRelation(r)))
	close(placeholder.pending.ended)
	placeholder.release()
	// The Backgrounds of a relation run in order, so this one is the first in the list.
	r.background = slices.Delete(r.background, 0, 1)
	r.partialTick, r.dirty = partialTick{}, true
	s.noteChange(r)
}

// IsBehind reports whether a large tick was still being applied to the relation in the background when the snapshot was taken.
func (s *Snapshot) IsBehind(id delta.RelationID) bool {
	r, ok := s.v.relations.get(id)
	return ok && r.pending != nil && r.pending.ended != nil
}

// Await waits until the changes that were still being applied to the relation in the background, when the snapshot was taken, are complete.
// Snapshot.Relation waits for them too, but cannot be canceled.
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

// positionOf returns the Position that a relation has reached. That is the store's Position, unless a large tick is still being applied to
// the relation in the background. The caller holds Store.apply.
func (s *Store) positionOf(r *relation) delta.Position {
	if len(r.background) > 0 {
		return r.background[0].from
	}
	return s.apply.position
}

// snapshotOrPlaceholder returns an immutable copy of r for readers. While a Background is changing r, it returns a placeholder instead, whose
// readers wait for the Background. The caller owns a reference to the result, and holds Store.apply.
func (s *Store) snapshotOrPlaceholder(r *relation) *Relation {
	if len(r.background) == 0 {
		return r.attachPending(s.snapshotRelation(r))
	}
	placeholder := r.background[len(r.background)-1].placeholders[r]
	placeholder.retain()
	return placeholder
}
