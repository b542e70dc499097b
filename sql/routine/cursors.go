package routine

import (
	"cmp"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/plpgsql"
)

// performInSession runs OPEN, FETCH, MOVE, CLOSE, COMMIT and ROLLBACK, which fail on a host that is not a session. The session owns the
// cursors, and a cursor variable holds only the name of its cursor.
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
		return f.closeCursor(s, x.Cursor)
	case *plpgsql.EndTransaction:
		endTransactionErr := s.EndTransaction(x.Commit, x.Chain)
		refreshErr := f.refresh() // A new transaction has begun even after a failed COMMIT, with its own settings and now().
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

// open runs OPEN. It first assigns the arguments of a cursor that was declared with parameters. If the cursor variable is NULL, the session
// chooses a name, which the variable receives.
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
		how.Count = n.Int()
		// plan.Fetch takes no negative count for these directions: FORWARD -2 is BACKWARD 2.
		switch {
		case how.Count < 0 && how.Direction == plan.Forward:
			how.Direction, how.Count = plan.Backward, -how.Count
		case how.Count < 0 && how.Direction == plan.Backward:
			how.Direction, how.Count = plan.Forward, -how.Count
		}
	}
	var fetched row.Row
	st := s.Control(&how)
	f.rowCount, err = s.Run(st, nil, notInterleaved, func(r row.Row) error {
		fetched = r
		return nil
	})
	f.setFound(f.rowCount > 0)
	if err != nil || how.Move {
		return err
	}
	return f.assignRow(x.Into, fetched, recordOf(st))
}

func (f *frame) closeCursor(s Session, slot int) error {
	name, err := f.cursorName(slot)
	if err != nil {
		return err
	}
	st := s.Control(&plan.CloseCursor{Name: name})
	_, err = s.Run(st, nil, notInterleaved, nil) // CLOSE has no arguments and returns no rows.
	return err
}

// overCursor runs FOR ... IN cursor: it opens the cursor, runs the body for each row, and closes the cursor. The cursor variable then gets
// its earlier value back, because OPEN may have stored a generated name in it.
func (l *looping) overCursor(x *plpgsql.Open) error {
	earlier := l.ctx.Params[x.Cursor]
	err := l.performInSession(x)
	if err == nil {
		l.host.(Session).Pin(l.ctx.Params[x.Cursor].Str()) // The cursor must stay open if the body runs COMMIT.
	}
	fetchNext := &plpgsql.Fetch{Cursor: x.Cursor, How: plan.Fetch{Direction: plan.Forward, Count: 1}, Into: l.Into}
	for err == nil {
		err = l.performInSession(fetchNext)
		if err == nil && l.rowCount == 0 {
			err = ErrEnough
		}
		if err == nil {
			err = l.round(nil)
		}
	}
	if err == ErrEnough { // The rows have ended, or the body has left the loop.
		err = l.performInSession(&plpgsql.Close{Cursor: x.Cursor})
	}
	l.ctx.Params[x.Cursor] = earlier
	return err
}
