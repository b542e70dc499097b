package session

import (
	"errors"
	"io"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
)

// Some built-in functions run a query of their own inside the calling statement. This file runs such queries. It also has the checks that
// refuse side effects in those queries, in read-only sessions, and in dry-run sessions, whose transactions are always rolled back.

// nestedBytes bounds the result of a function's query, which is held in memory in addition to what the calling statement holds.
const nestedBytes = 64 * limit.MiB

// Query implements expr.Env. It runs a read-only query for a built-in function of the running statement, and returns all its rows.
func (e *environment) Query(text string, params []string) ([]row.Column, []row.Row, error) {
	s := e.s.newFrame()
	s.nested = true
	if e.nested {
		return nil, nil, errs.SQL(codes.FeatureNotSupported, "a query that a function runs cannot run another")
	}
	p, args, err := s.prepareNested(text, params)
	if err != nil {
		return nil, nil, err
	}
	ctx := s.statementContext()
	// The query reads the snapshot of the calling statement. Within takes a new one if that statement has none, as in RETURNING.
	release, err := s.reads.Within(ctx, e.held)
	if err != nil {
		return nil, nil, err
	}
	defer release()
	r, err := s.execute(ctx, p, args)
	if err != nil {
		return nil, nil, s.clientError(ctx, err)
	}
	columns := make([]row.Column, len(r.columns))
	for i, c := range r.columns {
		columns[i] = row.Column{Name: c.Name, Type: c.Type}
	}
	var all []row.Row
	size := int64(0)
	for {
		batch, err := r.Next(ctx)
		if err == io.EOF {
			return columns, all, nil
		}
		for _, one := range batch {
			size += one.Bytes()
			all = append(all, append(row.Row(nil), one...))
		}
		if err == nil && size > int64(nestedBytes) {
			err = errs.SQL(codes.ProgramLimitExceeded, "the query returns more than %s of rows", nestedBytes)
		}
		if err != nil {
			return nil, nil, errors.Join(s.clientError(ctx, err), r.Close())
		}
	}
}

// prepareNested plans the query of a built-in function, checks that it only reads, and parses the values of its parameters from text.
func (s *Session) prepareNested(text string, params []string) (*prepared, []row.Value, error) {
	list, err := parse.Parse(text)
	if err != nil {
		return nil, nil, err
	}
	if len(list) != 1 {
		return nil, nil, errs.SQL(codes.Syntax, "a function runs one query at a time, not %d", len(list))
	}
	p, err := s.prepare(s.statementContext(), list[0], nil)
	if err != nil {
		return nil, nil, err
	}
	if err := checkReadOnlyStatement(p.plan); err != nil {
		return nil, nil, err
	}
	for _, r := range p.calls.Routines {
		// A user-defined function is allowed only if it computes from its arguments alone (Sealed), because even a stable function can call a
		// volatile one.
		if p.calls.Stable || !bind.ReachOf(p.catalog, r).Sealed() {
			return nil, nil, readOnlyError("%s()", r.Name)
		}
	}
	if len(params) != len(p.params) {
		return nil, nil, errs.SQL(codes.ProtocolViolation, "the query has %d parameters, not %d", len(p.params), len(params))
	}
	format := row.Format{Location: s.Location(), Now: s.expression(nil).Now.UnixMicro()}
	args := make([]row.Value, len(params))
	for i, v := range params {
		if args[i], err = format.ParseText(p.params[i], v); err != nil {
			return nil, nil, err
		}
	}
	return p, args, nil
}

// checkAllowed refuses a statement that this kind of session may not run. It restricts read-only sessions, dry-run sessions (sql.Trial), and
// users who have logged in through an identity provider.
func (s *Session) checkAllowed(st plan.Statement) error {
	if s.hasClaims {
		if err := s.checkAllowedWithClaims(st); err != nil {
			return err
		}
	}
	if s.accessMode == sql.ReadsWrites {
		return nil
	}
	switch st := st.(type) {
	case *plan.Show:
		return nil
	case *plan.Explain:
		if _, changes := st.Statement.(plan.Modification); changes && !st.Analyze { // EXPLAIN without ANALYZE does not run the write.
			return nil
		}
	case *plan.Set:
		if st.Name == "miracledb.as_of" { // This setting only chooses the point in time that queries read.
			return nil
		}
	}
	// A dry run allows INSERT, UPDATE, DELETE and MERGE, because they are rolled back. Its SELECT and EXPLAIN must pass the check below.
	if s.accessMode == sql.Trial {
		switch st.(type) {
		case plan.Modification:
			return nil
		case *plan.Select, *plan.Explain:
		default:
			return errs.SQL(codes.FeatureNotSupported, "%s is not possible in a dry run", st.Tag())
		}
	}
	return checkReadOnlyStatement(st)
}

// checkReadOnlyStatement refuses a statement that may do more than read rows. It accepts only a SELECT, or the EXPLAIN of one without ANALYZE.
// The SELECT must not lock rows or write in WITH. It must not call volatile functions other than those in volatileWithoutEffects, because some
// change settings, sequences or other sessions.
func checkReadOnlyStatement(st plan.Statement) error {
	if e, ok := st.(*plan.Explain); ok && !e.Analyze {
		st = e.Statement
	}
	sel, ok := st.(*plan.Select)
	if !ok {
		return readOnlyError("%s", st.Tag())
	}
	return checkReadOnlyQuery(sel.Query)
}

// volatileWithoutEffects are the volatile functions that change nothing.
var volatileWithoutEffects = map[string]bool{"random": true, "clock_timestamp": true, "timeofday": true, "gen_random_uuid": true, "uuid_generate_v1": true,
	"uuid_generate_v1mc": true, "uuid_generate_v4": true, "gen_random_bytes": true, "verify_view": true, "check_relation": true, "table_transactions": true}

func readOnlyError(format string, args ...any) error {
	return errs.SQL(codes.ReadOnlySQLTransaction, "cannot execute "+format+" in a read-only query", args...)
}

// checkReadOnlyQuery refuses a query that locks rows, writes in WITH, or calls a volatile function with side effects.
func checkReadOnlyQuery(n plan.Node) (err error) {
	check := func(n plan.Node) bool {
		switch n := n.(type) {
		case *plan.LockRows:
			err = readOnlyError("SELECT FOR UPDATE")
		case *plan.Scan:
			if n.Lock != plan.NoLock {
				err = readOnlyError("SELECT FOR UPDATE")
			}
		case *plan.With:
			for _, b := range n.Bindings {
				if b.Modify != nil {
					err = readOnlyError("%s", b.Modify.Tag())
				}
			}
		}
		return err == nil
	}
	plan.Walk(n, check)
	plan.WalkAll(n, func(e expr.Expr, _ int) {
		switch e := e.(type) {
		case *expr.Subquery:
			plan.Walk(e.Plan.(plan.Node), check)
		case *expr.Call:
			if e.Func.Volat == expr.Volatile && !volatileWithoutEffects[e.Func.Name] {
				err = readOnlyError("%s()", e.Func.Name)
			}
		}
	})
	return err
}
