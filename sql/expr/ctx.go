package expr

import (
	"time"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
)

// Ctx is what evaluation may know beside the row. Only the functions of this file build one.
type Ctx struct {
	// Params are the values of $1...
	Params []row.Value
	// Now is the transaction's start, StatementTime the statement's (now(), statement_timestamp()).
	Now, StatementTime time.Time
	// Clock gives clock_timestamp(); nil: StatementTime.
	Clock    func() time.Time
	Location *time.Location
	Dates    row.DateOrder
	Style    row.Style
	// Outer holds the rows of the surrounding query levels, innermost last: Depth 1 is the last.
	Outer []row.Row
	// Check returns an error if the statement must stop. Functions that build large values call it. It may be nil.
	Check func() error
	// MaxValue is what the memory budget allows for one computed value; 0: only the limits of the functions apply.
	MaxValue limit.Bytes
	// Run executes a Subplan with the outer rows of this Ctx (and the current row pushed by the caller), calling emit
	// for each row until it returns false. The executor sets it.
	Run func(ctx *Ctx, p Subplan, emit func(row.Row) (bool, error)) error
	// In answers "values IN (p)" from a hash table; known is false when the rows of Run must be compared. It may be nil.
	In func(p Subplan, values row.Row) (v row.Value, known bool, err error)
	rules
	// Places remembers the keys from which ctid values were computed. It may be nil.
	Places *StatementPlaces
	// Env answers what only a session knows: settings, names, privileges. Nil in views and in constraints.
	Env Env
	// Sealed is the routine.Host of the function that is running without a session, or nil.
	Sealed any
	// Meter counts the work of the routine that is running, or is nil.
	Meter Meter
}

// rules are the differences between the releases that have stored definitions.
type rules struct {
	// missing is the oldest version of the rules that must not be applied, or 0 if all apply. A definition that an earlier release has
	// stored keeps the results of that release, so that a replay computes the same rows.
	missing catalog.Semantics
	// checksOffsets is set where withPresentOffset may fail. It is never set for the expressions of a table, because an upgrade gives every
	// table the newest rules, and must not make its writes fail.
	checksOffsets bool
}

// InZone returns a Ctx without a session or a clock, as a view has. A nil zone is UTC.
func InZone(zone *time.Location) *Ctx { return &Ctx{Location: zone} }

// At returns a Ctx without a session, for a statement that begins at a given time.
func At(now time.Time, zone *time.Location) *Ctx {
	return &Ctx{Now: now, StatementTime: now, Location: zone}
}

// ForDefinition returns the Ctx of a relation's checks, generated columns and index expressions, which a replay computes again.
func ForDefinition(r *catalog.Relation) *Ctx {
	// No upgrade fills the indexes of a view again while the view keeps its rules.
	if r.Kind == catalog.MaterializedView && r.Semantics < catalog.ExactSemantics {
		return &Ctx{rules: rules{missing: catalog.ExactSemantics}}
	}
	return &Ctx{rules: rules{missing: r.FirstMissing()}}
}

// WithStyle sets how dates and intervals are read and written, and returns c.
func (c *Ctx) WithStyle(dates row.DateOrder, style row.Style) *Ctx {
	c.Dates, c.Style = dates, style
	return c
}

// WithMaxValue sets MaxValue, and returns c.
func (c *Ctx) WithMaxValue(size limit.Bytes) *Ctx {
	c.MaxValue = size
	return c
}

// Predates reports whether expressions are computed as they were before a version. c may be nil.
func (c *Ctx) Predates(version catalog.Semantics) bool {
	return c != nil && c.missing != 0 && c.missing <= version
}
