// Package view runs one materialized view. The scheduler (package maintain) gives the view's Task a Step, which covers the changes of its
// inputs between two Positions, and the Task reports a Result (step.go). A Task knows the scheduler only through the interfaces Place and
// Neighbours (env.go). A view is empty (it has no operator state), running or stopped (lifecycle.go).
//
// A step passes the changes to the view's circuit, the incremental operators inside its ivm.Program (input.go). It then writes the view's
// rows, and the records of rows on which the query has failed, in one batch (task.go). To fill an empty circuit is to compute its state
// from all rows of its inputs (compute.go). The difference between that result and the stored rows is then emitted as an ordinary change.
// A new or replaced view is normally filled before its definition commits, by a task of its own (backfill.go). When the log is replayed
// after a start, a view's stored rows may already include a step. The view can then read that step's output from its store (replay.go).
//
// Some views cannot be computed again from their inputs alone. A view that only adds rows stores how much input it has processed, and
// resumes from there (progress.go). Any other view whose input rows have expired keeps the stored rows that it cannot compute again
// (history.go), and adds to them the events that arrived while it had no state (missed.go). A view that never revises its rows
// waits while a view that it joins is failing (waiting.go). Reads fail if a view could not go on exactly (loss.go).
//
// # Words
//
//   - The heap is the key-value store that has each view's Position and rows. An append-only view moves its rows on to the column store.
//   - A version is a snapshot of the catalog and all stores at one Position, as queries read it.
//   - The readers of a view are the views that have it as an input, unless a comment speaks of queries.
//   - A fault is a row on which the view's query fails (faults.go).
//   - A recomputed view has no incremental form, so each step runs its whole query.
//   - A final view shows each row once, when its window closes, and never changes it. A temporal join joins each event with a table as it
//     was when the event arrived. Both depend on the order of their inputs' changes.
//   - A tier is a view that downsamples its input into time buckets. A coarser tier reads a finer tier and outlives its buckets
//     (tiers.go).
//   - A staged view merges the partial results that its parts, which are internal views, compute in each shard.
//   - A step is readable if all relations can be queried as of its end. A replayed step is not readable while some store is ahead of it.
//
// # A view fails alone
//
// A panic stops only the view in which it happens, and so does a lack of memory that eviction cannot cure (memory.go). All work of a
// circuit runs through runGuarded (guard.go), which turns a panic into an error and charges the work's memory to the view. Operators
// whose output can outgrow their input request memory from a processors.Meter for each batch of rows, never for each row. A watchdog
// reads catalog changes from the log before they are applied, and cancels a slow step of a view that is being dropped or replaced. The
// heap records that a view has stopped. The next start then ignores the view's older checkpoint, because a replay may not stop at the
// same place. With --without-views, the heap and the checkpoint fall behind the tables, as they could after a crash.
//
// The package deliberately does not know when a step runs, or how rows and checkpoints are stored.
package view
