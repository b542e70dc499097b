// Package ivm turns the plan of a materialized view into a circuit.
//
// No query is refused. A plan whose operators all have an incremental form becomes a circuit of them (Incremental). Window functions over
// whole partitions and subqueries that are not joins are run by the row executor for the groups that a tick touches (ByGroup). Any other
// plan is run as a whole again after each change of its relations, by a function that the caller supplies, and compared with its last
// result (Recompute). Program says which and why, and Explain shows the operators.
//
// On the way down each operator asks its inputs only for the columns that it needs, and cheap functions of one side of a
// join (date_trunc, time_bucket, extract...) are computed below it, so that the join keeps hours and not instants. Keys go
// into the operators in a normal form, in which equal bytes are PostgreSQL's equality.
//
// What an answer may depend on beside the rows is fixed: the time zone is Options.Zone. now() is the time of the log, which the
// caller supplies with each tick (Moment). Queries that call another function of the moment or of the session are recomputed with every tick.
//
// DESIGN.md describes how order, keys and event time pass through operators and views.
//
// The package deliberately does not know where deltas come from, and it reads no store.
//
// # View classes
//
// ivm.Compile gives each view the strongest class that fits: incremental; recomputed by group, where an operator keeps its input by key and
// has the row executor run a part of the plan over each touched group as it was and as it is (op.Regroup); or recomputed whole, with a
// diff. docs/reference/view-costs.md lists which query gets which. A view whose checkpoint is missing or of another plan is synchronised:
// computed once over all rows, and what differs from the heap is applied. That waits for the tick at which all stores have the same
// Position, because one that is ahead has rows of later ticks.
//
// # A view's time is the log's
//
// now() is the commit time of a tick's last append, and a watermark moves between appends (timed.go). Neither depends on where ticks are
// cut. A stream's watermark is the least of its partitions', and a silent partition counts as being where the stream was a timeout ago
// (eventstream.go). A join that watermarks free drops late rows, so its output does not depend on when it forgets. A temporal join takes a
// tick's table changes before its events, and the applier ends a tick where that would be wrong (server/runner/apply/temporal.go). Only
// real silence counts, so the log says when the server has kept producers waiting, and a view's definition says which partitions were
// active (holds.go). An idle source has an event appended to __time only when that changes something. A bucket b of any function f is over
// at a time T when b < f(T): closing and expiry both use that rule.
//
// # Retention is outside the circuit
//
// A tier's expired rows leave the heap, and their changes go on to coarser tiers as a second delta (keeps.go), so ALTER changes a retention
// without touching state. Streams expire in the column store alone. Such a tier cannot be computed again, so a checkpoint follows its
// definition at once.
package ivm
