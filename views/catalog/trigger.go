package catalog

import (
	"slices"
	"strconv"

	"github.com/miracledb/miracledb/internal/delta"
)

// Event is a set of kinds of statements, with the bits of pg_trigger.tgtype.
type Event uint8

// The events.
const (
	OnInsert Event = 4 << iota
	OnDelete
	OnUpdate
	OnTruncate
)

// OnChange is every event that a record can cause.
const OnChange = OnInsert | OnDelete | OnUpdate

// TriggerEvents lists the single events in the order of their bits.
var TriggerEvents = []Event{OnInsert, OnDelete, OnUpdate, OnTruncate}

var eventNames = []string{"INSERT", "DELETE", "UPDATE", "TRUNCATE"}

// Name returns the keyword of a single event.
func (e Event) Name() string { return eventNames[slices.Index(TriggerEvents, e)] }

// TriggerTiming is when a trigger fires.
type TriggerTiming string

// The timings.
const (
	Before    TriggerTiming = "BEFORE"
	After     TriggerTiming = "AFTER"
	InsteadOf TriggerTiming = "INSTEAD OF"
)

// The OID and the name of the built-in trigger function that skips updates which change nothing.
const (
	SuppressUpdates     delta.RelationID = 1291
	SuppressUpdatesName                  = "suppress_redundant_updates_trigger"
)

// TriggerDef is a trigger of a table, stream or view.
type TriggerDef struct {
	ID     delta.RelationID `json:"id"`
	Name   string           `json:"name"`
	Timing TriggerTiming    `json:"timing"`
	Events Event            `json:"events"`
	PerRow bool             `json:"per_row,omitempty"`
	// Columns are those of UPDATE OF.
	Columns []string `json:"columns,omitempty"`
	// When is a stored condition over Relation.TriggerRows, or "".
	When     string           `json:"when,omitempty"`
	Function delta.RelationID `json:"function"`
	Args     []string         `json:"args,omitempty"`
	// OldTable and NewTable name the transition tables.
	OldTable string `json:"old_table,omitempty"`
	NewTable string `json:"new_table,omitempty"`
	// Enabled is pg_trigger.tgenabled: O, D, R or A.
	Enabled string `json:"enabled"`
	// Constraint is set by CREATE CONSTRAINT TRIGGER. For Deferrable and Deferred see Index.
	Constraint bool   `json:"constraint,omitempty"`
	Deferrable bool   `json:"deferrable,omitempty"`
	Deferred   bool   `json:"deferred,omitempty"`
	Comment    string `json:"comment,omitempty"`
}

// Level returns ROW or STATEMENT.
func (t *TriggerDef) Level() string {
	if t.PerRow {
		return "ROW"
	}
	return "STATEMENT"
}

// TriggerIndex returns the index of a trigger, or -1.
func (r *Relation) TriggerIndex(name string) int {
	return slices.IndexFunc(r.Triggers, func(t TriggerDef) bool { return t.Name == name })
}

// HasTrigger reports whether the relation has a row trigger for one of some events.
func (r *Relation) HasTrigger(timing TriggerTiming, events Event) bool {
	return slices.ContainsFunc(r.Triggers, func(t TriggerDef) bool { return t.PerRow && t.Timing == timing && t.Events&events != 0 })
}

// TriggersOption says whether a relation's triggers guard all its writes ("all", the default). With SQLOnly, the relation also takes the
// writes that cannot run a trigger: the records of Kafka producers, and the changes of a subscription.
const (
	TriggersOption = "triggers"
	SQLOnly        = "sql_only"
)

// Fires reports whether the trigger is enabled for a writer. replica is set if session_replication_role is replica.
func (t *TriggerDef) Fires(replica bool) bool {
	switch t.Enabled {
	case "O": // ENABLE, the default
		return !replica
	case "R": // ENABLE REPLICA
		return replica
	}
	return t.Enabled == "A" // ENABLE ALWAYS
}

// FiringTrigger returns a trigger that fires for one of the events, or nil. See Fires for replica.
func (r *Relation) FiringTrigger(events Event, replica bool) *TriggerDef {
	for i := range r.Triggers {
		if t := &r.Triggers[i]; t.Events&events != 0 && t.Fires(replica) {
			return t
		}
	}
	return nil
}

// GuardingTrigger is FiringTrigger for a writer that cannot run triggers, and must be refused unless the result is nil.
func (r *Relation) GuardingTrigger(events Event, replica bool) *TriggerDef {
	if r.Options[TriggersOption] == SQLOnly {
		return nil
	}
	return r.FiringTrigger(events, replica)
}

// TriggerColumn returns the name of a column of TriggerRows. side is "old" or "new". place is the index of a column of the relation, or -1
// for the whole row.
func TriggerColumn(side string, place int) string { return side + "." + strconv.Itoa(place+1) }

// TriggerRows describes what the condition of a trigger sees: the old row as a whole and its columns, and then the same for the new row.
// The columns are named by their numbers, so a rename does not affect the condition.
func (r *Relation) TriggerRows() *Relation {
	rows := &Relation{Schema: r.Schema, Name: r.Name, Kind: r.Kind, Enums: r.Enums}
	for _, side := range []string{"old", "new"} {
		rows.Columns = append(rows.Columns, Column{Name: TriggerColumn(side, -1), Type: r.RowType()})
		for i, c := range r.Columns {
			rows.Columns = append(rows.Columns, Column{Name: TriggerColumn(side, i), Type: c.Type, Collation: c.Collation})
		}
	}
	return rows
}
