// Package vector evaluates checked expressions over Arrow records, a column at a time.
//
// What circuits meet most (comparison, arithmetic and truncation of numbers, times and text, AND, OR, NOT, IS NULL, CASE, COALESCE, IN a
// list) has a loop of its own over int64, float64, bool and text columns. So have the sum, difference, product and comparison of numerics
// whose coefficients fit into 64 bits, and length and replace of text. Every other expression, and every part of one, is computed row
// by row by expr.Compile's closures; the answer is the same either way, and a test compares the two. A row on which a loop fails
// (overflow, division by zero) is given to the closure for its error.
//
// An expression of one time column, or a regular expression over one text column, is not computed again for a value that repeats.
//
// A part that SQL does not evaluate for a row (the branch of a CASE not taken, what follows a false in an AND) is not
// evaluated for that row here either.
//
// The package deliberately knows no plan and no circuit.
package vector
