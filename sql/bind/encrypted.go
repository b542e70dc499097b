package bind

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// Encrypted integers are of type bytea, and comparing their bytes returns chance results. This file follows them through a bound plan, so
// that no executor is given such a comparison. One that is known to be of an encrypted value is refused. Where a stored column may hold
// one, the statement checks each value. A stored view is never refused, because earlier releases accepted it: its values are checked.
//
// The lineage of a value says whether it is plain, may be encrypted or is encrypted, and is nil for a plain value. To guard an expression
// is to wrap it in expr.NotEncrypted, which fails at run time on an encrypted value.

// inputRows are the lineages of the input row's columns at each query level, the innermost last.
type inputRows [][]lineage

func (l inputRows) with(input []lineage) inputRows { return append(slices.Clip(l), input) }

// cipherCheck checks one plan.
type cipherCheck struct {
	a *analyzer
	// guards lets it put expr.NotEncrypted into the plan. A definition is stored as text, which would lose that.
	guards bool
	// stored is set inside a stored definition.
	stored bool
	// byValue ignores what definitions declare about their columns, so that every stored bytea may be encrypted. orderOnly checks only sort
	// keys. guarded is set once the plan has been changed.
	byValue, orderOnly, guarded bool
	bindings                    map[*plan.Binding][]lineage
	err                         error
}

// exempt notes a part of the plan that must not be refused for comparing encrypted values: the plan of a stored view, or a column that is
// grouped only because it depends on a key.
func (a *analyzer) exempt(part any) {
	if expr.HasEncryption() {
		a.exempted = append(a.exempted, part)
	}
}

// noteBytes notes the type of a value that the statement has. Only a statement with bytes is checked.
func (a *analyzer) noteBytes(t row.Type) { a.hasBytes = a.hasBytes || isBytes(t) }

func isBytes(t row.Type) bool { return t.OID == row.Bytea || row.ElementOf(t.OID) == row.Bytea }

// checkEncrypted calls walk unless the statement cannot have an encrypted value, and returns the first error. guards lets walk add run-time
// checks to the plan.
func (a *analyzer) checkEncrypted(guards bool, walk func(*cipherCheck)) error {
	if !a.hasBytes || a.o.Stored || !expr.HasEncryption() {
		return nil
	}
	c := &cipherCheck{a: a, guards: guards, bindings: map[*plan.Binding][]lineage{}}
	walk(c)
	return c.err
}

func (c *cipherCheck) statement(s plan.Statement) {
	if _, defines := s.(*plan.CreateRelation); defines { // Binder has checked its query
		return
	}
	var source []lineage
	if n := s.Input(); n != nil {
		source = c.node(n, nil)
	}
	set := func(list []plan.SetColumn, over []lineage) {
		for _, one := range list {
			c.expr(one.Expr, inputRows{over})
		}
	}
	switch s := s.(type) {
	case *plan.Explain:
		c.statement(s.Statement)
	case *plan.Insert:
		c.exprs(s.Returning, inputRows{c.relation(s.Table)})
		if s.Conflict != nil {
			// Upserts compare a row with its replacement to skip unchanged ones, for which the bytes are what counts.
			set(s.Conflict.Set, nil)
			c.expr(s.Conflict.Where, nil)
		}
		c.with(s.With, nil)
	case *plan.Update:
		set(s.Set, source)
		c.exprs(s.Returning, inputRows{source})
		c.with(s.With, nil)
	case *plan.Delete:
		c.exprs(s.Returning, inputRows{source})
		c.with(s.With, nil)
	case *plan.Merge:
		for _, action := range s.Actions {
			c.expr(action.Cond, inputRows{source})
			set(action.Set, source)
		}
		c.with(s.With, nil)
	}
}

const sorting = "sort by"

// use checks an operand whose bytes an operation compares.
func (c *cipherCheck) use(e *expr.Expr, from lineage, operation string) {
	switch {
	case c.err != nil:
	case c.stored && !c.guards: // The operand can be neither refused nor guarded.
	case c.orderOnly && operation != sorting:
	case from.secrecy() == plainValue:
	case from.secrecy() == encrypted && !c.stored:
		c.err = expr.ErrEncrypted(operation)
	case c.guards:
		from.guard()
		c.guard(e)
	}
}

// operands checks expressions whose bytes an operation compares.
func (c *cipherCheck) operands(list []expr.Expr, in inputRows, operation string) []lineage {
	out := c.exprs(list, in)
	for i := range list {
		if !slices.Contains(c.a.exempted, any(list[i])) {
			c.use(&list[i], out[i], operation)
		}
	}
	return out
}

func (c *cipherCheck) operand(e *expr.Expr, in inputRows, operation string) lineage {
	o := c.expr(*e, in)
	c.use(e, o, operation)
	return o
}

func (c *cipherCheck) keys(keys []plan.SortKey, in inputRows) {
	for i := range keys {
		c.operand(&keys[i].Expr, in, sorting)
	}
}

// rows checks a plan whose whole rows are compared, and returns the lineages of its columns.
func (c *cipherCheck) rows(n *plan.Node, outer inputRows, operation string) []lineage {
	out, guarded := c.node(*n, outer), false
	p := &plan.Project{Output: plan.Output{Cols: (*n).Columns()}, Input: *n}
	for i, column := range p.Cols {
		var e expr.Expr = &expr.Column{Index: i, Typ: column.Type, Name: column.Name}
		c.use(&e, out[i], operation)
		_, plain := e.(*expr.Column)
		p.Exprs, guarded = append(p.Exprs, e), guarded || !plain
	}
	if guarded {
		*n = p
	}
	return out
}

// node checks a plan and returns the lineage of each of its columns.
func (c *cipherCheck) node(n plan.Node, outer inputRows) []lineage {
	if _, policies := n.(*plan.Secured); policies || slices.Contains(c.a.exempted, any(n)) {
		defer func(stored, guards bool) { c.stored, c.guards = stored, guards }(c.stored, c.guards)
		c.stored, c.guards = true, c.guards && !policies // an error in a policy would tell about a hidden row
	}
	out := make([]lineage, len(n.Columns()))
	copy(out, c.operator(n, outer))
	return out
}

func (c *cipherCheck) operator(n plan.Node, outer inputRows) []lineage {
	switch n := n.(type) {
	case *plan.Scan:
		return c.relation(n.Relation)
	case *plan.CTEScan:
		return c.binding(n.Binding, outer)
	case *plan.With:
		c.with(n.Bindings, outer)
		return c.node(n.Body, outer)
	case *plan.Values:
		out := make([]lineage, len(n.Cols))
		for _, r := range n.Rows {
			out = either(out, c.exprs(r, outer.with(nil)))
		}
		return out
	case *plan.Function:
		from, out := anyOf(c.exprs(n.Calls, outer.with(nil))...), make([]lineage, len(n.Cols))
		for i, column := range n.Cols {
			out[i] = carried(from, column.Type)
		}
		return out
	case *plan.Join:
		left, inner := c.node(n.Left, outer), outer
		if n.Lateral {
			inner = outer.with(left)
		}
		right := c.node(n.Right, inner)
		c.operands(n.LeftKeys, outer.with(left), "join on")
		c.operands(n.RightKeys, outer.with(right), "join on")
		c.expr(n.Cond, outer.with(slices.Concat(left, right)))
		return slices.Concat(left, right)
	case *plan.SetOperation:
		if n.Kind == plan.Union && n.All {
			return either(c.node(n.Left, outer), c.node(n.Right, outer))
		}
		return either(c.rows(&n.Left, outer, "compare"), c.rows(&n.Right, outer, "compare"))
	case *plan.Distinct:
		if len(n.On) == 0 {
			return c.rows(&n.Input, outer, "apply DISTINCT to")
		}
	case *plan.LockRows:
		return c.node(n.Input, outer)
	}
	if inputs := n.Inputs(); len(inputs) > 0 {
		return c.overInput(n, outer.with(c.node(inputs[0], outer)))
	}
	return nil
}

// overInput checks an operator with one input.
func (c *cipherCheck) overInput(n plan.Node, in inputRows) []lineage {
	out := slices.Clip(in[len(in)-1])
	switch n := n.(type) {
	case *plan.Project, *plan.ProjectSet:
		return c.exprs(plan.Exprs(n), in)
	case *plan.Sort:
		c.keys(n.Keys, in)
	case *plan.Distinct:
		c.operands(n.On, in, "apply DISTINCT to")
	case *plan.Aggregate:
		out = c.operands(n.Groups, in, "group by")
		for i := range n.Calls {
			out = append(out, c.aggregate(&n.Calls[i], in))
		}
	case *plan.Window:
		for i := range n.Calls {
			call := &n.Calls[i]
			c.expr(call.Filter, in)
			c.operands(call.PartitionBy, in, "group by")
			c.keys(call.OrderBy, in)
			out = append(out, c.call(call.Func, call.Args, call.Typ, in))
		}
	case *plan.Match:
		c.operands(n.PartitionBy, in, "group by")
		c.keys(n.OrderBy[:len(n.OrderBy)-n.TieBreakers], in)
		// The input's columns are followed by the classifier and the match number, which are plain, and then by one column for each read.
		outer, columns := in[:len(in)-1:len(in)-1], append(out, nil, nil)
		for _, read := range n.Reads {
			if call, over := read.Aggregate, outer.with(columns); call == nil {
				columns = append(columns, c.expr(read.Value, over))
			} else {
				columns = append(columns, c.aggregate(call, over))
			}
		}
		c.exprs(n.Define, outer.with(columns))
		out = append(out, c.exprs(n.Measures, outer.with(columns))...)
	default:
		c.exprs(plan.Exprs(n), in)
	}
	return out
}

func (c *cipherCheck) aggregate(call *plan.AggregateCall, in inputRows) lineage {
	c.expr(call.Filter, in)
	c.keys(call.OrderBy, in)
	if call.Distinct {
		c.operands(call.Args, in, "apply DISTINCT to")
	}
	return c.call(call.Func, call.Args, call.Typ, in)
}

// either merges the lineages of two rows of the same columns.
func either(a, b []lineage) []lineage {
	for i := range min(len(a), len(b)) {
		a[i] = anyOf(a[i], b[i])
	}
	return a
}

// ifBytes returns o if a value of the type is or may contain a bytea, and else nil.
func ifBytes(o lineage, t row.Type) lineage {
	if isBytes(t) || t.OID == row.Record || row.ElementOf(t.OID) == row.Record {
		return o
	}
	return nil
}

func (c *cipherCheck) with(list []*plan.Binding, outer inputRows) {
	for _, b := range list {
		c.binding(b, outer)
	}
}

func (c *cipherCheck) binding(b *plan.Binding, outer inputRows) []lineage {
	if out, known := c.bindings[b]; known {
		return out
	}
	out := make([]lineage, len(b.Cols))
	c.bindings[b] = out
	switch {
	case b.Modify != nil:
		c.statement(b.Modify)
		for i, column := range b.Cols {
			out[i] = ifBytes(fixedLineage(maybeEncrypted), column.Type)
		}
	case b.Recursive != nil && !b.UnionAll:
		either(either(out, c.rows(&b.Query, outer, "compare")), c.rows(&b.Recursive, outer, "compare"))
	case b.Recursive != nil:
		either(either(out, c.node(b.Query, outer)), c.node(b.Recursive, outer))
	case b.Query != nil:
		either(out, c.node(b.Query, outer))
	}
	return out
}

// relation returns the lineages of a relation's columns.
func (c *cipherCheck) relation(r *catalog.Relation) []lineage {
	out := make([]lineage, len(r.Columns))
	if r.Kind != catalog.Table && r.Kind != catalog.Stream && r.Kind != catalog.MaterializedView {
		return out
	}
	for i := range r.Columns {
		if column := &r.Columns[i]; !isBytes(column.Type) || column.Hidden {
			continue
		}
		out[i] = lazily(func() secrecy {
			if !c.byValue && c.declared(r, i) {
				return encrypted
			}
			return maybeEncrypted
		})
	}
	return out
}

// declared reports whether a relation's definition shows that a column is encrypted: it is computed so, or a constraint requires it.
func (c *cipherCheck) declared(r *catalog.Relation, i int) bool {
	_, texts := Texts(r)
	column := &r.Columns[i]
	return slices.ContainsFunc(texts, func(t Text) bool {
		ownDomain := t.Part == DomainCheckPart && column.Domain != nil && column.Domain.Name == t.Of.Name
		constrains := t.Part == CheckPart || ownDomain
		computes := t.Part == QueryPart || t.Part == GeneratedPart && t.Name == column.Name
		if !constrains && !computes {
			return false
		}
		b, err := t.Bind(c.a.o.Catalog)
		if err != nil {
			return false // whatever runs the definition reports it
		}
		inner := &cipherCheck{a: b.a, stored: true, bindings: map[*plan.Binding][]lineage{}}
		switch t.Part {
		case QueryPart:
			columns := inner.node(b.query, nil)
			return i < len(columns) && columns[i].secrecy() == encrypted
		case GeneratedPart:
			return inner.expr(b.value, nil).secrecy() == encrypted
		}
		found := false
		expr.Walk(b.value, func(e expr.Expr) bool {
			if call, ok := e.(*expr.Call); ok && call.Func.Encrypted {
				for _, arg := range call.Args {
					read, ok := arg.(*expr.Column)
					found = found || ok && (read.Index == i || ownDomain)
				}
			}
			return !found
		})
		return found
	})
}

func (c *cipherCheck) exprs(list []expr.Expr, in inputRows) []lineage {
	out := make([]lineage, len(list))
	for i, e := range list {
		out[i] = c.expr(e, in)
	}
	return out
}

// expr checks an expression, which may be nil, and returns the lineage of its value.
func (c *cipherCheck) expr(e expr.Expr, in inputRows) lineage {
	switch e := e.(type) {
	case nil:
		return nil
	case *expr.Column:
		if at := len(in) - 1 - e.Depth; at >= 0 && e.Index >= 0 && e.Index < len(in[at]) {
			return in[at][e.Index]
		}
		return nil
	case *expr.Call:
		return c.call(e.Func, e.Args, e.Typ, in)
	case *expr.Cast: // as text it is no easier to compare
		return c.converted(&e.Arg, in)
	case *expr.Record:
		return c.allConverted(e.Fields, in)
	case *expr.Array:
		return c.allConverted(e.Elems, in)
	case *expr.Case:
		out := c.expr(e.Else, in)
		for _, w := range e.Whens {
			c.expr(w.Cond, in)
			out = anyOf(out, c.expr(w.Then, in))
		}
		return out
	case *expr.Coalesce:
		return anyOf(c.exprs(e.Args, in)...)
	case *expr.MinMax:
		return anyOf(c.operands(e.Args, in, "compare")...)
	case *expr.NullIf:
		c.operand(&e.Right, in, "compare")
		return c.operand(&e.Left, in, "compare")
	case *expr.Distinct:
		c.operand(&e.Left, in, "compare")
		c.operand(&e.Right, in, "compare")
		return nil
	case *expr.AnyAll:
		c.operand(&e.Left, in, "compare")
		c.operand(&e.Array, in, "compare")
		return nil
	case *expr.Field:
		if r, ok := e.Arg.(*expr.Record); ok {
			return c.exprs(r.Fields, in)[e.Index]
		}
		// The record may have an encrypted field beside this one.
		if from := ifBytes(c.expr(e.Arg, in), e.Typ); from != nil {
			return lazily(func() secrecy { return min(from.secrecy(), maybeEncrypted) })
		}
		return nil
	case *expr.Subquery:
		return c.subquery(e, in)
	}
	return carried(anyOf(c.exprs(expr.Children(e), in)...), e.Type())
}

func (c *cipherCheck) subquery(e *expr.Subquery, in inputRows) lineage {
	n := e.Plan.(plan.Node)
	if e.Kind == expr.AnyOf || e.Kind == expr.AllOf {
		c.operands(e.Left, in, "compare")
		c.rows(&n, in, "compare")
		e.Plan = n
	} else if columns := c.node(n, in); e.Kind != expr.Exists && len(columns) > 0 {
		return columns[0]
	}
	return nil
}
