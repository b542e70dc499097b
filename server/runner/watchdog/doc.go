// Package watchdog tracks the slow steps of views. It cancels a slow step if a later append drops or replaces its view and no other view
// needs the step, and it limits how long a request waits behind a slow step.
//
// The package deliberately does not know what a step computes.
package watchdog
