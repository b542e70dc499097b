//go:build !linux

package view

// findThreadClock returns false, because on this platform one thread cannot read the CPU clock of another. The CPU time of a step is then
// counted only when the step ends.
func findThreadClock() (id int32, ok bool) { return 0, false }
