package postgres

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/views/catalog"
)

// check asks the worker to compare a table with its source. The worker sends one verdict: "" when they are equal.
type check struct {
	topic   log.TopicID
	verdict chan string
}

// tally stands for a multiset of rows, in whatever order they come.
type tally struct {
	rows int64
	sum  digest
}

// add counts a row, or with the weight -1 its removal. A nil row is none.
func (n *tally) add(to target, r row.Row, weight int64) {
	if r != nil {
		d := digestOf(to.rel, to.places, r)
		n.rows, n.sum.Hi, n.sum.Lo = n.rows+weight, n.sum.Hi+d.Hi*uint64(weight), n.sum.Lo+d.Lo*uint64(weight)
	}
}

// Verify compares each table with the source's while both change. It raises the alarm of a table that differs, and ends that of an equal one.
func (s *Subscriber) Verify(ctx context.Context, sub *catalog.Subscription) (differences []string, err error) {
	run := s.find(sub.ID)
	if run == nil || !sub.Enabled {
		return nil, errs.SQL(codes.ObjectNotInPrerequisiteState, "subscription %q is not running", sub.Name).WithHint("Here: ALTER SUBSCRIPTION %s ENABLE;", sql.Quote(sub.Name))
	}
	select {
	case run.comparing <- struct{}{}:
		defer func() { <-run.comparing }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	checks := map[uint32]*check{}
	run.status.update(func(v *statusValues) {
		for oid, t := range v.tables {
			checks[oid] = &check{t.Topic, make(chan string, 1)}
		}
		v.checks = maps.Clone(checks)
	})
	defer run.status.update(func(v *statusValues) { v.checks = nil })
	for _, oid := range slices.Sorted(maps.Keys(checks)) {
		verdict, err := s.awaitVerdict(ctx, sub, run, checks[oid])
		if err != nil {
			return nil, err
		}
		if verdict != "" {
			differences = append(differences, verdict)
		}
	}
	return differences, nil
}

func (s *Subscriber) awaitVerdict(ctx context.Context, sub *catalog.Subscription, run *running, c *check) (string, error) {
	for {
		rel, ok := s.o.Catalog.Current().ByTopic(c.topic)
		if !ok {
			return "a table of the subscription was dropped here", nil
		}
		if st := run.status.read(); st.State == stateError || st.State == stateDisabled {
			return "", errs.SQL(codes.ObjectNotInPrerequisiteState, "subscription %q has failed: %s", sub.Name, st.Error).WithHint("%s", st.Hint)
		}
		select {
		case verdict := <-c.verdict:
			if verdict != "" {
				verdict = fmt.Sprintf("table %q %s", rel.Name, verdict)
			}
			return verdict, nil
		case <-run.done:
			return "", errs.SQL(codes.SerializationFailure, "subscription %q was changed concurrently", sub.Name).WithHint("Retry the statement.")
		case <-ctx.Done():
			return "", context.Cause(ctx)
		case <-time.After(monitorEvery):
		}
	}
}

// takeChecks notes which tables a user waits for, and ends a comparison that nobody waits for.
func (w *worker) takeChecks() {
	w.status.update(func(v *statusValues) {
		for oid, t := range w.tables {
			t.check = v.checks[oid]
		}
	})
	if p := w.pass; p != nil && p.check != nil && p.check != p.t.check {
		w.abandonPass(p.t)
	}
}

// answer ends the check of a table, if there is one.
func (w *worker) answer(t *table, verdict string) {
	w.status.update(func(v *statusValues) {
		if t.check != nil && v.checks[t.oid] == t.check {
			delete(v.checks, t.oid)
			t.check.verdict <- verdict
		}
	})
	t.check = nil
}

// compareChunk counts the rows of a chunk. After the last one, the table here must have these rows with the changes that the stream has
// made since the snapshot.
func (w *worker) compareChunk(ctx context.Context, p *pass, c chunk) error {
	to, err := w.passTarget(ctx, p)
	if err != nil {
		return err
	}
	r := slices.Clone(to.blank)
	for _, tuple := range c.tuples {
		if to.parseInto(r, tuple, false) != nil {
			p.expected.rows++ // no row here can equal it
		} else {
			p.expected.add(to, r, 1)
		}
	}
	verdict := ""
	if c.last {
		if verdict, err = to.judge(ctx, p); err != nil {
			return err
		}
	}
	if len(w.changed) == 0 {
		w.replica.Close()
	} else if err := w.commit(ctx); err != nil {
		return err
	}
	if c.last {
		w.endPass()
		w.answer(p.t, verdict)
	}
	return nil
}

func (to target) judge(ctx context.Context, p *pass) (verdict string, err error) {
	var here tally
	if err := to.each(ctx, func(_ []byte, r row.Row) error {
		here.add(to, r, 1)
		return nil
	}); err != nil {
		return "", err
	}
	if here == p.expected {
		to.w.repaired(to.t)
		return "", nil
	}
	reason := fmt.Sprintf("it has %d rows, and the source has %d", here.rows, p.expected.rows)
	if here.rows == p.expected.rows {
		reason = "both have the same number of rows, with other values"
	}
	if !to.t.Accepted && !to.t.omits("insert", "update", "delete", "truncate") {
		to.w.raise(to.t, false, "a comparison found that %s", reason)
	}
	return "differs from its source: " + reason, nil
}
