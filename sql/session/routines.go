package session

import (
	"context"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/route"
	"github.com/miracledb/miracledb/sql/routine"
	"github.com/miracledb/miracledb/views/catalog"
)

// routines is the session's state for users' functions, procedures and triggers.
type routines struct {
	stack routine.Stack
	// scopes caches the plans of routines that were made for catalog. last is the most recently used entry.
	catalog *catalog.Snapshot
	scopes  map[scopeKey]*routineScope
	last    *routineScope
	// caller is the host of the routine whose statement is starting, or nil.
	caller *host
	// onPrepare, unless it is nil, is called with each statement that a routine prepares, and may refuse it. A live query learns through it
	// what its functions read.
	onPrepare func(*prepared) error
	// definer is the owner of the innermost running SECURITY DEFINER function, or 0.
	definer uint32
	// loops are the running loops whose bodies may end the transaction.
	loops []*loopRows
	// writingLoops counts the running loops over statements that change rows.
	writingLoops int
	// writeTargets are the relations that running statements change, and writes counts the statements of routines that have changed rows.
	writeTargets []*catalog.Relation
	writes       int
	triggerDepth int64
	// portals numbers the cursors that routines open without a name. noticeBytes is the size of their notices that are not sent yet.
	portals, noticeBytes int
}

// scopeKey is what plans depend on besides the catalog.
type scopeKey struct {
	who            *auth.Subject
	path, literals string
	rowSecurityOff bool
}

type routineScope struct {
	routine.Scope
	key      scopeKey
	triggers map[*catalog.Relation]*relationTriggers
}

// maxScopes bounds the roles and search paths for which a session keeps the plans of routines.
const maxScopes = 16

func (s *Session) inRoutine() bool { return s.routines.stack.Depth() > 0 }

// statementTime is statement_timestamp(). The statements of routines have that of the client's statement.
func (s *Session) statementTime() time.Time {
	if s.inRoutine() {
		return s.routines.stack.StatementTime()
	}
	return s.db.o.Clock.Now()
}

func (s *Session) routineScope() *routineScope {
	r, id := &s.routines, s.identify()
	key := scopeKey{id.planningRole(), id.pathText, s.parsedSettings().literals, id.rowSecurityOff}
	if r.catalog != id.catalog || len(r.scopes) > maxScopes {
		r.catalog, r.scopes = id.catalog, map[scopeKey]*routineScope{}
	} else if r.last.key == key {
		return r.last
	}
	if r.last = r.scopes[key]; r.last == nil {
		r.last = &routineScope{key: key, triggers: map[*catalog.Relation]*relationTriggers{}}
		r.scopes[key] = r.last
	}
	return r.last
}

// runWithRoutines runs a statement that may call functions and fire triggers, or is part of a routine.
func (s *Session) runWithRoutines(ctx context.Context, p *prepared, args []row.Value) (r *result, err error) {
	f := s.newFrame()
	f.triggers = &triggerRunner{s: s}
	// Stable functions must read the state in which their statement began. A statement of a routine may inherit that state from the routine,
	// and any other fixes its own.
	var own *route.Moment
	if h := s.routines.caller; h != nil {
		f.nested, f.moment = h.nested, h.moment
	}
	if _, calls := p.plan.(*plan.Call); p.calls.Stable && !f.moment.Open() && !calls {
		if f.moment, err = s.reader.FixMoment(ctx); err != nil {
			return nil, err
		}
		own = f.moment
	}
	moment, outer := f.moment, len(s.routines.writeTargets)
	if _, selects := p.plan.(*plan.Select); selects && p.plan.ReadOnly() && !p.modifiesInWith {
		f.reads.ReadAt(moment)
	} else if _, modifies := p.plan.(plan.Modification); modifies {
		s.begin() // so that defaults and triggers have one now()
	}
	r, err = f.run(ctx, p, args)
	s.routines.writeTargets = s.routines.writeTargets[:outer]
	hasEnded := err != nil || (r.rows == nil && r.copy == nil)
	if hasEnded {
		f.endRoutines(own)
	} else {
		r.finish = func(error) { f.endRoutines(own) }
	}
	return r, err
}

// endRoutines releases the statement's triggers, and own, the state of the database that it has fixed for its stable functions, which may
// be nil.
func (s *frame) endRoutines(own *route.Moment) {
	s.triggers.reset()
	own.Close()
}

// callProcedure is CALL and DO.
func (s *frame) callProcedure(p *prepared, st *plan.Call, args []row.Value) (*result, error) {
	call, err := expr.Compile(st.Procedure)
	if err != nil {
		return nil, err
	}
	s.begin()
	callerMayCommit := s.routines.caller != nil && s.routines.caller.mayCommit
	env := &environment{s: s.Session, allowsCommit: !s.inBlock() || callerMayCommit}
	v, err := call(s.expressionIn(args, env), nil)
	if err != nil || st.Columns == nil {
		return s.commandResult(p, err)
	}
	if v.IsNull() {
		return nil, errs.SQL(codes.NullValueNotAllowed, "procedure returned null record")
	}
	return &result{tag: st.Tag(), columns: p.columns, rows: &memoryRows{[]row.Row{v.List()}}}, nil
}

// Plan implements routine.Statement.
func (p *prepared) Plan() plan.Statement { return p.plan }
