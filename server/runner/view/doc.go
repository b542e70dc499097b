// Package view runs one materialized view. A Task takes a Step, and reports a Result (step.go). Place and Neighbours are all that it
// knows of its scheduler (env.go). lifecycle.go names the states of a view.
//
// A step gives the circuit its changes (input.go), and writes the rows and the faults (faults.go) of the view in one batch (task.go).
// A circuit without state is computed from its inputs in pieces (compute.go), and the difference between its result and the stored rows is
// an ordinary change. A new or replaced view is normally computed before its definition commits, by a task of its own (backfill.go).
// In a replay, a view whose rows are ahead of a step supplies its changes from its store (replay.go).
//
// A view that only adds rows stores how far it has got, and goes on from there (progress.go).
// Any other view whose input rows have expired keeps the stored rows that it cannot compute again (history.go). A tier is a view that aggregates
// into time buckets; a coarser tier reads a finer tier and outlives its buckets (tiers.go).
//
// A view fails alone. A panic stops only that view (guard.go), and so does a lack of memory that eviction cannot cure (memory.go).
//
// The package deliberately does not know when a step runs, or how rows and checkpoints are stored.
//
// # A view fails alone
//
// All work of a circuit runs guarded (guard.go): a panic becomes its error, and its memory is counted in an account. Operators whose output
// can outgrow their input ask a processors.Meter for each chunk, never for each row. A watchdog reads the catalog's topic ahead of the
// applier and cancels a slow step of a view that is dropped or replaced. The heap records that a view has stopped, and a start then ignores
// its older checkpoint, because a replay may not stop at the same place. --without-views leaves the views' heap and checkpoint behind, as a
// crash could.
package view
