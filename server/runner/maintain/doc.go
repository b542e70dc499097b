// Package maintain applies ticks to the column store and to the materialized views, and publishes the versions that statements read.
//
// The source (source.go) takes the ticks in one goroutine. It applies each to the column store, passes its changes to a changes.Buffer, and
// publishes a version that lacks the views which the tick wakes. Each view is a task (task.go) that takes steps over ranges of ticks, and
// adds its view to the version at the end of each. A schedule.Schedule chooses the steps, the scheduler runs them (scheduler.go), and the
// versions that readers hold say where they end (frames.go). The catalog says which task reads which (graph.go). Other goroutines reach all
// this through Views (views.go).
//
// A step gives the circuit its changes (input.go), and writes the rows, faults (faults.go) and index entries (indexes.go) of the view in one
// batch. An append-only view is stored by column, through a journal in the heap of views (streamstore.go). A circuit without state is
// computed from its inputs in pieces (compute.go), and the difference between its result and the stored rows is an ordinary change
// (difference.go). A new or replaced view is normally computed before its definition commits, by a task of its own (backfill.go).
//
// A checkpoint (saving.go) flushes the stores, and saves each circuit when its task reaches one Position. In the replay after it, a store
// that is ahead of a tick supplies its changes from undo records, never from its newest rows (replay.go).
//
// A view whose input rows have expired keeps the stored rows that it cannot compute again (history.go). A tier is a view that aggregates
// into time buckets; a coarser tier reads a finer tier and outlives its buckets (tiers.go).
//
// A view fails alone. A panic (guard.go) stops only that view, and so does a lack of memory that evicting other views cannot cure
// (relief.go). A slow step is canceled when the log drops or replaces its view (watchdog.go). A server started with --without-views runs no
// view at all (repair.go).
//
// The package deliberately checks no constraint and writes no table.
package maintain
