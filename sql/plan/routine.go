package plan

import (
	"slices"

	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/views/catalog"
)

// DefineRoutine creates or alters a function, procedure or aggregate. A new routine has no id yet.
type DefineRoutine struct {
	definition
	Routine *catalog.Routine
	Word    string // the tag
}

func (s *DefineRoutine) Tag() string          { return s.Word }
func (s *DefineRoutine) ChangesCatalog() bool { return sharedRoutine(s.Routine) }

func sharedRoutine(r *catalog.Routine) bool { return r.Schema != catalog.TemporarySchema }

// SetTriggers gives a relation another list of triggers. A new trigger has no id yet.
type SetTriggers struct {
	definition
	Table    *catalog.Relation
	Triggers []catalog.TriggerDef
	Word     string // the tag
}

func (s *SetTriggers) Tag() string          { return s.Word }
func (s *SetTriggers) ChangesCatalog() bool { return shared(s.Table) }

// Call is CALL or DO. The statements of the body are classified when they run.
type Call struct {
	access
	// Procedure returns a record of the output parameters.
	Procedure *expr.Call
	// Outputs are the arguments of the output parameters, and Columns describes their values.
	Outputs []expr.Expr
	Columns []Column
	Word    string // the tag
}

func (s *Call) Tag() string             { return s.Word }
func (s *Call) ReadOnly() bool          { return true }
func (s *Call) ResultColumns() []Column { return s.Columns }
func (s *Call) Input() Node             { return nil }

// SoleExpression returns the expression of a query that has one output column, no other clause and no subquery; nil for any other statement.
func SoleExpression(st Statement) expr.Expr {
	sel, ok := st.(*Select)
	if !ok {
		return nil
	}
	p, ok := sel.Query.(*Project)
	if !ok || len(p.Exprs) != 1 || expr.HasSubquery(p.Exprs[0]) || expr.HasSet(p.Exprs[0]) {
		return nil
	}
	if v, ok := p.Input.(*Values); !ok || len(v.Rows) != 1 || len(v.Rows[0]) != 0 {
		return nil
	}
	return p.Exprs[0]
}

// SharedRows returns the subqueries that appear in several assignments, as in SET (a, b) = (SELECT ...).
func SharedRows(set []SetColumn) (shared []expr.Expr) {
	first := map[expr.Expr]int{}
	for i, s := range set {
		expr.Walk(s.Expr, func(e expr.Expr) bool {
			if _, ok := e.(*expr.Subquery); !ok {
				return true
			}
			if at, seen := first[e]; !seen {
				first[e] = i
			} else if at != i && !slices.Contains(shared, e) {
				shared = append(shared, e)
			}
			return true
		})
	}
	return shared
}
