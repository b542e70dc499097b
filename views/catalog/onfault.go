package catalog

import "time"

// A fault is a row on which a materialized view's query fails, as with a division by zero. This file has the option that decides whether
// such a row makes reads of the view fail or is left out, and how long the fault of a skipped row is kept.

// The values of a materialized view's option on_fault.
const (
	// FailOnFault, the default, makes reads fail while the view has a fault.
	FailOnFault = "fail"
	// SkipOnFault leaves the failing rows out.
	SkipOnFault = "skip"
)

// SkipsFaults reports whether a materialized view skips failing rows instead of failing its reads.
func (r *Relation) SkipsFaults() bool { return r.Options["on_fault"] == SkipOnFault }

// FaultRetention returns how long a view keeps the fault of a skipped row: the longest retention of its streams. It is 0 if faults are kept
// forever, either because a stream keeps its events forever, or because the view follows the changes of a table, which may correct a fault.
func (s *Snapshot) FaultRetention(view *Relation) (longest time.Duration) {
	if view.Kind != MaterializedView || !view.SkipsFaults() {
		return 0
	}
	looksUp := view.AppendOnly || view.Final || view.Temporal
	for _, in := range s.WithSources(view) {
		switch {
		case in.Kind == View, in.Kind == MaterializedView, in.Kind == Table && looksUp:
		case in.Kind == Stream && in.Retention > 0:
			longest = max(longest, in.Retention)
		default:
			return 0
		}
	}
	return longest
}
