package routine

import (
	"cmp"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/plpgsql"
)

// performInSession runs the statements about cursors and transactions.
func (f *frame) performInSession(action any) error {
	s, ok := f.host.(Session)
	if !ok {
		return errs.SQL(codes.FeatureNotSupported, "%s needs a session", f.at.What)
	}
	switch x := action.(type) {
	case *plpgsql.Open:
		return f.open(s, x)
	case *plpgsql.Fetch:
		return f.fetch(s, x)
	case *plpgsql.Close:
		name, err := f.cursorName(x.Cursor)
		if err == nil {
			_, err = s.Run(s.Control(&plan.CloseCursor{Name: name}), nil, false, nil)
		}
		return err
	case *plpgsql.EndTransaction:
		endTransactionErr := s.EndTransaction(x.Commit, x.Chain)
		refreshErr := f.refresh()
		return cmp.Or(endTransactionErr, refreshErr)
	}
	return errs.New(errs.Internal, "a statement of kind %T", action)
}

func (f *frame) cursorName(slot int) (string, error) {
	if name := f.ctx.Params[slot].Str(); name != "" {
		return name, nil
	}
	return "", errs.SQL(codes.NullValueNotAllowed, "cursor variable %q is null", f.program.Vars[slot].Name)
}

func (f *frame) open(s Session, x *plpgsql.Open) error {
	v := f.program.Vars[x.Cursor]
	if f.vars[x.Cursor].OID != row.RefCursor {
		return errs.SQL(codes.DatatypeMismatch, "variable %q must be of type cursor or refcursor", v.Name)
	}
	if v.Constant && f.ctx.Params[x.Cursor].IsNull() {
		return errs.SQL("22005", "variable %q is declared CONSTANT", v.Name)
	}
	for i, slot := range v.CursorArgs {
		if err := f.declare(slot); err != nil {
			return err
		}
		if err := f.assignExpression(plpgsql.Target{Slot: slot}, x.Args[i]); err != nil {
			return err
		}
	}
	c, args, err := f.bindQuery(&x.Query, x.Declare)
	if err != nil {
		return err
	}
	name, err := s.Open(f.ctx.Params[x.Cursor].Str(), c.Statement, args)
	if err == nil {
		f.ctx.Params[x.Cursor] = row.NewText(name)
	}
	return err
}

func (f *frame) fetch(s Session, x *plpgsql.Fetch) (err error) {
	how := x.How
	if how.Name, err = f.cursorName(x.Cursor); err != nil {
		return err
	}
	if x.Count != nil {
		n, err := f.required(x.Count, row.Int4, "relative or absolute cursor position")
		if err != nil {
			return err
		}
		if how.Count = n.Int(); how.Count < 0 && how.Direction <= plan.Backward {
			how.Direction, how.Count = plan.Forward+plan.Backward-how.Direction, -how.Count
		}
	}
	var fetched row.Row
	st := s.Control(&how)
	f.rowCount, err = s.Run(st, nil, false, func(r row.Row) error {
		fetched = r
		return nil
	})
	f.setFound(f.rowCount > 0)
	if err != nil || how.Move {
		return err
	}
	return f.assignRow(x.Into, fetched, recordOf(st))
}

func (l *looping) overCursor(x *plpgsql.Open) error {
	name := l.ctx.Params[x.Cursor]
	err := l.performInSession(x)
	if err == nil {
		l.host.(Session).Pin(l.ctx.Params[x.Cursor].Str())
	}
	for next := (&plpgsql.Fetch{Cursor: x.Cursor, How: plan.Fetch{Count: 1}, Into: l.Into}); err == nil; err = l.round(err) {
		if err = l.performInSession(next); err == nil && l.rowCount == 0 {
			err = ErrEnough
		}
	}
	if err == ErrEnough {
		err = l.performInSession(&plpgsql.Close{Cursor: x.Cursor})
	}
	l.ctx.Params[x.Cursor] = name
	return err
}
