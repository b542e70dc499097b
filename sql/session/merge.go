package session

import (
	"cmp"
	"context"
	"errors"
	"strconv"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/sql/write"
	"github.com/miracledb/miracledb/views/rows"
)

// This file implements MERGE. It runs a query that joins the statement's source with the target table. Each row of that join begins with the
// target's columns, which are NULL if no target row matches. The first WHEN clause that applies to the row then inserts, updates or deletes.

// mergeAction is a WHEN clause of MERGE, compiled.
type mergeAction struct {
	plan.MergeAction
	cond     expr.Predicate
	columns  []int
	values   []expr.Evaluator
	defaults []expr.Evaluator
}

// compileMerge compiles the WHEN clauses.
func compileMerge(st *plan.Merge) (*compiledWrite, error) {
	c := &compiledWrite{source: withBindings(st.With, st.Source)}
	for _, action := range st.Actions {
		m := mergeAction{MergeAction: action}
		var err error
		if m.cond, err = c.subqueries.predicate(action.Cond); err != nil {
			return nil, err
		}
		for _, set := range action.Set {
			f, err := c.subqueries.compile(set.Expr)
			if err != nil {
				return nil, err
			}
			m.columns, m.values = append(m.columns, set.Column), append(m.values, f)
		}
		if m.defaults, err = compileDefaults(action.Defaults); err != nil {
			return nil, err
		}
		c.merge = append(c.merge, m)
	}
	return c, c.subqueries.prepare(st.With)
}

// merge runs a MERGE statement. Under READ COMMITTED it starts again if another transaction has updated a matched row.
func (s *frame) merge(ctx context.Context, p *prepared, st *plan.Merge, args []row.Value) (*result, error) {
	c, err := p.compiled(func() (*compiledWrite, error) { return compileMerge(st) })
	if err != nil {
		return nil, err
	}
	w, err := s.writer(st.Table, s.expression(args))
	if err != nil {
		return nil, err
	}
	var n int64
	err = s.runWithRestarts(ctx, func() (err error) {
		n, err = s.withSubqueries(ctx, &c.subqueries, w, args, func() (int64, error) { return s.mergeOnce(ctx, p, w, c, args) })
		return err
	})
	if err != nil {
		return nil, err
	}
	return command("MERGE " + strconv.FormatInt(n, 10)), s.concludeWrites(ctx, w)
}

// mergeOnce is one attempt of a MERGE. It returns the number of rows that were inserted, updated or deleted.
func (s *frame) mergeOnce(ctx context.Context, p *prepared, w *writer, c *compiledWrite, args []row.Value) (n int64, err error) {
	if err := s.fireBeforeStatement(w, p.plan); err != nil {
		return 0, err
	}
	done := map[string]bool{}
	err = s.eachSourceRow(ctx, p, c, args, func(r row.Row, sight txn.ReadState) error {
		for {
			m, err := c.chooseAction(w, r)
			if err != nil || m == nil || m.Do == plan.MergeNothing {
				return err
			}
			if err := s.mergeRow(ctx, w, m, r, sight, done); err != errTargetDeleted {
				n++
				return err
			}
			// Another transaction has deleted the target row. The source row is tried again as NOT MATCHED, with NULL in the target's columns.
			width := len(w.Relation.Columns)
			r = append(make(row.Row, width, len(r)), r[width:]...)
		}
	})
	// n includes the rows that a BEFORE trigger has skipped.
	return n - w.Skipped, err
}

// errTargetDeleted says that the matched target row was deleted concurrently, so the source row is tried again as NOT MATCHED. That holds
// even if another row has taken the target's key.
var errTargetDeleted = errors.New("the target of MERGE was deleted")

// chooseAction returns the first WHEN clause that applies to a row of the join; nil if none does.
func (c *compiledWrite) chooseAction(w *writer, r row.Row) (*mergeAction, error) {
	// A key column of the target is NULL only if no target row has matched.
	matched := !r[w.Relation.Key[0]].IsNull()
	for i := range c.merge {
		m := &c.merge[i]
		if m.Matched != matched {
			continue
		}
		if m.cond == nil {
			return m, nil
		}
		if ok, err := m.cond(w.ectx, r); ok || err != nil {
			return m, err
		}
	}
	return nil, nil
}

// mergeRow applies one WHEN clause to a row of the join. done has the keys of the target rows that this statement has changed already.
func (s *frame) mergeRow(ctx context.Context, w *writer, m *mergeAction, r row.Row, sight txn.ReadState, done map[string]bool) error {
	given := make(row.Row, len(m.values))
	for i, f := range m.values {
		var err error
		if given[i], err = f(w.ectx, r); err != nil {
			return err
		}
	}
	if m.Do == plan.MergeInsert {
		w.noteDefaulted(m.columns, nil)
		full, err := w.assemble(m.columns, m.defaults, given)
		if err == nil {
			_, err = w.Insert(ctx, full, nil)
		}
		return err
	}
	key := rows.Key(nil, w.Relation, r)
	if done[string(key)] {
		return errs.SQL(codes.CardinalityViolation, "MERGE command cannot affect row a second time").
			WithHint("Ensure that not more than one source row matches any one target row.")
	}
	strength := plan.ForNoKeyUpdate
	if m.Do == plan.MergeDelete {
		strength = plan.ForUpdate
	}
	// sight identifies the state in which the join has read the row. locked.Changed says that the row differs from that version now, and
	// locked.Own says that this transaction has written it. As in PostgreSQL, it is an error if a trigger or function has changed it since.
	locked, err := w.LockSeen(ctx, key, r[:len(w.Relation.Columns)], sight, strength)
	if err != nil {
		return err
	}
	changedByThisTx := locked.Changed && locked.Own
	if s.triggers != nil && (changedByThisTx || s.tx.Touched(w.Relation.ID, key, sight.Changes)) {
		return write.ErrTriggeredChange
	}
	if locked.Row == nil {
		return cmp.Or(s.tx.AwaitSeen(ctx), errTargetDeleted) // The deleting commit must be durable before the statement relies on it.
	}
	if locked.Changed {
		// Another transaction has updated the row. Under READ COMMITTED, runWithRestarts then starts the statement again.
		return txn.ErrChanged
	}
	done[string(key)] = true
	now := locked.Row
	if m.Do == plan.MergeDelete {
		return w.Delete(ctx, key, now)
	}
	next := append(row.Row{}, now...)
	for i, column := range m.columns {
		next[column] = given[i]
	}
	return w.Update(ctx, key, now, next)
}
