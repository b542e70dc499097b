package expr

import (
	"math"

	"github.com/miracledb/miracledb/views/catalog"
)

// This file has what right() and jsonpath computed before catalog.WatermarkSemantics. Only the definitions of earlier releases use it.

// releasedRightIsWhole reports whether right() returns its whole argument, because the negation of n overflowed.
func releasedRightIsWhole(ctx *Ctx, n int64) bool {
	return n == math.MinInt32 && ctx.Predates(catalog.WatermarkSemantics)
}

// releasedVariablesAreNull reports whether every variable is null, as it was under the operators @? and @@.
func (r *pathRun) releasedVariablesAreNull() bool {
	return r.operator && r.ctx.Predates(catalog.WatermarkSemantics)
}

// releasedToday returns the instant to which a time without a date was added, given the start of today.
func (r *pathRun) releasedToday(today int64) int64 {
	if r.ctx.Predates(catalog.WatermarkSemantics) {
		return today * microsPerDay
	}
	return today
}
