package exec

import (
	"maps"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/plan"
)

// withOp binds common table expressions for its body. Each is run once, when it is first read.
type withOp struct {
	bindings []*cte
	body     operator
}

// cte is a compiled binding.
type cte struct {
	binding          *plan.Binding
	query, recursive operator
	types            []row.Type
	// once says that the rows of the binding are read once, from the first to the last: none is kept.
	once bool
}

func (c *compiler) with(n *plan.With) (operator, error) {
	op := &withOp{}
	for _, b := range n.Bindings {
		e := &cte{binding: b}
		for _, col := range b.Cols {
			e.types = append(e.types, col.Type)
		}
		var err error
		if b.Query != nil {
			if e.query, err = c.compile(b.Query); err != nil {
				return nil, err
			}
		}
		if b.Recursive != nil {
			c.recursions = append(c.recursions, b)
			e.recursive, err = c.compile(b.Recursive)
			c.recursions = c.recursions[:len(c.recursions)-1]
			if err != nil {
				return nil, err
			}
		}
		e.once = b.Query != nil && (b.Recursive == nil || b.UnionAll) && readOnce(n, b)
		op.bindings = append(op.bindings, e)
	}
	var err error
	op.body, err = c.compile(n.Body)
	return op, err
}

// cteRows are a binding's rows in one execution.
type cteRows struct {
	cte *cte
	x   *execution
	// rows are what a data-modifying binding returned, once done; kept are the rows of a query.
	rows []row.Row
	done bool
	kept *spool
	// rest computes the rows that kept still lacks, in a plan that passes single rows. It is nil after the last.
	rest cursor
	// recursion makes the rows of a recursive binding.
	recursion *recursion
}

func (op *withOp) open(x *execution) (cursor, error) {
	// Each call of open computes the WITH queries again, because they may depend on an outer row.
	inner := &execution{shared: x.shared, ectx: x.ectx}
	if x.ctes == nil {
		x.ctes = map[*plan.Binding]*cteRows{}
	}
	for _, b := range op.bindings {
		r := &cteRows{cte: b, x: inner}
		if b.recursive != nil {
			r.recursion = newRecursion(r)
		}
		x.ctes[b.binding] = r
	}
	for _, b := range op.bindings {
		// A WITH that changes data runs whether it is read or not.
		if b.binding.Modify != nil {
			if err := x.ctes[b.binding].modify(); err != nil {
				return nil, err
			}
		}
	}
	body, err := op.body.open(inner)
	return &withCursor{cursor: body, op: op, x: inner}, err
}

type withCursor struct {
	cursor
	op *withOp
	x  *execution
}

func (c *withCursor) close() {
	c.cursor.close()
	for _, b := range c.op.bindings {
		if r := c.x.ctes[b.binding]; r != nil {
			if r.recursion != nil {
				r.recursion.close()
			}
			if r.rest != nil {
				r.rest.close()
				r.rest = nil
			}
			if r.kept != nil {
				r.kept.close()
				r.kept = nil
			}
		}
	}
}

// modify runs a data-modifying binding, unless it has run.
func (r *cteRows) modify() (err error) {
	if r.done {
		return nil
	}
	if r.rows, r.done = r.x.given[r.cte.binding.Modify]; r.done {
		return nil
	}
	if r.x.modify == nil {
		return errs.SQL(codes.FeatureNotSupported, "a WITH that changes data is not possible here")
	}
	r.rows, err = r.x.modify(r.x.ctx, r.cte.binding.Modify, r.x.allGiven())
	r.done = err == nil
	return err
}

// allGiven are the rows of the data-modifying statements that have run so far.
func (s *shared) allGiven() Given {
	all := maps.Clone(s.given)
	for b, r := range s.ctes {
		if b.Modify != nil && r.done {
			if all == nil {
				all = Given{}
			}
			all[b.Modify] = r.rows
		}
	}
	return all
}

// cteScan reads a binding.
type cteScan struct{ binding *plan.Binding }

func (op *cteScan) open(x *execution) (cursor, error) {
	r := x.ctes[op.binding]
	if given, ok := x.given[op.binding.Modify]; ok && r == nil {
		return &listCursor{rows: given}, nil
	}
	if r == nil {
		return nil, errs.SQL(codes.Internal, "the common table expression %s is not bound", op.binding.Name)
	}
	if r.recursion != nil {
		return r.recursion.open(), nil
	}
	if op.binding.Modify != nil {
		err := r.modify()
		return &listCursor{rows: r.rows}, err
	}
	if r.cte.once {
		return r.cte.query.open(r.x)
	}
	if x.singly {
		return r.openLazily()
	}
	if r.kept == nil {
		var err error
		if r.kept, err = spoolOf(r.x, r.cte.query); err != nil {
			return nil, err
		}
	}
	return r.kept.open(x)
}

// openLazily returns a cursor that has the query compute only the rows which no other cursor has asked for yet.
func (r *cteRows) openLazily() (cursor, error) {
	if r.kept == nil {
		rest, err := r.cte.query.open(r.x)
		if err != nil {
			return nil, err
		}
		r.kept, r.rest = newSpool(r.x.shared), rest
	}
	return &lazyCursor{rows: r}, nil
}

// computeNext adds the query's next rows to kept.
func (r *cteRows) computeNext() error {
	rows, err := r.rest.next()
	if err == nil && len(rows) == 0 {
		r.rest.close()
		r.rest = nil
	}
	for i := 0; i < len(rows) && err == nil; i++ {
		err = r.kept.add(rows[i])
	}
	return err
}

type lazyCursor struct {
	rows *cteRows
	read int
	out  [1]row.Row
}

func (c *lazyCursor) next() (_ []row.Row, err error) {
	r := c.rows
	if c.read == r.kept.count && r.rest != nil {
		if err := r.computeNext(); err != nil {
			return nil, err
		}
	}
	if c.read == r.kept.count {
		return nil, nil
	}
	if c.out[0], err = r.kept.at(c.read); err != nil {
		return nil, err
	}
	c.read++
	return c.out[:], nil
}

func (c *lazyCursor) close() {}
