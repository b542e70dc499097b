package bind

import (
	"math"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// The options of DECLARE (parsenodes.h).
const (
	cursorBinary   = 0x0001
	cursorScroll   = 0x0002
	cursorNoScroll = 0x0004
	cursorHold     = 0x0020
)

// declareCursor checks DECLARE.
func (a *analyzer) declareCursor(n *pg.DeclareCursorStmt) (plan.Statement, error) {
	if n.Options&cursorBinary != 0 {
		return nil, errs.SQL(codes.FeatureNotSupported, "DECLARE BINARY CURSOR is not supported")
	}
	sel := n.Query.GetSelectStmt()
	if sel == nil {
		return nil, errs.SQL(codes.InvalidCursorDefinition, "cannot open a cursor on a statement that is not a query")
	}
	if into := parse.IntoOf(sel); into != nil {
		return nil, errs.SQL(codes.Syntax, "SELECT INTO is not allowed here").At(a.pos(into.Rel.Location))
	}
	a.cursorQuery = sel
	q, err := a.query(sel, nil, nil)
	if err != nil {
		return nil, err
	}
	if plan.Modifies(q) {
		return nil, errs.SQL(codes.FeatureNotSupported, "DECLARE CURSOR must not contain data-modifying statements in WITH")
	}
	return &plan.DeclareCursor{Name: n.Portalname, Query: q, Width: len(q.Columns()) - width(a.cursorLeaves), Leaves: a.cursorLeaves, Hold: n.Options&cursorHold != 0,
		Scroll: n.Options&cursorScroll != 0, NoScroll: n.Options&cursorNoScroll != 0}, nil
}

// width returns the number of columns that a cursor's query has behind its SELECT list, for WHERE CURRENT OF.
func width(leaves []*plan.Leaf) (n int) {
	for _, l := range leaves {
		n += l.Width
	}
	return n
}

// fetch checks FETCH and MOVE.
func (a *analyzer) fetch(n *pg.FetchStmt) (plan.Statement, error) {
	out := &plan.Fetch{Name: n.Portalname, Count: n.HowMany, Move: n.Ismove}
	switch n.Direction {
	case pg.FetchDirection_FETCH_BACKWARD:
		out.Direction = plan.Backward
	case pg.FetchDirection_FETCH_ABSOLUTE:
		out.Direction = plan.Absolute
	case pg.FetchDirection_FETCH_RELATIVE:
		out.Direction = plan.Relative
	}
	if out.Count < 0 && (out.Direction == plan.Forward || out.Direction == plan.Backward) { // A negative count reverses the direction.
		out.Count = -max(out.Count, -math.MaxInt64) // The least int64 cannot be negated.
		if out.Direction == plan.Forward {
			out.Direction = plan.Backward
		} else {
			out.Direction = plan.Forward
		}
	}
	return out, nil
}

// lock checks LOCK TABLE.
func (a *analyzer) lock(n *pg.LockStmt) (plan.Statement, error) {
	out := &plan.Lock{Mode: int(n.Mode) - 1, NoWait: n.Nowait} // The parser counts the modes from 1, and the plan from 0.
	for _, o := range n.Relations {
		r, err := a.relation(o.GetRangeVar())
		if err != nil {
			return nil, parse.WithoutPosition(err)
		}
		if r.Kind != catalog.Table && r.Kind != catalog.Stream && r.Kind != catalog.View {
			return nil, errs.SQL(codes.WrongObjectType, "cannot lock relation %q", r.Name).
				WithDetail("This operation is not supported for %ss.", r.Kind.Word())
		}
		if err := a.needsLock(r, out.Mode, map[*catalog.Relation]bool{}); err != nil {
			return nil, err
		}
		out.Tables = append(out.Tables, r)
	}
	return out, nil
}

// needsLock notes the privileges for locking a relation. A view locks what it reads too, with the privileges that its query has.
func (a *analyzer) needsLock(r *catalog.Relation, mode int, seen map[*catalog.Relation]bool) error {
	if n := a.needs(r, lockRights(mode)); n != nil {
		n.any = true
	}
	if r.Kind != catalog.View || seen[r] {
		return nil
	}
	seen[r] = true
	caller := a.o.As
	defer func() { a.o.As = caller }()
	if err := a.inTheNameOf(r); err != nil {
		return err
	}
	for _, id := range r.DependsOn {
		if t, ok := a.o.Catalog.ByID(id); ok && (t.IsTableOrStream() || t.Kind == catalog.View) {
			if err := a.needsLock(t, mode, seen); err != nil {
				return err
			}
		}
	}
	return nil
}
