package bind

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file binds FOR UPDATE and the other locking clauses. A leaf is one entry of FROM in the plan: a table, or a subquery or the like.
// The columns of each leaf are carried as junk targets up to a plan.LockRows, which locks the rows of tables behind each result row. The
// query of a cursor carries the keys of its tables in the same way, for WHERE CURRENT OF.

var lockStrengths = map[pg.LockClauseStrength]struct {
	strength plan.LockStrength
	name     string
}{
	pg.LockClauseStrength_LCS_FORKEYSHARE:    {plan.ForKeyShare, "FOR KEY SHARE"},
	pg.LockClauseStrength_LCS_FORSHARE:       {plan.ForShare, "FOR SHARE"},
	pg.LockClauseStrength_LCS_FORNOKEYUPDATE: {plan.ForNoKeyUpdate, "FOR NO KEY UPDATE"},
	pg.LockClauseStrength_LCS_FORUPDATE:      {plan.ForUpdate, "FOR UPDATE"},
}

func lockName(c *pg.LockingClause) string { return lockStrengths[c.Strength].name }

// lock applies FOR UPDATE and its kin: to the tables of FROM and of its subqueries, when the rows are found.
func (q *selection) lock() error {
	if q.a.o.Unlocked {
		return nil
	}
	isUpdatableCursor := q.a.cursorQuery == q.sel && q.merges() == ""
	if len(q.sel.LockingClause) == 0 && !isUpdatableCursor {
		return nil
	}
	leaves := leavesOf(q.node)
	for _, n := range q.sel.LockingClause {
		c := n.GetLockingClause()
		if what := q.merges(); what != "" {
			return errs.SQL(codes.FeatureNotSupported, "%s is not allowed with %s", lockName(c), what)
		}
		strength, wait := lockStrengths[c.Strength].strength, plan.Wait
		switch c.WaitPolicy {
		case pg.LockWaitPolicy_LockWaitSkip:
			wait = plan.SkipLocked
		case pg.LockWaitPolicy_LockWaitError:
			wait = plan.NoWait
		}
		if len(c.LockedRels) == 0 {
			lockLeaves(leaves, strength, wait)
		}
		for _, r := range c.LockedRels {
			if err := q.lockOf(c, r.GetRangeVar(), leaves, strength, wait); err != nil {
				return err
			}
		}
	}
	q.node, leaves = openLeaves(q.node, leaves)
	for _, l := range leaves {
		l.At = len(q.targets)
		for i, c := range l.node.Columns() {
			if len(q.sel.LockingClause) == 0 && (l.Relation == nil || !slices.Contains(l.Relation.Key, i)) {
				continue // WHERE CURRENT OF needs only the key.
			}
			q.targets = append(q.targets, target{expr: &expr.Column{Index: l.from + i, Typ: c.Type, Name: c.Name}, col: c, junk: true})
		}
		l.Width = len(q.targets) - l.At
	}
	q.marks = leaves
	return nil
}

// lockedEntries are the entries of one FROM clause whose rows are locked. A role needs the UPDATE privilege on them, and the policies of
// UPDATE filter their rows. If such an entry is a subquery or a view, all its own entries are locked.
type lockedEntries struct {
	all     bool
	aliases []string
}

func (l lockedEntries) covers(alias string) bool { return l.all || slices.Contains(l.aliases, alias) }

func (a *analyzer) lockedEntriesOf(sel *pg.SelectStmt) lockedEntries {
	if a.o.Unlocked {
		return lockedEntries{}
	}
	l := lockedEntries{all: a.lockedQuery == sel}
	for _, c := range sel.LockingClause {
		named := c.GetLockingClause().LockedRels
		l.all = l.all || len(named) == 0
		for _, n := range named {
			l.aliases = append(l.aliases, n.GetRangeVar().Relname)
		}
	}
	return l
}

// leaf is a plan.Leaf with its operator. from is the index of its first column in the row of the FROM clause.
type leaf struct {
	*plan.Leaf
	node plan.Node
	from int
}

func (l leaf) locksTable() bool { return l.Lock != plan.NoLock && l.Relation != nil }

// holds reports whether the leaf has a column of an item of FROM.
func (l leaf) holds(it *item) (found bool) {
	for _, column := range it.columns {
		plan.EachColumn(column.expr, func(c *expr.Column) {
			found = found || l.from <= c.Index && c.Index < l.from+len(l.node.Columns())
		})
	}
	return found
}

// leavesOf returns the entries of the plan of a FROM clause, from left to right.
func leavesOf(n plan.Node) (leaves []leaf) {
	switch n := n.(type) {
	case *plan.Filter, *plan.Secured, *plan.Join:
		width := 0
		for _, in := range n.Inputs() {
			for _, l := range leavesOf(in) {
				l.from += width
				leaves = append(leaves, l)
			}
			width += len(in.Columns())
		}
		return leaves
	case *plan.Scan:
		if n.Relation.Kind == catalog.Table {
			return []leaf{{Leaf: &plan.Leaf{Relation: n.Relation, Alias: n.Alias}, node: n}}
		}
	}
	return []leaf{{Leaf: &plan.Leaf{}, node: n}}
}

// withGivenRows returns a copy of a plan that reads one given row of each leaf. LockRows runs the copy to compute a result row again if a
// row has changed before its lock was granted.
func withGivenRows(n plan.Node, leaves []leaf) plan.Node {
	if i := slices.IndexFunc(leaves, func(l leaf) bool { return l.node == n }); i >= 0 {
		return &plan.Given{Output: plan.Output{Cols: n.Columns()}, Leaf: leaves[i].Leaf}
	}
	var inputs []plan.Node
	for _, in := range n.Inputs() {
		inputs = append(inputs, withGivenRows(in, leaves))
	}
	return n.WithInputs(inputs)
}

// locked puts the locks over a query, whose list is exprs.
func (q *selection) locked(n plan.Node, exprs []expr.Expr) (plan.Node, error) {
	if !slices.ContainsFunc(q.marks, leaf.locksTable) {
		return n, nil
	}
	again, err := q.projected(withGivenRows(q.node, q.marks), exprs)
	return lockRows(n, q.marks, again), err
}

func lockRows(input plan.Node, leaves []leaf, again plan.Node) *plan.LockRows {
	out := &plan.LockRows{Input: input, Again: again}
	for _, l := range leaves {
		out.Leaves = append(out.Leaves, l.Leaf)
	}
	return out
}

// merges names the clause that keeps a result row from being traced to rows of tables, or returns "" if the query has none.
func (q *selection) merges() string {
	what := ""
	switch {
	case len(q.sel.DistinctClause) > 0:
		what = "DISTINCT clause"
	case len(q.sel.GroupClause) > 0:
		what = "GROUP BY clause"
	case q.having != nil:
		what = "HAVING clause"
	case q.groups != nil:
		what = "aggregate functions"
	case q.windows():
		what = "window functions"
	case q.node != nil && slices.ContainsFunc(leavesOf(q.node), func(l leaf) bool { _, ok := l.node.(*plan.Match); return ok }):
		what = "MATCH_RECOGNIZE"
	}
	for _, t := range q.targets {
		if what == "" && expr.HasSet(t.expr) {
			what = "set-returning functions in the target list"
		}
	}
	return what
}

func (q *selection) lockOf(c *pg.LockingClause, rv *pg.RangeVar, leaves []leaf, strength plan.LockStrength, wait plan.WaitPolicy) error {
	for _, it := range slices.Concat(q.s.items, q.s.tables) {
		if it.alias != rv.Relname {
			continue
		}
		if it.isJoin {
			return errs.SQL(codes.FeatureNotSupported, "%s cannot be applied to a join", lockName(c)).At(q.a.pos(rv.Location))
		}
		for i, l := range leaves {
			if l.holds(it) {
				lockLeaves(leaves[i:i+1], strength, wait)
			}
		}
		return nil
	}
	return errs.SQL(codes.UndefinedTable, "relation %q in %s clause not found in FROM clause", rv.Relname, lockName(c)).At(q.a.pos(rv.Location))
}

// lockLeaves sets the lock of leaves. If several clauses name a leaf, the strongest lock applies, and the policy that waits least.
func lockLeaves(leaves []leaf, strength plan.LockStrength, wait plan.WaitPolicy) {
	for _, l := range leaves {
		l.Lock, l.Wait = max(l.Lock, strength), max(l.Wait, wait)
	}
}
