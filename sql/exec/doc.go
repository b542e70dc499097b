// Package exec is the row executor: it runs a plan over rows, pulled in batches from below.
//
// Prepare has sql/physical choose indexes and join methods, and compiles the result: expressions to closures, and nodes to operators.
// What comes out is immutable and shared by sessions. Run opens it on a Source, which is one snapshot of the relations, with one
// session's expr.Ctx.
//
// File map: source.go is what the package needs from below; prepare.go compiles, run.go runs; ranges.go turns bounds into requests;
// scan.go, simple.go, join.go, adaptive.go, aggregate.go, window.go, sort.go, sets.go and with.go are the operators; hash.go holds the
// hash tables over rows. For time series, gapfill.go and fill.go fill gaps, seek.go, presorted.go and skipscan.go find the nearest and the
// latest rows, and sliding.go keeps moving aggregates.
//
// Rows are never changed once made, so operators pass them on and keep them. A batch (the slice of rows) belongs to the
// operator that made it until it is asked for the next.
//
// What operators hold is counted against MemoryBudget and a pool that statements share. Beyond either they write rows to temporary files (spill.go): sorts, DISTINCT,
// INTERSECT, EXCEPT and windows through an external merge sort (sorter.go), joins and aggregates in hash partitions
// (joinspill.go, aggregatespill.go). Rows that are read again, in order or by index, are in a spool (spool.go): a window's
// partition (windowspill.go), a recursion's rounds, a series with gaps, the rows of a seek (seekspill.go) and a percentile's values.
// A recursive UNION and IN (membership.go) look rows up in a hash table that moves to disk (rowset.go). A run without a
// directory for files ends with 53200 instead.
//
// A Delegated leaf (delegated.go) takes its rows from another executor. A Profile (profile.go, profilereads.go) counts what each node does, for EXPLAIN ANALYZE.
//
// The package deliberately knows no transaction, no lock table and no storage format: a Source brings rows, and locks
// those it is asked to lock. It writes nothing.
package exec
