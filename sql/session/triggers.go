package session

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/routine"
	"github.com/miracledb/miracledb/sql/write"
	"github.com/miracledb/miracledb/views/catalog"
)

// relationTriggers are the triggers of a relation, ready to run.
type relationTriggers struct {
	rel  *catalog.Relation
	list []trigger
	// visible are the columns that OLD and NEW have.
	visible []int
	// observesInserts says that a trigger may notice which rows of an INSERT have been written so far.
	observesInserts bool
}

type trigger struct {
	*catalog.TriggerDef
	function *routine.Function
	when     expr.Predicate // nil: always
	// columns are those of UPDATE OF, and those that its generated columns are computed from.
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
		if t.PerRow && t.Events&catalog.OnInsert != 0 && (catalog.CalledIn(t.When) != nil || t.Timing == catalog.Before && bind.MayUseTables(snap, t.function.Def)) {
			all.observesInserts = true
		}
	}
	scope.triggers[rel] = all
	return all, nil
}

func (t *trigger) compile(def *catalog.TriggerDef, rel *catalog.Relation, snap *catalog.Snapshot) error {
	t.TriggerDef, t.function = def, &routine.Function{Def: snap.Routine(def.Function), Result: routine.Type{Type: rel.RowType()}}
	if t.function.Def == nil && def.Function != catalog.SuppressUpdates {
		return errs.SQL(codes.UndefinedFunction, "the function of trigger %q was dropped", def.Name)
	}
	for _, name := range def.Columns {
		i := rel.ColumnIndex(name)
		if t.columns = append(t.columns, i); rel.Columns[i].Generated == "" {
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
	cond, err := bind.AnalyzeExpr(def.When, over)
	if err == nil {
		t.when, err = expr.CompilePredicate(cond)
	}
	return err
}

// record returns a row, which may be nil, as a value of the relation's row type.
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

// firing runs the triggers of one statement, with its WITH and the actions of its foreign keys. It implements write.Triggers.
type firing struct {
	s    *Session
	ectx *expr.Ctx
	// replica is session_replication_role = replica.
	replica bool
	// targets are in the order in which the statement came to them.
	targets []*triggerTarget
	// held is the memory of transition tables.
	held int64
}

// triggerTarget is what a statement has done to one relation.
type triggerTarget struct {
	*relationTriggers
	events []*triggerEvent
	// queue has the AFTER triggers of rows that are due: the index of the trigger, the event, the old and the new row.
	queue  *exec.Spool
	queued int64
}

// triggerEvent is one kind of change, with its transition tables.
type triggerEvent struct {
	event     catalog.Event
	assigned  []int
	old, next []row.Value
}

func (t *triggerTarget) find(event catalog.Event) *triggerEvent {
	for _, e := range t.events {
		if e.event == event {
			return e
		}
	}
	return nil
}

// reset forgets all events. f may be nil.
func (f *firing) reset() {
	if f == nil || f.targets == nil {
		return
	}
	for _, t := range f.targets {
		if t.queue != nil {
			t.queue.Close()
		}
	}
	_ = f.s.routines.stack.Hold(-f.held)
	f.targets, f.held = nil, 0
}

func (f *firing) target(rel *catalog.Relation) *triggerTarget {
	for _, t := range f.targets {
		if t.rel.ID == rel.ID {
			return t
		}
	}
	return nil
}

// change is a row before and after an event. Both are nil for the triggers of a statement.
type change struct {
	event     catalog.Event
	assigned  []int
	old, next row.Row
}

func rowChange(assigned []int, old, next row.Row) change {
	c := change{catalog.OnUpdate, assigned, old, next}
	if old == nil {
		c.event = catalog.OnInsert
	} else if next == nil {
		c.event = catalog.OnDelete
	}
	return c
}

// eachDue calls fn with the index of each trigger that a change fires at some time.
func (f *firing) eachDue(on *triggerTarget, timing catalog.TriggerTiming, c change, fn func(i int) error) (err error) {
	for i := 0; i < len(on.list) && err == nil; i++ {
		t := &on.list[i]
		due := t.Timing == timing && t.Events&c.event != 0 && t.PerRow == (c.old != nil || c.next != nil) &&
			(t.Enabled == "O" && !f.replica || t.Enabled == "R" && f.replica || t.Enabled == "A") &&
			(c.event != catalog.OnUpdate || t.columns == nil || slices.ContainsFunc(c.assigned, func(column int) bool { return slices.Contains(t.columns, column) }))
		if due && t.when != nil {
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

func (f *firing) run(on *triggerTarget, i int, event catalog.Event, old, next row.Value) (row.Value, error) {
	t := &on.list[i]
	if t.Function == catalog.SuppressUpdates {
		if bytes.Equal(row.EncodeRow(nil, old.List()), row.EncodeRow(nil, next.List())) {
			return row.Null, nil
		}
		return next, nil
	}
	e := &routine.Firing{Trigger: t.TriggerDef, Relation: on.rel, Event: event, Old: old, New: next}
	if t.OldTable != "" || t.NewTable != "" {
		e.OldTable, e.NewTable = row.NewList(on.find(event).old), row.NewList(on.find(event).next)
	}
	if f.s.written().Defers(t.TriggerDef) {
		return row.Null, f.s.deferTrigger(t.function, e)
	}
	return f.s.fire(f.ectx, t.function, e)
}

func (s *Session) fire(ectx *expr.Ctx, function *routine.Function, e *routine.Firing) (row.Value, error) {
	r := &s.routines
	r.triggerDepth, r.writing = r.triggerDepth+1, append(r.writing, e.Relation)
	defer func() { r.triggerDepth, r.writing = r.triggerDepth-1, r.writing[:len(r.writing)-1] }()
	return function.Fire(ectx, e)
}

func (f *firing) runForStatement(on *triggerTarget, timing catalog.TriggerTiming, e *triggerEvent) error {
	return f.eachDue(on, timing, change{event: e.event, assigned: e.assigned}, func(i int) error {
		_, err := f.run(on, i, e.event, row.Null, row.Null)
		return err
	})
}

// Announce runs the BEFORE triggers of the statement, once for each relation and event.
func (f *firing) Announce(rel *catalog.Relation, event catalog.Event, assigned []int) error {
	on := f.target(rel)
	if on == nil {
		all, err := f.s.triggersOf(rel)
		if err != nil {
			return err
		}
		on = &triggerTarget{relationTriggers: all}
		f.targets, f.ectx, f.replica = append(f.targets, on), f.s.expression(nil), f.s.isReplica()
	}
	if on.find(event) != nil {
		return nil
	}
	on.events = append(on.events, &triggerEvent{event: event, assigned: assigned})
	return f.runForStatement(on, catalog.Before, on.find(event))
}

// ObservesInserts implements write.Triggers.
func (f *firing) ObservesInserts(rel *catalog.Relation) bool { return f.target(rel).observesInserts }

// ActAsOwner implements write.Triggers.
func (f *firing) ActAsOwner(rel *catalog.Relation) (restore func()) {
	if f.s.who().Role.OID == rel.OwnerID() {
		return func() {}
	}
	outer := f.s.routines.definer
	f.s.actAs(rel.OwnerID())
	return func() { f.s.actAs(outer) }
}

// Before runs the BEFORE triggers of a row, or for a view its INSTEAD OF triggers.
func (f *firing) Before(rel *catalog.Relation, assigned []int, old, next row.Row) (bool, error) {
	on, c, timing := f.target(rel), rowChange(assigned, old, next), catalog.Before
	if rel.Kind == catalog.View {
		timing = catalog.InsteadOf
	}
	err := f.eachDue(on, timing, c, func(i int) error {
		v, err := f.run(on, i, c.event, on.record(old), on.record(next))
		if err != nil || v.IsNull() {
			return cmp.Or(err, routine.ErrEnough)
		}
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

// After queues the AFTER triggers of a row, and adds the row to the transition tables.
func (f *firing) After(rel *catalog.Relation, assigned []int, old, next row.Row) error {
	on, c := f.target(rel), rowChange(assigned, old, next)
	if slices.ContainsFunc(on.list, func(t trigger) bool { return t.Events == c.event && (t.OldTable != "" || t.NewTable != "") }) {
		e, size := on.find(c.event), old.Bytes()+next.Bytes()
		e.old, e.next, f.held = append(e.old, on.record(old)), append(e.next, on.record(next)), f.held+size
		if err := f.s.routineStack().Hold(size); err != nil {
			return err
		}
	}
	return f.eachDue(on, catalog.After, c, func(i int) error {
		if on.queued++; on.queue == nil {
			on.queue = exec.NewSpool(cursorMemory, f.s.reader.Spill())
		}
		return on.queue.Add(row.Row{row.NewInt(int64(i)), row.NewInt(int64(c.event)), on.record(old), on.record(next)})
	})
}

// finish runs the AFTER triggers: for each relation those of its rows, and then those of the statement.
func (f *firing) finish() error {
	defer f.reset()
	for _, on := range f.targets {
		for n := range on.queued {
			e, err := on.queue.At(n)
			if err == nil {
				_, err = f.run(on, int(e[0].Int()), catalog.Event(e[1].Int()), e[2], e[3])
			}
			if err != nil {
				return err
			}
		}
		for _, e := range slices.Backward(on.events) {
			if err := f.runForStatement(on, catalog.After, e); err != nil {
				return err
			}
		}
	}
	return nil
}

// deferredTriggers are the constraint triggers that wait for the end of the transaction.
type deferredTriggers struct {
	events []deferredTrigger
	// saved has the state at each savepoint, by its depth.
	saved map[int]savedDeferrals
}

type savedDeferrals struct {
	events []deferredTrigger
	timing write.Timing
}

type deferredTrigger struct {
	function *routine.Function
	event    *routine.Firing
	// bytes is the memory of this event and all before it.
	bytes int64
}

func (d *deferredTriggers) savepoint(depth int, timing write.Timing) {
	if d.saved == nil {
		d.saved = map[int]savedDeferrals{}
	}
	d.saved[depth] = savedDeferrals{d.events, timing}
}

// rewindWrites follows a rollback to a moment at which some triggers were deferred.
func (s *Session) rewindWrites(deferred []deferredTrigger) {
	if s.deferred.events = deferred; s.writes != nil {
		s.writes.Rewind()
	}
}

func (s *Session) deferTrigger(function *routine.Function, e *routine.Firing) error {
	size := row.Row{e.Old, e.New, e.OldTable, e.NewTable}.Bytes()
	if n := len(s.deferred.events); n > 0 {
		size += s.deferred.events[n-1].bytes
	}
	if most := s.routineStack().MaxBytes; size > int64(most) {
		return errs.SQL(codes.OutOfMemory, "the rows of deferred triggers need more than %v of memory", most).WithHint("Commit in parts.")
	}
	s.deferred.events = append(s.deferred.events, deferredTrigger{function, e, size})
	return nil
}

// fireDeferred runs the deferred triggers that no longer wait, or all of them before a commit.
func (s *Session) fireDeferred(ctx context.Context, all bool) error {
	if len(s.deferred.events) > 0 && s.statementContext().Done() == nil { // an implicit commit comes after its statement
		_, done := s.watch(ctx, "COMMIT")
		defer s.party.SetWorking(true)
		defer done()
	}
	due := func(d deferredTrigger) bool { return all || !s.writes.Defers(d.event.Trigger) }
	for slices.ContainsFunc(s.deferred.events, due) {
		now := slices.DeleteFunc(slices.Clone(s.deferred.events), func(d deferredTrigger) bool { return !due(d) })
		s.deferred.events = slices.DeleteFunc(slices.Clone(s.deferred.events), due)
		for _, d := range now {
			rel := s.snapshot().RelationOfType(d.function.Result.Composite())
			if rel != nil && !slices.ContainsFunc(rel.Triggers, func(t catalog.TriggerDef) bool { return t.ID == d.event.Trigger.ID }) {
				continue
			}
			if _, err := s.fire(s.expression(nil), d.function, d.event); err != nil {
				return err
			}
		}
	}
	return nil
}
