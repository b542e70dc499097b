package routine

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/plpgsql"
)

// compiled is a statement of a body, bound for certain types of its variables.
type compiled struct {
	Statement
	text string
	vars *Variables
	// record has the result's columns as its fields.
	record row.Type
	// eval is set for an expression that needs no executor, and typ is the type of the first column.
	eval expr.Evaluator
	typ  row.Type
	// integer is a faster eval for some expressions, or nil.
	integer integerFunc
	// appended computes x for an expression of the form a || x, where a is the array variable in appendsTo. It is nil for any other.
	appended     expr.Evaluator
	appendsTo    int
	element      row.Type // of x, or of its elements if appendsArray is set
	appendsArray bool
	// effects says that it may change the session, or keep a value beyond its result.
	effects bool
}

// compile returns the plan of a statement for the present types of the variables.
func (f *frame) compile(q *plpgsql.SQL) (*compiled, error) {
	if c := f.plans[q.ID].Load(); c != nil && f.fits(c.vars) {
		return c, nil
	}
	vars := f.fn.Variables(f.program, q)
	vars.Resolved, vars.types = f.def.StandardBody != "", make([]row.Type, len(f.vars))
	for i := range f.vars {
		vars.types[i] = f.vars[i].Type.Type
	}
	c, err := f.prepare(q.Statement, vars)
	if err == nil {
		f.plans[q.ID].Store(c)
	}
	return c, err
}

// fits reports whether the variables that a statement uses still have the types for which it was planned.
func (f *frame) fits(vars *Variables) bool {
	for _, slot := range vars.used {
		if vars.types[slot] != f.vars[slot].Type.Type {
			return false
		}
	}
	return true
}

// transitionTables yields the names and rows of the trigger's transition tables.
func (f *frame) transitionTables(yield func(string, row.Value) bool) {
	e := f.firing
	if e == nil {
		return
	}
	if e.Trigger.OldTable != "" && !yield(e.Trigger.OldTable, e.OldTable) {
		return
	}
	if e.Trigger.NewTable != "" {
		yield(e.Trigger.NewTable, e.NewTable)
	}
}

func (f *frame) prepare(st *parse.Statement, vars *Variables) (c *compiled, err error) {
	vars.Owner, vars.tables = f.def.OwnerID(), map[string]int{}
	for name := range f.transitionTables {
		vars.tables[name] = len(vars.types)
		vars.types = append(vars.types, f.fn.Result.Array())
	}
	c = &compiled{text: st.Text(), vars: vars}
	if c.Statement, err = f.host.Prepare(st, vars); err != nil {
		return nil, err
	}
	c.record = recordOf(c)
	if len(c.Columns()) > 0 {
		c.typ = c.Columns()[0].Type
	}
	if e := plan.SoleExpression(c.Plan()); e != nil && !f.needsSnapshot(e) {
		c.effects = plan.Volatile(e)
		e = expr.Fold(e)
		c.integer = compileInteger(e)
		c.appended, c.appendsTo = compileAppend(e)
		if c.appended != nil {
			c.element = e.Type().Element()
			c.appendsArray = row.IsArray(expr.Children(e)[1].Type().OID)
		}
		c.eval, err = expr.Compile(e)
	}
	return c, err
}

// needsSnapshot reports whether an expression must run as a query, so that a stable function in it sees nothing that happens during the
// other calls. All expressions of a function that is not volatile share the snapshot of its caller anyway.
func (f *frame) needsSnapshot(e expr.Expr) bool {
	calls, hasStable := 0, false
	expr.Walk(e, func(e expr.Expr) bool {
		if call, ok := e.(*expr.Call); ok && call.Func.Routine != nil && !call.Func.Routine.Sealed {
			calls++
			hasStable = hasStable || call.Func.Volat != expr.Volatile
		}
		return true
	})
	return hasStable && calls > 1 && f.def.Volatility == "volatile"
}

// recordOf returns the type of a statement's rows.
func recordOf(st Statement) row.Type {
	columns, planned := st.Columns(), st.Plan().ResultColumns()
	fields := make([]row.Field, len(columns))
	for i, c := range columns {
		fields[i] = row.Field{Name: c.Name, Type: c.Type}
		if i < len(planned) && planned[i].Collation != plan.Indeterminate {
			fields[i].Collation = planned[i].Collation
		}
	}
	return row.RecordOf(fields)
}

// share notes that a statement may keep a reference to the arrays that it reads. The next assignment to an element then copies the array
// instead of changing it in place.
func (f *frame) share(c *compiled) {
	for _, slot := range c.vars.used {
		f.vars[slot].elements = nil
	}
}

// arguments returns the parameters of a statement: the values of all variables, followed by the transition tables. A query or a write ends
// before the next assignment, so it gets the frame's own slice. Any other statement, such as DECLARE, gets a copy.
func (f *frame) arguments(c *compiled) []row.Value {
	f.share(c)
	switch c.Plan().(type) {
	case *plan.Select, plan.Modification:
		return f.withTables(slices.Clip(f.ctx.Params))
	}
	return f.withTables(slices.Clone(f.ctx.Params))
}

func (f *frame) withTables(args []row.Value) []row.Value {
	for _, rows := range f.transitionTables {
		args = append(args, rows)
	}
	return args
}

// evaluate computes an expression.
func (f *frame) evaluate(q *plpgsql.SQL) (row.Value, row.Type, error) {
	c, err := f.compile(q)
	if err != nil {
		return row.Null, row.Type{}, err
	}
	return f.compute(c)
}

func (f *frame) compute(c *compiled) (row.Value, row.Type, error) {
	if c.eval == nil {
		v, err := f.queryValue(c)
		return v, c.typ, err
	}
	for _, slot := range c.vars.used { // most functions read the whole of a text
		f.stack.steps += int64(len(f.ctx.Params[slot].Str())) / stepBytes
	}
	v, err := c.eval(&f.ctx, nil)
	if c.effects || v.List() != nil {
		f.share(c)
	}
	if c.effects && err == nil {
		err = f.refresh()
	}
	return v, c.typ, err
}

func (f *frame) queryValue(c *compiled) (v row.Value, err error) {
	if n := len(c.Columns()); n != 1 {
		return v, errs.SQL(codes.Syntax, "query returned %d columns", n)
	}
	seen := false
	_, err = f.run(c, f.arguments(c), notInterleaved, func(r row.Row) error {
		if seen {
			return errs.SQL(codes.CardinalityViolation, "query returned more than one row")
		}
		v, seen = r[0], true
		return nil
	})
	return v, err
}

// evaluateAs computes an expression as a value of a type.
func (f *frame) evaluateAs(q *plpgsql.SQL, to row.OID) (row.Value, error) {
	v, from, err := f.evaluate(q)
	if err != nil || from.OID == to {
		return v, err
	}
	return f.convert(v, from, row.T(to))
}

// required is evaluateAs for a value that must not be NULL.
func (f *frame) required(q *plpgsql.SQL, to row.OID, what string) (row.Value, error) {
	v, err := f.evaluateAs(q, to)
	if err == nil && v.IsNull() {
		err = errs.SQL(codes.NullValueNotAllowed, "%s cannot be null", what)
	}
	return v, err
}

// holds computes a condition. A missing condition holds.
func (f *frame) holds(q *plpgsql.SQL) (bool, error) {
	if q == nil {
		return true, nil
	}
	if c := f.plans[q.ID].Load(); c != nil && c.integer != nil && c.typ.OID == row.Bool && f.fits(c.vars) {
		if n, ok := c.integer(f.ctx.Params); ok {
			return n != 0, nil
		}
	}
	v, err := f.evaluateAs(q, row.Bool)
	return err == nil && v.Bool(), err
}

// run runs a statement on the host. An error of each is not the statement's, and does not get its text as context.
func (f *frame) run(c *compiled, args []row.Value, interleaved bool, each func(row.Row) error) (int64, error) {
	var own error
	n, err := f.host.Run(c.Statement, args, interleaved, func(r row.Row) error {
		if own = each(r); own != nil {
			return ErrEnough
		}
		return nil
	})
	switch {
	case own != nil && own != ErrEnough:
		return n, own
	case err == nil:
		return n, f.refresh()
	case f.def.Language == "sql" || c.text == "":
		return n, err
	}
	return n, withContext(err, fmt.Sprintf(`SQL statement "%.1000s"`, c.text))
}

// bindQuery returns the plan and the parameters of a query. Of a dynamic text with several statements, it runs all but the last.
// The plan is nil for an empty text. prefix is put before a dynamic text, to make it the DECLARE of a cursor.
func (f *frame) bindQuery(q *plpgsql.Query, prefix string) (c *compiled, args []row.Value, err error) {
	if !q.Dynamic {
		if c, err = f.compile(q.SQL); err != nil {
			return nil, nil, err
		}
		return c, f.arguments(c), nil
	}
	text, err := f.required(q.SQL, row.Text, "query string argument of EXECUTE")
	args, types := make([]row.Value, len(q.Using)), make([]row.Type, len(q.Using))
	for i := 0; i < len(args) && err == nil; i++ {
		args[i], types[i], err = f.evaluate(q.Using[i])
	}
	if err != nil {
		return nil, nil, err
	}
	args = f.withTables(args)
	list, err := parse.Parse(prefix + text.Str())
	if prefix != "" && len(list) > 1 {
		return nil, nil, errs.SQL(codes.InvalidCursorDefinition, "cannot open multi-query plan as cursor")
	}
	for i := 0; i < len(list) && err == nil; i++ {
		if c, err = f.prepare(list[i], &Variables{types: types, RefusesGoSyntax: f.fn.Def.RefusesGoSyntax}); err == nil && i < len(list)-1 {
			_, err = f.run(c, args, notInterleaved, func(row.Row) error { return nil })
		}
	}
	return c, args, err
}

// bindRows is bindQuery for a statement that must return rows.
func (f *frame) bindRows(q *plpgsql.Query) (*compiled, []row.Value, error) {
	c, args, err := f.bindQuery(q, "")
	if err == nil && (c == nil || c.Columns() == nil) {
		err = errs.SQL(codes.InvalidCursorDefinition, "the statement does not return rows")
	}
	return c, args, err
}

// executeSQL runs a SQL statement, PERFORM or EXECUTE, and assigns the first row to the targets of INTO, if there are any.
func (f *frame) executeSQL(x *plpgsql.Execute) error {
	c, args, err := f.bindQuery(&x.Query, "")
	if err != nil || c == nil {
		return err
	}
	_, modifies := c.Plan().(plan.Modification)
	_, selects := c.Plan().(*plan.Select)
	into := x.Into
	switch call, calls := c.Plan().(*plan.Call); {
	case into != nil && c.Columns() == nil:
		return errs.SQL(codes.Syntax, "INTO used with a command that cannot return data")
	case into != nil, x.Discard, x.Dynamic, c.Columns() == nil:
	case calls:
		return f.callProcedure(c, args, call)
	default:
		return errs.SQL(codes.Syntax, "query has no destination for result data").WithHint("If you want to discard the results of a SELECT, use PERFORM instead.")
	}
	var first row.Row
	single := x.Strict || modifies && !x.Dynamic // A second row is an error.
	f.rowCount, err = f.run(c, args, notInterleaved, func(r row.Row) error {
		switch {
		case into == nil:
		case first == nil:
			first = append(row.Row{}, r...)
			if !single && !x.Dynamic && ExtraCheck(f.ctx.Env, "too_many_rows") == "" {
				return ErrEnough
			}
		case single:
			return errs.SQL("P0003", "query returned more than one row")
		case !x.Dynamic:
			return cmp.Or(f.reportExtra("too_many_rows", "P0003", "query returned more than one row"), ErrEnough)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if !x.Dynamic && (modifies || selects) {
		f.setFound(f.rowCount > 0)
	}
	switch {
	case into == nil:
		return nil
	case first == nil && x.Strict:
		return errs.SQL("P0002", "query returned no rows")
	}
	return f.assignRow(into, first, c.record)
}

// callProcedure is CALL of a procedure with output parameters, which are assigned to their arguments.
func (f *frame) callProcedure(c *compiled, args []row.Value, call *plan.Call) error {
	slots := make([]int, len(call.Outputs))
	for i, e := range call.Outputs {
		p, ok := e.(*expr.Param)
		if !ok || f.program.Vars[p.N-1].Constant {
			return errs.SQL(codes.Syntax, "procedure parameter %q is an output parameter but corresponding argument is not writable", call.Columns[i].Name)
		}
		slots[i] = p.N - 1
	}
	_, err := f.run(c, args, notInterleaved, func(r row.Row) (err error) {
		for i := 0; i < len(slots) && err == nil; i++ {
			err = f.set(slots[i], r[i], call.Columns[i].Type)
		}
		return err
	})
	return err
}
