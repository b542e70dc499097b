// Package ivm turns the plan of a materialized view into a circuit.
//
// A query is not refused for lacking an incremental form, unless the view is final or uses lookup() or late_rows(). A plan whose operators
// all have an incremental form becomes a circuit of them (Incremental). Window functions over whole partitions and subqueries that are not
// joins are run by the row executor for the groups that a tick touches (ByGroup). Any other plan is run as a whole again after each change
// of its relations, by a function that the caller supplies, and compared with its last result (Recompute). Program says which and why, and
// Explain shows the operators.
//
// The compiler descends the plan, and each operator asks its inputs only for the columns that it needs. Cheap functions of one side of a join
// (date_trunc, time_bucket, extract...) are computed below the join, so that its state has hours and not instants. Operators get their keys
// in a normal form, in which two values have the same bytes exactly if they are equal in PostgreSQL.
//
// A result may depend on two things besides the rows: the settings, which are Options.Settings, and now(), which is the time of the log that the
// caller supplies with each tick (Moment). A query that calls any other function of the time or the session is recomputed with every tick.
//
// DESIGN.md describes how order, keys and event time pass through operators and views.
//
// The package deliberately does not know where deltas come from, and it reads no store.
//
// # Terms
//
// docs/concepts/glossary.md defines tick, step, fault, final view and tier. The files of this package also use these words:
//
//   - The graph is the circuit's network of operators (circuit.Graph), and a wire is the output of one operator.
//   - A label is the text that describes an operator. The labels make up the plan's hash, and a checkpoint loads only under the same hash.
//   - A fill is the backfill of an empty circuit from the stored rows of its inputs (Program.Fill).
//   - A frontier is the watermark of a value inside a plan (eventtime.go), and a frontierValue is its value in a running view (frontiers.go).
//   - A late point records the watermarks at a point of the input where late rows follow (progress.go).
//   - "Legacy" marks behavior of earlier releases, which the views that those releases created must keep (catalog.Semantics).
//   - Times are Unix microseconds, or days for dates. op.Before precedes all times, and op.Never follows them.
//
// # View classes
//
// Compile gives each view the cheapest class that fits. An Incremental view passes deltas through its operators. In a ByGroup view an
// operator keeps its input by key, and the row executor runs a part of the plan over the old and the new rows of each changed group
// (op.Regroup). A Recompute view runs its whole query and emits the difference. docs/reference/view-costs.md lists which query gets which
// class.
//
// If a view's checkpoint is missing or belongs to another plan, the view is computed once over all rows, and the difference from its stored
// rows is applied. This waits for the tick at which all stores have the same Position, because a store that is ahead has rows of later ticks.
//
// # A view's time is the log's
//
// now() is the commit time of a tick's last append, and a watermark moves only between appends (timed.go). Neither depends on how the log is
// divided into ticks. A stream's watermark follows its slowest partition, and a silent partition counts as being where the stream was one
// timeout ago (eventstream.go). Only real silence counts, so the log records when the server has kept producers waiting, and a view's
// definition records which partitions were active (holds.go). While nothing is written, an event is appended to the topic __time only if the
// passing of time changes something.
//
// Some joins forget a row once a watermark shows that it can find no more partners. Such a join drops late rows, so its output does not
// depend on when it forgets. A temporal join applies a tick's table changes before its events, and the applier ends a tick where that order
// would be wrong (server/runner/apply/temporal.go). A bucket b of any function f has ended at a time T when b < f(T). Both the closing of
// windows and expiry use that rule.
//
// # Retention is outside the circuit
//
// A tier is a view that groups by time buckets, which can expire. Its expired rows leave the heap, and later changes to them reach coarser
// tiers as a second delta (keeps.go). ALTER can therefore change a retention without touching the circuit's state. Streams expire in the
// column store alone. A tier whose input expires cannot be computed again, so a checkpoint is taken right after its definition.
package ivm
