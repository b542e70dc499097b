package apply

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
)

// A definition may need data that is derived from earlier data of any size: a new index needs entries for its table's rows (fill.go), and a
// relation over an existing topic needs rows for that topic's records (history.go). The Applier that writes the relation derives that data
// before it applies the append's own records. That may take long, so the work goes to a background job, as a large change does
// (background.go).

// derivations list the work on existing data that the definitions of one append require: indexes to build, topics to read, and rejected
// records to remove.
type derivations struct {
	indexes []newIndex
	// declared are the new relations that are created over topics which already have records.
	declared []*catalog.Relation
	removals []rejectedRecords
	// restated are the restatements of keyed streams (restate.go).
	restated []*catalog.Restatement
	// unchanged are the tables for which a background job only builds a new index. Their rows stay readable meanwhile, until a later append
	// changes them in a background job too.
	unchanged relationSet
}

// newIndex is an index that a definition adds to a table.
type newIndex struct {
	rel   *catalog.Relation
	index *catalog.Index
	// isStaged says that the session which creates the index has already written its entries (staged.go).
	isStaged bool
}

// findDerivations returns the work on existing data that the changed definitions in t require. e is the append that has changed them.
func (a *Applier) findDerivations(t *tick.Tick, e *log.Entry) (d derivations, err error) {
	d.removals = a.findRemovals(t)
	for _, r := range t.Restatements {
		if _, exists := a.o.Catalog.Current().ByID(r.After.ID); exists && r.After.Events != nil {
			d.restated = append(d.restated, r)
		}
	}
	for _, changed := range t.Changed { // Only the last append of a tick changes definitions.
		if changed.After == nil {
			continue
		}
		if d.indexes, err = a.appendNewIndexes(d.indexes, changed); err != nil {
			return d, err
		}
		if changed.Before != nil {
			continue
		}
		if d.declared, err = a.appendDeclared(d.declared, t, changed.After, e); err != nil {
			return d, fmt.Errorf("reading the past of %q: %w", changed.After.Name, err)
		}
	}
	return d, nil
}

// findSlow returns the relations whose new definitions must read existing data, and so should be written in the background. The result
// declared has the restated streams, the relations that are created over existing topics, and the other relations that applying those topics' records may read or
// write. The result indexed has the non-empty tables with a new index that no session has built in advance.
func (a *Applier) findSlow(d derivations) (declared, indexed relationSet) {
	snap := a.o.Catalog.Current()
	declared, indexed = relationSet{}, relationSet{}
	for _, x := range d.indexes {
		if rel, ok := snap.ByID(x.rel.ID); ok && !x.isStaged && a.o.Tables.Stats(rel.ID).Rows > 0 {
			indexed.add(snap, rel, false)
		}
	}
	for _, rel := range d.declared {
		// Starts is set only if the relation has taken over an existing topic. The topic's offsets alone do not show that, because in an
		// external Kafka cluster even a new topic has offsets for transaction markers.
		if rel.Starts != nil {
			declared.add(snap, rel, rel.Kind == catalog.Table)
		}
	}
	for _, r := range d.restated {
		rel, _ := snap.ByID(r.After.ID)
		declared.add(snap, rel, false)
	}
	return declared, indexed
}

// derive does the work in d for the append at pos: it builds new indexes, removes rejected records, and reads the earlier records of topics.
// It skips the relations that another Applier writes. It reports whether it has read a topic.
func (a *Applier) derive(ctx context.Context, d derivations, pos log.Position) (hasRead bool, _ error) {
	for _, x := range d.indexes {
		// a.batch is nil in a replay of appends that the heap already has, and the index then exists.
		if a.batch == nil || !a.owns(x.rel.ID) {
			continue
		}
		if err := a.fillIndex(x); err != nil {
			return false, err
		}
	}
	for _, r := range d.restated {
		if a.batch == nil || !a.owns(r.After.ID) {
			continue
		}
		if err := a.restateEvents(ctx, r); err != nil {
			return false, fmt.Errorf("restating the events of %q: %w", r.After.Name, err)
		}
	}
	for _, r := range d.removals {
		if !a.owns(r.rejected.ID) {
			continue
		}
		if err := a.removeRejected(r.rejected, r.records); err != nil {
			return false, err
		}
	}
	// The records that a topic had before its relation was created are checked like a producer's records, even if SQL wrote them.
	a.fromSQL = false
	for _, rel := range d.declared {
		// If a background job reads the stream's earlier records, the tick does not get their rows, and its readers decode them again (reread.go).
		if rel.Kind == catalog.Stream {
			a.streams.declared = append(a.streams.declared, rel)
			a.streams.areDropped = a.streams.areDropped || !a.owns(rel.ID)
		}
		if !a.owns(rel.ID) {
			continue
		}
		hasRead = true
		if err := a.applyHistory(ctx, rel, pos); err != nil {
			return false, fmt.Errorf("reading the past of %q: %w", rel.Name, err)
		}
	}
	return hasRead, nil
}

// appendNewIndexes adds to list the indexes that a definition adds to a table, unless the same append drops them again. If a session has
// already built an index's entries, the write batch adopts them here, because the session discards them once the append is applied.
func (a *Applier) appendNewIndexes(list []newIndex, d tick.Definition) (_ []newIndex, err error) {
	last, ok := a.o.Catalog.Current().ByID(d.After.ID)
	if !ok || d.After.Kind != catalog.Table {
		return list, nil
	}
	for x := range d.After.IndexesWithEntries() {
		existed := d.Before != nil && hasIndexEntries(d.Before, x)
		if existed || !hasIndexEntries(last, x) {
			continue
		}
		added := newIndex{rel: d.After, index: x}
		if a.batch != nil {
			if added.isStaged, err = a.adoptStaged(d.After, x); err != nil {
				return nil, err
			}
		}
		list = append(list, added)
	}
	return list, nil
}

func hasIndexEntries(rel *catalog.Relation, x *catalog.Index) bool {
	return slices.ContainsFunc(indexesOf(rel), func(other catalog.Index) bool { return other.ID == x.ID })
}

// appendDeclared adds to list the relation that the append e creates, if the relation's topic already had records. It adds the number of those
// records to t.Records.
func (a *Applier) appendDeclared(list []*catalog.Relation, t *tick.Tick, created *catalog.Relation, e *log.Entry) ([]*catalog.Relation, error) {
	// The topic was created for this table, so all its records take effect with this append and none is older.
	if topic := created.Topic.String(); a.loadingTopics[topic] {
		delete(a.loadingTopics, topic)
		return list, nil
	}
	rel, ok := a.o.Catalog.Current().ByID(created.ID) // This is the definition at the end of the append.
	// A relation that replaces a rewritten relation (Replaces) does not read the topic's earlier records, and neither does a keyed stream.
	if !ok || !rel.IsTableOrStream() || rel.Replaces != 0 || rel.Events != nil {
		return list, nil
	}
	// In a replay the table's changes come from the heap, which may have rows from records that the log has since lost.
	if a.batch == nil && rel.Kind == catalog.Table {
		a.touch(rel)
	}
	ranges, err := a.findHistoryRanges(rel, e.Position)
	if errors.Is(err, log.ErrUnknownPartition) { // The topic has been dropped, and the drop follows in the log.
		return list, nil
	}
	if err != nil {
		return list, err
	}
	offsets := int64(0)
	for _, r := range ranges {
		offsets += max(r.end-r.start, 0)
	}
	for _, b := range e.Batches { // The ranges include the records of e itself, which must not count.
		if i := int(b.Partition.Index); b.Partition.Topic == rel.Topic && i < len(ranges) && ranges[i].has(b.BaseOffset) {
			offsets -= int64(b.Records)
		}
	}
	if offsets <= 0 {
		return list, nil
	}
	t.Records += offsets
	return append(list, rel), nil
}
