package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/routine"
	"github.com/miracledb/miracledb/sql/settings"
	"github.com/miracledb/miracledb/views/catalog"
)

// sql/routine interprets routines (users' functions, procedures and triggers), but cannot run SQL. It calls a host for that. This file
// implements the host with a session: a routine's statements, cursors, EXCEPTION blocks and COMMIT act on the caller's transaction.

// host is the session as one running routine sees it. It implements routine.Session.
type host struct {
	environment
	// readOnly is set if the routine is STABLE or IMMUTABLE. mayCommit is set if it may run COMMIT and ROLLBACK.
	readOnly, mayCommit bool
	// restore has the functions that undo what Enter has done to the session.
	restore []func()
	// pinned are the cursors of the routine's running FOR loops, which stay open across a COMMIT in the loop's body.
	pinned []*cursor
}

var _ routine.Session = (*host)(nil)

// Host implements routine.Env. It returns the host through which an expression calls user-defined functions in this session.
func (e *environment) Host() routine.Host { return &host{environment: *e} }

func (h *host) Stack() *routine.Stack { return h.s.routineStack() }

func (s *Session) routineStack() *routine.Stack {
	stack := &s.routines.stack
	if stack.MaxBytes == 0 {
		stack.MaxBytes, stack.Account.Pool = cmp.Or(s.db.o.QueryMemory, exec.MemoryBudget), s.db.o.Memory
	}
	return stack
}

// Enter begins the call of a routine. It returns a host for the routine's body, and the routine's current definition. It applies SECURITY
// DEFINER and the routine's SET clauses, which Leave undoes. The argument sealed asks for a host without access to the session, which is granted
// if the routine computes from its arguments alone.
func (h *host) Enter(called *catalog.Routine, sealed bool) (routine.Host, *catalog.Routine, error) {
	s, r := h.s, called
	// The caller's plan may have an older definition of the routine, so the current one is looked up. A DO block (id 0) is not in the catalog.
	if snap := s.snapshot(); r.ID != 0 {
		if r = snap.Routine(r.ID); r == nil || !slices.EqualFunc(r.Params, called.Params, func(a, b catalog.Param) bool { return a.Mode == b.Mode }) {
			return nil, nil, errs.SQL(codes.UndefinedFunction, "%s %s was dropped or changed", called.Kind, called.Name)
		}
		if sealed && bind.PureReachOf(snap, r).Sealed() {
			return bind.SealedHost(snap, h).Enter(r, true)
		}
	}
	s.begin()
	// As in PostgreSQL, a procedure may not commit if it is SECURITY DEFINER or has SET clauses.
	callee := &host{environment: environment{s: s, nested: h.nested}, readOnly: r.Volatility != "volatile",
		mayCommit: h.allowsCommit && r.Kind == catalog.Procedure && !r.SecurityDefiner && len(r.Settings) == 0}
	if callee.readOnly {
		// A STABLE or IMMUTABLE routine reads the snapshot of the statement that calls it.
		callee.moment = h.moment
	}
	if r.Kind == catalog.Procedure && h.endArguments != nil {
		h.endArguments()
	}
	if r.SecurityDefiner && s.inPast() {
		callee.restore = append(callee.restore, s.limitPastOfDefiner(r))
	}
	if r.SecurityDefiner {
		outer := s.routines.definer
		s.actAs(r.OwnerID())
		callee.restore = append(callee.restore, func() { s.actAs(outer) })
	}
	for _, setting := range r.Settings {
		name, value, _ := strings.Cut(setting, "=")
		// The setting role is saved too, because a change of session_authorization resets it.
		callee.restore = append(callee.restore, s.settings.Keep(name), s.settings.Keep("role"))
		if err := s.setOne(&plan.Set{Name: name, Value: value, Local: true}); settings.IsInvalidName(err) {
			s.settings.SetCustom(name, value)
		} else if err != nil {
			callee.Leave()
			return nil, nil, err
		}
	}
	return callee, r, nil
}

// actAs makes the session act as the role definer, as in a SECURITY DEFINER function. Zero returns to the session's own role.
func (s *Session) actAs(definer uint32) { s.routines.definer, s.identity.current = definer, nil }

// Leave ends the call that Enter has begun.
func (h *host) Leave() {
	if h.pinned != nil { // An error may have ended a FOR loop without closing its cursor.
		h.s.closeCursors(func(c *cursor) bool { return slices.Contains(h.pinned, c) })
	}
	for _, restore := range slices.Backward(h.restore) {
		restore()
	}
}

// Refresh updates ctx with the session's current settings, and returns the cache of routine plans that is valid for the session's state.
func (h *host) Refresh(ctx *expr.Ctx) *routine.Scope {
	s := h.s
	ctx.Dates, ctx.Style = s.settings.Style()
	ctx.Env, ctx.Location = &h.environment, s.Location()
	if s.tx != nil {
		ctx.Now = s.txStart
	}
	if ctx.Check == nil {
		ctx.Check = s.checkCanceled
	}
	if pool := s.db.o.Memory; pool != nil {
		ctx.MaxValue = pool.MaxValue
	}
	return &s.routineScope().Scope
}

func (s *Session) checkCanceled() error {
	ctx := s.statementContext()
	return s.clientError(ctx, ctx.Err())
}

func (h *host) Type(name *routine.TypeName) (routine.Type, error) {
	id := h.s.identify()
	t, _, err := bind.DeclaredType(name, bind.Options{Catalog: id.catalog, SearchPath: id.path, As: id.planningRole()})
	return t, err
}

// Prepare plans a statement in the body of a routine, and refuses one that the routine may not run.
func (h *host) Prepare(st *parse.Statement, vars *routine.Variables) (routine.Statement, error) {
	if err := h.s.changer.Refresh(); err != nil {
		return nil, err
	}
	p, err := h.s.prepareWith(h.s.statementContext(), st, nil, vars)
	if err != nil {
		return nil, err
	}
	_, selects := p.plan.(*plan.Select)
	switch p.plan.(type) {
	case *plan.Transaction, *plan.Copy, *plan.Subscription:
		return nil, errs.SQL(codes.FeatureNotSupported, "%s is not allowed in a function", p.plan.Tag())
	case *plan.DeclareCursor, *plan.Show:
		selects = true
	}
	if h.readOnly && (!selects || !p.plan.ReadOnly() || p.modifiesInWith) {
		return nil, errs.SQL(codes.FeatureNotSupported, "%s is not allowed in a non-volatile function", plan.WriteName(p.plan))
	}
	// A live query sets onPrepare to learn what its functions read.
	if note := h.s.routines.onPrepare; note != nil {
		if err := note(p); err != nil {
			return nil, err
		}
	}
	return p, h.s.checkAllowed(p.plan) // The check is needed here, because a simple expression is evaluated without frame.execute.
}

// Control wraps the plan of a FETCH or CLOSE, which has no SQL text, as a statement for Run.
func (h *host) Control(st plan.Statement) routine.Statement {
	return &prepared{plan: st, columns: h.s.resultColumns(st)}
}

// Run runs a statement of a routine, calls the function each with every row, and returns how many rows the statement has returned or changed.
// interleaved is set if that function is the body of a loop, and so runs further statements between the rows.
func (h *host) Run(st routine.Statement, args []row.Value, interleaved bool, each func(row.Row) error) (n int64, err error) {
	ctx := h.s.statementContext()
	r, err := h.start(ctx, st.(*prepared), args)
	if err != nil {
		return 0, h.s.clientError(ctx, err)
	}
	counting := func(r row.Row) error {
		n++
		return each(r)
	}
	if _, writes := st.Plan().(plan.Modification); interleaved && (writes || st.(*prepared).modifiesInWith) {
		// EndTransaction refuses COMMIT and ROLLBACK inside a loop over a statement that writes.
		h.s.routines.writingLoops++
		defer func() { h.s.routines.writingLoops-- }()
	}
	switch {
	case interleaved && h.mayCommit:
		err = h.loopAcrossCommits(ctx, st.Plan().Input(), r, counting)
	case interleaved:
		err = drain(ctx, &prefetchingRows{batches: r, minRows: firstPrefetch}, counting)
	default:
		err = drain(ctx, r, counting)
	}
	// The function each returns ErrEnough if it needs no further rows.
	if err != nil && err != routine.ErrEnough {
		return n, h.s.clientError(ctx, err)
	}
	if r.tag != "" { // A tag such as "UPDATE 3" has the count.
		n = r.affected()
	}
	return n, nil
}

// start begins a statement of a routine, and returns its result, whose rows have not been read yet.
func (h *host) start(ctx context.Context, p *prepared, args []row.Value) (r *result, err error) {
	s := h.s
	if p.statement == nil { // Only the FETCH and CLOSE statements that Control returns have no SQL text.
		return s.newFrame().execute(ctx, p, nil)
	}
	h.ensureMoment()
	if err := s.checkNodeMayAnswer(p); err != nil {
		return nil, err
	}
	outer := s.routines.caller
	changes := s.begin().Count()
	defined := len(s.tx.Records())
	// The statement inherits the routine's snapshot through s.routines.caller.
	s.routines.caller = h
	defer func() { s.routines.caller = outer }()
	if r, err = s.runReplanning(ctx, p, args, described); err != nil {
		return nil, err
	}
	s.audit(r.tag, p.statement)
	if s.tx.Count() > changes {
		// This count tells an enclosing statement that a function has changed rows while it ran.
		s.routines.writes++
	}
	if s.writes != nil {
		// s.writes remembers the ranges of row changes of finished statements. Rewind removes from them the changes that have been rolled back.
		s.writes.Rewind()
	}
	if err := h.checkNotInUse(p.plan, defined); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

// ensureMoment gives all queries of a STABLE or IMMUTABLE function one snapshot, unless the function has inherited one from its caller.
func (h *host) ensureMoment() {
	if h.readOnly && !h.moment.Open() {
		h.moment = h.s.reader.NewMoment()
		h.restore = append(h.restore, h.moment.Close)
	}
}

// checkNotInUse fails if a statement has redefined or truncated a relation that an enclosing statement is changing. defined is the number
// of catalog records that the transaction had before the statement.
func (h *host) checkNotInUse(st plan.Statement, defined int) error {
	truncate, _ := st.(*plan.Truncate)
	for _, rel := range h.s.routines.writeTargets {
		redefined := slices.ContainsFunc(h.s.tx.Records()[defined:], func(r *catalog.Record) bool { return r.ID == rel.ID })
		truncated := truncate != nil && slices.ContainsFunc(truncate.Tables, func(t *catalog.Relation) bool { return t.ID == rel.ID })
		if redefined || truncated {
			return errs.SQL(codes.ObjectInUse, "cannot %s while %q is being used by active queries in this session", st.Tag(), rel.Name)
		}
	}
	return nil
}

// exceptionBlock is the name of the hidden savepoint of a block with EXCEPTION. No SQL identifier can contain its zero byte.
const exceptionBlock = "\x00exception"

// Try runs body, which is a block with an EXCEPTION clause, inside a savepoint. undone reports that body has failed and has been rolled back.
func (h *host) Try(body func() error) (undone bool, _ error) {
	control := func(kind plan.TransactionKind) error {
		_, err := h.s.savepoint(&plan.Transaction{Kind: kind, Name: exceptionBlock})
		return err
	}
	if err := control(plan.Savepoint); err != nil {
		return false, err
	}
	// The body must not end the transaction, because that would remove the savepoint.
	mayCommit := h.mayCommit
	h.mayCommit = false
	err := body()
	h.mayCommit = mayCommit
	undone = err != nil && control(plan.RollbackTo) == nil
	controlErr := control(plan.ReleaseSavepoint)
	return undone, cmp.Or(err, controlErr)
}

// Open runs a DECLARE for a routine, and returns the cursor's name. If name is "", it generates one.
func (h *host) Open(name string, declare routine.Statement, args []row.Value) (string, error) {
	// A session may have as many cursors as prepared statements.
	if len(h.s.cursors) >= maxPrepared {
		return "", errs.SQL(codes.InsufficientResources, "more than %d open cursors", maxPrepared)
	}
	var held limit.Bytes
	for _, c := range h.s.cursors {
		held += c.batchBytes + min(c.spoolBytes, cursorMemory)
	}
	if most := h.Stack().MaxBytes; held > most {
		return "", errs.SQL(codes.OutOfMemory, "the rows of open cursors need more than %v of memory", most).WithHint("Close the cursors that are no longer needed.")
	}
	if name == "" {
		h.s.routines.portals++
		name = fmt.Sprintf("<unnamed portal %d>", h.s.routines.portals)
	}
	st := *declare.Plan().(*plan.DeclareCursor)
	st.Name = name
	ctx, p := h.s.statementContext(), declare.(*prepared)
	h.ensureMoment()
	query, err := p.route(ctx, st.Query)
	if err != nil {
		return "", err
	}
	// The prepared DECLARE is shared between calls, so a copy gets the cursor's name. The copy reuses the executable form of the query.
	renamed := &prepared{plan: &st, statement: p.statement, calls: p.calls}
	renamed.once.route = query
	outer := h.s.routines.caller
	h.s.routines.caller = h
	defer func() { h.s.routines.caller = outer }()
	_, err = h.s.runWithRoutines(ctx, renamed, args)
	return name, err
}

// Pin keeps the cursor of a FOR loop open across a COMMIT, by making it WITH HOLD until Leave closes it. It also removes the cursors that have
// been closed from h.pinned.
func (h *host) Pin(name string) {
	if c := h.s.cursors[name]; h.mayCommit {
		h.pinned = append(slices.DeleteFunc(h.pinned, func(old *cursor) bool { return h.s.cursors[old.st.Name] != old }), c)
		c.st.Hold = true
	}
}

// EndTransaction implements COMMIT and ROLLBACK in a procedure, and begins the next transaction. chain is set for AND CHAIN.
func (h *host) EndTransaction(commit, chain bool) (err error) {
	s := h.s
	if !h.mayCommit {
		return errs.SQL("2D000", "invalid transaction termination").WithHint("Only a procedure or DO can end its transaction, and not inside a transaction block or a block with EXCEPTION.")
	}
	if s.routines.writingLoops > 0 {
		return errs.SQL(codes.ObjectNotInPrerequisiteState, "cannot perform transaction commands inside a cursor loop that is not read-only")
	}
	// The queries of running FOR loops end with the transaction, so their remaining rows are stored first.
	for _, loop := range s.routines.loops {
		if err := loop.materialize(s.statementContext(), s); err != nil {
			return err
		}
	}
	s.running.Lock()
	ctx, cancel, seen := s.running.ctx, s.running.cancel, s.running.activity
	s.running.Unlock()
	level, readOnly := s.level, s.readOnly
	if commit {
		err = s.commit(s.statementContext())
	} else {
		s.endTx(false)
	}
	// The commit may have registered itself as the running statement and then cleared that registration, so the procedure's is restored.
	s.running.Lock()
	s.running.ctx, s.running.cancel, s.running.activity = ctx, cancel, seen
	s.running.Unlock()
	s.begin()
	if chain {
		s.tx.Isolation, s.level, s.readOnly = isolation(level), level, readOnly
	}
	return err
}

// maxNotices bounds the size of the notices that routines raise during one statement, which are buffered until it ends. Each notice counts as
// the length of its texts plus noticeOverhead bytes.
const (
	maxNotices     = 16 * limit.MiB
	noticeOverhead = 128
)

func (h *host) Notice(n sql.Notice) {
	s := h.s
	least := s.settings.Value("client_min_messages")
	debugging := strings.HasPrefix(least, "debug")
	hidesDebug := n.Severity == "DEBUG" && !debugging
	hidesLog := n.Severity == "LOG" && !debugging && least != "log"
	if hidesDebug || hidesLog || s.routines.noticeBytes > int(maxNotices) {
		return
	}
	s.notices = append(s.notices, n)
	s.routines.noticeBytes += noticeOverhead + len(n.Message) + len(n.Detail) + len(n.Hint)
	if s.routines.noticeBytes > int(maxNotices) {
		s.warn(codes.Warning, "the statement has raised more than %v of notices: further notices are dropped", maxNotices)
	}
}

// cursorName resolves the name after WHERE CURRENT OF. In a routine it may name a refcursor variable, whose value is then the cursor's name.
func (p *prepared) cursorName(name string, args []row.Value) string {
	if p.variables != nil {
		if v, _ := p.variables.Lookup([]string{name}); v != nil && v.Typ.OID == row.RefCursor && v.N <= len(args) {
			return args[v.N-1].Str()
		}
	}
	return name
}
