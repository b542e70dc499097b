package write

import (
	"bytes"
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// This file calls a statement's triggers at the right moments, through the interface Triggers. The package runs no trigger itself, because
// that needs a SQL session.

// Origin is where a statement's changes come from.
type Origin uint8

// The origins.
const (
	SQL    Origin = iota // INSERT, UPDATE, DELETE, MERGE, COPY and TRUNCATE, with the actions of foreign keys
	Record               // a produced record that is tried again
	CDC                  // a subscription
	Undo
	Repair
	Rewrite // DDL that checks or copies rows
)

// Triggers runs the triggers of one statement. In its methods, old is nil for an insert and next for a delete.
type Triggers interface {
	// Announce says that the statement may cause an event (insert, update or delete), whether or not it finds rows.
	Announce(rel *catalog.Relation, event catalog.Event, assigned []int) error
	// Before may change next. It reports whether the change is to be made.
	Before(rel *catalog.Relation, assigned []int, old, next row.Row) (bool, error)
	// After queues the triggers of a row, for which the transaction has made the changes with the numbers in [from, to).
	After(rel *catalog.Relation, assigned []int, old, next row.Row, from, to int) error
	// Conclude queues the statement-level AFTER triggers of events that were passed to Announce. They replace queued ones of the same
	// events.
	Conclude(rel *catalog.Relation, events catalog.Event) error
	// Next returns the number of the change at which the first queued trigger is due: it runs before that change's foreign keys are
	// enforced. FireNext runs it.
	Next() (before int, queued bool)
	FireNext() error
	// ObservesInserts reports whether a trigger of a relation that was passed to Announce may notice which rows the statement has inserted
	// so far.
	ObservesInserts(rel *catalog.Relation) bool
	// BeginAction precedes the ON DELETE or ON UPDATE action of a foreign key of a relation. It counts as a level of triggers, and runs as
	// the relation's owner.
	BeginAction(rel *catalog.Relation) (end func())
}

// Fire makes the statement run triggers, if its origin is SQL. Every other origin repeats or reverses changes whose triggers have run.
func (s *Statement) Fire(t Triggers) {
	if s.origin == SQL {
		s.triggers = t
	}
}

// Fires reports whether changes of the table may run triggers.
func (t *Table) Fires() bool { return t.triggers != nil && len(t.Relation.Triggers) > 0 }

// Announce must be called before the statement's inserts, updates or deletes, for the statement-level triggers. assigned are the columns of
// an update.
func (t *Table) Announce(event catalog.Event, assigned []int) error {
	if !t.Fires() {
		return nil
	}
	if event == catalog.OnUpdate {
		t.Assigned = assigned
	}
	t.announced |= event
	return t.triggers.Announce(t.Relation, event, assigned)
}

// Conclude queues the statement-level AFTER triggers of the events passed to Announce. It must be called after the rows have changed.
func (t *Table) Conclude() error {
	events := t.announced
	if events == 0 {
		return nil
	}
	t.announced = 0
	return t.triggers.Conclude(t.Relation, events)
}

// ErrTriggeredChange says that a function or trigger has changed a row that its statement was about to change.
var ErrTriggeredChange = errs.SQL("27000", "tuple to be updated was already modified by an operation triggered by the current command").
	WithHint("Consider using an AFTER trigger instead of a BEFORE trigger to propagate changes to other rows.")

// fireBefore runs the BEFORE triggers of a row. key is the key of the row old. proceed is false if a trigger skips the row or fails.
func (t *Table) fireBefore(key []byte, old, next row.Row) (proceed bool, err error) {
	if !t.Fires() {
		return true, nil
	}
	changes := t.tx.Count()
	switch proceed, err = t.triggers.Before(t.Relation, t.Assigned, old, next); {
	case err != nil:
		return false, err
	case !proceed:
		t.Skipped++
	case old != nil && t.tx.Count() > changes && t.tx.Touched(t.Relation.ID, key, changes):
		return false, ErrTriggeredChange
	}
	return proceed, nil
}

// fireAfter queues the AFTER triggers of the row that was written last, unless that has failed with err.
func (t *Table) fireAfter(old, next row.Row, err error) error {
	if err != nil || !t.Fires() {
		return err
	}
	to := t.tx.Count()
	from := to - 1
	if old != nil && next != nil && !bytes.Equal(rows.Key(nil, t.Relation, old), rows.Key(nil, t.Relation, next)) {
		from-- // A new key takes a deletion and an insertion.
	}
	return t.triggers.After(t.Relation, t.Assigned, old, next, from, to)
}

// ObservesInserts reports whether a trigger may notice which rows the statement has inserted so far.
func (t *Table) ObservesInserts() bool { return t.Fires() && t.triggers.ObservesInserts(t.Relation) }

// minFiringBatch is the least number of rows that insertFiring writes together.
const minFiringBatch = 100

// insertFiring is InsertAll for a table with triggers. Where no trigger can tell, it runs all BEFORE triggers first and writes the rows together.
func (t *Table) insertFiring(ctx context.Context, rs []row.Row) (n int, err error) {
	if len(rs) < minFiringBatch || t.Relation.Kind != catalog.Table || hasDeferrable(t.Relation) || t.ObservesInserts() {
		for ; n < len(rs); n++ {
			if _, err := t.Insert(ctx, slices.Clone(rs[n]), nil); err != nil {
				return n, err
			}
		}
		return n, nil
	}
	// kept has the rows that no BEFORE trigger has skipped, and places has their indexes in rs.
	kept, places := make([]row.Row, 0, len(rs)), make([]int, 0, len(rs))
	var invalid error // reported last, because an earlier row may fail on a duplicate key
	for ; n < len(rs); n++ {
		var proceed bool
		if proceed, invalid = t.fireBefore(nil, nil, rs[n]); proceed {
			invalid = t.validate(rs[n])
		}
		if invalid != nil {
			break
		}
		if proceed {
			kept, places = append(kept, rs[n]), append(places, n)
		}
	}
	first := t.tx.Count()
	written, err := t.tx.InsertAll(t.Relation, kept)
	if err != nil {
		return 0, err
	}
	for i, r := range kept {
		if written {
			err = t.triggers.After(t.Relation, nil, nil, r, first+i, first+i+1)
		} else {
			_, err = t.insert(ctx, slices.Clone(r), nil)
		}
		if err != nil {
			return places[i], err
		}
	}
	if err := invalid; err != nil {
		return n, err
	}
	return n, t.checkSize()
}

// Defers reports whether a trigger waits for the transaction's end.
func (t *Transaction) Defers(trigger *catalog.TriggerDef) bool {
	return trigger.Deferrable && t.defers(trigger.ID, trigger.Deferred)
}
