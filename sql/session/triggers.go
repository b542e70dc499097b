package session

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/routine"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file compiles the triggers of a relation (relationTriggers), and runs them for one statement (triggerRunner).

// relationTriggers are the compiled triggers of a relation.
type relationTriggers struct {
	rel  *catalog.Relation
	list []trigger
	// visible are the indexes of the relation's columns that are not hidden. OLD and NEW consist of these columns.
	visible []int
	// observesInserts is set if a trigger may notice which rows of an INSERT have been written so far. The rows cannot be inserted in batches then.
	observesInserts bool
}

type trigger struct {
	*catalog.TriggerDef
	function *routine.Function
	when     expr.Predicate // nil if there is no WHEN condition
	// columns are the indexes of the columns in UPDATE OF. For a generated column, they also include the columns from which it is computed.
	columns []int
}

func (s *Session) triggersOf(rel *catalog.Relation) (*relationTriggers, error) {
	scope, snap := s.routineScope(), s.snapshot()
	if all := scope.triggers[rel]; all != nil {
		return all, nil
	}
	all := &relationTriggers{rel: rel, list: make([]trigger, len(rel.Triggers))}
	for i := range rel.Columns {
		if !rel.Columns[i].Hidden {
			all.visible = append(all.visible, i)
		}
	}
	for i := range rel.Triggers {
		t := &all.list[i]
		if err := t.compile(&rel.Triggers[i], rel, snap); err != nil {
			return nil, err
		}
		if t.PerRow && t.Events&catalog.OnInsert != 0 && t.mayReadTablesBetweenRows(snap) {
			all.observesInserts = true
		}
	}
	scope.triggers[rel] = all
	return all, nil
}

// mayReadTablesBetweenRows reports whether a row-level trigger may run a query while its statement is still writing rows.
func (t *trigger) mayReadTablesBetweenRows(snap *catalog.Snapshot) bool {
	if catalog.CalledIn(t.When) != nil { // WHEN calls a function, and is evaluated when the row is written, even for an AFTER trigger.
		return true
	}
	return t.Timing == catalog.Before && bind.MayUseTables(snap, t.function.Def)
}

func (t *trigger) compile(def *catalog.TriggerDef, rel *catalog.Relation, snap *catalog.Snapshot) error {
	t.TriggerDef, t.function = def, &routine.Function{Def: snap.Routine(def.Function), Result: routine.Type{Type: rel.RowType()}}
	// The built-in suppress_redundant_updates_trigger has no definition in the catalog.
	if t.function.Def == nil && def.Function != catalog.SuppressUpdates {
		return errs.SQL(codes.UndefinedFunction, "the function of trigger %q was dropped", def.Name)
	}
	for _, name := range def.Columns {
		i := rel.ColumnIndex(name)
		t.columns = append(t.columns, i)
		if rel.Columns[i].Generated == "" {
			continue
		}
		e, err := bind.Generated(rel, i)
		if err != nil {
			return err
		}
		expr.Walk(e, func(e expr.Expr) bool {
			if c, ok := e.(*expr.Column); ok {
				t.columns = append(t.columns, c.Index)
			}
			return true
		})
	}
	if def.When == "" {
		return nil
	}
	over := rel.TriggerRows()
	over.Enums = snap.Enums()
	cond, err := bind.Condition(def.When, over)
	if err == nil {
		t.when, err = expr.CompilePredicate(cond)
	}
	return err
}

// record converts a stored row to the value of OLD or NEW, which lacks the hidden columns. A nil row gives NULL.
func (r *relationTriggers) record(stored row.Row) row.Value {
	if stored == nil {
		return row.Null
	}
	fields := make([]row.Value, len(r.visible))
	for i, column := range r.visible {
		fields[i] = stored[column]
	}
	return row.NewRecord(fields)
}

// triggerRunner runs the triggers of one statement, including those caused by its WITH and by the ON DELETE and ON UPDATE actions of foreign
// keys. It implements write.Triggers.
//
// The method Announce runs the statement-level BEFORE triggers, and Before runs the row-level ones. After queues the row-level AFTER triggers,
// and Conclude queues the statement-level ones. The queue runs at the end of the statement (triggerqueue.go). A deferred constraint trigger is
// then set aside until the commit or SET CONSTRAINTS (deferredtriggers.go).
type triggerRunner struct {
	s *Session
	// statement supplies ectx, so that stable trigger functions and conditions read the statement's snapshot.
	statement *frame
	ectx      *expr.Ctx
	// replica is set if session_replication_role is replica.
	replica bool
	// events has an entry for each relation and kind of change (such as INSERT) in the statement, in the order in which Announce has added them.
	events []*triggerEvent
	queue  triggerQueue
	// transitionBytes is the size of the rows in the transition tables of all events.
	transitionBytes int64
}

// triggerEvent is the state of one kind of change, such as UPDATE, to one relation within a statement. old and next are its transition tables.
type triggerEvent struct {
	*relationTriggers
	number    int // its index in triggerRunner.events
	event     catalog.Event
	assigned  []int
	old, next []row.Value
	// closed is set once a trigger has read the transition tables. As in PostgreSQL, later changes then start new ones, in a new triggerEvent.
	closed bool
	// concluded counts how often the statement-level AFTER triggers have been queued for this event. Only the entries queued last are run.
	concluded int64
}

// find returns the newest entry of f.events for a relation and a kind of change, or nil.
func (f *triggerRunner) find(rel *catalog.Relation, event catalog.Event) *triggerEvent {
	for _, e := range slices.Backward(f.events) {
		if e.rel.ID == rel.ID && e.event == event {
			return e
		}
	}
	return nil
}

// reset discards the queued triggers and the transition tables. f may be nil.
func (f *triggerRunner) reset() {
	if f == nil || f.events == nil {
		return
	}
	f.queue.close()
	// A negative size returns the memory of the transition tables.
	_ = f.s.routines.stack.Hold(-f.transitionBytes)
	f.events, f.transitionBytes = nil, 0
}

// triggerChange is the change for which triggers are fired. old and next are the row before and after it, and are both nil for statement-level
// triggers. assigned are the columns that an UPDATE sets.
type triggerChange struct {
	event     catalog.Event
	assigned  []int
	old, next row.Row
}

func rowChange(assigned []int, old, next row.Row) triggerChange {
	c := triggerChange{catalog.OnUpdate, assigned, old, next}
	if old == nil {
		c.event = catalog.OnInsert
	} else if next == nil {
		c.event = catalog.OnDelete
	}
	return c
}

// eachDue calls fn with the index in on.list of each trigger that must fire for the change c: it has the given timing, is enabled, matches the
// change, and passes its WHEN condition.
func (f *triggerRunner) eachDue(on *triggerEvent, timing catalog.TriggerTiming, c triggerChange, fn func(i int) error) (err error) {
	for i := 0; i < len(on.list) && err == nil; i++ {
		t := &on.list[i]
		due := t.Timing == timing && t.Fires(f.replica) && t.matches(&c)
		if due && t.when != nil {
			// The WHEN condition is compiled against a single row, which has OLD as a record, OLD's columns, NEW as a record, and NEW's columns.
			half := 1 + len(on.rel.Columns)
			both := make(row.Row, 2*half)
			both[0], both[half] = on.record(c.old), on.record(c.next)
			copy(both[1:half], c.old)
			copy(both[half+1:], c.next)
			due, err = t.when(f.ectx, both)
		}
		if due {
			err = fn(i)
		}
	}
	return err
}

// matches reports whether a change is of a kind and a level (row or statement) for which the trigger is defined. For a trigger with UPDATE OF,
// an update must also assign one of the listed columns.
func (t *trigger) matches(c *triggerChange) bool {
	isRowChange := c.old != nil || c.next != nil
	if t.Events&c.event == 0 || t.PerRow != isRowChange {
		return false
	}
	if c.event != catalog.OnUpdate || t.columns == nil {
		return true
	}
	return slices.ContainsFunc(c.assigned, func(column int) bool { return slices.Contains(t.columns, column) })
}

// run fires the trigger on.list[i] and returns its result. A deferred constraint trigger is queued for the commit instead.
func (f *triggerRunner) run(on *triggerEvent, i int, old, next row.Value) (row.Value, error) {
	t := &on.list[i]
	if t.Function == catalog.SuppressUpdates { // This is the built-in suppress_redundant_updates_trigger, which skips unchanged rows.
		if bytes.Equal(row.EncodeRow(nil, old.List()), row.EncodeRow(nil, next.List())) {
			return row.Null, nil
		}
		return next, nil
	}
	e := &routine.Firing{Trigger: t.TriggerDef, Relation: on.rel, Event: on.event, Old: old, New: next}
	if t.OldTable != "" || t.NewTable != "" {
		e.OldTable, e.NewTable, on.closed = row.NewList(on.old), row.NewList(on.next), true
	}
	if f.s.writeTx().Defers(t.TriggerDef) {
		return row.Null, f.s.deferTrigger(t.function, e)
	}
	return f.s.fire(f.ectx, t.function, e)
}

func (s *Session) fire(ectx *expr.Ctx, function *routine.Function, e *routine.Firing) (row.Value, error) {
	r := &s.routines
	r.triggerDepth, r.writeTargets = r.triggerDepth+1, append(r.writeTargets, e.Relation)
	defer func() { r.triggerDepth, r.writeTargets = r.triggerDepth-1, r.writeTargets[:len(r.writeTargets)-1] }()
	return function.Fire(ectx, e)
}

// Announce registers that the statement may cause an event on a relation, and runs the statement-level BEFORE triggers. A repeated call does
// nothing, unless a trigger has read the event's transition tables since.
func (f *triggerRunner) Announce(rel *catalog.Relation, event catalog.Event, assigned []int) error {
	if e := f.find(rel, event); e != nil && !e.closed {
		return nil
	}
	all, err := f.s.triggersOf(rel)
	if err != nil {
		return err
	}
	if f.events == nil {
		f.ectx, f.replica = f.statement.expression(nil), f.s.isReplica()
	}
	on := &triggerEvent{relationTriggers: all, number: len(f.events), event: event, assigned: assigned}
	f.events = append(f.events, on)
	return f.eachDue(on, catalog.Before, triggerChange{event: event, assigned: assigned}, func(i int) error {
		_, err := f.run(on, i, row.Null, row.Null)
		return err
	})
}

// ObservesInserts implements write.Triggers. It reports whether a trigger may notice which rows the statement has inserted so far.
func (f *triggerRunner) ObservesInserts(rel *catalog.Relation) bool {
	return f.find(rel, catalog.OnInsert).observesInserts
}

// BeginAction implements write.Triggers. It is called before the ON DELETE or ON UPDATE action of a foreign key of rel. Until end is called, the
// session acts as the owner of rel, and pg_trigger_depth() is one higher.
func (f *triggerRunner) BeginAction(rel *catalog.Relation) (end func()) {
	s := f.s
	s.routines.triggerDepth++
	if s.who().Role.OID == rel.OwnerID() {
		return func() { s.routines.triggerDepth-- }
	}
	outer := s.routines.definer
	s.actAs(rel.OwnerID())
	return func() {
		s.routines.triggerDepth--
		s.actAs(outer)
	}
}

// Before runs the row-level BEFORE triggers, or for a view the INSTEAD OF triggers. They may modify the new row, next, in place. Before reports
// false if a trigger returns NULL, which skips the row.
func (f *triggerRunner) Before(rel *catalog.Relation, assigned []int, old, next row.Row) (bool, error) {
	c, timing := rowChange(assigned, old, next), catalog.Before
	on := f.find(rel, c.event)
	if rel.Kind == catalog.View {
		timing = catalog.InsteadOf
	}
	err := f.eachDue(on, timing, c, func(i int) error {
		v, err := f.run(on, i, on.record(old), on.record(next))
		if err != nil || v.IsNull() {
			// ErrEnough stops eachDue, so the remaining triggers do not run for a skipped row.
			return cmp.Or(err, routine.ErrEnough)
		}
		// The record that the trigger has returned becomes the new row. A DELETE has no new row.
		for k := 0; k < len(on.visible) && next != nil; k++ {
			next[on.visible[k]] = v.List()[k]
		}
		return nil
	})
	if err == routine.ErrEnough {
		return false, nil
	}
	return err == nil, err
}
