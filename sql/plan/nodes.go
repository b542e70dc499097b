package plan

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

// This file has the methods of Node, operator by operator.

func (n *Scan) Inputs() []Node                          { return nil }
func (n *Scan) WithInputs([]Node) Node                  { return n }
func (n *Scan) MapExprs(func(expr.Expr) expr.Expr) Node { return n }

func (n *Values) Inputs() []Node         { return nil }
func (n *Values) WithInputs([]Node) Node { return n }

func (n *Values) MapExprs(f func(expr.Expr) expr.Expr) Node {
	c, m := *n, &exprMapper{f: f}
	c.Rows = slices.Clone(n.Rows)
	for i := range c.Rows {
		c.Rows[i] = m.list(c.Rows[i])
	}
	return changedTo(m, n, &c)
}

func (n *Function) Inputs() []Node         { return nil }
func (n *Function) WithInputs([]Node) Node { return n }

func (n *Function) MapExprs(f func(expr.Expr) expr.Expr) Node {
	c, m := *n, &exprMapper{f: f}
	c.Calls = m.list(n.Calls)
	return changedTo(m, n, &c)
}

func (n *CTEScan) Inputs() []Node                          { return nil }
func (n *CTEScan) WithInputs([]Node) Node                  { return n }
func (n *CTEScan) MapExprs(func(expr.Expr) expr.Expr) Node { return n }

func (n *Given) Inputs() []Node                          { return nil }
func (n *Given) WithInputs([]Node) Node                  { return n }
func (n *Given) MapExprs(func(expr.Expr) expr.Expr) Node { return n }

func (n *ProjectSet) Inputs() []Node { return []Node{n.Input} }

func (n *ProjectSet) WithInputs(in []Node) Node {
	c := *n
	c.Input = in[0]
	return &c
}

func (n *ProjectSet) MapExprs(f func(expr.Expr) expr.Expr) Node {
	c, m := *n, &exprMapper{f: f}
	c.Exprs = m.list(n.Exprs)
	return changedTo(m, n, &c)
}

func (n *Filter) Columns() []Column       { return n.Input.Columns() }
func (n *Filter) OutputTypes() []row.Type { return n.Input.OutputTypes() }
func (n *Filter) Inputs() []Node          { return []Node{n.Input} }

func (n *Filter) WithInputs(in []Node) Node {
	c := *n
	c.Input = in[0]
	return &c
}

func (n *Filter) MapExprs(f func(expr.Expr) expr.Expr) Node {
	c, m := *n, &exprMapper{f: f}
	c.Cond = m.one(n.Cond)
	return changedTo(m, n, &c)
}

func (n *Project) Inputs() []Node { return []Node{n.Input} }

func (n *Project) WithInputs(in []Node) Node {
	c := *n
	c.Input = in[0]
	return &c
}

func (n *Project) MapExprs(f func(expr.Expr) expr.Expr) Node {
	c, m := *n, &exprMapper{f: f}
	c.Exprs = m.list(n.Exprs)
	return changedTo(m, n, &c)
}

func (n *Join) Inputs() []Node { return []Node{n.Left, n.Right} }

func (n *Join) WithInputs(in []Node) Node {
	c := *n
	c.Left, c.Right = in[0], in[1]
	return &c
}

func (n *Join) MapExprs(f func(expr.Expr) expr.Expr) Node {
	c, m := *n, &exprMapper{f: f}
	c.LeftKeys, c.RightKeys, c.Cond = m.list(n.LeftKeys), m.list(n.RightKeys), m.one(n.Cond)
	return changedTo(m, n, &c)
}

func (n *Aggregate) Inputs() []Node { return []Node{n.Input} }

func (n *Aggregate) WithInputs(in []Node) Node {
	c := *n
	c.Input = in[0]
	return &c
}

func (n *Aggregate) MapExprs(f func(expr.Expr) expr.Expr) Node {
	c, m := *n, &exprMapper{f: f}
	c.Groups, c.Calls = m.list(n.Groups), slices.Clone(n.Calls)
	for i := range c.Calls {
		a := &c.Calls[i]
		a.Args, a.Filter, a.OrderBy, a.Direct = m.list(a.Args), m.one(a.Filter), m.keys(a.OrderBy), m.list(a.Direct)
	}
	return changedTo(m, n, &c)
}

func (n *GapFill) Inputs() []Node { return []Node{n.Input} }

func (n *GapFill) WithInputs(in []Node) Node {
	c := *n
	c.Input = in[0]
	return &c
}

func (n *GapFill) MapExprs(f func(expr.Expr) expr.Expr) Node {
	c, m := *n, &exprMapper{f: f}
	c.Width, c.Zone, c.Bounds, c.Fills = m.one(n.Width), m.one(n.Zone), slices.Clone(n.Bounds), slices.Clone(n.Fills)
	for i := range c.Bounds {
		c.Bounds[i].Value = m.one(c.Bounds[i].Value)
	}
	for i := range c.Fills {
		f := &c.Fills[i]
		f.Value, f.Constant, f.MaxGap, f.Prev, f.Next = m.one(f.Value), m.one(f.Constant), m.one(f.MaxGap), m.one(f.Prev), m.one(f.Next)
	}
	return changedTo(m, n, &c)
}

func (n *Window) Inputs() []Node { return []Node{n.Input} }

func (n *Window) WithInputs(in []Node) Node {
	c := *n
	c.Input = in[0]
	return &c
}

func (n *Window) MapExprs(f func(expr.Expr) expr.Expr) Node {
	c, m := *n, &exprMapper{f: f}
	c.Calls = slices.Clone(n.Calls)
	for i := range c.Calls {
		m.window(&c.Calls[i])
	}
	return changedTo(m, n, &c)
}

func (n *Sort) Columns() []Column       { return n.Input.Columns() }
func (n *Sort) OutputTypes() []row.Type { return n.Input.OutputTypes() }
func (n *Sort) Inputs() []Node          { return []Node{n.Input} }

func (n *Sort) WithInputs(in []Node) Node {
	c := *n
	c.Input = in[0]
	return &c
}

func (n *Sort) MapExprs(f func(expr.Expr) expr.Expr) Node {
	c, m := *n, &exprMapper{f: f}
	c.Keys = m.keys(n.Keys)
	return changedTo(m, n, &c)
}

func (n *Limit) Columns() []Column       { return n.Input.Columns() }
func (n *Limit) OutputTypes() []row.Type { return n.Input.OutputTypes() }
func (n *Limit) Inputs() []Node          { return []Node{n.Input} }

func (n *Limit) WithInputs(in []Node) Node {
	c := *n
	c.Input = in[0]
	return &c
}

func (n *Limit) MapExprs(f func(expr.Expr) expr.Expr) Node {
	c, m := *n, &exprMapper{f: f}
	c.Count, c.Offset, c.Keys = m.one(n.Count), m.one(n.Offset), m.keys(n.Keys)
	return changedTo(m, n, &c)
}

func (n *Distinct) Columns() []Column       { return n.Input.Columns() }
func (n *Distinct) OutputTypes() []row.Type { return n.Input.OutputTypes() }
func (n *Distinct) Inputs() []Node          { return []Node{n.Input} }

func (n *Distinct) WithInputs(in []Node) Node {
	c := *n
	c.Input = in[0]
	return &c
}

func (n *Distinct) MapExprs(f func(expr.Expr) expr.Expr) Node {
	c, m := *n, &exprMapper{f: f}
	c.On = m.list(n.On)
	return changedTo(m, n, &c)
}

func (n *SetOperation) Inputs() []Node                          { return []Node{n.Left, n.Right} }
func (n *SetOperation) MapExprs(func(expr.Expr) expr.Expr) Node { return n }

func (n *SetOperation) WithInputs(in []Node) Node {
	c := *n
	c.Left, c.Right = in[0], in[1]
	return &c
}

func (n *With) Columns() []Column                       { return n.Body.Columns() }
func (n *With) OutputTypes() []row.Type                 { return n.Body.OutputTypes() }
func (n *With) Inputs() []Node                          { return []Node{n.Body} }
func (n *With) MapExprs(func(expr.Expr) expr.Expr) Node { return n }

func (n *With) WithInputs(in []Node) Node {
	c := *n
	c.Body = in[0]
	return &c
}

func (n *LockRows) Columns() []Column                       { return n.Input.Columns() }
func (n *LockRows) OutputTypes() []row.Type                 { return n.Input.OutputTypes() }
func (n *LockRows) Inputs() []Node                          { return []Node{n.Input, n.Again} }
func (n *LockRows) MapExprs(func(expr.Expr) expr.Expr) Node { return n }

func (n *LockRows) WithInputs(in []Node) Node {
	c := *n
	c.Input, c.Again = in[0], in[1]
	return &c
}

func (n *Secured) Columns() []Column                       { return n.Input.Columns() }
func (n *Secured) OutputTypes() []row.Type                 { return n.Input.OutputTypes() }
func (n *Secured) Inputs() []Node                          { return []Node{n.Input} }
func (n *Secured) MapExprs(func(expr.Expr) expr.Expr) Node { return n }

func (n *Secured) WithInputs(in []Node) Node {
	c := *n
	c.Input = in[0]
	return &c
}
