package bind

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

var changesArguments = []string{"relation", "since", "snapshot", "follow"}

// changesOf returns the call of changes() that an item of FROM begins with, else nil.
func changesOf(rf *pg.RangeFunction) *pg.FuncCall {
	if fc := rf.Functions[0].GetList().Items[0].GetFuncCall(); builtinName(fc) == plan.ChangesFunc.Name {
		return fc
	}
	return nil
}

// changes checks changes('relation' [, since] [, snapshot] [, follow]) in FROM.
func (a *analyzer) changes(rf *pg.RangeFunction, l *queryLevel, around *scope) (*source, error) {
	fc := changesOf(rf)
	switch {
	case a.trace != nil || a.st.Tree.GetCreatePolicyStmt() != nil || a.st.Tree.GetAlterPolicyStmt() != nil:
		return nil, errs.SQL(codes.FeatureNotSupported, "a view or policy cannot read changes()").At(a.pos(fc.Location))
	case len(rf.Functions) > 1 || rf.Ordinality || len(rf.Coldeflist) > 0:
		return nil, errs.SQL(codes.FeatureNotSupported, "changes() takes no ROWS FROM, WITH ORDINALITY or column definitions").At(a.pos(fc.Location))
	}
	given := make([]*pg.Node, len(changesArguments))
	for i, n := range fc.Args {
		if named := n.GetNamedArgExpr(); named != nil {
			i, n = slices.Index(changesArguments, named.Name), named.Arg
		}
		if i < 0 || i >= len(given) || given[i] != nil {
			return nil, errs.SQL(codes.UndefinedFunction, "function changes has the arguments relation, since, snapshot and follow, each once").At(a.pos(fc.Location))
		}
		given[i] = n
	}
	r, err := a.changedRelation(given[plan.ChangesRelation])
	if err != nil {
		return nil, a.at(fc.Location, err)
	}
	call := &expr.Call{Func: plan.ChangesFunc, Typ: row.T(row.Record), Pos: a.pos(fc.Location)}
	// The presets are the relation's id, and the defaults of since, snapshot and follow.
	for i, preset := range []row.Value{row.NewInt(int64(r.ID)), row.Null, row.NewBool(false), row.NewBool(true)} {
		t := row.T(plan.ChangesFunc.Args[i])
		var e expr.Expr = &expr.Const{Value: preset, Typ: t}
		if i != plan.ChangesRelation && given[i] != nil {
			if e, err = a.expression(newScope(around), given[i], inFrom); err != nil {
				return nil, err
			}
			if e, err = a.coerce(e, t, expr.Implicit, fc.Location, "argument of "+changesArguments[i]); err != nil {
				return nil, err
			}
		}
		call.Args = append(call.Args, e)
	}
	if _, constant := call.Args[plan.ChangesFollow].(*expr.Const); !constant {
		return nil, errs.SQL(codes.InvalidParameterValue, "argument \"follow\" of changes() must be the constant true or false").At(a.pos(fc.Location))
	}
	if plan.WaitsForCommits(call) {
		a.endless++
	}
	f := &plan.Function{Calls: []expr.Expr{call}, Output: plan.Output{Cols: []plan.Column{{Name: "_token", Type: row.T(row.Text)}, {Name: "_op", Type: row.T(row.Text)}}}}
	for _, c := range r.Columns {
		if !c.Hidden {
			f.Cols = append(f.Cols, plan.Column{Name: c.Name, Type: c.Type, Collation: c.Collation})
		}
	}
	f.Cols = append(f.Cols, plan.Column{Name: "_before", Type: row.T(row.JSON)})
	listed := len(f.Cols)
	for _, i := range r.SystemColumns() {
		f.Cols = append(f.Cols, plan.Column{Name: r.Columns[i].Name, Type: r.Columns[i].Type})
	}
	it := &item{alias: plan.ChangesFunc.Name, columns: namedColumns(f.Cols)}
	for i := listed; i < len(it.columns); i++ {
		it.columns[i].unlisted, it.columns[i].yields = true, r.Events == nil
	}
	if rf.Alias != nil {
		it.alias = rf.Alias.Aliasname
	}
	return a.item(f, it, rf.Alias, l)
}

// changedRelation finds the relation that the first argument of changes() names.
func (a *analyzer) changedRelation(n *pg.Node) (*catalog.Relation, error) {
	name := n.GetAConst().GetSval()
	if name == nil {
		return nil, errs.SQL(codes.InvalidParameterValue, "changes() needs the name of a relation as a string constant").WithHint("For example: changes('orders').")
	}
	path, err := expr.SplitName(name.Sval)
	if err != nil {
		return nil, err
	}
	r, err := a.relation(parse.RangeVar(path))
	if err != nil {
		return nil, parse.WithoutPosition(err)
	}
	if !r.HasChanges() {
		return nil, errs.SQL(codes.WrongObjectType, "cannot follow the changes of %q", r.Name).WithDetail(catalog.WhatHasChanges)
	}
	return r, a.readsAllChanges(r)
}

// readsAllChanges notes that the statement gets every row and column of a relation.
func (a *analyzer) readsAllChanges(r *catalog.Relation) error {
	if n := a.needs(r, catalog.Select); n != nil {
		n.whole = true
		if !a.o.As.Bypasses(r) {
			n.refused = errs.SQL(codes.InsufficientPrivilege, "row-level security hides rows of %q from role %q, so it cannot follow their changes", r.Name, a.o.As.Role.Name)
		}
	}
	return a.follows(r)
}

// MayFollow fails with 42501 unless o.As may get all changes of a relation.
func MayFollow(r *catalog.Relation, o Options) error {
	a := newAnalyzer(nil, o)
	if err := a.readsAllChanges(r); err != nil {
		return err
	}
	return a.allowed()
}

// checkEndless refuses a statement that would wait for the last row of a changes() that has none.
func (a *analyzer) checkEndless(st plan.Statement) error {
	var query plan.Node
	switch st := st.(type) {
	case *plan.Explain:
		return a.checkEndless(st.Statement)
	case *plan.Prepare:
		return nil // its statement is checked by itself
	case *plan.Select:
		query = st.Query
	case *plan.Copy:
		query = st.Query
	case *plan.DeclareCursor:
		if !st.Hold && !st.Scroll {
			query = st.Query
		}
	}
	if a.endless == 0 || a.endless == 1 && plan.Follows(query) {
		return nil
	}
	return errs.SQL(codes.FeatureNotSupported, "changes() does not end, so its rows can only be filtered, projected and limited").
		WithHint("Add follow => false to stop at the present, or follow a materialized view of this query.")
}
