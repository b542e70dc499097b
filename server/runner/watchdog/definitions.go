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

// A definition of a view is superseded when a later record drops the view or changes how its rows are computed. Whether a step of that
// definition is still running by then differs between the members of a cluster, and in each replay. Canceling it is therefore harmless only
// if no remaining view depends on the changes that it would have computed. This file decides how long such a step may run:
//
//   - It is canceled at once if every remaining view can be computed again from its inputs.
//   - It runs to its end if a reader's rows depend on when each change came, as with lookup() or closed windows. That reader could not tell
//     that it has missed anything.
//   - Otherwise it gets StallTimeout, so that an endless step can still be replaced. A view that loses something then reports a gap.
//
// The decision is made from the records up to the superseding one, and later records can only shorten the time. A replay thus never waits
// for a step that the original run has canceled.

// A step's patience is how long it may run before it is canceled. never is the patience for a step that must not be canceled.
const never = time.Duration(math.MaxInt64)

// definitions is what the catalog's topic says about the relations, including its records that have not been applied yet.
type definitions struct {
	log log.Log
	// read is the offset up to which the topic has been read.
	read int64
	byID map[delta.RelationID]*lineage
	// awaited are the supersessions whose patience a later drop may shorten.
	awaited []*supersession
	// pruned are the relations that a prune record has removed from byID. A replay may still run their steps.
	pruned map[delta.RelationID]bool
}

// lineage summarizes all definitions that a relation has had.
type lineage struct {
	// newest is nil once the relation is dropped. successor is the relation that has then replaced it, or nil.
	newest    *catalog.Relation
	successor *lineage
	// inputs and readers include those of earlier definitions, because a view that is behind may still run one of them.
	inputs, readers []*lineage
	// isDefinedByPast and expires say that catalog.Relation.DefinedByPast and Expires have held for some definition.
	isDefinedByPast, expires bool
	supersessions            []*supersession
}

// supersession is a record that has superseded the definitions of a view whose versions are less than its own.
type supersession struct {
	view    *lineage
	version uint64
	// isConsequence says that the record results from a change of the view's inputs, or from an erasure. Nobody has asked to end the view's
	// work then, so its steps get at least StallTimeout while it exists.
	isConsequence bool
	// patience is how long a step of those definitions may run.
	patience time.Duration
}

// shorten lowers the patience to what the present definitions require, and reports whether none is left.
func (s *supersession) shorten() bool {
	required := s.view.findPatience()
	if present := s.view.findPresent(); present != nil {
		if present.Semantics < catalog.WatermarkSemantics { // An earlier release may have written the record, and did not ask who needs the step.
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

// isDropped reports whether a relation has been dropped without a successor.
func (d *definitions) isDropped(id delta.RelationID) bool {
	l := d.byID[id]
	return l == nil || l.findPresent() == nil
}

// lineageOf returns the lineage of a relation, which it adds if there is none.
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

// addCommit takes in the records of one commit.
func (d *definitions) addCommit(records []*catalog.Record) {
	var added []*supersession
	hasDrop := false
	for _, r := range records {
		if r.Prune != nil {
			d.prune(r.Prune.IDs)
		}
		if r.Relation == nil && (!r.Dropped || d.byID[r.ID] == nil) {
			continue
		}
		hasDrop = hasDrop || r.Dropped
		if s := d.addRecord(r); s != nil {
			added = append(added, s)
		}
	}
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

// addRecord takes in the definition or the drop of a relation. It returns the supersession that the record causes, or nil.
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

// prune forgets dropped relations that nothing needs any more.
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

// changesInputs reports whether a commit supersedes views by changing their inputs, or by an erasure.
func changesInputs(records []*catalog.Record) bool {
	return slices.ContainsFunc(records, func(r *catalog.Record) bool {
		rel := r.Relation
		mayBeInput := rel != nil && rel.Kind != catalog.MaterializedView && rel.Kind != catalog.Rejected
		return r.Erasure != nil || !r.Dropped && (r.Type != nil || mayBeInput)
	})
}

// findPresent returns the newest definition of the relation or of its last successor, or nil if that is dropped.
func (l *lineage) findPresent() *catalog.Relation {
	for l.newest == nil && l.successor != nil {
		l = l.successor
	}
	return l.newest
}

// findPatience applies the rules at the top of this file to a view.
func (l *lineage) findPatience() (patience time.Duration) {
	versions := reach((*lineage).successors, l) // the view itself and its replacements
	affected := reach(func(v *lineage) []*lineage { return slices.Concat(v.readers, v.successors()) }, l)
	for v := range affected {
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

// readsExpiring reports whether the relation, or any from which it has been computed, has had a retention.
func (l *lineage) readsExpiring() bool {
	for source := range reach(func(v *lineage) []*lineage { return v.inputs }, l) {
		if source.expires {
			return true
		}
	}
	return false
}

// reach returns a relation and all that can be reached from it by following next.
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
