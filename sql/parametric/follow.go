package parametric

import (
	"bytes"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// Following is the plan for a follower, a subscriber that gets rows event by event. Each row of its query comes from one event, so the
// query needs no state.
type Following struct {
	// Source has the events. It is a stream, an append-only view or a raw topic.
	Source *catalog.Relation
	// Whole reads all events. OfEvent reads one, whose columns are its parameters.
	Whole, OfEvent plan.Node
	// Key is the one key of a keyed stream that the query selects, or NULL if it may select several.
	Key row.Value
	// View is a materialized view that the plans compute from Source, or nil.
	View *catalog.Relation
	// shown has, for each output column, the column of Source that it copies, or -1.
	shown []int
}

// Definitions returns the query that gives a materialized view's rows at any time, or nil.
type Definitions func(view *catalog.Relation) plan.Node

// ErrNoEvents returns the error for a query that is no Following.
func ErrNoEvents(why string) error {
	return errs.SQL(codes.FeatureNotSupported, "the rows of the query cannot be followed as events: %s", why).
		WithHint("Follow one stream, with filters, subqueries, joins to tables and UNION ALL. Subscribe to any other query as a live result.")
}

// Follow plans a query without parameters for a follower of events. Errors: 0A000.
func Follow(n plan.Node, definitions Definitions) (*Following, error) {
	n = inlineAll(n)
	if n == nil {
		return nil, ErrNoEvents("its WITH queries are recursive, or too many")
	}
	return definitions.follow(n)
}

func (d Definitions) follow(n plan.Node) (*Following, error) {
	switch n := n.(type) {
	case *plan.Scan:
		return d.followScan(n)
	case *plan.Project, *plan.ProjectSet, *plan.Filter, *plan.Secured, *plan.Sort:
		return d.followInput(n)
	case *plan.Join:
		if n.Kind == plan.Right || n.Kind == plan.Full || readsEvents(n.Right) {
			return nil, ErrNoEvents("a join must be an inner or left join, with events on its left side only")
		}
		return d.followInput(n)
	case *plan.SetOperation:
		if n.Kind == plan.Union && n.All {
			return d.followUnion(n)
		}
	}
	return nil, ErrNoEvents("they do not each come from one event")
}

// followScan computes a view of a keyed stream from that stream, if it can. The stream keeps each event in its place, while an erasure or
// a replacement gives all rows of the view new places.
func (d Definitions) followScan(n *plan.Scan) (*Following, error) {
	rel := n.Relation
	if !rel.OnlyAdds() && rel.Kind != catalog.Raw || n.Late {
		return nil, ErrNoEvents("\"" + rel.Name + "\" is not append-only")
	}
	if query := d(rel); query != nil && len(query.Columns()) == len(n.Cols) {
		f, err := Follow(&plan.Secured{Input: query}, d) // The reader's conditions must not see the events that the view leaves out.
		if err == nil && f.Source.Events != nil {
			f.View = rel
			return f, nil
		}
	}
	f := &Following{Source: rel, Whole: n, Key: row.Null}
	var event []expr.Expr
	for i, c := range n.Cols {
		event = append(event, &expr.Param{N: i + 1, Typ: c.Type})
		f.shown = append(f.shown, i)
	}
	f.OfEvent = &plan.Values{Output: n.Output, Rows: [][]expr.Expr{event}}
	return f, nil
}

// followInput plans an operator whose first input has the events.
func (d Definitions) followInput(n plan.Node) (*Following, error) {
	f, err := d.follow(n.Inputs()[0])
	if err != nil {
		return nil, err
	}
	switch n := n.(type) {
	case *plan.Sort:
		if slices.ContainsFunc(n.Keys, f.reorders) {
			return nil, ErrNoEvents("events come in the order of writing, and ORDER BY asks for another")
		}
		return f, nil
	case *plan.Filter:
		f.noteKey(n.Cond)
	case *plan.Project:
		f.shown = f.columnsOf(n.Exprs...)
	case *plan.ProjectSet:
		f.shown = f.columnsOf(n.Exprs...)
	case *plan.Join:
		f.shown = f.columnsOf(plan.Identity(n)...)
	}
	others := n.Inputs()[1:]
	f.Whole = n.WithInputs(append([]plan.Node{f.Whole}, others...))
	f.OfEvent = n.WithInputs(append([]plan.Node{f.OfEvent}, others...))
	return f, nil
}

func (d Definitions) followUnion(n *plan.SetOperation) (*Following, error) {
	f, err := d.follow(n.Left)
	if err != nil {
		return nil, err
	}
	right, err := d.follow(n.Right)
	if err != nil {
		return nil, err
	}
	if f.Source.ID != right.Source.ID {
		return nil, ErrNoEvents("it unites several streams")
	}
	for i, column := range right.shown {
		if f.shown[i] != column {
			f.shown[i] = -1
		}
	}
	if !bytes.Equal(row.EncodeRow(nil, row.Row{f.Key}), row.EncodeRow(nil, row.Row{right.Key})) {
		f.Key = row.Null
	}
	if f.View == nil {
		f.View = right.View
	}
	f.Whole = n.WithInputs([]plan.Node{f.Whole, right.Whole})
	f.OfEvent = n.WithInputs([]plan.Node{f.OfEvent, right.OfEvent})
	return f, nil
}

// columnsOf returns the column of Source that each expression shows, or -1.
func (f *Following) columnsOf(exprs ...expr.Expr) []int {
	columns := slices.Repeat([]int{-1}, len(exprs))
	for i, e := range exprs {
		if c, ok := e.(*expr.Column); ok && c.Depth == 0 && c.Index < len(f.shown) {
			columns[i] = f.shown[c.Index]
		}
	}
	return columns
}

// noteKey sets Key if a condition equates the stream's key with a constant.
func (f *Following) noteKey(cond expr.Expr) {
	for i, column := range f.shown {
		if f.Source.Events == nil || column != f.Source.Events.Key {
			continue
		}
		if key := findEqual(i, expr.Conjuncts(cond)); key != nil {
			f.Key = expr.FoldedValue(key)
		}
	}
}

// reorders reports whether a sort key can contradict the order in which the events of one key were written.
func (f *Following) reorders(k plan.SortKey) bool {
	rising := []int{f.Source.SystemColumn(catalog.SystemPosition), f.Source.SystemColumn(catalog.SystemOffset)}
	if e := f.Source.Events; e != nil {
		rising = append(rising, e.Position, e.Revision)
	}
	column := f.columnsOf(k.Expr)[0]
	return k.Desc || column < 0 || !slices.Contains(rising, column)
}

func readsEvents(n plan.Node) (found bool) {
	plan.EachNode(n, func(n plan.Node) {
		if scan, ok := n.(*plan.Scan); ok && scan.Relation.OnlyAdds() {
			found = true
		}
	})
	return found
}
