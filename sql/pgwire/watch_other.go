//go:build !linux

package pgwire

import "time"

// hungUp cannot detect a disconnect on this system, so the statement runs to its end.
func hungUp(uintptr) bool { return false }

// readableWithin returns false at once, because busy polling is implemented only on Linux.
func readableWithin(uintptr, time.Duration) bool { return false }
