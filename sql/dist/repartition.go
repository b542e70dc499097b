package dist

import (
	"slices"

	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// A view over sharded streams may have two stages: the parts, which each shard computes, and a second stage over all their rows. If the
// view has a shard_key, the second stage is sharded too, and each row of a part is sent to the shard that owns its key. This file finds the
// column of each part that is that key.

// Repartition finds out how the shards can divide the second stage by one of its output columns. It returns each part's
// catalog.ViewPart.ShardKey. ok is false if a row of the view may depend on rows with another value of that column.
func (s *Stages) Repartition(column int) (keys []*int, ok bool) {
	keys = make([]*int, len(s.Parts))
	s.traceColumn(s.upper, column, keys)
	return keys, s.IsDividedBy(column, keys)
}

// IsDividedBy reports whether each shard can compute the view's rows for its own values of a column. keys has the column by which each part
// is sent to the shards, or nil for a part that all shards get.
func (s *Stages) IsDividedBy(column int, keys []*int) bool {
	upper := s.Upper(func(i int, columns []plan.Column) plan.Node {
		received := &catalog.Relation{Kind: catalog.MaterializedView}
		if keys[i] != nil {
			received.Spread = SpreadByKey(*keys[i])
		}
		return &plan.Scan{Output: plan.Output{Cols: columns}, Relation: received}
	})
	p := &placer{keyed: func(*catalog.Relation) bool { return true }, site: func(scan *plan.Scan) Site {
		if scan.Relation.Spread != nil {
			return Shards
		}
		return Anywhere
	}}
	at := p.place(upper, nil)
	return at.site == Shards && slices.Contains(at.keys, column)
}

// ViewPlacement maps the values of a view's shard key to the partitions of the sharded table of partial results.
var ViewPlacement = catalog.Placement{Partitions: catalog.ViewPartitions}

// SpreadByKey describes rows that the exchange has placed by one of their columns.
func SpreadByKey(column int) *catalog.Spread {
	return &catalog.Spread{Key: column, Partitions: ViewPlacement.Partitions, Partitioner: ViewPlacement.Partitioner}
}

// traceColumn notes in keys the columns of the parts that an output column of n is copied from, or is joined with. It only proposes
// them, and IsDividedBy decides.
func (s *Stages) traceColumn(n plan.Node, column int, keys []*int) {
	if i := slices.Index(s.leaves, n); i >= 0 {
		if keys[i] == nil && ingest.CanShard(n.Columns()[column].Type) {
			keys[i] = &column
		}
		return
	}
	switch n := n.(type) {
	case *plan.Project:
		s.traceExpr(n.Input, n.Exprs[column], keys)
	case *plan.ProjectSet:
		s.traceExpr(n.Input, n.Exprs[column], keys)
	case *plan.Aggregate:
		if column < len(n.Groups) {
			s.traceExpr(n.Input, n.Groups[column], keys)
		}
	case *plan.Join:
		s.traceJoin(n, column, keys)
	default: // The other operators begin with the columns of their inputs.
		for _, in := range n.Inputs() {
			if column < len(in.Columns()) {
				s.traceColumn(in, column, keys)
			}
		}
	}
}

func (s *Stages) traceExpr(in plan.Node, e expr.Expr, keys []*int) {
	if column := columnOf(e); column >= 0 {
		s.traceColumn(in, column, keys)
	}
}

func (s *Stages) traceJoin(n *plan.Join, column int, keys []*int) {
	own, ownKeys := n.Left, n.LeftKeys
	other, otherKeys := n.Right, n.RightKeys
	if width := len(n.Left.Columns()); column >= width {
		own, other = other, own
		ownKeys, otherKeys = otherKeys, ownKeys
		column -= width
	}
	s.traceColumn(own, column, keys)
	for i, key := range ownKeys {
		if n.Eq[i].Name == "=" && columnOf(key) == column {
			s.traceExpr(other, otherKeys[i], keys)
		}
	}
}

// columnOf returns the column of the current row that has the same shard key as an expression; -1: there is none.
func columnOf(e expr.Expr) int {
	if c, ok := withoutWidening(e).(*expr.Column); ok && c.Depth == 0 {
		return c.Index
	}
	return -1
}
