package apply

import (
	"slices"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
)

func definesRelations(e *log.Entry) bool {
	return slices.ContainsFunc(e.Batches, func(b log.PartitionBatch) bool { return b.Partition.Topic == log.CatalogTopicID })
}

// standsAlone reports whether an append must be a tick of its own.
func (a *Applier) standsAlone(e *log.Entry) bool {
	return definesRelations(e) || a.isLarge(e) || writes(e, a.temporal.merged) || a.endsWait(e)
}

// endsTick reports whether no later append may share the tick of an append.
func (a *Applier) endsTick(e *log.Entry) bool {
	return writes(e, a.common.topics) || len(a.cuts) > 0 && !e.Position.Less(a.cuts[0])
}

// spanOf passes the rules of Cut on to the view maintainer, for the tick of some appends.
func (a *Applier) spanOf(t *tick.Tick, entries []log.Entry) (s tick.Span) {
	if len(t.Streams) == 0 || len(t.Edits) > 0 || t.Moment.Shared {
		return s
	}
	ofTable := func(b log.PartitionBatch) bool { // a transaction's marker counts for its records
		rel, ok := t.Catalog.ByTopic(b.Partition.Topic)
		return ok && rel.Kind == catalog.Table
	}
	for i := range entries {
		e := &entries[i]
		if e.Txn != 0 || a.standsAlone(e) || a.endsTick(e) || slices.ContainsFunc(e.Batches, ofTable) {
			return tick.Span{}
		}
		s = tick.Span{Open: true, Events: s.Events || writes(e, a.temporal.events), Tables: s.Tables || writes(e, a.temporal.tables), Until: a.arrivesBy(e, s.Until)}
	}
	return s
}
