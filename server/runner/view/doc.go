// Package view runs one materialized view. A Task takes a Step, and reports a Result (step.go). Place and Neighbours are all that it
// knows of its scheduler (env.go). lifecycle.go names the states of a view.
//
// A step gives the circuit its changes (input.go), and writes the rows and the faults (faults.go) of the view in one batch (task.go).
// A circuit without state is computed from its inputs in pieces (compute.go), and the difference between its result and the stored rows is
// an ordinary change. A new or replaced view is normally computed before its definition commits, by a task of its own (backfill.go).
// In a replay, a view whose rows are ahead of a step supplies its changes from its store (replay.go).
//
// A view whose input rows have expired keeps the stored rows that it cannot compute again (history.go). A tier is a view that aggregates
// into time buckets; a coarser tier reads a finer tier and outlives its buckets (tiers.go).
//
// A view fails alone. A panic stops only that view (guard.go), and so does a lack of memory that eviction cannot cure (memory.go).
//
// The package deliberately does not know when a step runs, or how rows and checkpoints are stored.
package view
