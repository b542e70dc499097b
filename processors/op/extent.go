package op

// extent decides how many neighbours of a changed row, in one direction, a Regroup must recompute for window functions with a bounded
// frame. For ROWS frames they are the next margin rows. With RANGE frames they are the rows whose sort keys are near that of the change
// (RegroupSpec.Near), then margin further rows, and then the rows that are near the last of these. That suffices for a result that reads
// both a number of rows and a range of values.
//
// An entry is a stored row with its sort key, which orderOf returns.
type extent struct {
	margin int64
	near   func(a, b []byte) bool // nil if the function reads no range of values

	anchor    []byte // the sort key with which the next row is compared
	remaining int64  // the rows of the margin that are still to be taken
}

// restart begins again at a changed entry.
func (e *extent) restart(entry []byte) { e.anchor, e.remaining = orderOf(entry), e.margin }

// take returns how many of the count rows of the next unchanged entry must be recomputed, and whether further entries may have to be.
func (e *extent) take(entry []byte, count int64) (taken int64, more bool) {
	if e.near == nil {
		taken = min(count, e.remaining)
		e.remaining -= taken
		return taken, e.remaining > 0
	}
	switch order := orderOf(entry); {
	case (e.remaining == e.margin || e.remaining == 0) && e.near(e.anchor, order): // The entry is in the range before or after the margin.
	case e.remaining > 0: // The entry is in the margin.
		e.anchor, e.remaining = order, max(e.remaining-count, 0)
	default:
		return 0, false
	}
	return count, true
}
