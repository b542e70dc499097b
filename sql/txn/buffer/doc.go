// Package buffer holds the changes of one transaction, in memory and on disk.
//
// A Buffer is one sequence of encoded records (spill.Log), and one index (spill.Index) from each key to its last record. A record is a
// change of a row, or a claim of a unique value, and leads back to the previous record of its key. Spill moves records to disk without
// changing their offsets, so writes and reads are the same wherever a record is.
//
// Changes are numbered from 0. A Snapshot is such a number, and finds older versions along the chain of a key. A savepoint (Mark) is an offset.
// The index also has room for the lock of each key, for locks that are too many for the lock table.
//
// Two orders are derived from the sequence on demand: that of an index, for scans (ordered.go), and that of the primary keys, for the
// applier (sorted.go).
//
// The package deliberately knows nothing of other transactions, of what lock modes mean, or of the log's records.
package buffer
