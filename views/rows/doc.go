// Package rows defines how a relation's rows are stored in the heap: a row's key and its bytes, and its entries in the relation's
// indexes. Writers, readers and locks all use it, so that they agree on the bytes.
//
// A row's key is its primary key columns, encoded with row.AppendKey, which preserves their order. An index entry is the index's columns in
// the same encoding. The row's key follows them, unless the entry must be unique: in a table's unique index, with no NULL or with NULLS NOT
// DISTINCT. The row itself is row.EncodeRow of all its columns. A row that was written before ADD COLUMN is shorter: Decode and Widen fill
// in the values that the new columns got then.
//
// The package knows no transaction, no log record and no constraint beyond which entry or key a row has.
//
// # Expressions are columns of an index
//
// Indexes on expressions use negative column numbers, which refer to the relation's Exprs. The catalog stores the text of each expression,
// and sql/bind compiles it. Locks, the heap and the planner ask this package for an entry, and see no difference. An index is filled before
// its definition takes effect. That takes separate batches, which record their progress, because a Pebble batch is limited to 4 GiB.
package rows

import ()
