// Package columnar is the column store, which keeps relations by column for scans, joins and aggregates.
//
// A relation is a list of immutable Parquet segments and a tail, which holds the newest rows in memory. New rows enter the tail as Arrow
// records. Every 2,048 rows are sealed, which means joined into one immutable batch. The first query that needs a batch writes it to the tail
// file, which the process of DuckDB, the analytical engine, maps into its memory. The few rows that are not sealed yet are sent inline with a
// query.
//
// A flush turns a tail into a segment in the background. It freezes the tail and starts a new one, writes the live rows of the frozen tail,
// and replaces the manifest, which lists the durable segments. Only then is the frozen tail released. A flush blocks no reader. Each reader
// holds a version, which is an immutable state of all relations, and a file is removed only when no version refers to it. A flush also merges
// small segments, and segments with many dead rows, into its new segment, so there is no separate compaction.
//
// A row that is replaced or deleted is marked dead in a bitmap of its segment or tail; no row is updated in place. A key's row is found
// through the tail's hash map or the segments' key files, which hold sorted hashes and are memory-mapped. A key file is written with its
// segment, so the index is correct after every crash. An index in the row store (package heap) could be ahead of or behind the manifest, and
// would need its own undo records. When there are many segments, a hash table in memory says which key file to search (locator.go).
//
// One goroutine calls Apply once per tick, with everything that the tick's appends changed. While the store runs, it is at one Position. On
// disk each relation has its own Position, that of its last flush. After a restart the caller replays the log from Store.DurablePosition, and
// ends a tick at each Position that Store.Positions returns. The store skips the changes that a relation already has.
//
// docs/internals/format/columnar.md specifies the format. The package deliberately knows no SQL, no catalog and no DuckDB: a relation is an
// Arrow schema and keys are bytes.
//
// # A table's changes are decoded lazily
//
// The column store keeps up to 16,384 changes of a table in the caller's encoding. It decodes the last value of each changed row when a scan
// asks for the table or a flush is due (backlog.go). Decoding pauses at the Position of each open snapshot, so each snapshot gets exactly its
// own rows, and recovery is unaffected.
package columnar
