// Package viewstore stores the rows of materialized views. It uses two stores: the heap of views, which is a key-value store, and the
// column store. The interface Rows (rows.go) has two implementations:
//
//   - A view whose rows can change is in the heap (heaprows.go). DuckDB, the analytical engine, reads a columnar copy of it (mirror.go).
//   - An append-only view is in the column store. Its new rows are first written to a journal in the heap (appendedrows.go).
//
// Both keep their indexes in the heap (indexed.go). A Reading scans views and their inputs as of one Position. A Difference or a Sequence
// collects a computed result of any size, and compares it with the stored rows.
//
// The package deliberately does not know how a change is computed.
//
// # What DuckDB reads
//
// DuckDB reads tables and streams from the column store. A large view whose rows can change gets a mirror, which is a copy in a second
// column store (mirror.go). The mirror is created when DuckDB first reads the view, so other views pay nothing. The view's task feeds the
// circuit's output to the mirror, and the older rows are copied from the heap once, between steps. Mirrors take no part in a replay.
// Instead, a checkpoint marks each mirror with a Position up to which the heap is durable, and after a restart the mirror catches up from
// there through the heap's undo records. The rows of small views and temporary tables are sent to DuckDB with the query
// (sql/route/image.go). Raw topics are read straight from the log, by the row executor.
package viewstore
