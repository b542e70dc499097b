package dist

import (
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// Stages is the query of a materialized view in two stages. The first stage is the parts, sub-plans that the shards maintain over their own
// rows. The second stage computes the view from the rows of all parts, which the writer copies into a table of partial results.
type Stages struct {
	// Parts are maintained where their inputs are.
	Parts []*Part
	// Gathers says that some part has a row for each event.
	Gathers bool
	// Rekey names the streams that the shards could process if they had other shard keys.
	Rekey []Rekey

	// upper reads the rows of Parts[i] from leaves[i].
	upper  plan.Node
	leaves []plan.Node
}

// Rekey is a column by which a view groups, partitions or joins a stream that is sharded otherwise.
type Rekey struct {
	Stream *catalog.Relation
	Column int
}

func viewPlacer(snap *catalog.Snapshot, keyed func(*catalog.Relation) bool) *placer {
	return &placer{keyed: keyed, site: func(s *plan.Scan) Site {
		if snap.Sharded(s.Relation) {
			return Shards
		}
		return Anywhere
	}}
}

// SpreadOf says how the shards keep a view whose rows are those of all shards together. It returns nil for a query that needs a second stage.
func SpreadOf(query plan.Node, snap *catalog.Snapshot) *catalog.Spread {
	p := viewPlacer(snap, func(rel *catalog.Relation) bool { return snap.PlacedByKey(rel.ID) })
	if at := p.place(optimize.Optimize(query), nil); at.site == Shards && !has(query, func(s *plan.Scan) bool { return s.Relation.Merged() }) {
		return at.spread(p.byKey)
	}
	return nil
}

// Divide splits the query of a view. The second stage reads nothing but the parts, so all its inputs are of one Position.
// unplaced is catalog.Stage.Unplaced.
func Divide(query plan.Node, snap *catalog.Snapshot, unplaced []delta.RelationID) *Stages {
	s, c := &Stages{}, splitting{placer: viewPlacer(snap, func(rel *catalog.Relation) bool { return !slices.Contains(unplaced, rel.ID) })}
	c.staging = true
	c.leaf = func(p *Part) plan.Node {
		s.Parts, s.leaves = append(s.Parts, p), append(s.leaves, &plan.Values{Output: plan.Output{Cols: p.Plan.Columns()}})
		s.Gathers = s.Gathers || c.hasEventRows(p.Plan)
		return s.leaves[len(s.leaves)-1]
	}
	c.stuck = func(n plan.Node) { s.Rekey = append(s.Rekey, c.rekeysFor(n)...) }
	query = optimize.ExplicitOrder(optimize.BreakTies(optimize.Optimize(query)))
	s.upper = c.splitAll(c.cheapest(plan.Rewrite(query, fuseMerges)))
	return s
}

// Upper returns the second stage over the rows that source gives for each part.
func (s *Stages) Upper(source func(part int, columns []plan.Column) plan.Node) plan.Node {
	return plan.Rewrite(s.upper, func(n plan.Node) plan.Node {
		if i := slices.Index(s.leaves, n); i >= 0 {
			return source(i, n.Columns())
		}
		return n
	})
}

// OnlyMerges reports whether the second stage does no more than merge the groups of one aggregate, filter them and compute columns.
func (s *Stages) OnlyMerges() bool {
	if len(s.Parts) != 1 || !s.Parts[0].partial {
		return false
	}
	merges := 0
	doesMore := func(n plan.Node) bool {
		switch n.(type) {
		case *plan.Values, *plan.Project, *plan.Filter, *plan.Sort:
			return false
		case *plan.Aggregate:
			merges++
			return merges > 1
		}
		return true
	}
	return !has(s.upper, doesMore)
}

// Obstacle says why the stages cannot be maintained; "": they can.
func (s *Stages) Obstacle() string {
	for _, p := range s.Parts {
		if lookup, _ := plan.Lookups(p.Plan); p.Spread == nil && (lookup || plan.ReadsLateRows(p.Plan)) {
			return "lookup() and late_rows() must apply to the events of a sharded stream, in their shard."
		}
		if holdsRecords(p.Plan, plan.AllColumns(p.Plan)) {
			return "Its partial results have a column of type record."
		}
	}
	if has[*plan.Match](s.upper, nil) {
		return "A row pattern must be partitioned by the shard key."
	}
	return ""
}

// holdsRecords reports whether a needed column has values that name their own fields, which no view can store.
func holdsRecords(n plan.Node, need []bool) bool {
	for i, c := range n.Columns() {
		if need[i] && c.Type.HoldsRecords() {
			return true
		}
	}
	return false
}

// rekeysFor returns the shard keys with which the shards could run an operator over streams.
func (c splitting) rekeysFor(n plan.Node) []Rekey {
	if slices.ContainsFunc(n.Inputs(), func(in plan.Node) bool { return !c.isStream(in) }) || plan.HasSubquery(n) {
		return nil
	}
	var candidates []expr.Expr
	switch n := n.(type) {
	case *plan.Aggregate:
		if n.Sets == nil {
			candidates = n.Groups
		}
	case *plan.Window:
		candidates = n.Calls[0].PartitionBy
	case *plan.Match:
		candidates = n.PartitionBy
	case *plan.Join:
		for i, eq := range n.Eq {
			if left, right := streamColumn(n.Left, n.LeftKeys[i]), streamColumn(n.Right, n.RightKeys[i]); left != nil && right != nil && eq.Name == "=" {
				return []Rekey{*left, *right}
			}
		}
	}
	for _, e := range candidates {
		if r := streamColumn(n.Inputs()[0], e); r != nil {
			return []Rekey{*r}
		}
	}
	return nil
}

// streamColumn follows an expression through filters and projections to a column of a stream that can be a shard key; nil: it is none.
func streamColumn(n plan.Node, e expr.Expr) *Rekey {
	column, ok := withoutWidening(e).(*expr.Column)
	if !ok || column.Depth > 0 {
		return nil
	}
	switch n := n.(type) {
	case *plan.Scan:
		if n.Relation.Kind == catalog.Stream && ingest.CanShard(column.Typ) && !n.Relation.Columns[column.Index].Hidden {
			return &Rekey{n.Relation, column.Index}
		}
	case *plan.Filter:
		return streamColumn(n.Input, column)
	case *plan.Project:
		return streamColumn(n.Input, n.Exprs[column.Index])
	}
	return nil
}

// ScanOf returns a scan of a relation that no statement has named.
func ScanOf(rel *catalog.Relation) *plan.Scan {
	scan := &plan.Scan{Relation: rel, Alias: rel.Name}
	for _, c := range rel.Columns {
		scan.Cols = append(scan.Cols, plan.Column{Name: c.Name, Type: c.Type, Collation: c.Collation})
	}
	return scan
}

// Exchanged returns a plan that reads the rows of one part from a table of partial results. Column 0 of that table is the id of the part,
// and column 2 is the encoded row.
func Exchanged(partials *catalog.Relation, part delta.RelationID, columns []plan.Column) plan.Node {
	scan := ScanOf(partials)
	of, id := plan.ColumnAt(scan, 0), expr.Bigint(int64(part))
	p := &plan.Project{Output: plan.Output{Cols: columns}, Input: &plan.Filter{Input: scan, Cond: expr.Apply("=", of, id)}}
	for i, c := range columns {
		p.Exprs = append(p.Exprs, &expr.Call{Func: partialColumn, Args: []expr.Expr{plan.ColumnAt(scan, 2), expr.Bigint(int64(i)), of, id}, Typ: c.Type})
	}
	return p
}

// partialColumn(encoded row, column number, id of the row's part, id of the wanted part) decodes one column. It returns NULL for the rows
// of other parts, which a condition that was pushed down may see.
var partialColumn = &expr.Func{Name: "partial_column", Volat: expr.Immutable, Strict: true, Eval: func(_ *expr.Ctx, args []row.Value) (row.Value, error) {
	if args[2].Int() != args[3].Int() {
		return row.Null, nil
	}
	column := int(args[1].Int())
	var few [8]row.Value
	r, _, err := row.DecodeRow([]byte(args[0].Str()), few[:0], []int{column})
	if err != nil {
		return row.Null, err
	}
	return r[column], nil
}}
