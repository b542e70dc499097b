package bind

import (
	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// mergeInto checks MERGE.
func (a *analyzer) mergeInto(n *pg.MergeStmt, outer *scope) (*plan.Merge, error) {
	if len(n.ReturningList) > 0 {
		return nil, errs.SQL(codes.FeatureNotSupported, "MERGE ... RETURNING is not supported").At(a.pos(parse.Location(n.ReturningList[0])))
	}
	out := &plan.Merge{}
	var err error
	if out.With, outer, err = a.with(n.WithClause, outer); err != nil {
		return nil, err
	}
	if out.Table, err = a.relation(n.Relation); err != nil {
		return nil, err
	}
	if out.Table.Kind == catalog.View {
		return nil, errs.SQL(codes.FeatureNotSupported, "cannot execute MERGE on relation %q", out.Table.Name).WithDetail("This operation is not supported for views.")
	}
	if out.Table, err = a.writable(n.Relation, updating); err != nil {
		return nil, err
	}
	if on, err := a.secured(out.Table); err != nil {
		return nil, err
	} else if on {
		return nil, errs.SQL(codes.FeatureNotSupported, "MERGE is not supported on table %q, whose rows policies hide from you", out.Table.Name).
			WithHint("Use INSERT ... ON CONFLICT, UPDATE and DELETE.")
	}
	if a.wants != nil {
		a.wants.rights = 0 // writable has asked for UPDATE, but each WHEN clause adds only the privilege of its own action.
	}
	defer func() { a.wants = nil }()
	both, alone, err := a.mergeSource(out, n, outer)
	if err != nil {
		return nil, err
	}
	last := map[bool]bool{} // For MATCHED (true) and NOT MATCHED (false): a clause without a condition has been seen.
	for _, w := range n.MergeWhenClauses {
		c := w.GetMergeWhenClause()
		matched := c.MatchKind == pg.MergeMatchKind_MERGE_WHEN_MATCHED
		if c.MatchKind == pg.MergeMatchKind_MERGE_WHEN_NOT_MATCHED_BY_SOURCE {
			return nil, errs.SQL(codes.FeatureNotSupported, "WHEN NOT MATCHED BY SOURCE is not supported")
		}
		if last[matched] {
			return nil, errs.SQL(codes.Syntax, "unreachable WHEN clause specified after unconditional WHEN clause")
		}
		last[matched] = c.Condition == nil
		s := alone
		if matched {
			s = both
		}
		action, err := a.mergeAction(out.Table, c, s, matched)
		if err != nil {
			return nil, err
		}
		out.Actions = append(out.Actions, action)
	}
	return out, nil
}

// mergeSource joins the target with the source of MERGE. both is the scope of WHEN MATCHED. alone is the scope of WHEN NOT MATCHED, which
// has only the source's columns.
func (a *analyzer) mergeSource(out *plan.Merge, n *pg.MergeStmt, outer *scope) (both, alone *scope, err error) {
	l := &queryLevel{text: n}
	a.target = a.pastBindings(n.Relation, outer)
	target := &pg.Node{Node: &pg.Node_RangeVar{RangeVar: a.target}}
	left, err := a.source(target, l, a.inside(outer))
	if err != nil {
		return nil, nil, err
	}
	right, _, err := a.right(n.SourceRelation, left, l, outer, leftOuter)
	if err != nil {
		return nil, nil, err
	}
	joined, err := a.joined(plan.Right, left, right, false, nil)
	if err != nil {
		return nil, nil, err
	}
	both = &scope{outer: outer, items: joined.items, level: l}
	j := joined.node.(*plan.Join)
	if j.Cond, err = a.condition(both, n.JoinCondition, inJoinOn, "argument of JOIN/ON"); err != nil {
		return nil, nil, err
	}
	out.Source = j
	return both, &scope{outer: outer, items: joined.items[len(left.items):], level: l}, nil
}

func (a *analyzer) mergeAction(r *catalog.Relation, c *pg.MergeWhenClause, s *scope, matched bool) (out plan.MergeAction, err error) {
	out.Matched = matched
	if c.Condition != nil {
		if out.Cond, err = a.condition(s, c.Condition, inWhere, "argument of WHEN"); err != nil {
			return out, err
		}
	}
	switch c.CommandType {
	case pg.CmdType_CMD_UPDATE:
		out.Do = plan.MergeUpdate
		out.Set, err = a.assignments(s, r, c.TargetList)
		if err == nil {
			err = refuseRepeatedRow(out.Set)
		}
		a.wants.and(catalog.Update)
		a.wants.updates(assigned(out.Set))
	case pg.CmdType_CMD_DELETE:
		out.Do = plan.MergeDelete
		a.wants.and(catalog.Delete)
	case pg.CmdType_CMD_INSERT:
		out.Do = plan.MergeInsert
		err = a.mergeInsert(&out, r, c, s)
		a.wants.and(catalog.Insert)
		a.wants.inserts(assigned(out.Set))
	}
	return out, err
}

func (a *analyzer) mergeInsert(out *plan.MergeAction, r *catalog.Relation, c *pg.MergeWhenClause, s *scope) error {
	given, err := a.insertColumns(r, c.TargetList)
	if err != nil {
		return err
	}
	if len(c.Values) == 0 { // DEFAULT VALUES
		given = nil
	} else if err := a.sameWidth(given, len(c.Values), len(c.TargetList) > 0, func(i int) int32 { return parse.Location(c.Values[i]) }); err != nil {
		return err
	}
	for i, v := range c.Values {
		if err := notGiven(&r.Columns[given[i].index], v, c.Override); err != nil {
			return err
		}
		if overridden(&r.Columns[given[i].index], c.Override) {
			v = &pg.Node{Node: &pg.Node_SetToDefault{SetToDefault: &pg.SetToDefault{}}}
		}
		e, err := a.cell(r, given[i].index, v, s, inValues)
		if err != nil {
			return err
		}
		out.Set = append(out.Set, plan.SetColumn{Column: given[i].index, Expr: e})
	}
	out.Defaults, err = a.defaults(r, indexesOf(given[:len(c.Values)]))
	return err
}
