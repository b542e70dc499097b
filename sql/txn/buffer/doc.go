// Package buffer holds the changes of one transaction, in memory and on disk.
//
// A Buffer is one sequence of encoded records (spill.Log), and one index (spill.Index) from each key to its last record. A record is a change
// of a row, or a claim, which says that a row has taken a value of a unique index. Each record points to the previous record of its key.
// Spill moves records to disk without changing their offsets, so writes and reads are the same wherever a record is.
//
// Changes are numbered from 0. A Snapshot is such a number, and finds older versions along the chain of a key. A savepoint (Mark) is an
// offset. The index also has room for the lock of each key, for locks that are too many for the lock table.
//
// Two sort orders are derived from the sequence on demand: by an index, for scans (ordered.go), and by primary key, for the applier, which
// writes the commit to the tables (sorted.go).
//
// The package deliberately knows nothing of other transactions, of what lock modes mean, or of the log's records.
package buffer
