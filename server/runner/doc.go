// Package runner applies the log to the stores. Records become rows, which go to the heap (the row store), the column store and the circuits
// of materialized views. The result is published as a version, which is the snapshot that queries read.
//
// The work has two stages, so that a write is acknowledged without waiting for the views:
//
//   - The applier (runner/apply) reads whole appends in order, applies the changes of tables to their heap, and groups the appends into ticks.
//     A tick is the changes of all relations between two Positions.
//   - runner/maintain applies each tick to the column store, publishes the tick's version, and lets each view advance at its own pace.
//     runner/changes buffers the changes until the views have processed them.
//
// The two stages share only runner/tick. Every store keeps its own Position and skips the ticks that it already has. After a crash the stores
// may all be at different Positions. The replay starts at the lowest Position and ends a tick at each store's Position, so that a store has
// either all of a tick or none of it.
//
// This package starts and stops both stages. It also refuses to rebuild a store from an incomplete log (rebuild.go), and tells the log's
// cleaner which row a record of a table's topic changed (compaction.go).
//
// The package is on a layer above the packages processors and views, because it drives both; those two share only internal/delta. It
// deliberately knows no SQL text: it is given functions that compile codecs and circuits.
package runner
