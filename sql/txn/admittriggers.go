package txn

import (
	"fmt"
	"slices"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// A trigger runs in a session, and a Kafka producer has none. So a produced record that would fire a trigger is refused, unless the trigger's
// table says that its triggers are for SQL (catalog.TriggersOption).

// guardingTrigger is a trigger that a record must not pass. The zero value is none.
type guardingTrigger struct {
	on      *catalog.Relation
	trigger *catalog.TriggerDef
}

// guardingTriggers are those of a relation, for a record with a row and for a delete.
type guardingTriggers struct{ write, remove guardingTrigger }

func findGuardingTriggers(snap *catalog.Snapshot, r *catalog.Relation) (g guardingTriggers) {
	switch {
	case !snap.HasRoutines():
	case r.Kind == catalog.Stream:
		g.write = findFired(snap, r, catalog.OnInsert)
	default:
		g.write, g.remove = findFired(snap, r, catalog.OnInsert|catalog.OnUpdate), findFired(snap, r, catalog.OnDelete)
	}
	return g
}

// findFired returns a guarding trigger that events on r may fire, on r itself or through the actions of foreign keys.
func findFired(snap *catalog.Snapshot, r *catalog.Relation, events catalog.Event) guardingTrigger {
	type change struct {
		rel    *catalog.Relation
		events catalog.Event
	}
	for changes, i := []change{{r, events}}, 0; i < len(changes); i++ {
		c := changes[i]
		if t := c.rel.GuardingTrigger(c.events, false); t != nil {
			return guardingTrigger{c.rel, t}
		}
		for child, fk := range rows.Referring(snap, c.rel) {
			next := change{rel: child}
			if c.events&catalog.OnDelete != 0 && fk.OnDelete == catalog.Cascade {
				next.events = catalog.OnDelete
			} else if c.events&catalog.OnDelete != 0 && changesChildren(fk.OnDelete) {
				next.events = catalog.OnUpdate
			}
			// A record cannot change a primary key, but the action of a foreign key can.
			if c.events&catalog.OnUpdate != 0 && changesChildren(fk.OnUpdate) && (fk.Index != 0 || i > 0) {
				next.events |= catalog.OnUpdate
			}
			if next.events != 0 && !slices.Contains(changes, next) {
				changes = append(changes, next)
			}
		}
	}
	return guardingTrigger{}
}

func changesChildren(a catalog.Action) bool { return a != catalog.NoAction && a != catalog.Restrict }

// check returns a *log.RecordError for the first record that would pass a trigger.
func (g *guardingTriggers) check(d *ingest.Decoded) error {
	if *g == (guardingTriggers{}) {
		return nil
	}
	for i := range d.Changes {
		c, guard := &d.Changes[i], g.write
		if c.Row == nil {
			guard = g.remove
		}
		if guard.trigger != nil {
			return &log.RecordError{Index: int(c.Index), Message: fmt.Sprintf(
				"trigger %q on %q cannot run for a Kafka record: write with SQL or HTTP, or give that table the option %s = '%s'",
				guard.trigger.Name, guard.on.Name, catalog.TriggersOption, catalog.SQLOnly)}
		}
	}
	return nil
}
