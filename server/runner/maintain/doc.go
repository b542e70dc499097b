// Package maintain schedules the materialized views, and publishes the versions that statements read.
//
// A tick is the changes of all relations between two Positions of the log, and the applier (package apply) sends the ticks here. A version is
// the catalog and the stores at one Position, as a query reads them.
//
// The source (source.go) is the one goroutine that receives the ticks. It applies each tick to the column store through package columnwriter,
// puts its changes into a changes.Buffer, and publishes a version that still lacks the views which the tick affects. Each view is maintained
// by a task (task.go), which takes steps over ranges of ticks and adds its view to the version at the end of each step. A schedule.Schedule
// chooses the steps, and the scheduler runs them on workers (scheduler.go). The catalog determines which task reads which (graph.go). Other
// goroutines reach all of this through Views (views.go).
//
// The package uses these words, beside those that package schedule defines (awake, idle, stop, boundary, class, claim):
//
//   - A frame records the end of a tick: its Position, catalog, time and version (frames.go).
//   - A hold is a counted reference that keeps a version open. Steps end at the frames whose versions are held.
//   - A group is a series of consecutive ticks that one step may merge (groups.go). A boundary is the frame that ends a group. Steps must
//     end there, except that a slow view may skip a boundary which only other views need.
//   - A shared cut is an append at which every member of a cluster ends a tick (cuts.go). A slow view is exempt from most (exempt.go).
//   - A visit is a function that every task runs when it is at one frame, as for a checkpoint (visit.go).
//   - A backfill computes a new view in the background, before its definition commits (backfill.go).
//   - The views are caught up when all of them are at the newest tick.
//   - A replay applies the log again after a start, up to the end that the log had then.
//
// Decisions that concern several views are made here too: when a checkpoint is written (saving.go), whose state is evicted from memory
// (memory.go), when an idle log needs an append to advance its time (time.go), which rows expire (expiry.go), whose writers wait (backlog.go),
// and when steps wait to gather more ticks (linger.go).
//
// The package deliberately touches no circuit and no stored row.
package maintain
