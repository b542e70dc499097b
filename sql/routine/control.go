package routine

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/plpgsql"
)

// outcome is how a statement has ended: normally, or by an EXIT, CONTINUE or RETURN that the enclosing statements must pass on.
type outcome uint8

const (
	completed outcome = iota
	exited
	continued
	returned
)

// checkEvery is after how many steps a call looks whether it has been canceled.
const checkEvery = 256

// step counts one statement or one iteration of a loop. At intervals it fails if the call was canceled or has used up Stack.MaxSteps.
func (f *frame) step() error {
	s := f.stack
	s.steps++
	s.operand = 0
	if s.steps < s.nextCheck {
		return nil
	}
	err := s.Spend(0) // The step is counted already, so this only checks the limit.
	if err == nil && f.ctx.Check != nil {
		err = f.ctx.Check()
	}
	if err == nil {
		s.nextCheck = s.steps + checkEvery
	}
	return err
}

func (f *frame) executeAll(list []plpgsql.Statement) (outcome, error) {
	for i := range list {
		if how, err := f.execute(&list[i]); how != completed || err != nil {
			return how, err
		}
	}
	return completed, nil
}

func (f *frame) execute(st *plpgsql.Statement) (how outcome, err error) {
	outer := f.at
	f.at = st
	if err = f.step(); err == nil {
		how, err = f.perform(st.Action)
	}
	if err != nil {
		err = f.locate(err)
	}
	f.at = outer
	return how, err
}

func (f *frame) perform(action any) (outcome, error) {
	switch x := action.(type) {
	case *plpgsql.Assign:
		return completed, f.assignExpression(x.Target, x.Value)
	case *plpgsql.If:
		return f.branch(x)
	case *plpgsql.Block:
		return f.block(x)
	case *plpgsql.Loop:
		return f.loop(x)
	case *plpgsql.Exit:
		if ok, err := f.holds(x.When); !ok {
			return completed, err
		}
		f.label = x.Label
		if x.Continue {
			return continued, nil
		}
		return exited, nil
	case *plpgsql.Return:
		return f.returnStatement(x)
	case *plpgsql.Result:
		return returned, f.finalQuery(x.SQL)
	case *plpgsql.Execute:
		return completed, f.executeSQL(x)
	case *plpgsql.Raise:
		return completed, f.raise(x)
	case *plpgsql.Assert:
		return completed, f.assert(x)
	case *plpgsql.Diagnostics:
		return completed, f.diagnostics(x)
	}
	return completed, f.performInSession(action)
}

func (f *frame) branch(x *plpgsql.If) (outcome, error) {
	if s := x.Subject; s != nil {
		v, t, err := f.evaluate(s.Value)
		if err != nil {
			return completed, err
		}
		f.ctx.Params[s.Target.Slot], f.vars[s.Target.Slot].Type.Type = v, t
	}
	for i := range x.Branches {
		if ok, err := f.holds(x.Branches[i].Cond); err != nil {
			return completed, err
		} else if ok {
			return f.executeAll(x.Branches[i].Body)
		}
	}
	if x.MustMatch {
		return completed, errs.SQL("20000", "case not found").WithHint("CASE statement is missing ELSE part.")
	}
	return completed, nil
}

func (f *frame) block(b *plpgsql.Block) (how outcome, err error) {
	for _, slot := range b.Vars {
		if err := f.declare(slot); err != nil {
			f.at = &plpgsql.Statement{Line: f.program.Vars[slot].Line, What: "variable initialization"}
			return completed, err
		}
	}
	if b.Handlers == nil {
		how, err = f.executeAll(b.Body)
	} else {
		how, err = f.try(b)
	}
	if how == exited && f.label != "" && f.label == b.Label {
		how = completed
	}
	return how, err
}

// looping is a running loop.
type looping struct {
	*frame
	*plpgsql.Loop
	how outcome // what the loop passes on: a RETURN, or an EXIT or CONTINUE of an outer label
	ran bool    // the body has run at least once
}

// round runs the body once, and returns ErrEnough if the body leaves the loop. err is that of assigning the loop variable, and ends the loop.
func (l *looping) round(err error) error {
	if err != nil {
		return err
	}
	if err := l.step(); err != nil {
		return err
	}
	l.ran = true
	how, err := l.executeAll(l.Body)
	switch {
	case err != nil, how == completed:
		return err
	case how == returned || l.label != "" && l.label != l.Label:
		l.how = how
	case how == continued:
		return nil
	}
	return ErrEnough
}

func (f *frame) loop(x *plpgsql.Loop) (_ outcome, err error) {
	l := &looping{frame: f, Loop: x}
	switch over := x.Over.(type) {
	case *plpgsql.Range:
		err = l.overRange(over)
	case *plpgsql.Query:
		err = l.overQuery(over)
	case *plpgsql.Open:
		err = l.overCursor(over)
	case *plpgsql.Elements:
		err = l.overArray(over)
	default:
		cond, _ := over.(*plpgsql.SQL)
		for ok := true; ok && err == nil; {
			if ok, err = f.holds(cond); ok {
				err = l.round(nil)
			}
		}
	}
	if err != nil && err != ErrEnough {
		return completed, err
	}
	if x.Into != nil {
		f.setFound(l.ran)
	}
	return l.how, nil
}

func (l *looping) overRange(r *plpgsql.Range) error {
	from, err := l.required(r.From, row.Int4, "lower bound of FOR loop")
	if err != nil {
		return err
	}
	to, err := l.required(r.To, row.Int4, "upper bound of FOR loop")
	by, sign := row.NewInt(1), int64(1)
	if err == nil && r.By != nil {
		by, err = l.required(r.By, row.Int4, "BY value of FOR loop")
	}
	if err == nil && by.Int() <= 0 {
		err = errs.SQL(codes.InvalidParameterValue, "BY value of FOR loop must be greater than zero")
	}
	if r.Reverse {
		sign = -1
	}
	for i := from.Int(); err == nil && sign*i <= sign*to.Int(); i += sign * by.Int() {
		l.ctx.Params[l.Into[0].Slot] = row.NewInt(i)
		err = l.round(nil)
	}
	return err
}

func (l *looping) overQuery(q *plpgsql.Query) error {
	c, args, err := l.bindRows(q)
	if err != nil {
		return err
	}
	_, err = l.run(c, slices.Clone(args), isInterleaved, func(r row.Row) error { return l.round(l.assignRow(l.Into, r, c.record)) })
	if err == nil && !l.ran {
		err = l.assignRow(l.Into, nil, c.record)
	}
	return err
}

func (l *looping) overArray(x *plpgsql.Elements) error {
	array, t, err := l.evaluate(x.Array)
	dimensions := 0
	for v := array; v.Kind() == row.KindList && len(v.List()) > 0; v = v.List()[0] {
		dimensions++
	}
	switch first := l.Into[0]; {
	case err != nil:
		return err
	case array.IsNull():
		return errs.SQL(codes.NullValueNotAllowed, "FOREACH expression must not be null")
	case !row.IsArray(t.OID):
		return errs.SQL(codes.DatatypeMismatch, "FOREACH expression must yield an array, not type %s", t)
	case x.Slice > dimensions:
		return errs.SQL(arraySubscriptError, "slice dimension (%d) is out of the valid range 0..%d", x.Slice, dimensions)
	case first.Path == nil && len(l.Into) == 1 && row.IsArray(l.vars[first.Slot].OID) != (x.Slice > 0):
		return errs.SQL(codes.DatatypeMismatch, "FOREACH loop variable must be of an array type with SLICE, and only then")
	case x.Slice == 0:
		t = t.Element()
	}
	return l.overParts(array, t, max(dimensions, 1)-x.Slice)
}

// overParts runs the body for the parts of an array, of type t, that lie some dimensions deep.
func (l *looping) overParts(v row.Value, t row.Type, depth int) (err error) {
	switch {
	case depth > 0:
		for i := 0; i < len(v.List()) && err == nil; i++ {
			err = l.overParts(v.List()[i], t, depth-1)
		}
		return err
	case len(l.Into) == 1:
		return l.round(l.assign(l.Into[0], v, t))
	case t.OID != row.Record:
		return errs.SQL(codes.DatatypeMismatch, "cannot assign non-composite value to a row variable")
	}
	return l.round(l.assignRow(l.Into, v.List(), row.OwnType(t, v)))
}
