package session

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file queues the AFTER triggers of a statement while it writes rows. At the end of the statement, sql/write takes them from the queue with
// Next and FireNext, and enforces the foreign keys between them, in the order that PostgreSQL has.

// foreignKeyTrigger is the prefix of the names of the internal triggers by which PostgreSQL enforces foreign keys. The triggers of a row run in
// the order of their names, so a user's trigger whose name sorts before this prefix must run before the row's foreign keys are enforced.
const foreignKeyTrigger = "RI_ConstraintTrigger"

// triggerQueue has the pending AFTER triggers of a statement, for all relations and in the order in which they run.
type triggerQueue struct {
	// head is the first trigger, and is valid unless the queue is empty. The others are in rest, which may spill to disk. queued and taken count
	// the calls of push and pop.
	head          queuedTrigger
	rest          *exec.Spool
	queued, taken int64
	// spooled and unspooled count the rows that were added to rest, and read from it.
	spooled, unspooled int64
}

// queuedTrigger is one run of a trigger.
type queuedTrigger struct {
	// before orders the trigger among the foreign key checks. The transaction's row changes are numbered, and the trigger runs before the foreign
	// keys of the change with this number are enforced.
	before int
	// event is an index into triggerRunner.events, and trigger is an index into the list of triggers of that event's relation.
	event, trigger int
	// conclusion is 0 for a row-level trigger. For a statement-level trigger it is the value of triggerEvent.concluded when the trigger was queued.
	// Such a trigger may be queued several times, and only the entry with the final value runs.
	conclusion int64
	old, next  row.Value
}

func (q *triggerQueue) empty() bool { return q.taken == q.queued }

func (q *triggerQueue) push(s *Session, t queuedTrigger) error {
	first := q.empty()
	q.queued++
	if first {
		q.head = t
		return nil
	}
	if q.rest == nil {
		q.rest = exec.NewSpool(cursorMemory, nil, s.reader.Spill())
	}
	q.spooled++
	return q.rest.Add(row.Row{row.NewInt(int64(t.before)), row.NewInt(int64(t.event)), row.NewInt(int64(t.trigger)), row.NewInt(t.conclusion), t.old, t.next})
}

func (q *triggerQueue) pop() (queuedTrigger, error) {
	first := q.head
	q.taken++
	if q.empty() {
		return first, nil
	}
	r, err := q.rest.At(q.unspooled)
	if err != nil {
		return first, err
	}
	q.unspooled++
	q.head = queuedTrigger{int(r[0].Int()), int(r[1].Int()), int(r[2].Int()), r[3].Int(), r[4], r[5]}
	return first, nil
}

func (q *triggerQueue) close() {
	if q.rest != nil {
		q.rest.Close()
	}
	*q = triggerQueue{}
}

// After queues the row-level AFTER triggers for one changed row, and adds the row to the transition tables. The transaction numbers its changes,
// and [from, to) are the numbers of those for this row.
func (f *triggerRunner) After(rel *catalog.Relation, assigned []int, old, next row.Row, from, to int) error {
	c := rowChange(assigned, old, next)
	on := f.find(rel, c.event)
	// The rows are kept only if a trigger for this event has a transition table (REFERENCING). Hold charges them to the memory limit of routines.
	if slices.ContainsFunc(on.list, func(t trigger) bool { return t.Events == c.event && (t.OldTable != "" || t.NewTable != "") }) {
		size := old.Bytes() + next.Bytes()
		on.old = append(on.old, on.record(old))
		on.next = append(on.next, on.record(next))
		f.transitionBytes += size
		if err := f.s.routineStack().Hold(size); err != nil {
			return err
		}
	}
	return f.eachDue(on, catalog.After, c, func(i int) error {
		t := queuedTrigger{before: to, event: on.number, trigger: i, old: on.record(old), next: on.record(next)}
		if on.list[i].Name < foreignKeyTrigger {
			t.before = from
		}
		return f.queue.push(f.s, t)
	})
}

// Conclude queues the statement-level AFTER triggers, in the order TRUNCATE, DELETE, UPDATE, INSERT: the reverse of the BEFORE triggers.
func (f *triggerRunner) Conclude(rel *catalog.Relation, events catalog.Event) error {
	for _, event := range []catalog.Event{catalog.OnTruncate, catalog.OnDelete, catalog.OnUpdate, catalog.OnInsert} {
		if events&event == 0 {
			continue
		}
		on := f.find(rel, event)
		on.concluded++
		err := f.eachDue(on, catalog.After, triggerChange{event: event, assigned: on.assigned}, func(i int) error {
			return f.queue.push(f.s, queuedTrigger{before: f.s.begin().Count(), event: on.number, trigger: i, conclusion: on.concluded})
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// Next implements write.Triggers. It returns the number of the row change before whose foreign key checks the first queued trigger must run.
// queued is false if the queue is empty.
func (f *triggerRunner) Next() (before int, queued bool) {
	return f.queue.head.before, !f.queue.empty()
}

// FireNext implements write.Triggers. It runs the first queued trigger, unless that is a statement-level trigger that was queued again later.
func (f *triggerRunner) FireNext() error {
	t, err := f.queue.pop()
	if err != nil {
		return err
	}
	on := f.events[t.event]
	if t.conclusion != 0 && t.conclusion != on.concluded {
		return nil
	}
	_, err = f.run(on, t.trigger, t.old, t.next)
	return err
}

// finish runs all queued triggers. It is for statements without foreign key checks between the triggers, such as TRUNCATE or a write to a view.
func (f *triggerRunner) finish() error {
	defer f.reset()
	for !f.queue.empty() {
		if err := f.FireNext(); err != nil {
			return err
		}
	}
	return nil
}
