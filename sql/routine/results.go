package routine

import (
	"fmt"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/plpgsql"
	"github.com/miracledb/miracledb/views/catalog"
)

// returnStatement runs RETURN, RETURN NEXT and RETURN QUERY. The last two add rows to the result, and the function continues after them.
func (f *frame) returnStatement(x *plpgsql.Return) (how outcome, err error) {
	if !f.def.Set {
		how = returned
	}
	switch {
	case x.Query != nil:
		return completed, f.returnQuery(x.Query)
	case x.Value == nil && x.Next:
		return completed, f.yield(f.outputs(), f.fn.Result.Type)
	case x.Value == nil:
		return returned, nil
	}
	v, t, err := f.evaluate(x.Value)
	if err == nil && f.fn.Result.OID == row.Record && !v.IsNull() && t != f.fn.Result.Type {
		if t.OID != row.Record {
			return how, errs.SQL(codes.DatatypeMismatch, "cannot return non-composite value from function returning composite type")
		}
		if wanted, known := f.fn.Result.Fields(); known {
			err = sameStructure("returned record type does not match expected record type", row.FieldsOf(t, v), wanted)
		}
	}
	if err != nil {
		return how, err
	}
	if fields, known := f.fn.Result.Fields(); x.Next && known && v.IsNull() {
		v, t = row.NewRecord(make([]row.Value, len(fields))), f.fn.Result.Type
	}
	return how, f.yield(v, t)
}

// yield makes a value the result, or one more row of it.
func (f *frame) yield(v row.Value, t row.Type) (err error) {
	if v, err = f.convert(v, t, f.fn.Result.Type); err == nil && f.fn.Result.Check != nil {
		err = f.fn.Result.Check(&f.ctx, v)
	}
	if err != nil || !f.def.Set {
		f.result = v
		return err
	}
	r := row.Row{v}
	if err = f.hold(r.Bytes()); err == nil {
		f.rows = append(f.rows, r)
	}
	return err
}

// yieldRow is yield for a row of a query: its only value, or with asRecord all of its values.
func (f *frame) yieldRow(c *compiled, r row.Row, asRecord bool) error {
	if asRecord {
		return f.yield(row.NewRecord(slices.Clone(r)), c.record)
	}
	return f.yield(r[0], c.typ)
}

func sameStructure(message string, have, wanted []row.Field) error {
	if len(have) != len(wanted) {
		return errs.SQL(codes.DatatypeMismatch, "%s", message).WithDetail("Number of returned columns (%d) does not match expected column count (%d).", len(have), len(wanted))
	}
	for i := range have {
		if have[i].Type.OID != wanted[i].Type.OID {
			return errs.SQL(codes.DatatypeMismatch, "%s", message).WithDetail("Returned type %s does not match expected type %s in column %d.", have[i].Type, wanted[i].Type, i+1)
		}
	}
	return nil
}

func (f *frame) returnQuery(q *plpgsql.Query) error {
	c, args, err := f.bindRows(q)
	if err != nil {
		return err
	}
	asRecord := f.fn.Result.OID == row.Record
	wanted, known := f.fn.Result.Fields()
	if !asRecord {
		wanted, known = []row.Field{{Type: f.fn.Result.Type}}, true
	}
	if have, _ := c.record.Fields(); known {
		if err := sameStructure("structure of query does not match function result type", have, wanted); err != nil {
			return err
		}
	}
	f.rowCount, err = f.run(c, args, notInterleaved, func(r row.Row) error { return f.yieldRow(c, r, asRecord) })
	f.setFound(f.rowCount > 0)
	return err
}

const noFinalQuery = "Function's final statement must be SELECT or INSERT/UPDATE/DELETE RETURNING."

func resultMismatch(result row.Type, detail string) error {
	return errs.SQL(codes.InvalidFunctionDefinition, "return type mismatch in function declared to return %s", result).WithDetail("%s", detail)
}

// CheckResult checks the columns of the last statement of a function in SQL. asRecord says that they are the fields of the result.
func (fn *Function) CheckResult(columns []plan.Column) (asRecord bool, err error) {
	result := fn.Result.Type
	wanted, known := result.Fields()
	switch {
	case columns == nil:
		return false, resultMismatch(result, noFinalQuery)
	case len(columns) == 1 && fn.Def.Kind != catalog.Procedure && assignable(columns[0].Type, result):
		return false, nil
	case result.OID != row.Record && len(columns) == 1:
		return false, resultMismatch(result, fmt.Sprintf("Actual return type is %s.", columns[0].Type))
	case result.OID != row.Record:
		return false, resultMismatch(result, "Final statement must return exactly one column.")
	case known && len(wanted) != len(columns):
		return false, resultMismatch(result, fmt.Sprintf("Final statement returns %d columns instead of %d.", len(columns), len(wanted)))
	}
	for i, field := range wanted {
		if !assignable(columns[i].Type, field.Type) {
			return false, resultMismatch(result, fmt.Sprintf("Final statement returns %s instead of %s at column %d.", columns[i].Type, field.Type, i+1))
		}
	}
	return true, nil
}

func assignable(from, to row.Type) bool {
	have, knowsFrom := from.Fields()
	wanted, knowsTo := to.Fields()
	widthsDiffer := knowsFrom && knowsTo && len(have) != len(wanted)
	return expr.CanCast(from.OID, to.OID, expr.Assignment) && !widthsDiffer
}

// finalQuery runs the last statement of a function in SQL.
func (f *frame) finalQuery(q *plpgsql.SQL) error {
	c, err := f.compile(q)
	if err != nil {
		return err
	}
	asRecord, err := f.fn.CheckResult(c.Plan().ResultColumns())
	if err != nil {
		return err
	}
	if c.eval != nil {
		v, err := c.eval(&f.ctx, nil)
		if err != nil {
			return err
		}
		return f.yieldRow(c, row.Row{v}, asRecord)
	}
	_, err = f.run(c, f.arguments(c), notInterleaved, func(r row.Row) error {
		if err := f.yieldRow(c, r, asRecord); err != nil || f.def.Set {
			return err
		}
		return ErrEnough
	})
	return err
}
