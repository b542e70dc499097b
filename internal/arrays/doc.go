// Package arrays has the operations on Arrow arrays that operators and the column store share.
//
// The package deliberately knows no SQL types.
package arrays
