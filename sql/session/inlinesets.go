package session

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/routine"
	"github.com/miracledb/miracledb/views/catalog"
)

// maxInlinedSets bounds the function bodies that are inlined into one query, and so ends the inlining of a recursive function.
const maxInlinedSets = 32

// setInliner replaces the calls of set-returning SQL functions in FROM by the functions' bodies, so that a query's conditions can use the
// indexes of the tables in those bodies. It rewrites the bound plan, and the result is used only when a session runs the query directly. Stored
// definitions, such as views, and live queries keep the calls.
type setInliner struct {
	// o has the options with which the query was bound. A body is bound with the same role and search path, as it would be in a call.
	o bind.Options
	// tried is the number of function bodies that have been bound, and inlined is the number of calls that have been replaced.
	tried, inlined int
}

// inlineSets returns a query in which calls of set-returning functions are replaced by their bodies, or nil if no call can be inlined.
func inlineSets(st plan.Statement, o bind.Options) plan.Statement {
	if explain, ok := st.(*plan.Explain); ok {
		inlined := *explain
		inlined.Statement = inlineSets(explain.Statement, o)
		if inlined.Statement == nil {
			return nil
		}
		return &inlined
	}
	if len(o.Calls.Sets) == 0 || !isPureQuery(st) {
		return nil
	}
	in := setInliner{o: o}
	query := *st.(*plan.Select)
	query.Query = in.rewrite(query.Query, o.Calls)
	if in.inlined == 0 {
		return nil
	}
	return &query
}

// isPureQuery reports whether a statement is a SELECT that neither writes, nor locks rows, nor calls a volatile function.
func isPureQuery(st plan.Statement) bool {
	query, pure := st.(*plan.Select)
	if !pure || plan.Modifies(query.Query) {
		return false
	}
	plan.EachNode(query.Query, func(n plan.Node) {
		pure = pure && plan.LockOf(n) == plan.NoLock && !slices.ContainsFunc(plan.Exprs(n), plan.Volatile)
	})
	return pure
}

func (in *setInliner) rewrite(query plan.Node, calls *bind.Calls) plan.Node {
	return plan.Rewrite(query, func(n plan.Node) plan.Node {
		// For a function that returns records, the binder adds a Project node that expands the fields. That node is replaced together with the call.
		source := n
		fields, isProjection := n.(*plan.Project)
		if isProjection {
			source = fields.Input
		}
		// The pattern is FROM f(args), with one function and no WITH ORDINALITY. The Project node must be present exactly if f returns records.
		f, ok := source.(*plan.Function)
		if !ok || len(f.Cols) != 1 || isProjection != (f.Cols[0].Type.OID == row.Record) {
			return n
		}
		call, ok := f.Calls[0].(*expr.Call)
		if !ok || calls.Sets[call.Func.Routine] == nil {
			return n
		}
		body := in.body(calls.Sets[call.Func.Routine], call.Args)
		if body == nil || !slices.EqualFunc(body.Columns(), n.Columns(), func(a, b plan.Column) bool { return needsNoConversion(a.Type, b.Type) }) {
			return n
		}
		in.inlined++
		return &plan.Project{Output: plan.Output{Cols: n.Columns()}, Input: body, Exprs: plan.Identity(body)}
	})
}

// needsNoConversion reports whether a column of type have can serve unchanged as a function's result column of type want. A type with records
// never can, because a record may stand for the whole result row instead of one column.
func needsNoConversion(have, want row.Type) bool {
	fitsTypmod := want.Mod == 0 || have.Mod == want.Mod
	return !want.HoldsRecords() && have.OID == want.OID && fitsTypmod
}

// body returns the plan of a function's query, with args in place of its parameters. It returns nil if the function cannot be inlined. That
// includes any error in the body, which the ordinary call then reports.
func (in *setInliner) body(fn *routine.Function, args []expr.Expr) plan.Node {
	program, err := routine.Program(fn.Def)
	if err != nil || len(program.SQL) != 1 || !isTransparent(fn) {
		return nil
	}
	if slices.ContainsFunc(args, readsRows) || in.tried == maxInlinedSets {
		return nil
	}
	in.tried++
	o := in.o
	o.Variables, o.ParamTypes = fn.Variables(program, program.SQL[0]), nil
	// Listing the function among the calls tells the binder that user code is involved. The binder then keeps the outer query's conditions from
	// being pushed into the security_barrier views that the body reads.
	o.Calls = &bind.Calls{Routines: []*catalog.Routine{fn.Def}}
	st, _, err := bind.Analyze(program.SQL[0].Statement, o)
	if err != nil || !isPureQuery(st) {
		return nil
	}
	defer func() { in.o.Calls.Reads = append(in.o.Calls.Reads, o.Calls.Reads...) }()
	// The body refers to the function's parameters by their positions among all parameters, but args has values only for the input parameters.
	bySlot := make([]expr.Expr, len(fn.Params))
	for slot, p := range fn.Def.Params {
		if p.IsInput() {
			bySlot[slot], args = args[0], args[1:]
		}
	}
	// The calls inside the body are inlined first. Each parameter is then replaced by its argument.
	return plan.RewriteExprs(in.rewrite(st.Input(), o.Calls), func(root expr.Expr, _ int) expr.Expr {
		return expr.RewriteDown(root, func(e expr.Expr) (expr.Expr, bool) {
			if p, ok := e.(*expr.Param); ok {
				return bySlot[p.N-1], true
			}
			return e, false
		})
	})
}

// isTransparent reports whether a call of fn is equivalent to its SQL body. It is not if the call also changes the role or a setting, skips
// NULL arguments (STRICT), checks a domain, or runs without the session (Seals). Parameters and results must not be records of unknown fields.
func isTransparent(fn *routine.Function) bool {
	r := fn.Def
	changesSession := r.SecurityDefiner || len(r.Settings) > 0
	if r.Language != "sql" || fn.Seals || r.Strict || changesSession {
		return false
	}
	isCheckedOrOpen := func(t routine.Type) bool { return t.Check != nil || t.Open() }
	return !isCheckedOrOpen(fn.Result) && !slices.ContainsFunc(fn.Params, isCheckedOrOpen)
}

// readsRows reports whether an argument of a function refers to a column or contains a subquery.
func readsRows(arg expr.Expr) (reads bool) {
	expr.Walk(arg, func(e expr.Expr) bool {
		switch e.(type) {
		case *expr.Column, *expr.Subquery:
			reads = true
		}
		return !reads
	})
	return reads
}
