// Package tick holds what the applier and the source of the views share: a Tick, which is the changes of every relation
// between two Positions, the builder of those changes, and the runner's options.
//
// The package deliberately knows neither how a tick is made nor how it is applied.
package tick
