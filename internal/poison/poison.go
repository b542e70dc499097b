// Package poison overwrites a buffer that returns to its pool, in programs that run tests. Whoever still reads it then gets wrong bytes at
// once, and not only when the pool happens to hand the buffer out again.
//
// The package deliberately knows no pool.
package poison

import "testing"

var isEnabled = testing.Testing()

// Bytes marks the bytes as released.
func Bytes(released []byte) {
	if !isEnabled || len(released) == 0 {
		return
	}
	released[0] = 0xa5
	for n := 1; n < len(released); n *= 2 {
		copy(released[n:], released[:n])
	}
}
