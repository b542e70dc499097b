// Package watchdog knows which steps of views are slow. It cancels one whose view the log drops or replaces later, and ends the wait of a
// request behind one.
//
// The package deliberately does not know what a step computes.
package watchdog
