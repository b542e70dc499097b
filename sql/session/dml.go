package session

import (
	"context"
	"errors"
	"io"
	"slices"
	"strconv"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/sql/write"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// This file runs INSERT, UPDATE and DELETE. Each has a source, which is a query that computes the new rows or finds the rows to change. The
// source takes no locks on the rows to change. UPDATE and DELETE then lock each row that the source has found, and change the row's newest
// version. If that version differs from the one found, READ COMMITTED checks the WHERE condition again on the new version. Where one row is not
// enough for that, as with a join, it restarts the statement (restart.go). sql/write applies the changes, and checks the constraints.

// compiledWrite holds the compiled expressions of an INSERT, UPDATE, DELETE or MERGE.
type compiledWrite struct {
	source    plan.Node        // the query that computes the new rows, or finds the rows to change
	defaults  []expr.Evaluator // the default of each column; nil if the statement gives a value or the default is NULL
	values    []expr.Evaluator // the single VALUES row of an INSERT that needs no query; otherwise nil
	conflict  *onConflict
	set       []expr.Evaluator
	returning []expr.Evaluator
	// rowByRow is set if the source query has side effects, so that each of its rows must be written before the next is computed. callsRoutines
	// is set if the source query calls a user-defined function, which may read tables.
	rowByRow, callsRoutines bool
	// subqueries has the subqueries in ON CONFLICT, RETURNING and the WHEN clauses of MERGE.
	subqueries subqueries
	// isFilteredScan is set if an UPDATE or DELETE finds its rows by a scan of its table alone, without a join or a subquery. recheck is then the
	// scan's condition, or nil if it has none. READ COMMITTED evaluates recheck on a row that another transaction has changed since the scan.
	recheck        expr.Predicate
	isFilteredScan bool
	// repeatable is set if the condition may safely be evaluated twice: isFilteredScan is set, and there is no WITH and no volatile function.
	repeatable bool
	lock       plan.LockStrength // the row lock that UPDATE or DELETE takes
	merge      []mergeAction
	checks     []viewCheck
	// policies are the row security checks that new rows must pass.
	policies []rowPolicy
	cursor   string // the cursor name in WHERE CURRENT OF, or "" without that clause
}

// compiled returns the statement's compiled expressions. The first call builds them by calling the argument make, and caches them in p.
func (p *prepared) compiled(make func() (*compiledWrite, error)) (*compiledWrite, error) {
	p.once.Lock()
	defer p.once.Unlock()
	if p.once.write == nil {
		w, err := make()
		if err != nil {
			return nil, err
		}
		w.rowByRow = exec.HasEffects(w.source)
		w.callsRoutines = callsRoutine(w.source, func(*expr.Routine) bool { return true })
		p.once.write = w
	}
	return p.once.write, nil
}

func compileDefaults(exprs []expr.Expr) ([]expr.Evaluator, error) {
	fs := make([]expr.Evaluator, len(exprs))
	for i, e := range exprs {
		if e == nil {
			continue
		}
		f, err := expr.Compile(e)
		if err != nil {
			return nil, err
		}
		fs[i] = f
	}
	return fs, nil
}

// each runs a plan and calls fn with every row.
func (s *frame) each(ctx context.Context, p *prepared, n plan.Node, args []row.Value, fn func(row.Row) error) error {
	rs, err := s.open(ctx, p, n, args)
	if err != nil {
		return err
	}
	return drain(ctx, rs, fn)
}

// drain calls fn with every row of rs, and closes rs.
func drain(ctx context.Context, rs batches, fn func(row.Row) error) error {
	for {
		batch, err := rs.Next(ctx)
		if err == io.EOF {
			return rs.Close()
		}
		if err != nil {
			return errors.Join(err, rs.Close())
		}
		for _, r := range batch {
			if err := fn(r); err != nil {
				_ = rs.Close()
				return err
			}
		}
	}
}

func (s *Session) compileInsert(st *plan.Insert) (*compiledWrite, error) {
	c := &compiledWrite{source: withBindings(st.With, st.Source)}
	c.values = compileValues(c.source)
	var err1, err2, err3, err4 error
	c.defaults, err1 = compileDefaults(st.Defaults)
	c.conflict, err2 = compileConflict(st.Conflict, &c.subqueries)
	c.returning, err3 = c.subqueries.compileAll(st.Returning)
	c.checks, err4 = compileChecks(st.Checks)
	var err5, err6 error
	c.policies, err5 = s.compilePolicies(st.Table, st.Policies)
	if c.conflict != nil {
		c.conflict.policies, err6 = s.compilePolicies(st.Table, st.Conflict.Policies)
	}
	return c, errors.Join(err1, err2, err3, err4, err5, err6, c.subqueries.prepare(st.With))
}

func (s *frame) insert(ctx context.Context, p *prepared, st *plan.Insert, args []row.Value) (*result, error) {
	c, err := p.compiled(func() (*compiledWrite, error) { return s.compileInsert(st) })
	if err != nil {
		return nil, err
	}
	w, err := s.writer(st.Table, s.expression(args))
	if err != nil {
		return nil, err
	}
	ret := &returningRows{s: s, evaluators: c.returning, w: w}
	defer ret.discard()
	n, err := s.withSubqueries(ctx, &c.subqueries, w, args, func() (int64, error) { return s.insertRows(ctx, p, st, c, ret) })
	if err != nil {
		return nil, err
	}
	if err := s.concludeWrites(ctx, w); err != nil {
		return nil, err
	}
	return ret.result(p, "INSERT 0 "+strconv.FormatInt(n, 10)), nil
}

// insertRows writes the rows of an INSERT's VALUES or query, and returns how many were inserted or, through ON CONFLICT, updated.
func (s *frame) insertRows(ctx context.Context, p *prepared, st *plan.Insert, c *compiledWrite, ret *returningRows) (n int64, err error) {
	w, ectx, updated := ret.w, ret.w.ectx, false
	conflict := c.conflict.toConflict(ctx, s, st.Table, ectx, &updated)
	if err := s.fireBeforeStatement(w, st); err != nil {
		return 0, err
	}
	// Generated columns and BEFORE triggers change a row while it is written, and row security must check the final row.
	var checkFinalRow func(row.Row) error
	if changesOnWrite(st.Table) {
		checkFinalRow = func(r row.Row) error { return s.checkPolicies(ctx, st.Table, c.policies, ectx, r, forNewRow) }
	}
	appended := s.appendedTo(st)
	w.noteDefaulted(st.Columns, st.Defaulted)
	inspectsEachRow := appended != nil || conflict != nil || c.returning != nil || len(c.checks)+len(c.policies) > 0
	canBatch := !inspectsEachRow && len(p.calls.Routines) == 0 && !c.callsRoutines
	l := loader{w: w, columns: st.Columns, defaults: c.defaults}
	insert := func(in row.Row, _ txn.ReadState) error {
		if canBatch && n >= loadAfter {
			n++
			return l.add(ctx, in)
		}
		r, err := w.assemble(st.Columns, c.defaults, in)
		if err != nil {
			return err
		}
		if checkFinalRow == nil {
			if err := s.checkPolicies(ctx, st.Table, c.policies, ectx, r, forNewRow); err != nil {
				return err
			}
		}
		updated = false
		if r, err = w.InsertChecked(ctx, r, conflict, checkFinalRow); err != nil || r == nil {
			return err
		}
		if updated && checkFinalRow != nil {
			if err := s.checkPolicies(ctx, st.Table, c.conflict.policies, ectx, r, forNewRow); err != nil {
				return err
			}
		}
		if err := w.checkViewOptions(c.checks, r); err != nil {
			return err
		}
		n++
		if appended != nil {
			s.tx.Enclose(st.Table, r, &appended.current.Envelope)
		}
		if conflict != nil && c.returning != nil {
			// An extra column says whether ON CONFLICT has updated the row. It supplies the value of xmax in RETURNING.
			r = append(r[:len(r):len(r)], row.NewBool(updated))
		}
		return ret.add(r)
	}
	if appended != nil {
		err = appended.each(ctx, s.tx, w, insert)
		return n, err
	}
	err = s.eachInserted(ctx, p, c, ectx, insert)
	if err == nil && len(l.rows) > 0 {
		err = l.flush(ctx)
	}
	return n - l.skipped, err
}

// eachSourceRow runs the source of a statement, which is the query that computes its new rows or finds the rows to change. It calls fn with
// each row, and with the state of the database in which the row was read.
//
// The source must not see what fn changes, or an INSERT ... SELECT from the same table would never end. If the source has no side effects, and
// is small or has a data-modifying WITH, all rows are therefore read first. Otherwise they are streamed from a snapshot.
func (s *frame) eachSourceRow(ctx context.Context, p *prepared, c *compiledWrite, args []row.Value, fn func(row.Row, txn.ReadState) error) error {
	r, err := p.route(ctx, c.source)
	if err == nil {
		r, err = s.reads.Plan(ctx, r, args)
	}
	if err != nil {
		return err
	}
	readsAllFirst := !c.rowByRow && (r.ReturnsFewRows() || plan.Modifies(c.source))
	if !readsAllFirst {
		r = r.Pinned()
	}
	rs, err := s.reads.Open(ctx, r, args)
	if err != nil {
		return err
	}
	if !readsAllFirst {
		return drain(ctx, rs, func(r row.Row) error { return fn(r, rs.ReadState()) })
	}
	var all []row.Row
	var sight txn.ReadState
	err = drain(ctx, rs, func(r row.Row) error {
		all = append(all, append(row.Row(nil), r...))
		sight = rs.ReadState()
		return nil
	})
	for i := 0; i < len(all) && err == nil; i++ {
		err = fn(all[i], sight)
	}
	return err
}

// assemble builds a complete row of the table. in has the values of the listed columns, and the other columns get their defaults.
func (w *writer) assemble(columns []int, defaults []expr.Evaluator, in row.Row) (row.Row, error) {
	r := make(row.Row, len(w.Relation.Columns))
	return r, w.assembleInto(r, columns, defaults, in)
}

// noteDefaulted sets Defaulted for the rows that follow. They have values for some columns, but those of explicit are the word DEFAULT.
func (w *writer) noteDefaulted(columns, explicit []int) {
	if w.Relation.Events == nil {
		return
	}
	w.Defaulted = slices.Clone(explicit)
	for i := range w.Relation.Columns {
		if !slices.Contains(columns, i) {
			w.Defaulted = append(w.Defaulted, i)
		}
	}
}

// assembleInto is like assemble, but fills r, which must contain only NULLs.
func (w *writer) assembleInto(r row.Row, columns []int, defaults []expr.Evaluator, in row.Row) (err error) {
	for i, col := range columns {
		r[col] = in[i]
	}
	if len(columns) == len(r) {
		return nil
	}
	given := make([]bool, len(r))
	for _, col := range columns {
		given[col] = true
	}
	for i := range given {
		if c := &w.Relation.Columns[i]; !given[i] && c.Hidden && c.Name == rows.IDColumn {
			r[i], given[i] = rows.NewID(), true
		}
	}
	for col, f := range defaults {
		if f == nil || given[col] {
			continue
		}
		if r[col], err = f(w.ectx, nil); err != nil {
			return err
		}
	}
	return nil
}

func (s *frame) update(ctx context.Context, p *prepared, st *plan.Update, args []row.Value) (*result, error) {
	c, err := p.compiled(func() (*compiledWrite, error) {
		c := &compiledWrite{lock: plan.ForNoKeyUpdate, cursor: st.CurrentOf}
		source, sets := projectSetSubqueries(st.Source, st.Set)
		for _, set := range sets {
			f, err := expr.Compile(set)
			if err != nil {
				return nil, err
			}
			c.set = append(c.set, f)
		}
		var err error
		if c.checks, err = compileChecks(st.Checks); err != nil {
			return nil, err
		}
		if c.policies, err = s.compilePolicies(st.Table, st.Policies); err != nil {
			return nil, err
		}
		return c, c.compileSource(st.With, source, st.Returning)
	})
	if err != nil {
		return nil, err
	}
	return s.changeRows(ctx, p, c, st.Table, args, func(w *writer, key []byte, now, source row.Row) (row.Row, error) {
		in := append(slices.Clip(now), source[len(st.Table.Columns):]...)
		next := append(row.Row{}, now...)
		for i, set := range st.Set {
			v, err := c.set[i](w.ectx, in)
			if err != nil {
				return nil, err
			}
			next[set.Column] = v
		}
		if s.tx.Count() > w.changesAtRow && s.tx.Touched(st.Table.ID, key, w.changesAtRow) { // A function in SET has changed this row.
			return nil, write.ErrTriggeredChange
		}
		if !changesOnWrite(st.Table) {
			if err := s.checkPolicies(ctx, st.Table, c.policies, w.ectx, next, forNewRow); err != nil {
				return nil, err
			}
		}
		skipped := w.Skipped
		if err := w.Update(ctx, key, now, next); err != nil || w.Skipped > skipped {
			return nil, err
		}
		if changesOnWrite(st.Table) {
			if err := s.checkPolicies(ctx, st.Table, c.policies, w.ectx, next, forNewRow); err != nil {
				return nil, err
			}
		}
		return next, w.checkViewOptions(c.checks, next)
	})
}

func (s *frame) delete(ctx context.Context, p *prepared, st *plan.Delete, args []row.Value) (*result, error) {
	c, err := p.compiled(func() (*compiledWrite, error) {
		c := &compiledWrite{lock: plan.ForUpdate, cursor: st.CurrentOf}
		return c, c.compileSource(st.With, st.Source, st.Returning)
	})
	if err != nil {
		return nil, err
	}
	return s.changeRows(ctx, p, c, st.Table, args, func(w *writer, key []byte, now, _ row.Row) (row.Row, error) {
		return now, w.Delete(ctx, key, now)
	})
}

// changeRows runs an UPDATE or a DELETE. It finds and locks the rows, and calls fn to change each. fn gets the row's newest version as the
// argument now, and the row that the statement's query has returned as source. fn returns the row that RETURNING sees.
func (s *frame) changeRows(ctx context.Context, p *prepared, c *compiledWrite, table *catalog.Relation, args []row.Value,
	fn func(w *writer, key []byte, now, source row.Row) (row.Row, error)) (*result, error) {
	w, err := s.writer(table, s.expression(args))
	if err != nil {
		return nil, err
	}
	ret := &returningRows{s: s, evaluators: c.returning, w: w}
	defer ret.discard()
	width := len(table.Columns)
	each := func(key []byte, now, source row.Row) error {
		skipped := w.Skipped
		w.changesAtRow = s.tx.Count()
		r, err := fn(w, key, now, source)
		if err != nil || w.Skipped > skipped {
			return err
		}
		return ret.add(append(r[:width:width], source[width:]...))
	}
	if !table.Keyed() {
		return nil, errs.SQL(codes.FeatureNotSupported, "cannot change rows of append-only relation %q", table.Name)
	}
	var n int64
	locked, found, err := s.lockByKey(ctx, p, c, w, args)
	if err != nil {
		return nil, err
	}
	if found {
		if err = s.fireBeforeStatement(w, p.plan); err == nil && locked.Row != nil {
			n, err = 1, each(locked.Key, locked.Row, locked.Row)
		}
	} else {
		err = s.runWithRestarts(ctx, func() (err error) {
			ret.discard()
			if err := s.fireBeforeStatement(w, p.plan); err != nil {
				return err
			}
			n, err = s.withSubqueries(ctx, &c.subqueries, w, args, func() (int64, error) { return s.eachLockedRow(ctx, p, w, c, args, each) })
			return err
		})
	}
	if err != nil {
		return nil, err
	}
	if err := s.concludeWrites(ctx, w); err != nil {
		return nil, err
	}
	return ret.result(p, p.plan.Tag()+" "+strconv.FormatInt(n-w.Skipped, 10)), nil
}

// withBindings wraps the query that yields a statement's rows in the statement's WITH clause.
func withBindings(with []*plan.Binding, source plan.Node) plan.Node {
	if len(with) == 0 {
		return source
	}
	return &plan.With{Bindings: with, Body: source}
}

// projectSetSubqueries returns the query that finds the rows of an UPDATE, and the SET expressions to evaluate on those rows. Only the query
// executor can run a subquery. So an expression with a subquery becomes an extra column of the query, and is replaced by a reference to it.
func projectSetSubqueries(source plan.Node, set []plan.SetColumn) (plan.Node, []expr.Expr) {
	list := make([]expr.Expr, len(set))
	inSource := false
	for i, s := range set {
		list[i] = s.Expr
		inSource = inSource || expr.HasSubquery(s.Expr)
	}
	if !inSource {
		return source, list
	}
	cols := source.Columns()
	p := &plan.Project{Input: source}
	add := func(c plan.Column, e expr.Expr) expr.Expr {
		p.Cols, p.Exprs = append(p.Cols, c), append(p.Exprs, e)
		return &expr.Column{Index: len(p.Exprs) - 1, Typ: e.Type(), Name: c.Name}
	}
	for i, c := range cols {
		add(c, &expr.Column{Index: i, Typ: c.Type, Name: c.Name})
	}
	for _, shared := range plan.SharedRows(set) {
		column := add(plan.Column{Name: "row", Type: shared.Type()}, shared)
		for i := range list {
			list[i] = expr.RewriteDown(list[i], func(e expr.Expr) (expr.Expr, bool) {
				if e == shared {
					return column, true
				}
				_, other := e.(*expr.Subquery)
				return e, other
			})
		}
	}
	for i, e := range list {
		if expr.HasSubquery(e) {
			list[i] = add(plan.Column{Name: "set", Type: e.Type()}, e)
		}
	}
	return p, list
}

// compileSource compiles what UPDATE and DELETE share: the query that finds their rows, its condition, and RETURNING.
func (c *compiledWrite) compileSource(with []*plan.Binding, source plan.Node, returning []expr.Expr) error {
	c.source = withBindings(with, source)
	var conds []expr.Expr
	n := source
	for {
		if s, ok := n.(*plan.Secured); ok {
			n = s.Input
		}
		f, ok := n.(*plan.Filter)
		if !ok {
			break
		}
		conds = append([]expr.Expr{f.Cond}, conds...) // Inner filters come first, because row security conditions must run before the user's.
		n = f.Input
	}
	_, c.isFilteredScan = n.(*plan.Scan)
	for _, cond := range conds {
		c.isFilteredScan = c.isFilteredScan && !expr.HasSubquery(cond)
	}
	c.repeatable = c.isFilteredScan && len(with) == 0 && !slices.ContainsFunc(conds, plan.Volatile)
	if c.isFilteredScan && len(conds) > 0 {
		var err error
		if c.recheck, err = expr.CompilePredicate(&expr.And{Args: conds}); err != nil {
			return err
		}
	}
	var err error
	if c.returning, err = c.subqueries.compileAll(returning); err != nil {
		return err
	}
	return c.subqueries.prepare(with)
}

// eachLockedRow locks each row that an UPDATE or DELETE finds, and calls fn with the row's newest version, once for each row. If a row has
// changed since it was found, READ COMMITTED checks the condition again, and the other isolation levels fail with 40001.
func (s *frame) eachLockedRow(ctx context.Context, p *prepared, w *writer, c *compiledWrite, args []row.Value,
	fn func(key []byte, now, source row.Row) error) (n int64, err error) {
	before := s.tx.Count()
	done := map[string]bool{}
	nestedWrites := s.routines.writes
	change := func(r row.Row, sight txn.ReadState) error {
		key := rows.Key(nil, w.Relation, r)
		if !c.isFilteredScan { // A join may return the same target row several times, but the row is changed only once.
			isFull := len(done) == maxRememberedKeys
			if done[string(key)] || (isFull && s.tx.Touched(w.Relation.ID, key, before)) {
				return nil
			}
			if len(done) < maxRememberedKeys {
				done[string(key)] = true
			}
		}
		// As in PostgreSQL, it is an error if a trigger or function that this statement has called has already changed the row.
		if s.routines.writes > nestedWrites && s.tx.Touched(w.Relation.ID, key, before) {
			return write.ErrTriggeredChange
		}
		now, err := s.lockAndRecheck(ctx, w, c, key, r, sight)
		if err != nil {
			return err
		}
		if now.Row == nil {
			// The row is skipped, possibly because of another commit. That commit must be durable before the client relies on the result.
			return s.tx.AwaitSeen(ctx)
		}
		if now.Changed && now.Own && s.tx.Touched(w.Relation.ID, now.Key, before) {
			return nil // The row's key has been updated, and this statement has already changed the row at the new key.
		}
		n++
		return fn(now.Key, now.Row, r)
	}
	if c.cursor == "" {
		err = s.eachSourceRow(ctx, p, c, args, change)
		return n, err
	}
	found, err := s.currentOfCursor(ctx, p.cursorName(c.cursor, args), w.Relation)
	for i := 0; i < len(found) && err == nil; i++ {
		err = change(found[i], s.tx.CurrentReadState())
	}
	return n, err
}

// maxRememberedKeys bounds the set of keys with which eachLockedRow skips the rows that a join returns again. Once the set is full, the
// function also looks each key up among the transaction's changes.
const maxRememberedKeys = 100_000

// lockAndRecheck locks a row that an UPDATE or DELETE has found, and returns its newest version. seen is the row as it was found, and sight is
// the state in which it was read. The result's Row is nil if the row was deleted, no longer matches the condition, or was changed by a
// data-modifying WITH of the same statement. The error is txn.ErrChanged if the row has changed and its condition needs more than that row.
func (s *frame) lockAndRecheck(ctx context.Context, w *writer, c *compiledWrite, key []byte, seen row.Row, sight txn.ReadState) (txn.Locked, error) {
	now, err := w.LockSeen(ctx, key, seen[:len(w.Relation.Columns)], sight, c.lock)
	switch {
	case err != nil || now.Row == nil:
		return now, err
	case s.hasModifyingCTE && now.Own && s.tx.Touched(w.Relation.ID, now.Key, s.changesBefore):
		return txn.Locked{}, nil // A data-modifying WITH of the same statement has changed the row already.
	case !now.Changed:
		return now, nil
	case !c.isFilteredScan:
		return txn.Locked{}, txn.ErrChanged
	case c.recheck == nil:
		return now, nil
	}
	if ok, err := c.recheck(w.ectx, now.Row); err != nil || !ok {
		return txn.Locked{}, err
	}
	return now, nil
}
