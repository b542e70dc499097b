package session

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parametric"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// Reads lists the data on which the result of a live query depends, so that the query is run again only when that data changes. It does not
// cover the catalog, the roles and the subscriber's own values.
//
// The text of a function does not tell what it reads, because it may build its queries or branch. So the session notes each statement that a
// function prepares while the query runs. As long as the data that those statements read is unchanged, another run takes the same path to the
// same result.
type Reads struct {
	// Relations are the tables, streams and materialized views that were read.
	Relations []*catalog.Relation
	// Untracked says that the result can also change while no stored row does: it reads the clock or a system catalog, for example.
	Untracked bool
}

// add notes the relations that a plan reads directly, and not those that its user-defined functions read. It fails with 0A000 if the plan's
// changes cannot be followed.
func (r *Reads) add(n plan.Node, in *catalog.Snapshot) (err error) {
	plan.EachNode(n, func(n plan.Node) {
		if plan.ChangesCall(n) != nil {
			err = errs.SQL(codes.FeatureNotSupported, "changes() cannot be kept live").WithHint("Subscribe to its relation.")
		}
		scan, ok := n.(*plan.Scan)
		if !ok {
			return
		}
		rel := scan.Relation
		if !rel.HasChanges() {
			r.Untracked = true
		} else if !slices.ContainsFunc(r.Relations, func(known *catalog.Relation) bool { return known.ID == rel.ID }) {
			r.Relations = append(r.Relations, rel)
		}
		if err == nil {
			err = in.RefuseSharded(rel, "a live query that does more than filter rows and compute columns")
		}
	})
	plan.WalkAll(n, func(e expr.Expr, _ int) {
		// The result of a built-in function such as now() can change by itself. That of a function such as current_user is fixed for a subscriber.
		if call, ok := e.(*expr.Call); ok && call.Func.Routine == nil && !call.Func.Repeatable() && !parametric.OfSubscriber(call.Func) {
			r.Untracked = true
		}
	})
	return err
}

// addStatement notes what a statement in the body of a user-defined function reads.
func (r *Reads) addStatement(p *prepared) error {
	query := p.plan.Input()
	if query == nil || !p.onlyForTxStart.IsZero() { // onlyForTxStart is set if a literal such as 'now' has read the clock.
		r.Untracked = true
	}
	if query == nil {
		return nil
	}
	return r.add(query, p.catalog)
}

// errNoArgument aborts a function that tryCall evaluates, as soon as the function reads a relation or anything else that can change. It has the
// SQLSTATE query_canceled, because EXCEPTION WHEN OTHERS does not catch that.
var errNoArgument = errs.SQL(codes.QueryCanceled, "the function reads more than the subscriber's settings")

// callsAsParameters evaluates each call of a user-defined function whose value depends on the subscriber alone, such as one that reads a JWT
// claim. It appends the value to ctx.Params, and replaces the call in the plan by that parameter. Subscribers can then share a circuit, which
// cannot run such a function.
func (s *Session) callsAsParameters(query plan.Node, ctx *expr.Ctx) plan.Node {
	// Equal calls are evaluated only once. replacements[i] is the parameter for calls[i], or the call itself if it must stay in the plan.
	var calls, replacements []expr.Expr
	return plan.RewriteExprs(query, func(e expr.Expr, _ int) expr.Expr {
		return expr.Rewrite(e, func(e expr.Expr) expr.Expr {
			call, ok := e.(*expr.Call)
			if !ok || !mayBecomeParameter(call) {
				return e
			}
			if i := slices.IndexFunc(calls, func(other expr.Expr) bool { return expr.Equal(call, other) }); i >= 0 {
				return replacements[i]
			}
			if v, ok := s.tryCall(call, ctx); ok {
				ctx.Params = append(slices.Clip(ctx.Params), v)
				e = &expr.Param{N: len(ctx.Params), Typ: call.Typ}
			}
			calls, replacements = append(calls, call), append(replacements, e)
			return e
		})
	})
}

// mayBecomeParameter reports whether a call is a candidate for evaluation once for each subscriber. It must call a user-defined scalar function
// that needs a session and is not volatile, with arguments that are the same for all rows.
func mayBecomeParameter(call *expr.Call) bool {
	f := call.Func
	needsSession := f.Routine != nil && !f.Routine.Sealed
	if !needsSession || f.Kind != expr.ScalarFunc || f.Volat == expr.Volatile {
		return false
	}
	return !slices.ContainsFunc(call.Args, func(arg expr.Expr) bool { return !parametric.Fixed(arg) })
}

// tryCall evaluates a function call once for a subscriber. ok is false if the function reads a relation or something else that can change, such
// as the clock, or if its value is too large. ok is also false after an error. The error is dropped, because the call then stays in the query,
// which may never evaluate it.
func (s *Session) tryCall(call *expr.Call, ctx *expr.Ctx) (v row.Value, ok bool) {
	// alone stays true as long as the function has depended on the subscriber alone.
	alone := true
	s.routines.onPrepare = func(p *prepared) error {
		var r Reads
		if r.addStatement(p) != nil || r.Untracked || len(r.Relations) > 0 {
			alone = false
			return errNoArgument
		}
		return nil
	}
	defer func() { s.routines.onPrepare = nil }()
	compute, err := expr.Compile(call)
	if err == nil {
		v, err = compute(ctx, nil)
	}
	return v, err == nil && alone && row.Row{v}.Bytes() <= int64(maxArgument)
}

// callsRoutine reports whether a plan calls a user-defined function for which test returns true. Aggregate and window calls count too.
func callsRoutine(query plan.Node, test func(*expr.Routine) bool) (found bool) {
	see := func(f *expr.Func) { found = found || f.Routine != nil && test(f.Routine) }
	plan.WalkAll(query, func(e expr.Expr, _ int) {
		if call, ok := e.(*expr.Call); ok {
			see(call.Func)
		}
	})
	plan.EachNode(query, func(n plan.Node) {
		switch n := n.(type) {
		case *plan.Aggregate:
			for _, call := range n.Calls {
				see(call.Func)
			}
		case *plan.Window:
			for _, call := range n.Calls {
				see(call.Func)
			}
		}
	})
	return found
}
