// Package schedule decides which view takes which step next.
//
// The log reaches the views as numbered ticks, each of which is the changes between two Positions. Each view is a task that has processed the
// ticks up to some number. A task's inputs are tables, streams and other tasks. The tasks among those inputs are called its producers, and it
// is their reader. The driver (server/runner/maintain) is the caller that runs the steps. It calls Advance for each tick, and Next and Finish
// around each step.
//
// A new tick wakes the tasks that read a relation which the tick has changed, the tasks that the driver asks for (see Advance), and their
// readers in turn. All other tasks are idle, and count as being at the newest tick without any work. A task that is awake takes steps until it
// has reached the newest tick again. A step may cover many ticks, so a slow task catches up with fewer steps.
//
// A step ends at the first of these ticks:
//
//   - A boundary, which is a tick that must not be merged with the next tick, unless Options.Passes allows it.
//   - A stop, which is a tick at which a query may want to read the views. The newest tick is always a stop.
//   - A preferred end, such as the end of a SQL commit. A step continues past it if Options.Merges says so, if the task is held (see below),
//     or if a step of one of the task's producers has continued past it.
//
// A tick that has ceased to be a stop never becomes a stop again. Every task therefore ends a step at each tick that is still a stop, and the
// steps of a reader always end where steps of its producers have ended.
//
// A task waits for the tables and tasks whose changes it reads, but normally not for its readers. The exception is a reader that inspects a
// producer's state during its own steps. Such a reader holds the producer, which then waits after each step until the reader has caught up.
//
// The driver classifies each step in advance as quick, medium or slow. Each class and origin has its own queue, which the driver can limit
// separately, and in which it ranks the steps. Between two steps the driver may claim a task, which gives the driver exclusive use of the task's state.
package schedule
