// Package rows defines how a relation's rows are stored in the heap: a row's key and its bytes, and its entries in the relation's
// indexes. Writers, readers and locks all use it, so that they agree on the bytes.
//
// A row's key is the primary key's columns by row.AppendKey, which keeps their order. An index entry is the index's columns in the same way; unless
// the index is unique and no column NULL, the row's key follows. The row itself is row.EncodeRow of all its columns. A row that was
// written before its relation got more columns is shorter: Decode and Widen give it what those columns had then.
//
// The package knows no transaction, no log record and no constraint beyond which entry or key a row has.
//
// # Expressions are columns of an index
//
// Indexes on expressions use negative column numbers, which index a relation's Exprs, whose text the catalog keeps and sql/bind compiles.
// Locks, the heap and the planner ask views/rows for an entry and see no difference. An index is filled before its definition takes effect,
// in batches of its own with a mark of how far they are, since a single batch of Pebble ends at 4 GiB.
package rows

import ()
