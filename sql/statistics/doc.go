// Package statistics describes the values of a relation's columns from a random sample of its rows: the share of NULLs, the number of
// distinct values, the common values and a histogram of the others.
//
// A Cache keeps these summaries in memory and samples a relation again when enough of its rows have changed. Nothing is stored or
// replicated: each node samples its own heap when a query first needs it. Statistics decide how a query runs, never what it returns.
package statistics
