package exec

import (
	"context"
	"errors"
	"io"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/internal/workers"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

const (
	// MemoryBudget bounds what the operators of one statement hold (sorts, hash tables, common table expressions) before
	// they spill to disk.
	MemoryBudget = 512 * limit.MiB
	// batchRows is the size of a batch: it keeps calls cheap and its rows in the processor's cache.
	batchRows = 1024
)

// Rows is a running query.
type Rows interface {
	// Next gives the next rows, at least one, or io.EOF. The slice is valid until the next call, its rows for ever.
	Next() ([]row.Row, error)
	// Close ends the query; it may be called more than once.
	Close() error
}

// Modify runs a data-modifying WITH query, and returns its RETURNING rows. given has the results of the earlier such queries, which it may
// read.
type Modify func(ctx context.Context, s plan.Statement, given Given) ([]row.Row, error)

// Given are the rows of data-modifying statements that have run.
type Given map[plan.Statement][]row.Row

// Options are what a run may need beside source and context.
type Options struct {
	// Modify runs data-modifying common table expressions; nil: they are 0A000.
	Modify Modify
	// Given are the rows of data-modifying common table expressions around the plan.
	Given Given
	// Memory is the statement's own budget; 0: MemoryBudget.
	Memory limit.Bytes
	// Pool is the memory that the statement shares with others. It spills early when the pool is short.
	Pool *limit.Pool
	// Account, if set, counts the run's memory in Pool. Otherwise the run opens an account of its own.
	Account Account
	Spill   Spill
	// Finite bounds recursions and series, for a run that nobody would cancel.
	Finite bool
}

// Account counts the memory of a run that is part of other work. The caller sets it to zero afterwards.
type Account interface {
	// SetWork is that of limit.Account.
	SetWork(limit.Bytes) (short bool)
}

// Run prepares and runs a plan. The expr.Ctx is completed (Run, Outer) and belongs to the query until Close.
func Run(ctx context.Context, node plan.Node, src Source, ectx *expr.Ctx) (Rows, error) {
	p, err := Prepare(node)
	if err != nil {
		return nil, err
	}
	return p.Run(ctx, src, ectx, Options{})
}

// Run opens the plan on a snapshot.
func (p *Prepared) Run(ctx context.Context, src Source, ectx *expr.Ctx, o Options) (Rows, error) {
	if o.Pool != nil {
		ectx.MaxValue = o.Pool.MaxValue
	}
	if p.point != nil {
		return p.runPoint(ctx, src, ectx)
	}
	x := newExecution(ctx, p, src, ectx, o)
	failed := true
	defer func() { // also after a panic, or the pool would lose what the run holds
		if failed {
			x.closeAll()
		}
	}()
	c, err := p.root.open(x)
	if failed = err != nil; failed {
		return nil, err
	}
	return &running{x: x, c: c}, nil
}

// running is the Rows of a plan.
type running struct {
	x    *execution
	c    cursor
	done bool
}

func (r *running) Next() ([]row.Row, error) {
	if r.done {
		return nil, io.EOF
	}
	rows, err := r.c.next()
	if err != nil {
		r.Close()
		return nil, r.x.canceled(err)
	}
	if len(rows) == 0 {
		r.Close()
		return nil, io.EOF
	}
	return rows, nil
}

func (r *running) Close() error {
	if !r.done {
		r.done = true
		r.c.close()
		r.x.closeAll()
	}
	return nil
}

// All runs the plan and collects its rows.
func (p *Prepared) All(ctx context.Context, src Source, ectx *expr.Ctx, o Options) ([]row.Row, error) {
	rows, err := p.Run(ctx, src, ectx, o)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	var out []row.Row
	for {
		batch, err := rows.Next()
		if err == io.EOF {
			return out, nil
		}
		if err != nil {
			return nil, err
		}
		out = append(out, batch...)
	}
}

// operator is a compiled plan node: immutable, shared by executions.
type operator interface {
	open(x *execution) (cursor, error)
}

// cursor is an operator running in one execution.
type cursor interface {
	// next gives the next rows; none: the end.
	next() ([]row.Row, error)
	close()
}

// shared is the state of one run of a plan, which its operators and subqueries have in common.
type shared struct {
	ctx    context.Context
	src    Source
	plans  map[expr.Subplan]*subplan
	modify Modify
	given  Given
	// budget is the memory from which operators spill, and mostUsed bounds the memory that cannot.
	budget, mostUsed int64
	// used is the memory that cannot spill, spillable the rest.
	used, spillable int64
	account         limit.Account // of used and spillable
	callers         Account       // replaces account, unless it is nil
	spill           Spill
	space           *spill.Space // nil until the statement spills
	temporaries     map[temporary]struct{}
	delegated       []Rows                // the queries that other executors run for this one
	fetched         map[*Delegated]*spool // the kept rows of Repeated leaves
	ctes            map[*plan.Binding]*cteRows
	results         map[*subplan]*subplanRows
	// leaves has one row of each table while a result row is computed again after locking: see lockRowsCursor.lock.
	leaves map[*plan.Leaf]row.Row
	seeks  map[*seekOp]*seekIndex
	ticks  uint
	// scanned counts the rows that scans have read from the source.
	// recursed is the work that counts towards maxRecursionWork.
	scanned, recursed int
	// read counts the rows of scans and of lookups by primary key. An adaptive join measures its cost by it.
	read   int
	finite bool
	singly bool // see HasEffects
	// argument is a buffer that saves an allocation for each row of an aggregate with one argument.
	argument [1]row.Value
}

// execution is a part of a run at one level of nesting: its outer rows are in ectx.
type execution struct {
	*shared
	ectx *expr.Ctx
}

func newExecution(ctx context.Context, p *Prepared, src Source, ectx *expr.Ctx, o Options) *execution {
	s := &shared{ctx: ctx, src: src, plans: p.subplans, modify: o.Modify, given: o.Given, budget: int64(o.Memory), spill: o.Spill,
		account: limit.Account{Pool: o.Pool}, callers: o.Account, finite: o.Finite, singly: p.singly}
	if s.budget == 0 {
		s.budget = int64(MemoryBudget)
	}
	if o.Pool != nil {
		s.budget = min(s.budget, int64(o.Pool.Size))
	}
	s.mostUsed = s.budget
	if o.Spill.From > 0 {
		s.budget = min(s.budget, int64(o.Spill.From))
	}
	inner := *ectx
	inner.Outer = nil
	x := &execution{shared: s, ectx: &inner}
	inner.Run, inner.Check = s.runSubplan, s.check
	if len(p.subplans) > 0 {
		inner.In = s.in
	}
	return x
}

// nested is x with one more outer row.
func (x *execution) nested(outer row.Row) *execution {
	inner := *x.ectx
	inner.Outer = append(x.ectx.Outer[:len(x.ectx.Outer):len(x.ectx.Outer)], outer)
	return &execution{shared: x.shared, ectx: &inner}
}

// check ends the statement when its context has ended.
func (s *shared) check() error {
	if err := s.ctx.Err(); err != nil {
		return s.canceled(err)
	}
	return nil
}

// canceled replaces an error by SQLSTATE 57014 (query_canceled) if the statement's context has ended.
func (s *shared) canceled(err error) error {
	if s.ctx.Err() == nil {
		return err
	}
	if context.Cause(s.ctx) == context.DeadlineExceeded {
		return errs.SQL(codes.QueryCanceled, "canceling statement due to statement timeout")
	}
	return errs.SQL(codes.QueryCanceled, "canceling statement due to user request")
}

// noteScanned counts rows that were read from the source. A long scan regularly tells package workers, which may then give Go spare threads.
func (s *shared) noteScanned(rows int) {
	const longScan, noteEvery = 100_000, 32 << 10
	if s.scanned >= longScan && (s.scanned+rows)/noteEvery > s.scanned/noteEvery {
		workers.NoteLong()
	}
	s.scanned += rows
}

// tick counts one step of a loop over rows, and checks the context once in a batch.
func (s *shared) tick() error {
	s.ticks++
	if s.ticks%batchRows == 0 {
		return s.check()
	}
	return nil
}

// short tells the pool what the statement holds, and reports whether it should give some of that back.
func (s *shared) short() bool {
	held := limit.Bytes(s.used + s.spillable)
	if s.callers != nil {
		return s.callers.SetWork(held)
	}
	return s.account.SetWork(held)
}

func (s *shared) outOfMemory() error {
	return errs.SQL(codes.OutOfMemory, "out of memory").
		WithDetail("The query holds more than %s of rows that cannot be written to disk.", limit.Bytes(min(s.mostUsed, s.used+s.spillable))).
		WithHint("Make its groups, window partitions or recursion smaller, or read fewer rows.")
}

// OutOfMemory reports whether an error has SQLSTATE 53200, from whichever executor.
func OutOfMemory(err error) bool {
	e, ok := errors.AsType[*errs.Error](err)
	return ok && e.State == codes.OutOfMemory
}

// reservation counts the memory of one cursor: n bytes that cannot spill to disk, and spillable bytes that can.
type reservation struct {
	s         *shared
	n         int64
	spillable int64
}

// hold counts memory of a run that may not spill; 53200 beyond the budget.
func (r *reservation) hold(n int64) error {
	r.n += n
	if r.s.used += n; r.s.used > r.s.mostUsed || r.s.short() {
		return r.s.outOfMemory()
	}
	return nil
}

func (r *reservation) release() {
	r.s.used -= r.n
	r.s.spillable -= r.spillable
	r.n, r.spillable = 0, 0
	r.s.short()
}

// listCursor yields rows that are at hand.
type listCursor struct {
	rows []row.Row
	mem  *reservation
}

func (c *listCursor) next() ([]row.Row, error) {
	n := min(len(c.rows), batchRows)
	out := c.rows[:n]
	c.rows = c.rows[n:]
	return out, nil
}

func (c *listCursor) close() {
	if c.mem != nil {
		c.mem.release()
	}
}

// one is a row without columns.
var one = []row.Row{{}}
