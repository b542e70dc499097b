package session

import (
	"context"
	"errors"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
)

// This file has fast paths for the two writes that applications run most: an UPDATE or DELETE by primary key, and an INSERT of one row of
// VALUES. The general path (dml.go) runs a query to find or compute the rows. The fast paths replace only that query, and share the remaining
// code. In any unusual case they fall back to the general path before they have had an effect. SET miracledb.route = row turns them off.

// lockByKey locks the one row that an UPDATE or DELETE names by its primary key, and returns its encoded key and its newest version.
// locked.Row is nil if the row was deleted, or ceased to qualify, while the statement waited for it. found is false if the statement does
// not qualify for this fast path, or finds no row. The caller then takes the general path.
func (s *frame) lockByKey(ctx context.Context, p *prepared, c *compiledWrite, w *writer, args []row.Value) (locked txn.Locked, found bool, err error) {
	rel := w.Relation
	// The fast path needs a condition that may be evaluated twice, no WHERE CURRENT OF, and no subquery in RETURNING. Direct requires a top-level
	// statement that reads the newest rows instead of a snapshot.
	isSimple := c.repeatable && c.cursor == "" && c.subqueries.deferred == nil
	runsUserCode := len(p.calls.Routines) > 0 || len(rel.Triggers) > 0 || len(c.policies) > 0
	if !isSimple || runsUserCode || !s.reads.Direct() {
		return locked, false, nil
	}
	r, err := p.route(ctx, c.source)
	if err != nil {
		return locked, false, err
	}
	// values computes the columns of the key, and is nil unless the condition gives the whole key. rest is the remaining condition, or nil.
	values, rest, err := s.reads.PrimaryKey(ctx, r, args)
	if values == nil {
		return locked, false, err
	}
	err = s.reads.Evaluate(ctx, w.ectx, func() (err error) {
		key := make([]byte, 0, 32)
		for i, value := range values {
			v, err := value(w.ectx, nil)
			if err != nil || v.IsNull() {
				return err
			}
			key = row.AppendKey(key, rel.Columns[rel.Key[i]].Type, v, false)
		}
		var wanted func(row.Row) bool
		if rest != nil {
			wanted = func(r row.Row) bool {
				ok, err := rest(w.ectx, r)
				// After an error the row counts as not found, so the general path evaluates the condition again.
				return ok && err == nil
			}
		}
		now, err := s.tx.TryLock(ctx, rel, key, txn.ToWrite(c.lock), wanted)
		if now != nil || err != nil {
			locked, found = txn.Locked{Row: now, Key: key}, true
			return err
		}
		locked, found, err = s.awaitRow(ctx, w, c, key, wanted)
		return err
	})
	return locked, found, err
}

// awaitRow completes lockByKey for a row that another transaction has locked. The general path would find the row with a query, which
// must wait until the row's last commit is applied. The writers of a hot row could then not share a sync of the log.
func (s *frame) awaitRow(ctx context.Context, w *writer, c *compiledWrite, key []byte, wanted func(row.Row) bool) (_ txn.Locked, found bool, _ error) {
	seen, sight, err := s.tx.ReadNewest(ctx, w.Relation, key)
	if seen == nil || wanted != nil && !wanted(seen) {
		return txn.Locked{}, false, err
	}
	locked, err := s.lockAndRecheck(ctx, w, c, key, seen, sight)
	switch {
	case errors.Is(err, txn.ErrChanged): // The general path starts over with a new snapshot.
		return txn.Locked{}, false, nil
	case err == nil && locked.Row == nil: // The commit that has made the statement skip the row must be durable before the client relies on that.
		err = s.tx.AwaitSeen(ctx)
	}
	return locked, true, err
}

// compileValues compiles the VALUES of an INSERT for evaluation without a query executor. It returns nil unless source is a single row without
// subqueries, set-returning functions and functions that run queries.
func compileValues(source plan.Node) []expr.Evaluator {
	values, ok := source.(*plan.Values)
	if !ok || len(values.Rows) != 1 || plan.HasSubquery(values) {
		return nil
	}
	plan.WalkAll(values, func(e expr.Expr, _ int) {
		if call, is := e.(*expr.Call); is && (call.Func.Queries || call.Func.Series != nil) {
			ok = false
		}
	})
	if compiled, err := compileDefaults(values.Rows[0]); ok && err == nil {
		return compiled
	}
	return nil
}

// eachInserted calls fn with each row of an INSERT's VALUES or query. It evaluates a single row of VALUES directly if it can, and otherwise runs
// a query.
func (s *frame) eachInserted(ctx context.Context, p *prepared, c *compiledWrite, ectx *expr.Ctx, fn func(row.Row, txn.ReadState) error) error {
	// c.values is the result of compileValues. Direct is false unless the statement is at the top level and reads the newest rows.
	if c.values == nil || len(p.calls.Routines) > 0 || !s.reads.Direct() {
		return s.eachSourceRow(ctx, p, c, ectx.Params, fn)
	}
	r := make(row.Row, len(c.values))
	err := s.reads.Evaluate(ctx, ectx, func() (err error) {
		for i := 0; i < len(r) && err == nil; i++ {
			r[i], err = c.values[i](ectx, nil)
		}
		return err
	})
	if err != nil {
		return err
	}
	return fn(r, txn.ReadState{})
}
