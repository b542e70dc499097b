package ddl

import (
	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/views/catalog"
)

// generatedColumn is a new generated column, whose expression is checked once all columns are known.
type generatedColumn struct {
	column int
	expr   *pg.Node
}

// generate checks GENERATED ALWAYS AS (...) STORED and notes it with the column.
func (d *definition) generate(g generatedColumn) error {
	a, col := d.a, &d.rel.Columns[g.column]
	e, err := a.Expression(g.expr, d.rel, bind.GeneratedExpr)
	if err != nil {
		return d.placed(err)
	}
	if t := e.Type(); !expr.CanCast(t.OID, col.Type.OID, expr.Assignment) {
		return errs.SQL(codes.DatatypeMismatch, "column %q is of type %s but default expression is of type %s", col.Name, expr.BaseName(col.Type), expr.BaseName(t)).
			WithHint("You will need to rewrite or cast the expression.")
	}
	expr.Walk(e, func(e expr.Expr) bool {
		switch e := e.(type) {
		case *expr.Column:
			if d.isGenerated(e.Index) {
				err = d.placed(errs.SQL(codes.InvalidObjectDefinition, "cannot use generated column %q in column generation expression", d.rel.Columns[e.Index].Name).
					WithDetail("A generated column cannot reference another generated column.").At(a.pos(a.Location(e))))
			}
		case *expr.Call:
			if e.Func.Volat != expr.Immutable {
				err = errs.SQL(codes.InvalidObjectDefinition, "generation expression is not immutable")
			}
		}
		return err == nil
	})
	if err != nil {
		return err
	}
	col.Generated, err = a.storedText(g.expr)
	return err
}

func (d *definition) isGenerated(column int) bool {
	for _, g := range d.generated {
		if g.column == column {
			return true
		}
	}
	return d.rel.Columns[column].Generated != ""
}

// generatedFrom lists the generated columns whose expressions name a column.
func generatedFrom(r *catalog.Relation, column int) (out []int, err error) {
	for i := range r.Columns {
		if r.Columns[i].Generated == "" {
			continue
		}
		e, err := bind.Generated(r, i)
		if err != nil {
			return nil, err
		}
		names := false
		expr.Walk(e, func(e expr.Expr) bool {
			c, ok := e.(*expr.Column)
			names = names || ok && c.Index == column
			return !names
		})
		if names {
			out = append(out, i)
		}
	}
	return out, nil
}

// dropExpression makes a generated column a plain one, which keeps its values.
func (x *alteration) dropExpression(c *pg.AlterTableCmd) (bool, error) {
	i, err := x.find(c.Name)
	if err != nil {
		return false, err
	}
	if x.rel.Columns[i].Generated == "" {
		if c.MissingOk {
			x.skip("column %q of relation %q is not a stored generated column, skipping", c.Name, x.rel.Name)
			return false, nil
		}
		return false, errs.SQL(codes.ObjectNotInPrerequisiteState, "column %q of relation %q is not a stored generated column", c.Name, x.rel.Name)
	}
	x.rel.Columns[i].Generated = ""
	return true, nil
}
