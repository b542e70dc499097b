// Package columnar is the column store: what scans, joins and aggregates read.
//
// A relation is a list of immutable Parquet segments and a tail, which holds the newest rows in memory. New rows enter the tail as Arrow
// records. Every 2,048 rows are sealed as one batch, which the first query that needs it writes to the tail file, for the analytical
// engine's process to map. The few rows that are not sealed yet are sent inline with a query. A flush turns a tail into a segment in the
// background: the tail is frozen, a new tail takes over, the live rows of the frozen tail are written, the manifest is replaced, and only
// then is the frozen tail released. A flush blocks no reader: readers hold versions, and a file is removed when no version names it.
//
// A row that is replaced or deleted is marked dead in a bitmap of its segment or tail; no row is updated in place. A key's row is found
// through the tail's hash map or the segments' key files, which hold sorted hashes and are memory-mapped. A key file is written with its
// segment, so the index is correct after every crash. An index in the heap's Pebble could be ahead of or behind the manifest, and would
// need its own undo records. When there are many segments, a hash table in memory says which key file to search (locator.go). The changes
// of a table may wait in their caller's encoding until the table is read (backlog.go). A flush also merges small segments and
// segments with many dead rows into its new segment, so there is no separate compaction.
//
// One goroutine calls Apply once per tick, with everything that the tick's appends changed. While the store runs, it is at one Position. On
// disk each relation has its own Position, that of its last flush. After a restart the applier replays from DurablePosition and ends a tick
// at each of Positions, and the store skips what a relation already has.
//
// docs/internals/format/columnar.md is the format. The package deliberately knows no SQL, no catalog and no DuckDB: a relation is an
// Arrow schema and keys are bytes.
//
// # A table's changes are decoded lazily
//
// The column store keeps up to 16,384 encoded changes of a table, and decodes the last version of each row when a scan asks for the table
// or a flush is due (backlog.go). Decoding pauses at the Position of each open snapshot, so every version has exact columns, and recovery
// is unaffected.
package columnar
