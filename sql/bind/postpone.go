package bind

import (
	"math"
	"slices"

	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// postponed has the entries of a SELECT list that are computed after ORDER BY, by their indexes in the list. They read extra columns that
// are carried through the sort, behind the list.
type postponed map[int]expr.Expr

// postpone takes the volatile entries that are not sort keys out of a list. As in PostgreSQL, nextval then numbers the rows in their order,
// and is not called for rows beyond the limit. The list gets the columns that these entries read.
func (q *selection) postpone(exprs []expr.Expr) ([]expr.Expr, postponed) {
	sorts := len(q.sel.SortClause) > 0
	if q.distinct { // DISTINCT compares every entry, so none can wait.
		return exprs, nil
	}
	hasPlainLimit := q.count != nil && q.on == nil
	if !sorts && !hasPlainLimit {
		return exprs, nil
	}
	if !slices.ContainsFunc(exprs, plan.Volatile) {
		return exprs, nil
	}
	sets := hasSets(exprs)
	if sets && (!sorts || q.sortsSets(exprs)) {
		return exprs, nil
	}
	list, late := slices.Clone(exprs), postponed{}
	carried := map[int]int{} // the index in list of each input column that a postponed entry reads
	for i, e := range exprs {
		if !plan.Volatile(e) && !expr.HasSet(e) || slices.ContainsFunc(q.order, func(o ordering) bool { return o.target == i }) {
			continue
		}
		list[i] = &expr.Const{Typ: e.Type()}
		late[i] = plan.Substitute(e, func(c *expr.Column) expr.Expr {
			if _, ok := carried[c.Index]; !ok {
				carried[c.Index], list = len(list), append(list, c)
			}
			return &expr.Column{Index: carried[c.Index], Typ: c.Typ, Name: c.Name}
		})
	}
	if len(late) == 0 {
		return exprs, nil
	}
	return list, late
}

// computedLate adds the limit and the postponed entries. These are computed for the rows that OFFSET skips, too.
func (q *selection) computedLate(n plan.Node, late postponed) (plan.Node, error) {
	exprs := plan.Identity(n)[:len(q.targets)]
	for i, e := range late {
		exprs[i] = e
	}
	count := q.count
	// The first count + offset rows are taken before the entries are computed, and the offset is skipped afterwards.
	// With an offset, that evaluates both twice, so they must not be volatile.
	takesFirst := count != nil && !hasSets(exprs)
	if takesFirst && q.offset != nil {
		takesFirst = !plan.Volatile(count) && !plan.Volatile(q.offset)
	}
	if takesFirst {
		n = q.limited(n, rowsThrough(count, q.offset), nil)
		if q.offset == nil || q.sel.LimitOption == pg.LimitOption_LIMIT_OPTION_WITH_TIES {
			count = nil
		}
	}
	n, err := q.projected(n, exprs)
	switch {
	case err != nil:
		return nil, err
	case count == nil && q.offset != nil:
		return &plan.Limit{Input: n, Offset: q.offset}, nil
	}
	return q.limited(n, count, q.offset), nil
}

// rowsThrough is count + offset, without overflow. NULL is no limit or no offset.
func rowsThrough(count, offset expr.Expr) expr.Expr {
	if offset == nil {
		return count
	}
	skipped := &expr.MinMax{Args: []expr.Expr{offset, expr.Bigint(0)}, Typ: row.T(row.Int8)}
	room := expr.Apply("-", expr.Bigint(math.MaxInt64), skipped)
	return expr.Apply("+", &expr.MinMax{Args: []expr.Expr{count, room}, Least: true, Typ: row.T(row.Int8)}, skipped)
}
