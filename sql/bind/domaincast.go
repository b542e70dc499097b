package bind

import (
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/views/catalog"
)

// ToDomain wraps e, which already has the domain's base type, in a call that checks the domain's constraints.
func ToDomain(e expr.Expr, u *catalog.UserType, enums catalog.Enums) (expr.Expr, error) {
	base := u.Domain.Base
	check, _, err := DomainCheck(&catalog.ColumnDomain{ID: u.ID, Name: u.Name, NotNull: u.Domain.NotNull, Checks: u.Domain.Checks}, base, enums)
	if err != nil {
		return nil, err
	}
	f := &expr.Func{Name: u.Name, Args: []row.OID{base.OID}, Ret: base.OID, Volat: expr.Stable,
		Eval: func(ctx *expr.Ctx, args []row.Value) (row.Value, error) { return args[0], check(ctx, args[0]) }}
	return &expr.Call{Func: f, Args: []expr.Expr{e}, Typ: base}, nil
}

// DomainCheck compiles the constraints of a domain into a function that fails with 23502 or 23514 for a value that violates them. local
// says that the constraints depend on the settings of a session.
func DomainCheck(d *catalog.ColumnDomain, base row.Type, enums catalog.Enums) (_ func(*expr.Ctx, row.Value) error, local bool, _ error) {
	rel := DomainRelation(d.Name, base, enums)
	holds := make([]expr.Evaluator, len(d.Checks))
	for i, k := range d.Checks {
		e, err := AnalyzeExpr(k.Expr, rel)
		if err != nil {
			return nil, false, err
		}
		local = local || expr.ReadsSettings(e)
		if holds[i], err = expr.Compile(e); err != nil {
			return nil, false, err
		}
	}
	return func(ctx *expr.Ctx, v row.Value) error {
		if d.NotNull && v.IsNull() {
			return &errs.Error{Kind: errs.Constraint, State: codes.NotNullViolation, Message: "domain " + d.Name + " does not allow null values"}
		}
		for i, f := range holds {
			ok, err := f(ctx, row.Row{v})
			if err != nil {
				return err
			}
			if !ok.IsNull() && !ok.Bool() {
				return &errs.Error{Kind: errs.Constraint, State: codes.CheckViolation, Constraint: d.Checks[i].Name,
					Message: "value for domain " + d.Name + " violates check constraint \"" + d.Checks[i].Name + "\""}
			}
		}
		return nil
	}, local, nil
}

// DomainRelation is what the checks of a domain see: its value.
func DomainRelation(name string, base row.Type, enums catalog.Enums) *catalog.Relation {
	return &catalog.Relation{Name: name, Kind: catalog.Table, Enums: enums, Columns: []catalog.Column{{Name: "value", Type: base}}}
}
