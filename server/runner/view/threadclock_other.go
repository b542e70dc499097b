//go:build !linux

package view

// findThreadClock returns false, because reading the CPU clock of another thread is implemented only for Linux. The CPU time of a step is
// then counted only when the step ends.
func findThreadClock() (id int32, ok bool) { return 0, false }
