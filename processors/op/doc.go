// Package op holds the operators of circuits.
//
//	Map, Filter, Union       no state
//	Expand                   no state: any number of rows for each row
//	Join                     inner, left, right, full, semi and anti; equal keys and a condition
//	Aggregate                counts, sums, extremes, folds per group; DISTINCT and FILTER
//	Folding                  an Aggregate that computes a group once for all pieces of a change
//	Multiplicity             DISTINCT, UNION, INTERSECT, EXCEPT: a function of how often a row occurs in each input
//	TopK                     the first rows of each group in an order: LIMIT, DISTINCT ON, row_number() <= k
//	AsOf                     each left row with the next right row of its key in an order
//	Regroup                  any function of a group, run again for the groups, or the parts of them, that a tick touches
//	Running                  a function of all earlier rows of a group: running totals, ranks
//	Derivations              the rows of a recursive UNION, each once
//	Closing, Sessions        windows and sessions that a watermark closes
//	Sequence                 a state machine over each partition's rows, in the order of their times
//	Threshold                a filter that compares rows with the clock, or with a subquery
//	Constant                 rows that are there from the first tick on
//	Recompute                a whole query again each tick, and the difference
//
// An operator's input is not consolidated: equal rows may occur several times, each with its own weight. The operator consolidates its
// output where that is cheap. The insertion and the deletion of a row within one tick may arrive in either order, so a sum of weights may
// be negative during a tick, but never at its end.
//
// An operator with groups keeps them in a store (store.go), which moves them between memory and disk and finds the groups that are due
// (timers.go). A large checkpoint is an earlier image of the operator's memory plus the groups that have changed since (saving.go).
//
// What an operator cannot compute, because an expression fails on it, is left out and reported as a fault (faults.go).
//
// SQL enters as functions over records (Func, Predicate) and as columns that a Map has computed: keys, arguments, filters,
// order. "Normal form" means that equal bytes are SQL's equality (state.NewKeyCodec).
//
// The package deliberately does not know expressions or types of SQL beyond their Arrow form.
package op
