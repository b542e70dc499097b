package session

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/views/catalog"
)

// foreignKeyTrigger begins the names of the triggers by which PostgreSQL enforces foreign keys. The triggers of a row run in the order of
// their names, so one whose name sorts before it precedes the row's foreign keys.
const foreignKeyTrigger = "RI_ConstraintTrigger"

// triggerQueue has the AFTER triggers of a statement that are due, for all relations and in the order in which they run.
type triggerQueue struct {
	// head is the first trigger, unless the queue is empty. The others are in rest, which may spill to disk.
	head          queuedTrigger
	rest          *exec.Spool
	queued, taken int64
	// spooled and unspooled count the rows that were added to rest, and read from it.
	spooled, unspooled int64
}

// queuedTrigger is one run of a trigger.
type queuedTrigger struct {
	// before is the number of a change in the transaction. The trigger runs before the foreign keys of that change are processed.
	before int
	// event and trigger are indexes in triggerRunner.events, and in the triggers of that event's relation.
	event, trigger int
	// conclusion is 0 for a row-level trigger. A statement-level trigger may be queued several times, and conclusion counts them, so that
	// only the last runs.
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

// After queues the AFTER triggers of a row, and adds the row to the transition tables. The transaction's changes for that row have the
// numbers in [from, to).
func (f *triggerRunner) After(rel *catalog.Relation, assigned []int, old, next row.Row, from, to int) error {
	c := rowChange(assigned, old, next)
	on := f.find(rel, c.event)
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

// Next implements write.Triggers.
func (f *triggerRunner) Next() (before int, queued bool) {
	return f.queue.head.before, !f.queue.empty()
}

// FireNext implements write.Triggers.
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

// finish runs the queued triggers of a statement that has no rows for foreign keys to act on.
func (f *triggerRunner) finish() error {
	defer f.reset()
	for !f.queue.empty() {
		if err := f.FireNext(); err != nil {
			return err
		}
	}
	return nil
}
