package expr

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/miracledb/miracledb/internal/row"
)

// scalarOf returns the type of an array's elements, or else the type itself.
func scalarOf(oid row.OID) row.OID { return cmp.Or(row.ElementOf(oid), oid) }

// IsZoned reports whether a type is timestamptz, timetz, or an array of one of them.
func IsZoned(oid row.OID) bool {
	return scalarOf(oid) == row.TimestampTZ || scalarOf(oid) == row.TimeTZ
}

// hasZone reports whether values of a type are, or may contain, instants that are shown in the session's time zone.
func hasZone(t row.Type) bool { return IsZoned(t.OID) || scalarOf(t.OID) == row.Record }

// IntroducesZone reports whether a built-in function reads the session's time zone, or returns a zoned value, although no argument is zoned.
func (f *Func) IntroducesZone() bool {
	return f.readsZone || IsZoned(f.Ret) && !slices.ContainsFunc(f.Args, IsZoned)
}

// CallReadsZone reports whether the result of a function, aggregate or operator may depend on the session's time zone.
func CallReadsZone(f *Func, args []Expr, result row.Type) bool {
	return f.Routine != nil && f.Routine.ReadsZone || signatureReadsZone(f, args, result)
}

// signatureReadsZone is CallReadsZone without regard to the body of a routine.
func signatureReadsZone(f *Func, args []Expr, result row.Type) bool {
	switch {
	case f.readsZone:
		return true
	case len(args) == 0, f.Name == "date_trunc" && len(args) == 3:
		return false
	case f.Name == "age" && len(args) == 1: // counts from today
		return true
	case !hasZone(result) && !slices.ContainsFunc(args, func(e Expr) bool { return hasZone(e.Type()) }):
		return false
	case result.OID == row.JSON || result.OID == row.JSONB || f.Routine != nil:
		return true
	case f.IsOperator() && result.OID == row.TimestampTZ && slices.ContainsFunc(args, fixedInterval):
		return false
	}
	return f.Volat != Immutable
}

// fixedInterval reports whether e is a constant interval without days or months, whose length is the same in every zone.
func fixedInterval(e Expr) bool {
	c, ok := e.(*Const)
	if !ok || c.Typ.OID != row.Interval || c.Value.IsNull() {
		return false
	}
	months, days, _ := c.Value.Interval()
	return months == 0 && days == 0
}

// ReadsZone reports whether the top node of an expression may depend on the session's time zone.
func ReadsZone(e Expr) bool {
	switch e := e.(type) {
	case *Cast:
		return e.Arg.Type().OID != e.To.OID && (hasZone(e.Arg.Type()) || hasZone(e.To))
	case *Call:
		return CallReadsZone(e.Func, e.Args, e.Typ)
	case *AnyAll:
		return ComparesZoned(e.Op)
	case *Distinct:
		return ComparesZoned(e.Eq)
	case *NullIf:
		return ComparesZoned(e.Eq)
	case *Subquery:
		return slices.ContainsFunc(e.Ops, ComparesZoned)
	}
	return false
}

// ComparesZoned reports whether an operator compares an instant with a local time or a date.
func ComparesZoned(op *Func) bool {
	return op != nil && len(op.Args) == 2 && op.Args[0] != op.Args[1] && slices.Contains(op.Args, row.TimestampTZ)
}

// NeedsPresentOffset reports whether the top node of an expression gives a time of day the present offset of a zone whose offset may
// have changed. Without a clock, the result is then wrong. local is the zone in which the expression is evaluated.
func NeedsPresentOffset(e Expr, local *time.Location) bool {
	switch e := e.(type) {
	case *Cast:
		return scalarOf(e.Arg.Type().OID) == row.Time && scalarOf(e.To.OID) == row.TimeTZ && hasChangedOffset(row.ZoneOf(local))
	case *Call:
		if e.Func != Lookup("timezone", row.Text, row.TimeTZ) {
			return false
		}
		name, isConstant := e.Args[0].(*Const)
		if !isConstant {
			return true
		}
		if name.Value.IsNull() {
			return false
		}
		zone, err := zoneOf(name.Value)
		return err == nil && hasChangedOffset(zone)
	}
	return false
}

// hasChangedOffset reports whether a zone's offset in a recent winter or summer differs from the one that a Ctx without a clock uses.
func hasChangedOffset(zone row.Zone) bool {
	withoutClock := zone.OffsetAt(InZone(nil).now().Int())
	differsIn := func(month time.Month) bool {
		return zone.OffsetAt(time.Date(2026, month, 15, 0, 0, 0, 0, time.UTC).UnixMicro()) != withoutClock
	}
	return differsIn(time.January) || differsIn(time.July)
}

// ReadsDateOrder reports whether the top node of an expression parses text as a date, by the order of day and month in DateStyle.
func ReadsDateOrder(e Expr) bool {
	c, isCast := e.(*Cast)
	if !isCast || !isString(scalarOf(c.Arg.Type().OID)) {
		return false
	}
	return slices.Contains([]row.OID{row.Date, row.Timestamp, row.TimestampTZ}, scalarOf(c.To.OID))
}

// ReadsSettings reports whether any part of an expression may depend on the session's time zone or on its styles of input and output.
func ReadsSettings(e Expr) bool { return readsSettings(e, ReadsZone) }

// ReadsSettingsInUTC is ReadsSettings for a session in UTC, in which the body of a routine has the same zone as without a session.
func ReadsSettingsInUTC(e Expr) bool {
	return readsSettings(e, func(e Expr) bool {
		if c, isCall := e.(*Call); isCall {
			return signatureReadsZone(c.Func, c.Args, c.Typ)
		}
		return ReadsZone(e)
	})
}

func readsSettings(e Expr, readsZone func(Expr) bool) (reads bool) {
	Walk(e, func(e Expr) bool {
		c, isCast := e.(*Cast)
		reads = reads || readsZone(e) || isCast && !foldableCast(c)
		return !reads
	})
	return reads
}

// NullWith reports whether an expression is certain to be NULL when the parts of it that isNull accepts are NULL.
func NullWith(e Expr, isNull func(Expr) bool) bool {
	if isNull(e) {
		return true
	}
	switch e := e.(type) {
	case *Cast:
		return NullWith(e.Arg, isNull)
	case *Not:
		return NullWith(e.Arg, isNull)
	case *Call:
		propagatesNull := e.Func.Strict && e.Func.Kind == ScalarFunc && !e.VariadicArray
		return propagatesNull && slices.ContainsFunc(e.Args, func(arg Expr) bool { return NullWith(arg, isNull) })
	}
	return false
}

// sessionNames and sessionPrefixes name the functions that answer from the session or the catalog.
var (
	sessionNames = strings.Fields(`acldefault aclexplode col_description currval lastval nextval obj_description row_security_active session_user set_config setval
		create_restore_point shobj_description txid_current verify_view verify_subscription resync_table replay_dead_letters discard_dead_letters
		check_relation repair_relation table_transactions undo_transaction undo_table undo_tables expect_no_events erase_key erasure_status erasures`)
	sessionPrefixes = []string{"current_", "has_", "pg_", "to_reg"}
	// sessionless are the exceptions to the prefixes.
	sessionless = strings.Fields("pg_char_to_encoding pg_column_size pg_encoding_to_char pg_get_keywords pg_sleep pg_timezone_abbrevs pg_timezone_names pg_typeof pg_wal_lsn_diff")
)

// NeedsSession reports whether a function has no answer without Ctx.Env.
func (f *Func) NeedsSession() bool {
	if f.Routine != nil {
		return !f.Routine.Sealed
	}
	if f.Queries || featureFunctions[f.Name] == "zk" && f.Volat != Immutable {
		return true
	}
	if f.OID == 0 || f.Volat == Immutable || slices.Contains(sessionless, f.Name) {
		return false
	}
	beginsName := func(prefix string) bool { return strings.HasPrefix(f.Name, prefix) }
	return slices.Contains(sessionNames, f.Name) || slices.ContainsFunc(sessionPrefixes, beginsName)
}

// AsksModel returns the name of a function in e whose answer comes from the operator's model, or "".
func AsksModel(e Expr) (name string) {
	Walk(e, func(e Expr) bool {
		if c, ok := e.(*Call); ok && c.Func.Queries && featureFunctions[c.Func.Name] == "nlp" {
			name = c.Func.Name
		}
		return name == ""
	})
	return name
}

// CastNeedsSession reports whether a cast looks up the name of a relation, a schema, a role or a user's type.
func CastNeedsSession(c *Cast) bool {
	isObjectID := func(t row.Type) bool {
		return t.OID == row.RegClass || t.OID == row.RegNamespace || t.OID == row.RegRole
	}
	from := c.Arg.Type()
	if name, ok := c.Arg.(*Const); ok && c.To.OID == row.RegType && from.OID == row.Unknown && !name.Value.IsNull() {
		_, builtin, _ := regLookup(nil, row.RegType, name.Value.Str())
		return !builtin
	}
	parsesName := isObjectID(c.To) && (isString(from.OID) || from.OID == row.Unknown)
	printsName := isObjectID(from) && isString(c.To.OID)
	return parsesName || printsName
}
