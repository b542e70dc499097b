// Package viewstore stores the rows of materialized views. Rows (rows.go) is the contract, and has two implementations:
//
//   - A view whose rows can change is in the heap of views (heaprows.go). The analytical engine reads a mirror of it (mirror.go).
//   - An append-only view is in the column store, which it reaches through a journal in that heap (appendedrows.go).
//
// Both keep their indexes in the heap (indexed.go). A Reading scans views and their inputs as of one Position. A Difference or a Sequence
// collects a computed result of any size, and compares it with the stored rows.
//
// The package deliberately does not know how a change is computed.
package viewstore
