// Package maintain schedules the materialized views, and publishes the versions that statements read.
//
// The source (source.go) takes the ticks in one goroutine. It has package columnwriter apply each, passes its changes to a changes.Buffer,
// and publishes a version that lacks the views which the tick wakes. Each view is a view.Task with a place in the schedule (task.go). It
// takes steps over ranges of ticks, and adds its view to the version at the end of each. A schedule.Schedule chooses the steps, the
// scheduler runs them (scheduler.go), and the versions that readers hold say where they end (frames.go). Steps that nobody waits for
// gather ticks during a load (linger.go). The catalog says which task reads which (graph.go). Other goroutines reach all this through
// Views (views.go).
//
// What concerns several views is decided here too: when a checkpoint is cut (saving.go), whose state leaves memory (relief.go), when the
// log's time must move (time.go), and where the members of a cluster end their ticks together (cuts.go).
//
// The package deliberately touches no circuit and no stored row.
package maintain
