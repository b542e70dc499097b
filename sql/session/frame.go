package session

import (
	"context"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/route"
)

// frame is the state of one running statement. A statement that runs inside another one, as a part of its WITH or CREATE SCHEMA,
// or for one of its functions, has a frame of its own.
type frame struct {
	*Session
	reads route.Frame
	// nested is set for the query of a function.
	nested bool
	// hasModifyingCTE is set once a data-modifying WITH of the statement has run. changesBefore is the number of changes that the transaction had
	// before that, so that constraints can be checked for the WITH and the main statement together.
	hasModifyingCTE bool
	changesBefore   int
	// inRestartLoop is set while runWithRestarts can restart the whole statement, so that a data-modifying WITH does not restart by itself.
	inRestartLoop bool
	// triggers runs the statement's triggers, and is nil if the catalog has no routines. moment is the fixed state of the database that its
	// stable functions read, or nil.
	triggers *triggerRunner
	moment   *route.Moment
}

func (s *Session) newFrame() *frame {
	f := &frame{Session: s}
	f.reads = s.reader.Frame(f)
	return f
}

// run executes a whole statement.
func (s *frame) run(ctx context.Context, p *prepared, args []row.Value) (*result, error) {
	r, err := s.executeTopLevel(ctx, p, args)
	if err == nil && s.hasModifyingCTE {
		if err = s.endWrites(ctx, s.writeTx().StatementSince(s.changesBefore)); err != nil {
			_ = r.Close()
		}
	}
	// The client may learn of the newest rows of a table from this result or error, so its later reads of views must include them.
	if s.hasTriedWrites && (err != nil || revealsRows(p)) {
		s.reader.AdvanceReadPosition(s.db.o.Log.End())
	}
	return r, err
}

// revealsRows reports whether a statement is a write whose result may tell the client about the newest rows of its table.
func revealsRows(p *prepared) bool {
	if st, inserts := p.plan.(*plan.Insert); inserts && !p.modifiesInWith {
		return st.Conflict != nil || st.Table.Events != nil
	}
	_, writes := p.plan.(plan.Modification)
	return writes || p.modifiesInWith
}

// Expression implements route.Statement.
func (s *frame) Expression(args []row.Value, held route.Version) *expr.Ctx {
	ctx := s.expressionIn(args, &environment{s: s.Session, held: held, nested: s.nested, moment: s.moment})
	if s.inRoutine() {
		ctx.Meter = &s.routines.stack
	}
	return ctx
}

// expression is Session.expression for the running statement.
func (s *frame) expression(args []row.Value) *expr.Ctx { return s.Expression(args, nil) }

// Modify implements route.Statement. It runs a data-modifying WITH, and returns the rows of its RETURNING.
func (s *frame) Modify(ctx context.Context, inner route.Frame, st plan.Statement, args []row.Value) (all []row.Row, err error) {
	if !s.hasModifyingCTE {
		s.hasModifyingCTE, s.changesBefore = true, s.begin().Count()
	}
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
		if memory.SetWork(memory.Work() + limit.Bytes(r.Bytes())) {
			return memory.Pool.Exhausted("RETURNING in WITH", memory.Work())
		}
		return nil
	})
	return all, err
}
