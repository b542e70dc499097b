// Package apply turns the log into rows of tables, and into ticks.
//
// An Applier reads whole appends in order, and decodes their records or takes the typed rows that SQL attached. It writes tables to their
// heap, in sorted runs (runs.go). The tables of a large append are written in the background, concurrently with later appends
// (background.go). Rows that SQL committed are applied as they are. "Produced" records, which do not come from SQL but from Kafka producers
// and the like, are checked against UNIQUE and FOREIGN KEY constraints (screen.go, constraints.go, together.go) and may cascade
// (consequences.go). Both depend only on the log's prefix, so a replay gives the same rows. Definitions take effect in the log's order
// (definitions.go): a new index is filled, and a relation over an existing topic gets that topic's earlier records (derived.go).
//
// The package deliberately knows no view and no column store.
//
// # A tick writes each table as one sorted run
//
// heap.Batch.Write reads the old rows in one pass, and writes each key once. A produced batch is first screened against unique indexes and
// foreign keys with reads in key order (screen.go). Only the records that might be rejected, and batches that might cascade, are written
// one by one. The tick carries the encoded rows, which are decoded later, and only for tables that a view reads.
package apply
