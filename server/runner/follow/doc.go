// Package follow applies ticks to the column store, the circuits and the views' heap, and publishes versions.
//
// One goroutine owns the follower (follower.go); others reach it through Views (views.go). Changes of tables that the heap
// has already come from its undo records, never from its newest rows (replay.go).
//
// A checkpoint (checkpoint.go) flushes the stores, writes every circuit's state at one Position and moves the log's pin.
// A circuit without state is computed from its inputs in pieces (compute.go), and the difference between its result and the
// heap's rows is applied as a change (difference.go). For a new or replaced view this happens before the commit, beside the
// follower (backfill.go). Views that do not read each other are stepped in parallel (circuits.go).
// A view is not stepped in a tick that changes neither its inputs nor what it takes from the time.
//
// A view whose inputs have expired keeps the stored rows that it cannot compute (history.go).
//
// A row on which a view's query fails is a fault. Faults are written with the view's rows (faults.go), and so are its indexes (indexes.go).
//
// A view's work is guarded (guard.go): a panic or exhausted memory (memory.go) stops that view alone, once others have made room (relief.go),
// and a slow step ends when the log drops or replaces the view (watchdog.go). A start for repairs runs no view (repair.go).
//
// The package deliberately checks no constraint and writes no table.
package follow
