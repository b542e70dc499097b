package routine

import (
	"runtime"
	"slices"
	"sync"
	"weak"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plpgsql"
	"github.com/miracledb/miracledb/views/catalog"
)

// Function is a routine with the types of one call.
type Function struct {
	Def *catalog.Routine
	// Params has the types of all parameters, those of output too.
	Params []Type
	Result Type
	// Collation is that of the arguments, or "".
	Collation string
	// Seals says that this call runs on the sealed host even in a session.
	Seals bool
	// Sealed returns the host for a call without a session.
	Sealed func() Host
}

// programs has the parsed body of each definition that is still in use.
var programs sync.Map

// Program returns the parsed body of a routine.
func Program(r *catalog.Routine) (*plpgsql.Program, error) {
	key := weak.Make(r)
	if p, ok := programs.Load(key); ok {
		return p.(*plpgsql.Program), nil
	}
	p, err := plpgsql.Parse(r)
	if err == nil {
		programs.Store(key, p)
		runtime.AddCleanup(r, func(key weak.Pointer[catalog.Routine]) { programs.Delete(key) }, key)
	}
	return p, err
}

// Call computes a function that returns one value. args are the values of its input parameters.
func (fn *Function) Call(ctx *expr.Ctx, args []row.Value) (row.Value, error) {
	f := newFrame(fn, nil)
	defer f.release()
	err := f.call(ctx, args)
	return f.result, err
}

// CallSet computes a function that returns a set. Each row has one value.
func (fn *Function) CallSet(ctx *expr.Ctx, args []row.Value) ([]row.Row, error) {
	f := newFrame(fn, nil)
	defer f.release()
	err := f.call(ctx, args)
	return f.rows, err
}

// Firing is one event for a trigger.
type Firing struct {
	Trigger  *catalog.TriggerDef
	Relation *catalog.Relation
	Event    catalog.Event
	// Old and New are records or NULL, and OldTable and NewTable arrays of records.
	Old, New, OldTable, NewTable row.Value
}

// Fire runs a trigger function, whose Result is the row type of the relation.
func (fn *Function) Fire(ctx *expr.Ctx, event *Firing) (row.Value, error) {
	f := newFrame(fn, event)
	defer f.release()
	err := f.call(ctx, nil)
	return f.result, err
}

// host returns the caller's host: the sealed host or the session in which ctx is evaluated, or else a new sealed host.
func (fn *Function) host(ctx *expr.Ctx) Host {
	if h, ok := ctx.Sealed.(Host); ok {
		return h
	}
	if env, ok := ctx.Env.(Env); ok {
		return env.Host()
	}
	return fn.Sealed()
}

// frame is one running call.
type frame struct {
	fn     *Function
	def    *catalog.Routine
	firing *Firing
	host   Host
	stack  *Stack
	scope  *Scope
	*instance
	// ctx has the values of the variables as its Params.
	ctx  expr.Ctx
	vars []variable
	// at is the running statement, and label that of the EXIT or CONTINUE that is under way.
	at    *plpgsql.Statement
	label string
	// caught is the error whose handler is running, and located the last error that has got this frame's context.
	caught, located *errs.Error
	rowCount        int64
	result          row.Value
	rows            []row.Row
	// held is the frame's part of what the Stack holds.
	held int64
}

var spareFrames = sync.Pool{New: func() any { return new(frame) }}

func newFrame(fn *Function, firing *Firing) *frame {
	f := spareFrames.Get().(*frame)
	f.fn, f.firing = fn, firing
	return f
}

// release keeps the memory of a finished call for another call. Cursors have their own copies of the variables.
func (f *frame) release() {
	values, vars := f.ctx.Params, f.vars
	clear(values)
	clear(vars)
	*f = frame{}
	f.ctx.Params, f.vars = values[:0], vars[:0]
	spareFrames.Put(f)
}

func (f *frame) call(caller *expr.Ctx, args []row.Value) (err error) {
	host := f.fn.host(caller)
	if f.stack = host.Stack(); f.stack.Depth() >= MaxDepth {
		return errs.SQL(codes.StatementTooComplex, "stack depth limit exceeded").WithDetail("Functions and triggers can be nested %d levels deep.", MaxDepth)
	}
	if f.fn.Def.Result == row.Trigger && f.firing == nil {
		return errs.SQL(codes.FeatureNotSupported, "trigger functions can only be called as triggers")
	}
	if f.host, f.def, err = host.Enter(f.fn.Def, f.fn.Seals); err != nil {
		return err
	}
	f.stack.frames = append(f.stack.frames, f)
	// The value that the calling statement has computed stays in memory during this call, so it counts towards the limit.
	defer f.leave(f.stack.operand)
	if err := f.hold(f.stack.operand); err != nil {
		return err
	}
	values := f.ctx.Params
	f.ctx = *caller
	f.ctx.Params, f.ctx.Outer, f.ctx.Run, f.ctx.In, f.ctx.Meter = values, nil, nil, nil, f.stack
	if err := f.refresh(); err != nil {
		return err
	}
	if err := f.bindArguments(args); err != nil {
		return err
	}
	how, err := f.execute(&f.program.Body)
	switch {
	// This is the outermost call without a session, and only the text of its error will be kept.
	case err != nil && f.stack.MaxSteps > 0 && f.stack.Depth() == 1:
		return withPlaceAsCause(err)
	case err != nil, f.def.Set:
		return err
	case f.def.Language == "sql":
		if how != returned && f.def.Result != row.Void {
			return resultMismatch(f.fn.Result.Type, noFinalQuery)
		}
	case slices.ContainsFunc(f.def.Params, catalog.Param.IsOutput):
		f.result = f.outputs()
	case f.def.Result == row.Void:
		f.result = row.NewText("")
	case how != returned:
		return withContext(errs.SQL("2F005", "control reached end of function without RETURN"), "PL/pgSQL function "+f.signature())
	}
	return nil
}

// leave ends a call, and releases its memory. operand is the value that Stack.operand had before the call. It is restored for the calling
// statement, and raised to the size of the result.
func (f *frame) leave(operand int64) {
	last := len(f.stack.frames) - 1
	f.stack.operand = 0
	if last > 0 {
		f.stack.operand = max(operand, sizeOf(f.result))
	}
	f.stack.frames = slices.Delete(f.stack.frames, last, last+1)
	_ = f.hold(-f.held)
	f.host.Leave()
}

func (f *frame) hold(bytes int64) error {
	if bytes == 0 {
		return nil
	}
	f.held += bytes
	return f.stack.Hold(bytes)
}

// refresh updates the frame's context and plans from the host. It must be called after anything that may have changed a setting or a
// definition.
func (f *frame) refresh() (err error) {
	if scope := f.host.Refresh(&f.ctx); scope != f.scope {
		key := instanceKey{routine: f.def, collation: f.fn.Collation}
		if f.firing != nil {
			key.trigger = f.firing.Trigger.ID
		}
		f.scope = scope
		f.instance, err = scope.instance(key)
	}
	return err
}

// bindArguments creates the variables of a call. Their slots are in this order: the parameters, FOUND, the variables of a trigger function
// (plpgsql.TriggerVars) or the $0 of a function with a polymorphic result, and then the declared variables.
func (f *frame) bindArguments(args []row.Value) error {
	n := len(f.program.Vars)
	f.ctx.Params, f.vars = slices.Grow(f.ctx.Params, n)[:n], slices.Grow(f.vars, n)[:n]
	for slot, v := range f.program.Vars {
		f.vars[slot].OID, f.vars[slot].anyRecord = v.Builtin, v.Builtin == row.Record
	}
	for slot, p := range f.def.Params {
		f.vars[slot].declare(f.fn.Params[slot])
		if !p.IsInput() {
			continue
		}
		if err := f.set(slot, args[0], f.fn.Params[slot].Type); err != nil {
			return err
		}
		args = args[1:]
	}
	f.setFound(false)
	next := len(f.def.Params) + 1
	if e := f.firing; e != nil {
		t, r, text := e.Trigger, e.Relation, row.NewText
		copy(f.ctx.Params[next:], []row.Value{e.New, e.Old, text(t.Name), text(string(t.Timing)), text(t.Level()), text(e.Event.Name()),
			row.NewInt(int64(r.OID())), text(r.Name), text(r.Name), text(r.Schema), row.NewInt(int64(len(t.Args))), textArray(t.Args)})
		f.vars[next].Type, f.vars[next+1].Type = f.fn.Result, f.fn.Result
	} else if next < len(f.vars) && f.program.Vars[next].Name == "$0" {
		f.vars[next].declare(f.fn.Result)
	}
	return nil
}

func textArray(list []string) row.Value {
	if len(list) == 0 {
		return row.Null
	}
	values := make([]row.Value, len(list))
	for i, s := range list {
		values[i] = row.NewText(s)
	}
	return row.NewList(values)
}

func (f *frame) setFound(found bool) { f.ctx.Params[len(f.def.Params)] = row.NewBool(found) }

// outputs returns the output parameters as a result.
func (f *frame) outputs() row.Value {
	var values []row.Value
	for slot, p := range f.def.Params {
		if v := &f.vars[slot]; p.IsOutput() {
			value := f.ctx.Params[slot]
			v.elements = nil
			if v.anyRecord {
				value = f.withOwnFields(v.Type.Type, value)
			}
			values = append(values, value)
		}
	}
	if len(values) == 1 && f.def.Kind != catalog.Procedure {
		return values[0]
	}
	return row.NewRecord(values)
}
