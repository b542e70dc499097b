package plan

import (
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/views/catalog"
)

// SettingsRead returns the settings on which the rows of a query may depend.
func SettingsRead(q Node) (read expr.SettingSet) {
	WalkAll(q, func(e expr.Expr, _ int) { read |= expr.SettingsRead(e) })
	EachNode(q, func(n Node) {
		var aggregates []AggregateCall
		switch n := n.(type) {
		case *Join:
			read |= expr.SettingsOfComparison(n.Eq...)
		case *Aggregate:
			aggregates = n.Calls
		case *Match:
			aggregates = n.Aggregates()
		case *Window:
			for _, c := range n.Calls {
				read |= c.settingsRead()
			}
		}
		for _, c := range aggregates {
			read |= expr.SettingsOfCall(c.Func, c.Args, c.Typ)
		}
	})
	return read
}

func (c WindowCall) settingsRead() expr.SettingSet {
	read := expr.SettingsOfCall(c.Func, c.Args, c.Typ)
	if c.Frame.Mode != Range || len(c.OrderBy) != 1 {
		return read
	}
	key := c.OrderBy[0].Expr
	for _, offset := range []expr.Expr{c.Frame.Start.Offset, c.Frame.End.Offset} {
		if offset != nil { // The offset is added to the key.
			read |= expr.SettingsOfCall(&expr.Func{Name: "+", Volat: expr.Stable}, []expr.Expr{key, offset}, key.Type())
		}
	}
	return read
}

// SettingsOfView returns the settings by which a materialized view computes.
func SettingsOfView(view *catalog.Relation) (s expr.Settings, err error) {
	s.Dates = view.DateOrder()
	if view.TimeZone != "" {
		s.Zone, err = expr.Zone(view.TimeZone)
	}
	return s, err
}

// ConflictingSettings returns the settings because of which a session that runs the query of a materialized view may get other rows than
// the view has.
func ConflictingSettings(view *catalog.Relation, query Node, session expr.Settings) expr.SettingSet {
	own, err := SettingsOfView(view)
	different := own.Differences(session)
	if err != nil {
		different |= expr.TimeZone
	}
	if different == 0 {
		return 0
	}
	return different & SettingsRead(query)
}

// TypeNameNeed is the SessionNeed of a query that needs nothing but the name of a type.
const TypeNameNeed = "pg_typeof() of a user-defined type"

// SessionNeed names a part of a query that only a session can evaluate, or returns "".
func SessionNeed(q Node) (what string) {
	WalkAll(q, func(e expr.Expr, _ int) {
		switch e := e.(type) {
		case *expr.Call:
			if e.Func.NeedsSession() {
				what = e.Func.Name + "()"
			} else if what == "" && expr.IsTypeOfUserType(e) {
				what = TypeNameNeed
			}
		case *expr.Cast:
			if expr.CastNeedsSession(e) {
				what = "a cast from " + expr.BaseName(e.Arg.Type()) + " to " + expr.BaseName(e.To)
			}
		}
	})
	return what
}
