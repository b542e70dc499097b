package version

import (
	"time"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/views/catalog"
)

// Status is what a materialized view is doing.
type Status struct {
	// Relation is the view's definition. During a backfill it is not committed yet.
	Relation *catalog.Relation
	// Class is the ivm.Class, and Reason what keeps the view from being incremental.
	Class, Reason string
	// Backfilling is set during the view's first computation from its inputs, which has read Read of about Total rows.
	Backfilling bool
	Read, Total int64
	// Broken is the reason why the view is no longer maintained.
	Broken error
	// HoldsUntil is set while the view takes no events, and is the time until which it keeps the rows of its inputs from expiring.
	HoldsUntil time.Time
	// Unavailable is set if a shard that the view needs has not answered.
	Unavailable error
	// Faults counts the rows on which the view fails. Failure is set while it cannot be read because of faults, its own or those of its inputs.
	Faults  int64
	Failure *Failure
	// Lag is the age of the oldest change that the view has not processed. WaitsFor is the relation that holds it up, or nil.
	Lag      time.Duration
	WaitsFor *catalog.Relation
	// Rate is the number of rows inserted and deleted per second, over the last ten seconds.
	Rate float64
	// Usage is the time that the view takes. Operators breaks it down by operator.
	Usage
	Operators []OperatorUsage
	// Entries and Memory are the size of the circuit's state, Unbounded the warnings of state that grows without bound.
	Entries   int
	Memory    limit.Bytes
	Unbounded []string
	// Disk is the size of the state that was evicted from memory.
	Disk limit.Bytes
	// Watermark, in Unix microseconds, closes the windows of a view with final rows. Late counts the rows that arrived behind it. Both are
	// valid only if Closing is set.
	Watermark, Late int64
	Closing         bool
	// Lateness warns of many late rows, and of a watermark that does not move.
	Lateness []Warning
}

// Warning is a finding about a view, with what to do about it.
type Warning struct {
	Text, Hint string
	// Alarm is the time from which the finding, if it lasts, is an alarm.
	Alarm time.Time
}

// Usage is the time that a materialized view or one of its operators takes.
type Usage struct {
	// CPU is the processor time since the circuit was opened, and Load the share of one processor over the last ten seconds.
	CPU  time.Duration
	Load float64
	// OwnLag is the mean duration of a step over the last ten seconds, or for a view that of the running step if it is longer.
	OwnLag time.Duration
}

// OperatorUsage is the Usage of the operator that has a Number in EXPLAIN.
type OperatorUsage struct {
	Number int
	Usage
}
