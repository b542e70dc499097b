package session

import (
	"context"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/route"
)

// frame is the state of one running statement. A statement that runs inside another one has a frame of its own. Examples are a data-modifying
// WITH, an element of CREATE SCHEMA, and a statement in the body of a function.
type frame struct {
	*Session
	reads route.Frame
	// nested is set within a query that a built-in function runs (environment.Query).
	nested bool
	// hasModifyingCTE is set once a data-modifying WITH of the statement has started. changesBefore is the number of row changes that the
	// transaction had made until then, so that constraints can be checked for the WITH and the main statement together.
	hasModifyingCTE bool
	changesBefore   int
	// inRestartLoop is set while runWithRestarts can restart the whole statement, so that a data-modifying WITH does not restart by itself.
	inRestartLoop bool
	// triggers runs the statement's triggers. It is nil if the catalog has neither user-defined functions nor triggers. moment is the snapshot
	// that the statement's stable functions read, or nil.
	triggers *triggerRunner
	moment   *route.Moment
}

func (s *Session) newFrame() *frame {
	f := &frame{Session: s}
	f.reads = s.reader.Frame(f)
	return f
}

// run executes a statement. If the statement has a data-modifying WITH, it then checks the constraints and fires the AFTER triggers for all of
// the statement's writes together.
func (s *frame) run(ctx context.Context, p *prepared, args []row.Value) (*result, error) {
	s.reads.Writes = !p.plan.ReadOnly() || p.modifiesInWith
	r, err := s.executeTopLevel(ctx, p, args)
	if err == nil && s.hasModifyingCTE {
		if err = s.endWrites(ctx, s.writeTx().StatementSince(s.changesBefore)); err != nil {
			_ = r.Close()
		}
	}
	// The rows may depend on a commit that is not durable yet. Outside a block, the statement's own commit waits for that before it succeeds.
	if err == nil && len(r.columns) > 0 && s.inExplicitBlock && s.tx != nil && !s.inRoutine() {
		if err = s.tx.AwaitSeen(ctx); err != nil {
			_ = r.Close()
		}
	}
	// A write works on the newest rows of its table, and its result or error may reveal them, as a duplicate key does.
	if s.hasTriedWrites && (err != nil || revealsRows(p)) {
		s.reader.NoteWriteOfNewestRows()
	}
	return r, err
}

// revealsRows reports whether a statement is a write whose result may tell the client about the newest rows of its table. A plain INSERT is the
// exception, unless it has ON CONFLICT or its target is a keyed stream, which numbers each event after the existing ones.
func revealsRows(p *prepared) bool {
	if st, inserts := p.plan.(*plan.Insert); inserts && !p.modifiesInWith {
		return st.Conflict != nil || st.Table.Events != nil
	}
	_, writes := p.plan.(plan.Modification)
	return writes || p.modifiesInWith
}

// Expression implements route.Statement. It returns the context for evaluating the statement's expressions. held is the snapshot that the
// statement reads, or nil if it reads the newest rows of tables.
func (s *frame) Expression(args []row.Value, held route.Version) *expr.Ctx {
	ctx := s.expressionIn(args, &environment{s: s.Session, held: held, nested: s.nested, moment: s.moment})
	if s.inRoutine() {
		// The expression's work counts as work of the routine that is running.
		ctx.Meter = &s.routines.stack
	}
	return ctx
}

// expression returns the context for evaluating the statement's expressions outside a query, with args as the parameters.
func (s *frame) expression(args []row.Value) *expr.Ctx { return s.Expression(args, nil) }

// Modify implements route.Statement. It runs a data-modifying WITH, and returns the rows of its RETURNING.
func (s *frame) Modify(ctx context.Context, inner route.Frame, st plan.Statement, args []row.Value) (all []row.Row, err error) {
	if !s.hasModifyingCTE {
		s.hasModifyingCTE, s.changesBefore = true, s.begin().Count()
	}
	// The WITH runs in a copy of this frame, which reads through inner.
	part := *s
	part.reads = inner
	r, err := part.execute(ctx, &prepared{plan: st, columns: describe(st.ResultColumns())}, args)
	if err != nil {
		return nil, err
	}
	memory := limit.Account{Pool: s.db.o.Memory}
	defer memory.Close()
	err = drain(ctx, r, func(r row.Row) error {
		all = append(all, r)
		// SetWork reports true if the shared memory pool is short, and this account must spill or fail.
		if memory.SetWork(memory.Work() + limit.Bytes(r.Bytes())) {
			return memory.Pool.Exhausted("RETURNING in WITH", memory.Work())
		}
		return nil
	})
	return all, err
}
