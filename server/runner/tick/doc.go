// Package tick holds what the applier (runner/apply) shares with the code that feeds the views (runner/maintain): the Tick, which is the
// changes of every relation between two Positions, the builder of those changes, and the runner's options.
//
// The package deliberately knows neither how a tick is made nor how it is applied.
package tick
