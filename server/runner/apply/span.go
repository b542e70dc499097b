package apply

import (
	"slices"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
)

// A tick normally merges as many appends as the applier has read. This file has the rules for the appends that must be alone in their tick, or
// last in it. The outcome is also recorded in the tick's Span, because a lagging view merges whole ticks and must obey the same rules.

func definesRelations(e *log.Entry) bool {
	return slices.ContainsFunc(e.Batches, func(b log.PartitionBatch) bool { return b.Partition.Topic == log.CatalogTopicID })
}

// standsAlone reports whether an append must be a tick of its own.
func (a *Applier) standsAlone(e *log.Entry) bool {
	return a.needsOwnStep(e) || writesAnyOf(e, a.temporal.alone)
}

// needsOwnStep reports whether every view must process an append separately from other appends. That is so if the append changes the catalog,
// is large, ends an outage of the server, or expires rejected records or the recorded errors of views.
func (a *Applier) needsOwnStep(e *log.Entry) bool {
	orders := a.ordersOf(e)
	return definesRelations(e) || a.isLarge(e) || orders.Waited || orders.ExpiresFailures()
}

// expiresRows reports whether an append orders rows of streams to expire. Such an append ends its tick, but a view may still merge that tick
// with later ticks.
func (a *Applier) expiresRows(e *log.Entry) bool { return len(a.ordersOf(e).Expire) > 0 }

// changesJoinedTable reports whether an append may change a table that a temporal join looks up. An expiration of rows counts too, because the
// joined table can be a view over a stream whose rows expire.
func (a *Applier) changesJoinedTable(e *log.Entry) bool {
	return writesAnyOf(e, a.temporal.tables) || len(a.temporal.tables) > 0 && a.expiresRows(e)
}

// endsTick reports whether an append must be the last in its tick, because all members of a cluster end a tick there, or because the replay
// must stop at its Position (a.tickEnds).
func (a *Applier) endsTick(e *log.Entry) bool {
	isCommonEnd := writesAnyOf(e, a.common.topics) || a.ordersOf(e).InCluster
	return isCommonEnd || len(a.tickEnds) > 0 && !e.Position.Less(a.tickEnds[0])
}

// spanOf returns the tick.Span of a tick, which lets the views merge ticks by the same rules as CountNextTick.
func (a *Applier) spanOf(t *tick.Tick, entries []log.Entry) (s tick.Span) {
	// A tick whose changes may reach the views in several parts is never merged with other ticks.
	isUnboundedInBackground := a.size.isUnbounded && t.Deferred != nil
	inParts := a.size.isLarge || t.Parts != nil || isUnboundedInBackground
	s.IsMergeable = !inParts
	s.EndsMerge = t.Moment.Shared
	s.Commits = len(t.Edits)+len(t.Large) > 0 || t.Deferred != nil
	for i := range entries {
		e := &entries[i]
		s.IsMergeable = s.IsMergeable && !a.needsOwnStep(e)
		s.IsSingle = s.IsSingle || writesAnyOf(e, a.temporal.alone)
		s.EndsMerge = s.EndsMerge || a.endsTick(e)
		s.Events = s.Events || writesAnyOf(e, a.temporal.events)
		s.Tables = s.Tables || a.changesJoinedTable(e)
		s.Commits = s.Commits || e.Txn != 0
	}
	return s
}
