package walsender

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
)

const (
	// holder is the name under which slots register with views.Holders.
	holder = "slots"
	// alarmAfter is the lag from which a slot is an alarm. A restart of a subscriber takes less.
	alarmAfter = 15 * time.Minute
)

// The values of pg_replication_slots.wal_status.
const (
	reserved   = "reserved"
	unreserved = "unreserved"
	lost       = "lost"
)

// isOfOtherLog reports whether the log was restored since the slot was made. Its subscriber may have changes that this log lacks, under LSNs
// that now mean others.
func (s *Slots) isOfOtherLog(e *entry) bool { return e.Confirmed.Epoch != s.o.Log.End().Epoch }

// hasLapsed reports whether a slot keeps no history any more.
func (s *Slots) hasLapsed(e *entry) bool {
	return s.isOfOtherLog(e) || s.o.Clock.Now().Sub(e.Time) > s.o.MaxLag
}

func (s *Slots) statusOf(e *entry) string {
	switch {
	case !s.hasLapsed(e):
		return reserved
	case s.isOfOtherLog(e) || e.Confirmed.Less(s.o.Tables.UndoFloor()):
		return lost
	}
	return unreserved
}

// relationsOf returns the stored relations whose changes a slot may send. One of several publications is listed several times.
func relationsOf(snap *catalog.Snapshot, e *entry) (list []*catalog.Relation) {
	for _, p := range snap.In(e.Database).Publications() {
		if !e.isFor(p.Name) {
			continue
		}
		for _, m := range snap.MembersOf(p) {
			if rel, ok := snap.ByID(m.Relation); ok {
				list = append(list, rel)
			}
		}
	}
	return list
}

// RegisterHolds registers the changes that subscribers have not confirmed, so that they are kept.
func (s *Slots) RegisterHolds(holders *views.Holders) {
	holders.Register(holder, views.UndoRecords, func(id delta.RelationID) []views.HistoryHold {
		s.refresh()
		return s.listHolds(id, func(rel *catalog.Relation) bool { return rel.Kind != catalog.Stream })
	})
	// The column store asks for these while it applies a tick, so the log is not read.
	holders.Register(holder, views.ExpiringRows, func(id delta.RelationID) []views.HistoryHold {
		return s.listHolds(id, (*catalog.Relation).OnlyAdds)
	})
}

func (s *Slots) listHolds(id delta.RelationID, needs func(*catalog.Relation) bool) (holds []views.HistoryHold) {
	snap := s.o.Catalog.Current()
	for name, e := range s.all() {
		if s.hasLapsed(&e) {
			continue
		}
		seen := map[delta.RelationID]bool{}
		for _, rel := range relationsOf(snap, &e) {
			if (id == 0 || id == rel.ID) && needs(rel) && !seen[rel.ID] {
				seen[rel.ID], holds = true, append(holds, views.HistoryHold{Name: name, Relation: rel.ID, After: e.Confirmed})
			}
		}
	}
	return holds
}

// Alarms reports the slots that are lost or far behind.
func (s *Slots) Alarms(raise func(severity, message, hint string)) {
	s.refresh()
	all := s.all()
	for _, name := range slices.Sorted(maps.Keys(all)) {
		e := all[name]
		if lag := s.o.Clock.Now().Sub(e.Time); s.statusOf(&e) == lost {
			raise("warning", fmt.Sprintf("replication slot %q is lost", name), "Drop it with pg_drop_replication_slot, and subscribe again.")
		} else if lag > alarmAfter {
			raise("warning", fmt.Sprintf("the subscriber of replication slot %q is %v behind", name, lag.Truncate(time.Minute)),
				"Its own log says why. Drop a slot that is not needed with pg_drop_replication_slot, because it keeps history on disk.")
		}
	}
}
