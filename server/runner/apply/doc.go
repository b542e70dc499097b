// Package apply turns the log into rows of tables, and into ticks.
//
// An Applier reads whole appends in order. It decodes their records, or uses the decoded rows that a SQL commit has attached to its append in
// memory. It writes tables to the heap, which is the row store, in sorted runs (runs.go). The tables of a large append are written in the
// background, concurrently with later appends (background.go).
//
// Rows that SQL committed are applied as they are. "Produced" records, which come from Kafka producers and the like, are checked against
// UNIQUE and FOREIGN KEY constraints (screen.go, constraints.go, together.go) and may cascade (consequences.go). Checks and cascades depend
// only on the log up to that record, so a replay gives the same rows. Definitions take effect in the log's order (definitions.go): a new index
// is built, and a relation over an existing topic gets that topic's earlier records (derived.go).
//
// The package deliberately knows no view and no column store.
//
// # A tick writes each table as one sorted run
//
// heap.Batch.Write reads the old rows in one pass, and writes each key once. A producer's batch is first checked as a whole against unique
// indexes and foreign keys, with reads in key order (screen.go). Only the records that might be rejected, and batches that might cascade, are
// written one by one. The tick carries the encoded rows, which are decoded later, and only for tables that a view reads.
package apply
