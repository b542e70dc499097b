// Package rows defines how a relation's rows are stored in the heap: a row's key and its bytes, and its entries in the relation's
// indexes. Writers, readers and locks all use it, so that they agree on the bytes.
//
// A row's key is the primary key's columns by row.AppendKey, which keeps their order. An index entry is the index's columns in the same way; unless
// the index is unique and no column NULL, the row's key follows. The row itself is row.EncodeRow of all its columns. A row that was
// written before its relation got more columns is shorter: Decode and Widen give it what those columns had then.
//
// The package knows no transaction, no log record and no constraint beyond which entry or key a row has.
package rows

import ()
