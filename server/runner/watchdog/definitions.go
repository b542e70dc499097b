package watchdog

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file decides how long a step of a view may keep running once the view's definition is superseded. A definition is superseded when a
// later catalog record drops the view or changes how its rows are computed. Whether the step is still running at that time differs between the
// members of a cluster, and in each replay. Canceling the step is therefore harmless only if no remaining view depends on the changes that it
// would have computed. The rules are:
//
//   - The step is canceled at once if every remaining view can be computed again from its inputs.
//   - The step runs to its end if the rows of a dependent view depend on when each change came, as with lookup() or closed windows. That view
//     could not tell that it has missed anything.
//   - Otherwise the step may run for StallTimeout, so that a view with an endless step can still be replaced. A view that loses changes as a
//     result reports a gap.
//
// The decision is made from the catalog records up to the superseding record, and later records can only shorten the time. A replay thus never
// waits for a step that the original run has canceled.

// A step's patience is how long it may run before it is canceled. never is the patience for a step that must not be canceled.
const never = time.Duration(math.MaxInt64)

// definitions tracks the relations' definitions by reading the catalog's topic, including the records that the applier has not reached yet.
type definitions struct {
	log log.Log
	// read is the offset up to which the topic has been read.
	read int64
	byID map[delta.RelationID]*lineage
	// awaited are the superseded definitions whose steps may still run for some time. Dropping a dependent view later may shorten that time.
	awaited []*supersession
	// pruned are the dropped relations whose history has been removed from the catalog, and so from byID. A replay may still run their steps.
	pruned map[delta.RelationID]bool
}

// lineage summarizes all definitions that a relation has had.
type lineage struct {
	// newest is nil once the relation is dropped. successor is the relation that has then replaced it, or nil.
	newest    *catalog.Relation
	successor *lineage
	// inputs are the relations that this relation reads, and readers are the views that read it. Both include the dependencies of earlier
	// definitions, because a lagging view may still run such a definition.
	inputs, readers []*lineage
	// isDefinedByPast says that, under some definition, the rows have depended on when they were computed (catalog.Relation.DefinedByPast).
	// expires says that some definition has had a retention.
	isDefinedByPast, expires bool
	supersessions            []*supersession
}

// supersession describes a catalog record that drops a view or changes how its rows are computed. It supersedes all definitions of the view
// whose version is below the field version.
type supersession struct {
	view    *lineage
	version uint64
	// isConsequence says that the record results from a change of the view's inputs, or from the erasure of a key. No user has then asked to
	// stop the view's work, so its steps may run for at least StallTimeout as long as the view exists.
	isConsequence bool
	// patience is how long a step of a superseded definition may run before it is canceled.
	patience time.Duration
}

// shorten lowers s.patience, the time for which a superseded step may run, to what the remaining views require. It reports whether that time
// has reached zero.
func (s *supersession) shorten() bool {
	required := s.view.findPatience()
	if present := s.view.findPresent(); present != nil {
		// An earlier release may have written the record. That release canceled a step without checking which views needed it, so a replay
		// must not wait for the step either.
		if present.Semantics < catalog.WatermarkSemantics {
			required = 0
		}
		if s.isConsequence {
			required = max(required, StallTimeout)
		}
	}
	s.patience = min(s.patience, required)
	return s.patience == 0
}

func newDefinitions(l log.Log) definitions {
	return definitions{log: l, byID: map[delta.RelationID]*lineage{}, pruned: map[delta.RelationID]bool{}}
}

// findPatience returns how long a step of the definition rel may run, and whether that definition is superseded.
func (d *definitions) findPatience(rel *catalog.Relation) (patience time.Duration, isSuperseded bool) {
	if d.pruned[rel.ID] {
		return 0, true
	}
	l := d.byID[rel.ID]
	if l == nil {
		return never, false
	}
	patience = never
	for _, s := range l.supersessions {
		if rel.Version < s.version {
			patience, isSuperseded = min(patience, s.patience), true
		}
	}
	return patience, isSuperseded
}

// isDropped reports whether a relation has been dropped, and no other relation has replaced it.
func (d *definitions) isDropped(id delta.RelationID) bool {
	l := d.byID[id]
	return l == nil || l.findPresent() == nil
}

// lineageOf returns the history of a relation's definitions, and creates an empty history if there is none.
func (d *definitions) lineageOf(id delta.RelationID) *lineage {
	if d.byID[id] == nil {
		d.byID[id] = &lineage{}
	}
	return d.byID[id]
}

// readCatalog reads the records that were added to the catalog's topic since the last call.
func (d *definitions) readCatalog() error {
	reader := catalog.FollowTopic(context.Background(), d.log, d.read)
	for reader.Next(context.Background()) {
		d.addCommit(reader.Records)
		last := reader.Batch()
		d.read = last.LastOffset() + 1
	}
	return reader.Err()
}

// addCommit applies the catalog records of one commit, and decides how long the steps of the views that they drop or redefine may run.
func (d *definitions) addCommit(records []*catalog.Record) {
	var added []*supersession
	hasDrop := false
	for _, r := range records {
		if r.Prune != nil {
			d.prune(r.Prune.IDs)
		}
		// Skip a record that neither defines a relation nor drops a known one.
		if r.Relation == nil && (!r.Dropped || d.byID[r.ID] == nil) {
			continue
		}
		hasDrop = hasDrop || r.Dropped
		if s := d.addRecord(r); s != nil {
			added = append(added, s)
		}
	}
	// The dropped relation may be a view that needed a superseded step. A supersession whose patience reaches zero is no longer awaited.
	if hasDrop {
		d.awaited = slices.DeleteFunc(d.awaited, (*supersession).shorten)
	}
	for _, s := range added {
		s.isConsequence = changesInputs(records)
		if !s.shorten() {
			d.awaited = append(d.awaited, s)
		}
	}
}

// addRecord applies a catalog record that defines or drops a relation. If the record drops a materialized view or changes how its rows are
// computed, addRecord returns a supersession that describes it, and otherwise nil.
func (d *definitions) addRecord(r *catalog.Record) *supersession {
	l := d.lineageOf(r.ID)
	before := l.newest
	l.newest = nil
	if !r.Dropped {
		d.define(l, r.Relation)
	}
	if before == nil || before.Kind != catalog.MaterializedView {
		return nil
	}
	if !r.Dropped && r.Relation.SameRows(before) {
		return nil
	}
	s := &supersession{view: l, version: r.Version, patience: never}
	l.supersessions = append(l.supersessions, s)
	return s
}

func (d *definitions) define(l *lineage, rel *catalog.Relation) {
	l.newest = rel
	l.isDefinedByPast = l.isDefinedByPast || rel.DefinedByPast()
	l.expires = l.expires || rel.Expires()
	if replaced := d.byID[rel.Replaces]; replaced != nil && replaced != l {
		replaced.successor = l
	}
	for _, id := range rel.DependsOn {
		if in := d.lineageOf(id); !slices.Contains(l.inputs, in) {
			l.inputs = append(l.inputs, in)
			in.readers = append(in.readers, l)
		}
	}
}

// prune forgets the dropped relations whose history a record has removed from the catalog.
func (d *definitions) prune(ids []delta.RelationID) {
	for _, id := range ids {
		d.pruned[id] = true
		l := d.byID[id]
		if l == nil {
			continue
		}
		delete(d.byID, id)
		for _, in := range l.inputs {
			in.readers = slices.DeleteFunc(in.readers, func(reader *lineage) bool { return reader == l })
		}
		d.awaited = slices.DeleteFunc(d.awaited, func(s *supersession) bool { return s.view == l })
	}
}

// changesInputs reports whether the catalog records of a commit erase a key, or define a type or a relation that views may read. Views that
// the same commit redefines are then redefined as a consequence, and not at a user's request.
func changesInputs(records []*catalog.Record) bool {
	return slices.ContainsFunc(records, func(r *catalog.Record) bool {
		rel := r.Relation
		mayBeInput := rel != nil && rel.Kind != catalog.MaterializedView && rel.Kind != catalog.Rejected
		return r.Erasure != nil || !r.Dropped && (r.Type != nil || mayBeInput)
	})
}

// findPresent returns the relation's newest definition. If the relation has been replaced, it follows the replacements to the last one. It
// returns nil if that relation is dropped.
func (l *lineage) findPresent() *catalog.Relation {
	for l.newest == nil && l.successor != nil {
		l = l.successor
	}
	return l.newest
}

// findPatience returns how long a step of a superseded definition of this view may run. The step must finish (never) if a remaining dependent
// view has rows that depend on when they were computed. It gets StallTimeout if that holds only for the view itself or its replacements, or if
// a remaining view reads rows that expire. Otherwise all rows can be computed again, and the result is 0.
func (l *lineage) findPatience() (patience time.Duration) {
	versions := reach((*lineage).successors, l) // the view itself and its replacements
	affected := reach(func(v *lineage) []*lineage { return slices.Concat(v.readers, v.successors()) }, l)
	for v := range affected {
		// The first case skips the views that have been dropped without a replacement.
		switch {
		case v.findPresent() == nil:
		case v.isDefinedByPast && !versions[v]:
			return never
		case v.isDefinedByPast || v.readsExpiring():
			patience = StallTimeout
		}
	}
	return patience
}

func (l *lineage) successors() []*lineage {
	if l.successor == nil {
		return nil
	}
	return []*lineage{l.successor}
}

// readsExpiring reports whether the relation, or any relation from which it has been computed, has ever had a retention.
func (l *lineage) readsExpiring() bool {
	for source := range reach(func(v *lineage) []*lineage { return v.inputs }, l) {
		if source.expires {
			return true
		}
	}
	return false
}

// reach returns the set of relations that can be reached by following next repeatedly, including the starting relation.
func reach(next func(*lineage) []*lineage, from *lineage) map[*lineage]bool {
	found := map[*lineage]bool{from: true}
	for queue := []*lineage{from}; len(queue) > 0; queue = queue[1:] {
		for _, l := range next(queue[0]) {
			if !found[l] {
				found[l] = true
				queue = append(queue, l)
			}
		}
	}
	return found
}
