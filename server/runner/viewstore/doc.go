// Package viewstore stores the rows of materialized views. Rows (rows.go) is the contract, and has two implementations:
//
//   - A view whose rows can change is in the heap of views (heaprows.go). The analytical engine reads a mirror of it (mirror.go).
//   - An append-only view is in the column store, which it reaches through a journal in that heap (appendedrows.go).
//
// Both keep their indexes in the heap (indexed.go). A Reading scans views and their inputs as of one Position. A Difference or a Sequence
// collects a computed result of any size, and compares it with the stored rows.
//
// The package deliberately does not know how a change is computed.
//
// # What DuckDB reads
//
// Tables and streams live in the column store. A large view gets a mirror in a second column store when DuckDB first reads it (mirror.go),
// so other views pay nothing. The view's task feeds it the circuit's output, and copies the older rows from the heap once, between two
// steps. Mirrors take no part in a replay: a checkpoint marks each with a Position that the heap has on disk, and a start applies the
// heap's undo records from there. Small views and temporary tables go with the query as an image (sql/route/image.go). Raw topics are read
// straight from the log by the row executor.
package viewstore
