// Package memory divides the budget of --memory among the parts of a server, and keeps the process within it.
//
// # One memory budget
//
// Caches and buffers get fixed sizes. Views share one limit.Pool, and queries and transactions another, so a
// query never stops a view. When a pool is short, its larger holders spill or fail. Catalog snapshots share persistent maps.
//
// # The tables' block cache borrows unused memory
//
// The loan follows the resident size of the process, so no other part has to ask for its share. A recall empties the whole cache, because
// evicting scattered blocks would free few pages.
//
// The package deliberately does not know who holds the memory of a pool.
package memory
