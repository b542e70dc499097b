// Package viewstore stores the rows of materialized views. Rows (rows.go) is the contract, and has two implementations:
//
//   - A view whose rows can change is in the heap of views (heaprows.go). The analytical engine reads a mirror of it (mirror.go).
//   - An append-only view is in the column store. Its new rows are first written to a journal in the heap of views (appendedrows.go).
//
// Both keep their indexes in the heap (indexed.go). A Reading scans views and their inputs as of one Position. A Difference or a Sequence
// collects a computed result of any size, and compares it with the stored rows.
//
// The package deliberately does not know how a change is computed.
//
// # What DuckDB reads
//
// Tables and streams are in the column store. A large view whose rows can change gets a mirror, which is a copy in a second column store,
// when DuckDB first reads it (mirror.go), so other views pay nothing. The view's task feeds the circuit's output to the mirror, and copies
// the older rows from the heap once, between steps. Mirrors take no part in a replay: a checkpoint marks each with a Position that the heap
// has on disk, and after a restart the mirror catches up from there through the heap's undo records. Small views and temporary tables are
// sent with the query (sql/route/image.go). The row executor reads raw topics straight from the log.
package viewstore
