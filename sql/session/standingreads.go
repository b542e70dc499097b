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

// Reads is what the result of a live query depends on, besides the catalog, the roles and the subscriber.
//
// The text of a function does not tell what it reads: it may build its queries, or branch. So a subscriber's session notes each statement
// that a function prepares. As long as nothing changes that those statements read, another run takes the same path to the same result.
type Reads struct {
	// Relations are tables, streams and materialized views.
	Relations []*catalog.Relation
	// Untracked says that the result can also change while no stored row does: it reads the clock or a system catalog, for example.
	Untracked bool
}

// add notes what a plan reads itself, without the routines that it calls. Errors: 0A000 for what cannot be followed.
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
		if call, ok := e.(*expr.Call); ok && call.Func.Routine == nil && !call.Func.Repeatable() && !parametric.OfSubscriber(call.Func) {
			r.Untracked = true
		}
	})
	return err
}

// addStatement is add for a statement of a routine.
func (r *Reads) addStatement(p *prepared) error {
	query := p.plan.Input()
	if query == nil || !p.onlyForTxStart.IsZero() { // a literal such as 'now' has read the clock
		r.Untracked = true
	}
	if query == nil {
		return nil
	}
	return r.add(query, p.catalog)
}

// errNoArgument aborts tryCall for a function that depends on more than the subscriber. Its SQLSTATE is one that WHEN OTHERS does not catch.
var errNoArgument = errs.SQL(codes.QueryCanceled, "the function reads more than the subscriber's settings")

// callsAsParameters replaces each call of a routine whose value depends on the subscriber alone, such as one that reads a claim, by a further
// parameter of ctx. Subscribers can then share a circuit, which cannot run such a routine.
func (s *Session) callsAsParameters(query plan.Node, ctx *expr.Ctx) plan.Node {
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

// mayBecomeParameter reports whether a call is of a routine that no circuit can run, and has one value for all rows of a query.
func mayBecomeParameter(call *expr.Call) bool {
	f := call.Func
	needsSession := f.Routine != nil && !f.Routine.Sealed
	if !needsSession || f.Kind != expr.ScalarFunc || f.Volat == expr.Volatile {
		return false
	}
	return !slices.ContainsFunc(call.Args, func(arg expr.Expr) bool { return !parametric.Fixed(arg) })
}

// tryCall computes a call, and reports false if the call reads any relation or something else that can change, such as the clock. It also
// reports false if the call fails. The call then stays in its query, which may never reach it.
func (s *Session) tryCall(call *expr.Call, ctx *expr.Ctx) (v row.Value, ok bool) {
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

// callsRoutine reports whether a plan calls a routine that passes a test, also as an aggregate.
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
