package routine

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plpgsql"
)

// maxContext bounds the context of an error, in bytes. The innermost calls come first.
const maxContext = 8 << 10

const noActiveHandler codes.Code = "0Z002"

// sqlError returns an error that has a SQLSTATE, or nil. Any other error is a fault of the server, and passes a routine unchanged.
func sqlError(err error) *errs.Error {
	if e, ok := errors.AsType[*errs.Error](err); ok && len(e.State) == 5 {
		return e
	}
	return nil
}

// withContext returns a copy of an error with one more line of context.
func withContext(err error, line string) error {
	e := sqlError(err)
	if e == nil {
		return err
	}
	e = new(*e)
	e.Position = 0
	if len(e.Where) < maxContext {
		e.Where = strings.TrimPrefix(e.Where+"\n"+line, "\n")
	}
	return e
}

// withPlaceAsCause puts the innermost function and line into the text of an error. A rejected record and a stopped view keep only that text.
func withPlaceAsCause(err error) error {
	if e := sqlError(err); e != nil && e.Err == nil {
		for line := range strings.SplitSeq(e.Where, "\n") {
			if strings.HasPrefix(line, "PL/pgSQL function") || strings.HasPrefix(line, "SQL function") {
				e = new(*e)
				e.Err = placeCause(line)
				return e
			}
		}
	}
	return err
}

type placeCause string

func (p placeCause) Error() string { return string(p) }

// ForClient undoes withPlaceAsCause for a SQL client, which gets the place as the error's context.
func ForClient(err error) error {
	if e, ok := err.(*errs.Error); ok {
		if _, placed := e.Err.(placeCause); placed {
			e = new(*e)
			e.Err = nil
			return e
		}
	}
	return err
}

// locate adds the running statement to the context of an error. The error passes through the enclosing statements too, so f.located keeps
// them from adding a line each.
func (f *frame) locate(err error) error {
	if sqlError(err) != f.located {
		err = withContext(err, f.place())
		f.located = sqlError(err)
	}
	return err
}

func (f *frame) place() string {
	switch {
	case f.at == nil:
		return "function " + f.signature()
	case f.def.Language == "sql":
		return fmt.Sprintf("SQL function %q statement %d", f.def.Name, f.at.Line)
	}
	return fmt.Sprintf("PL/pgSQL function %s line %d at %s", f.signature(), f.at.Line, f.at.What)
}

func (f *frame) signature() string {
	if f.def.ID == 0 {
		return f.def.Name
	}
	var types []string
	for i, p := range f.def.Params {
		if p.IsInput() {
			types = append(types, expr.BaseName(f.fn.Params[i].Type))
		}
	}
	return f.def.Name + "(" + strings.Join(types, ",") + ")"
}

// try runs a block that has handlers.
func (f *frame) try(b *plpgsql.Block) (how outcome, err error) {
	undone, err := f.host.Try(func() (err error) {
		how, err = f.executeAll(b.Body)
		return err
	})
	e := sqlError(err)
	for i := 0; undone && e != nil && i < len(b.Handlers); i++ {
		if !b.Handlers[i].Catches(e.State) {
			continue
		}
		f.stack.nextCheck = 0 // a call that was canceled, or has no steps left, ends here
		if err := f.step(); err != nil {
			return completed, err
		}
		if err := f.refresh(); err != nil {
			return completed, err
		}
		// These two variables are SQLSTATE and SQLERRM.
		f.ctx.Params[b.State], f.ctx.Params[b.State+1] = row.NewText(string(e.State)), row.NewText(e.Message)
		outer := f.caught
		f.caught = e
		how, err = f.executeAll(b.Handlers[i].Body)
		f.caught = outer
		break
	}
	return how, err
}

// partsOf lists the parts of an error in the order of plpgsql.StackedItems.
func partsOf(e *errs.Error) []*string {
	return []*string{(*string)(&e.State), &e.Message, &e.Detail, &e.Hint, &e.Column, &e.Constraint, &e.DataType, &e.Table, &e.Schema, &e.Where}
}

// outputText computes an expression as a client would see it.
func (f *frame) outputText(q *plpgsql.SQL) (row.Value, error) {
	v, t, err := f.evaluate(q)
	if err != nil || v.IsNull() {
		return v, err
	}
	cast, err := expr.CastByText(t, row.T(row.Text))
	if err != nil {
		return v, err
	}
	return cast(&f.ctx, v)
}

func (f *frame) raise(x *plpgsql.Raise) error {
	if x.Again {
		f.located = f.caught
		if f.caught == nil {
			return errs.SQL(noActiveHandler, "RAISE without parameters cannot be used outside an exception handler")
		}
		return f.caught
	}
	e, err := f.raised(x)
	if err != nil {
		return err
	}
	condition := cmp.Or(string(e.State), map[string]string{"EXCEPTION": "P0001", "WARNING": "01000"}[x.Level], "00000")
	states, err := plpgsql.States(condition)
	if err != nil {
		return err
	}
	e.State = states[0]
	if x.Format == nil && x.Options["message"] == nil {
		e.Message = condition
	}
	if x.Level == "EXCEPTION" {
		return e
	}
	f.host.Notice(sql.Notice{Severity: x.Level, State: string(e.State), Message: e.Message, Detail: e.Detail, Hint: e.Hint})
	return nil
}

// raised computes the parts of a RAISE. Its kind is the same for every SQLSTATE, so that it is never taken for a fault of the server.
func (f *frame) raised(x *plpgsql.Raise) (*errs.Error, error) {
	var message strings.Builder
	for i, part := range x.Format {
		message.WriteString(part)
		if i == len(x.Args) {
			break
		}
		v, err := f.outputText(x.Args[i])
		if err == nil {
			err = f.ctx.Fits(int64(message.Len() + len(v.Str())))
		}
		if err != nil {
			return nil, err
		}
		message.WriteString(v.Str())
		if v.IsNull() {
			message.WriteString("<NULL>")
		}
	}
	e := &errs.Error{Kind: errs.Invalid, State: codes.Code(x.Condition), Message: message.String()}
	for i, name := range plpgsql.RaiseOptions {
		if q := x.Options[name]; q != nil {
			v, err := f.required(q, row.Text, "RAISE statement option")
			if err != nil {
				return nil, err
			}
			*partsOf(e)[i] = v.Str()
		}
	}
	return e, nil
}

func (f *frame) assert(x *plpgsql.Assert) error {
	if f.ctx.Env != nil {
		if setting, _ := f.ctx.Env.Setting("plpgsql.check_asserts"); setting == "off" || setting == "false" {
			return nil
		}
	}
	ok, err := f.holds(x.Cond)
	var message row.Value
	if !ok && err == nil && x.Message != nil {
		message, err = f.outputText(x.Message)
	}
	if ok || err != nil {
		return err
	}
	return errs.SQL(plpgsql.AssertFailure, "%s", cmp.Or(message.Str(), "assertion failed"))
}

func (f *frame) diagnostics(x *plpgsql.Diagnostics) error {
	if x.Stacked && f.caught == nil {
		return errs.SQL(noActiveHandler, "GET STACKED DIAGNOSTICS cannot be used outside an exception handler")
	}
	for i, item := range x.Items {
		v := row.NewInt(f.rowCount)
		if part := slices.Index(plpgsql.StackedItems, item); part >= 0 {
			v = row.NewText(*partsOf(f.caught)[part])
		} else if item == "pg_context" {
			var lines []string
			for _, caller := range slices.Backward(f.stack.frames) {
				lines = append(lines, caller.place())
			}
			v = row.NewText(strings.Join(lines, "\n"))
		}
		if err := f.assign(x.Into[i], v, v.Type()); err != nil {
			return err
		}
	}
	return nil
}
