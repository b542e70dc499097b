// Package buffer holds the uncommitted changes of one transaction, in memory and on disk.
//
// A Buffer is one sequence of encoded records (spill.Log), and one index (spill.Index) from each key to its last record. A record is a change
// of a row, or a claim, which says that a row has taken a value of a unique index. Each record points to the previous record of its key.
// Spill moves records to disk without changing their offsets, so writes and reads are the same wherever a record is.
//
// Changes are numbered from 0. A Snapshot sees the first n changes, and finds its version of a row by following the pointers to previous
// records. A savepoint (Mark) is an offset, to which a rollback truncates the sequence. The index can also store the transaction's lock modes
// for each key, for a transaction that has more row locks than the shared lock table holds.
//
// Two sort orders are derived from the sequence on demand. Index scans read the changes in the order of an index (ordered.go). After a large
// commit, the changes are written to the tables in the order of the primary key (sorted.go).
//
// The package deliberately knows nothing of other transactions, of what lock modes mean, or of the log's records.
package buffer
