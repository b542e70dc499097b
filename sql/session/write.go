package session

import (
	"context"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/sql/write"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file connects a session with sql/write, which changes rows and checks constraints. It also compiles and evaluates ON CONFLICT.

// writer changes the rows of one table for one statement. ectx is the context in which the statement's expressions are evaluated.
type writer struct {
	*write.Table
	ectx *expr.Ctx
	// changesAtRow is the number of row changes that the transaction had made when an UPDATE reached its current row. It lets the UPDATE detect
	// that a function in its SET clause has changed the same row.
	changesAtRow int
}

// writeTx returns the write.Transaction that checks the constraints of the session's transaction, and begins both if necessary.
func (s *Session) writeTx() *write.Transaction {
	tx := s.begin()
	if s.writes == nil {
		if s.writeSettings.Catalog == nil {
			s.writeSettings = write.Settings{Catalog: s.snapshot, LockTimeout: s.lockTimeout, Lock: s.lockRelation, Replica: s.isReplica,
				Expr: func() *expr.Ctx { return s.expression(nil) }}
		}
		s.writes = s.db.writes.Transaction(tx, s.writeSettings)
		if s.parsedSettings().Route != "row" {
			tx.CommitTime = s.txStart // Records carry the commit time. Fixing it here lets a bulk insert encode them before the commit.
		}
	}
	return s.writes
}

// beginWriteStatement begins a statement that changes rows.
func (s *Session) beginWriteStatement(origin write.Origin) *write.Statement {
	return s.writeTx().Statement(origin)
}

// writer locks a table for writing, and returns a writer for the running statement. It fails if DDL has changed the table since planning.
func (s *Session) writer(rel *catalog.Relation, ectx *expr.Ctx) (*writer, error) {
	st := s.beginWriteStatement(write.SQL)
	if s.inReadOnly() && !rel.Temporary() {
		return nil, errs.SQL(codes.ReadOnlySQLTransaction, "cannot change %q in a read-only transaction", rel.Name)
	}
	if err := s.lockRelation(s.statementContext(), rel, txn.RowExclusive); err != nil {
		return nil, err
	}
	if err := s.db.stores.CheckDefinitions(rel); err != nil {
		return nil, err
	}
	t, err := st.Table(rel)
	return &writer{Table: t, ectx: ectx}, err
}

// concludeWrites ends the writes of a statement: it checks the constraints and runs the AFTER triggers that are not deferred. In a
// statement with a data-modifying WITH, frame.run does that later, for the WITH and the main statement together.
func (s *frame) concludeWrites(ctx context.Context, w *writer) error {
	if err := w.Conclude(); err != nil || s.hasModifyingCTE {
		return err
	}
	return s.endWrites(ctx, w.Statement)
}

// setConstraints implements SET CONSTRAINTS.
func (s *Session) setConstraints(ctx context.Context, st *plan.SetConstraints) error {
	if !s.inExplicitBlock && !s.inRoutine() {
		s.warn(codes.NoActiveSQLTransaction, "SET CONSTRAINTS can only be used in transaction blocks")
		return nil
	}
	if st.List == nil {
		if err := s.procedures().DeferUndoChecks(ctx, st.Deferred); err != nil {
			return err
		}
	}
	if err := s.writeTx().Defer(ctx, st.List, st.Deferred); err != nil {
		return err
	}
	return s.fireDeferred(ctx, false)
}

func (s *Session) isReplica() bool { return s.settings.Value("session_replication_role") == "replica" }

func (s *Session) lockTimeout() time.Duration { return s.parsedSettings().lockTimeout }

// onConflict is INSERT ... ON CONFLICT, compiled.
type onConflict struct {
	st    *plan.OnConflict
	set   []expr.Evaluator
	where expr.Predicate
	// policies are the row security checks for the existing row and for its updated version.
	policies []rowPolicy
}

func compileConflict(st *plan.OnConflict, q *subqueries) (*onConflict, error) {
	if st == nil {
		return nil, nil
	}
	c := &onConflict{st: st}
	for _, set := range st.Set {
		f, err := q.compile(set.Expr)
		if err != nil {
			return nil, err
		}
		c.set = append(c.set, f)
	}
	var err error
	c.where, err = q.predicate(st.Where)
	return c, err
}

// toConflict returns the ON CONFLICT clause in the form that write.Table.Insert takes, or nil if c is nil. For DO UPDATE, its callback Resolve
// computes the updated row, and sets *updated to true when it does.
func (c *onConflict) toConflict(ctx context.Context, s *frame, rel *catalog.Relation, ectx *expr.Ctx, updated *bool) *write.Conflict {
	if c == nil {
		return nil
	}
	if c.st.Nothing {
		return &write.Conflict{Columns: c.st.Columns, Predicates: c.st.Predicates}
	}
	return &write.Conflict{Columns: c.st.Columns, Predicates: c.st.Predicates, Resolve: func(old, excluded row.Row) (row.Row, error) {
		if err := s.checkPolicies(ctx, rel, c.policies, ectx, old, forExistingRow); err != nil {
			return nil, err
		}
		both := append(append(row.Row{}, old...), excluded...)
		if c.where != nil {
			ok, err := c.where(ectx, both)
			if err != nil || !ok {
				return nil, err
			}
		}
		next := append(row.Row{}, old...)
		for i, set := range c.st.Set {
			v, err := c.set[i](ectx, both)
			if err != nil {
				return nil, err
			}
			next[set.Column] = v
		}
		*updated = true
		if changesOnWrite(rel) {
			return next, nil // Triggers and generated columns may still change the row, so insertRows checks the policies afterwards.
		}
		return next, s.checkPolicies(ctx, rel, c.policies, ectx, next, forNewRow)
	}}
}
