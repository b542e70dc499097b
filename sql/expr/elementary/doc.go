// Package elementary computes exponentials, logarithms, powers and trigonometric functions of floats.
//
// Go's elementary functions are often wrong in the last digit, and Pow in several: its Log10(1000) is below 3. The C library that
// PostgreSQL uses nearly always returns the nearest float. These do too, by computing with twice the precision, on every machine alike.
//
// The package deliberately knows no SQL value and no error: sql/expr checks the domains and the ranges.
package elementary
