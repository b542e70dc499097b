package session

import (
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/write"
)

// viewCheck is the compiled condition of a view WITH CHECK OPTION, which every row written through the view must satisfy.
type viewCheck struct {
	view string
	cond expr.Predicate
}

func compileChecks(list []plan.ViewCheck) ([]viewCheck, error) {
	var out []viewCheck
	for _, c := range list {
		f, err := expr.CompilePredicate(c.Cond)
		if err != nil {
			return nil, err
		}
		out = append(out, viewCheck{c.View, f})
	}
	return out, nil
}

// checkViewOptions checks WITH CHECK OPTION: it fails if a view would not show a row that was written through it.
func (w *writer) checkViewOptions(checks []viewCheck, r row.Row) error {
	for _, c := range checks {
		ok, err := c.cond(w.ectx, r)
		if err != nil {
			return err
		}
		if !ok {
			return &errs.Error{Kind: errs.Constraint, State: codes.WithCheckOptionViolation, Schema: w.Relation.Schema, Table: w.Relation.Name,
				Message: "new row violates check option for view \"" + c.view + "\"", Detail: "Failing row contains " + write.Describe(w.Relation, r) + "."}
		}
	}
	return nil
}
