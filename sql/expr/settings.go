package expr

import (
	"cmp"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file says which settings an expression may read. An index or a materialized view computes by settings of its own, so it gives the
// same results as a session's query only if the two agree on those settings.

// Settings are the settings by which expressions are computed. The zero value has the defaults.
type Settings struct {
	// Zone is the time zone. Nil means UTC.
	Zone  *time.Location
	Dates row.DateOrder
	Style row.Style
	rules
}

// ForView returns the settings of a view or publication with the given version of the rules. The corrections before catalog.WatermarkSemantics apply to
// all views.
func (s Settings) ForView(version catalog.Semantics) Settings {
	s.checksOffsets = version >= catalog.WatermarkSemantics
	if version < catalog.WatermarkSemantics {
		s.missing = catalog.WatermarkSemantics
	} else if version < catalog.CurrentMapping {
		s.missing = version + 1
	}
	return s
}

// Location returns the time zone, which is never nil.
func (s Settings) Location() *time.Location { return cmp.Or(s.Zone, time.UTC) }

// Ctx returns a Ctx with these settings, and without a session or a clock.
func (s Settings) Ctx() *Ctx {
	return &Ctx{Location: s.Location(), Dates: s.Dates, Style: s.Style, rules: s.rules}
}

// At is Ctx for a statement that begins at a given time.
func (s Settings) At(now time.Time) *Ctx {
	c := s.Ctx()
	c.Now, c.StatementTime = now, now
	return c
}

// Settings returns the settings by which c computes.
func (c *Ctx) Settings() Settings {
	return Settings{Zone: c.Location, Dates: c.Dates, Style: c.Style, rules: c.rules}
}

// SettingSet names some of the settings.
type SettingSet uint8

const (
	// TimeZone is the setting of that name.
	TimeZone SettingSet = 1 << iota
	// DateOrder is the second word of DateStyle.
	DateOrder
	// IntervalStyle is the setting of that name.
	IntervalStyle
	// OtherStyles are extra_float_digits and bytea_output.
	OtherStyles
	// Today is the date from which a timetz takes the offset of its zone. It is not among Settings, and no index has it.
	Today

	styles = IntervalStyle | OtherStyles
	// AllSettings has every field of Settings.
	AllSettings = TimeZone | DateOrder | styles
)

// Has reports whether the set has any of the given settings.
func (s SettingSet) Has(settings SettingSet) bool { return s&settings != 0 }

// only returns the set if a condition holds, and else the empty set.
func (s SettingSet) only(condition bool) SettingSet {
	if condition {
		return s
	}
	return 0
}

// Differences returns the settings that have another value in other.
func (s Settings) Differences(other Settings) SettingSet {
	isSameZone := s.Zone.String() == other.Zone.String() || IsUTC(s.Zone) && IsUTC(other.Zone)
	return TimeZone.only(!isSameZone) |
		DateOrder.only(s.Dates != other.Dates) |
		IntervalStyle.only(s.Style.Interval != other.Style.Interval) |
		OtherStyles.only(s.Style.Digits != other.Style.Digits || s.Style.EscapedBytes != other.Style.EscapedBytes)
}

// SettingsOfType returns the settings that conversions to or from a type, or an array of it, may read.
func SettingsOfType(oid row.OID) SettingSet {
	switch row.ScalarOf(oid) {
	case row.TimestampTZ:
		return TimeZone | DateOrder
	case row.TimeTZ:
		return TimeZone | DateOrder | Today
	case row.Date, row.Timestamp, row.Time: // The text of a time may begin with a date.
		return DateOrder
	case row.Interval:
		return IntervalStyle
	case row.Float4, row.Float8, row.Bytea:
		return OtherStyles
	}
	return 0
}

// settingsOfValue is SettingsOfType, but allows for the fields of a record, which may be of any type.
func settingsOfValue(t row.Type) SettingSet {
	if row.ScalarOf(t.OID) == row.Record {
		return AllSettings
	}
	return SettingsOfType(t.OID)
}

// IntroducedSettings returns the settings that a built-in function reads, or that belong to the type of its result, although they belong to
// none of its arguments.
func (f *Func) IntroducedSettings() SettingSet {
	introduced := SettingsOfType(f.Ret)
	for _, arg := range f.Args {
		introduced &^= SettingsOfType(arg)
	}
	return introduced | TimeZone.only(f.readsZone)
}

// SettingsRead returns the settings on which the top node of an expression may depend.
func SettingsRead(e Expr) SettingSet {
	switch e := e.(type) {
	case *Cast:
		return settingsOfCast(e.Arg.Type(), e.To)
	case *Call:
		return SettingsOfCall(e.Func, e.Args, e.Typ)
	case *AnyAll:
		return SettingsOfComparison(e.Op)
	case *Distinct:
		return SettingsOfComparison(e.Eq)
	case *NullIf:
		return SettingsOfComparison(e.Eq)
	case *Subquery:
		return SettingsOfComparison(e.Ops...)
	}
	return 0
}

// SettingsOfComparison returns the time zone if an operator compares an instant with a local time or a date. An operator may be nil.
func SettingsOfComparison(operators ...*Func) SettingSet {
	comparesZoned := func(op *Func) bool {
		return op != nil && len(op.Args) == 2 && op.Args[0] != op.Args[1] && slices.Contains(op.Args, row.TimestampTZ)
	}
	return TimeZone.only(slices.ContainsFunc(operators, comparesZoned))
}

func settingsOfCast(from, to row.Type) SettingSet {
	if from.OID == to.OID {
		return 0
	}
	return settingsOfValue(from)&TimeZone | settingsOfValue(to)&(TimeZone|Today) | settingsOfText(from, to)
}

// settingsOfText returns the styles by which a value of one type is read as another if the first is text, or written if the second is.
func settingsOfText(from, to row.Type) SettingSet {
	isText := func(t row.Type) bool {
		oid := row.ScalarOf(t.OID)
		return isString(oid) || oid == row.JSON || oid == row.JSONB
	}
	parsed := settingsOfValue(to) & (DateOrder | IntervalStyle)
	written := settingsOfValue(from) & styles
	return parsed.only(isText(from)) | written.only(isText(to))
}

// SettingsOfCall returns the settings on which the result of a function, aggregate or operator may depend.
func SettingsOfCall(f *Func, args []Expr, result row.Type) SettingSet {
	read := (TimeZone | SettingsOfType(result.OID)&Today).only(callReadsZone(f, args, result))
	if f.Routine != nil {
		read |= f.Routine.Reads
	} else if f.Volat == Immutable || f.Name == "to_date" || f.Name == "to_timestamp" { // These two follow their template.
		return read
	}
	for _, arg := range args {
		read |= settingsOfText(arg.Type(), result)
	}
	return read
}

func callReadsZone(f *Func, args []Expr, result row.Type) bool {
	isZoned := func(t row.Type) bool { return settingsOfValue(t).Has(TimeZone) }
	switch {
	case f.readsZone:
		return true
	case len(args) == 0, f.Name == "date_trunc" && len(args) == 3:
		return false
	case f.Name == "age" && len(args) == 1: // It counts from today.
		return true
	case !isZoned(result) && !slices.ContainsFunc(args, func(e Expr) bool { return isZoned(e.Type()) }):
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

// SettingsReadWithin returns the settings on which any part of an expression may depend.
func SettingsReadWithin(e Expr) (read SettingSet) {
	Walk(e, func(e Expr) bool {
		read |= SettingsRead(e)
		return true
	})
	return read
}

// HasUnstableCast reports whether a cast in an expression may depend on a setting, the clock or the catalog.
func HasUnstableCast(e Expr) (found bool) {
	Walk(e, func(e Expr) bool {
		c, isCast := e.(*Cast)
		found = found || isCast && !foldableCast(c)
		return !found
	})
	return found
}

// ReadsSettings reports whether any part of an expression may depend on the session's time zone or on its styles of input and output.
func ReadsSettings(e Expr) bool { return SettingsReadWithin(e) != 0 || HasUnstableCast(e) }
