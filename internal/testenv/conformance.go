package testenv

import (
	"os"
	"testing"
)

// Conformance reports whether the long suite was asked for (make conformance): what takes minutes runs only there.
func Conformance() bool { return os.Getenv("MIRACLEDB_CONFORMANCE") != "" }

// OnlyInConformance skips a test outside the long suite.
func OnlyInConformance(t testing.TB) {
	t.Helper()
	if !Conformance() {
		t.Skip("make conformance runs it")
	}
}

// Repeats chooses how often a test repeats itself with other seeds or sizes: in make check, in make test, and in make conformance.
func Repeats(quick, usual, long uint64) uint64 {
	switch {
	case Conformance():
		return long
	case short():
		return quick
	}
	return usual
}
