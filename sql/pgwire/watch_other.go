//go:build !linux

package pgwire

import "time"

// hungUp cannot detect a disconnect on this system, so the statement runs to its end.
func hungUp(uintptr) bool { return false }

// readableWithin does not poll here.
func readableWithin(uintptr, time.Duration) bool { return false }
