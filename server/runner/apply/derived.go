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

// derivations are what the definitions of one append derive from earlier data.
type derivations struct {
	indexes []newIndex
	// declared are the relations whose topics have earlier records.
	declared []*catalog.Relation
	removals []rejectedRecords
	// unchanged are the tables that fall behind only for a new index. Their rows stay readable until a later append is left to the background.
	unchanged relationSet
}

// newIndex is an index that a definition adds to a table.
type newIndex struct {
	rel   *catalog.Relation
	index *catalog.Index
	// isStaged says that a session has written the entries already.
	isStaged bool
}

// findDerivations returns the derivations for the definitions of a tick, which the append e has applied.
func (a *Applier) findDerivations(t *tick.Tick, e *log.Entry) (d derivations, err error) {
	d.removals = a.findRemovals(t)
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

// findSlow returns the relations whose new definitions must read existing data, and so should be written in the background.
// declared has the relations over existing topics, and the relations that their records may read or write.
// indexed has the tables that have rows and get an index which no session has built ahead.
func (a *Applier) findSlow(d derivations) (declared, indexed relationSet) {
	snap := a.o.Catalog.Current()
	declared, indexed = relationSet{}, relationSet{}
	for _, x := range d.indexes {
		if rel, ok := snap.ByID(x.rel.ID); ok && !x.isStaged && a.o.Tables.Stats(rel.ID).Rows > 0 {
			indexed.add(snap, rel, false)
		}
	}
	for _, rel := range d.declared {
		if rel.Starts != nil { // In a Kafka cluster even a new topic has further offsets, for the markers of transactions.
			declared.add(snap, rel, rel.Kind == catalog.Table)
		}
	}
	return declared, indexed
}

// derive performs the derivations of the relations that the Applier owns, for the append at pos. It reports whether it has read a topic.
func (a *Applier) derive(ctx context.Context, d derivations, pos log.Position) (hasRead bool, _ error) {
	for _, x := range d.indexes {
		if a.batch == nil || !a.owns(x.rel.ID) {
			continue
		}
		if err := a.fillIndex(x); err != nil {
			return false, err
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
	a.fromSQL = false // The records that a topic had before its relation are checked like a producer's.
	for _, rel := range d.declared {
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

// appendNewIndexes appends the indexes that a definition adds to a table, unless the same append drops them again. It adopts the entries
// that sessions have staged, because a session releases them once the append is applied.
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

// appendDeclared appends a relation that the append e creates, if its topic has earlier records. It counts them in the tick.
func (a *Applier) appendDeclared(list []*catalog.Relation, t *tick.Tick, created *catalog.Relation, e *log.Entry) ([]*catalog.Relation, error) {
	if topic := created.Topic.String(); a.loadingTopics[topic] { // All records of the topic take effect with this same append.
		delete(a.loadingTopics, topic)
		return list, nil
	}
	rel, ok := a.o.Catalog.Current().ByID(created.ID) // This is the definition at the end of the append.
	if !ok || !rel.IsTableOrStream() || rel.Replaces != 0 || rel.Events != nil {
		return list, nil
	}
	if a.batch == nil && rel.Kind == catalog.Table { // The heap may have rows of records that the log has lost since.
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
	for _, b := range e.Batches { // The ranges include the append's own records.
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
