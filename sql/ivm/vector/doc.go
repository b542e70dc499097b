// Package vector evaluates checked expressions over Arrow records, a column at a time.
//
// The most common expressions in circuits have specialized loops over int64, float64, bool and text columns: comparison, arithmetic and
// truncation of numbers, times and text, AND, OR, NOT, IS NULL, CASE, COALESCE, and IN with a list. There are also loops for the sum,
// difference, product and comparison of numerics whose coefficients fit into 64 bits, and for length and replace of text. Every other
// expression or subexpression is computed row by row by the closures of expr.Compile. The result is the same either way, and a test compares
// the two. If a loop fails on a row (overflow, division by zero), the closure computes that row again to produce the error.
//
// An expression of one time column, or a regular expression over one text column, is not computed again for a value that repeats.
//
// A part that SQL does not evaluate for a row (the branch of a CASE not taken, what follows a false in an AND) is not
// evaluated for that row here either.
//
// The package deliberately knows no plan and no circuit.
package vector
