//go:build !linux

package view

// findThreadClock reports that a thread's CPU clock cannot be read from outside here. A step's time is then counted when it ends.
func findThreadClock() (id int32, ok bool) { return 0, false }
