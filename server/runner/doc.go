// Package runner applies the log to the stores: log → rows → heap → circuits → columnar → version.
//
// The work has two stages, so that a write is acknowledged without waiting for the views:
//
//   - The applier (runner/apply) reads whole appends in order, applies the changes of tables to their heap, and groups the appends into
//     ticks. A tick is the changes of all relations between two Positions.
//   - runner/maintain applies each tick to the column store, publishes its Version, and lets each view follow by itself.
//     Changes wait for their views in runner/changes.
//
// The two stages share only runner/tick. Every store keeps its own Position and skips what it has. After a crash the stores may all be at
// different Positions. The replay starts at the lowest and ends a tick at each of them, so that a store has either all of a tick or none of
// it.
//
// This package starts and stops both stages. It also refuses to rebuild a store from an incomplete log (rebuild.go),
// and tells the log's cleaner which row a record of a table's topic changed (compaction.go).
//
// It is on a layer above processors and views because it drives both; they meet only in internal/delta. It deliberately
// knows no SQL text: it is given functions that compile codecs and circuits.
package runner
