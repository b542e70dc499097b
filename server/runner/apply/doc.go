// Package apply turns the log into rows of tables, and into ticks.
//
// An Applier reads whole appends in order, decodes their records or takes the typed rows that SQL attached, and writes
// tables to their heap, in sorted runs (runs.go). The tables of a large append are written beside the later appends (background.go).
// Rows that SQL committed are applied as they are. Produced records are checked against UNIQUE and
// FOREIGN KEY constraints (screen.go, constraints.go, together.go) and may cascade (consequences.go); both depend on the log's prefix
// alone, so a replay gives the same rows. Definitions take effect in the log's order (definitions.go): a new index is
// filled (fill.go), and a relation over an existing topic gets its earlier records (history.go).
//
// The package deliberately knows no view and no column store.
//
// # A tick writes each table as one sorted run
//
// In views/heap/changes.go, one pass reads the old rows, and each key is written once. A produced batch is screened against unique indexes
// and foreign keys by reads in key order (screen.go). Only the records that might be rejected, and batches that might cascade, are written
// one by one. The tick carries the encoded rows, and the source decodes them only for tables that a view reads.
package apply
