package session

import (
	"context"
	"sync"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/route"
	"github.com/miracledb/miracledb/sql/routine"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file has the session's state for routines, which are users' functions, procedures and triggers. It also runs the statements that may call
// routines. routinehost.go runs the statements inside a routine.

// routines is the session's state for users' functions, procedures and triggers.
type routines struct {
	stack routine.Stack
	// scopes caches the plans of routines, separately for each role, search path and relevant settings. All were made for the snapshot in the field
	// catalog. last is the most recently used entry.
	catalog *catalog.Snapshot
	scopes  map[scopeKey]*routineScope
	last    *routineScope
	// caller is the routine to which the statement that is starting belongs. It is nil for a statement of the client.
	caller *host
	// onPrepare, unless it is nil, is called with each statement that a routine prepares, and may refuse it. A live query sets it to learn which
	// relations its functions read.
	onPrepare func(*prepared) error
	// definer is the owner of the innermost running SECURITY DEFINER function, or 0.
	definer uint32
	// callsSince is the Position before which the running SECURITY DEFINER functions may not read: see limitPastOfDefiner.
	callsSince log.Position
	// loops are the running PL/pgSQL FOR loops whose bodies may run COMMIT or ROLLBACK.
	loops []*loopRows
	// writingLoops counts the running FOR loops over a statement that changes rows, such as UPDATE ... RETURNING. COMMIT is refused inside them.
	writingLoops int
	// writeTargets are the relations that the running statements change, which a routine may therefore not alter or truncate. writes counts the
	// statements in routines that have changed rows, so that an outer statement can tell whether a function has written meanwhile.
	writeTargets []*catalog.Relation
	writes       int
	triggerDepth int64
	// portals counts the cursors that routines have opened without a name, to generate unique names. noticeBytes is the size of the notices that
	// routines have raised and the client has not been sent yet.
	portals, noticeBytes int
}

// scopeKey has everything besides the catalog on which the plans of a routine depend.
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

// statementTime returns the value of statement_timestamp(). Inside a routine, that is the start time of the client's statement.
func (s *Session) statementTime() time.Time {
	if s.inRoutine() {
		return s.routines.stack.StatementTime()
	}
	return s.db.o.Clock.Now()
}

// routineScope returns the cache of routine plans and compiled triggers for the session's current catalog, role and settings.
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
	f.triggers = &triggerRunner{s: s, statement: f}
	// Stable functions must read the database as it was when their statement began. A statement in a routine may inherit such a snapshot from the
	// routine. Any other statement takes its own, and releases it when it ends.
	var own *route.Moment
	if h := s.routines.caller; h != nil {
		f.nested, f.moment = h.nested, h.moment
	}
	// p.calls.Stable says that the statement's text calls such a function. A write may also call one through a default or a trigger. A CALL
	// needs the snapshot for a shorter time, so callProcedure takes it.
	_, modifies := p.plan.(plan.Modification)
	if c, isCopy := p.plan.(*plan.Copy); isCopy {
		modifies = c.From
	}
	_, isCall := p.plan.(*plan.Call)
	if (p.calls.Stable || modifies || p.modifiesInWith) && !f.moment.Open() && !isCall {
		f.moment = s.reader.NewMoment()
		own = f.moment
	}
	if sharesMoment(p) {
		f.reads.ReadAt(f.moment)
	}
	if modifies {
		s.begin() // The transaction starts here, so that defaults and triggers get the same value of now().
	}
	// The statement appends its targets to writeTargets, and outer is the length to which that list returns afterwards.
	outer := len(s.routines.writeTargets)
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

// sharesMoment reports whether a statement's own queries read the snapshot of its stable functions. A write or a locking read that names no
// such function does not, because it may need no snapshot at all.
func sharesMoment(p *prepared) bool {
	switch p.plan.(type) {
	case *plan.Select:
		return p.calls.Stable || p.plan.ReadOnly() && !p.modifiesInWith
	case plan.Modification, *plan.CreateRelation:
		return p.calls.Stable
	}
	return false
}

// endRoutines frees the statement's trigger state, and closes own. That is the snapshot which the statement has taken for its stable functions,
// or nil.
func (s *frame) endRoutines(own *route.Moment) {
	s.triggers.reset()
	own.Close()
}

// callProcedure implements CALL and DO.
func (s *frame) callProcedure(p *prepared, st *plan.Call, args []row.Value) (*result, error) {
	call, err := expr.Compile(st.Procedure)
	if err != nil {
		return nil, err
	}
	s.begin()
	// A procedure may commit outside a transaction block, or if a procedure that may commit calls it.
	callerMayCommit := s.routines.caller != nil && s.routines.caller.mayCommit
	env := &environment{s: s.Session, allowsCommit: !s.inBlock() || callerMayCommit}
	// The snapshot serves only the arguments, because the procedure may end the transaction.
	if p.calls.Stable {
		env.moment = s.reader.NewMoment()
	}
	env.endArguments = sync.OnceFunc(env.moment.Close)
	defer env.endArguments()
	v, err := call(s.expressionIn(args, env), nil)
	// Only a procedure with OUT or INOUT parameters has result columns, and it returns their values as one record.
	if err != nil || st.Columns == nil {
		return s.commandResult(p, err)
	}
	if v.IsNull() {
		return nil, errs.SQL(codes.NullValueNotAllowed, "procedure returned null record")
	}
	return &result{tag: st.Tag(), columns: p.columns, rows: &memoryRows{[]row.Row{v.List()}}}, nil
}

// Plan implements routine.Statement. It returns the statement's bound plan.
func (p *prepared) Plan() plan.Statement { return p.plan }
