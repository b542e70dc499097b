// Package schedule decides which view takes which step next.
//
// The log reaches the views as numbered ticks. Each view is a task with its own tick. A tick wakes only the tasks that read what it has
// changed, and their readers; all other tasks are idle, and count as being at the newest tick without any work. A task that is awake takes
// steps until it has reached the newest tick again. A step may cover many ticks, so a slow task catches up with fewer steps.
//
// A step ends at the first of these ticks:
//
//   - A boundary, after which the next tick may not be merged with the earlier ones.
//   - A stop, at which somebody may want to read. The newest tick is always a stop.
//   - A preferred end, unless the task merges those, is held, or one of its inputs has passed it within a step.
//
// A tick that is no stop never becomes one again. Every task therefore ends a step at each tick that is still a stop, and the steps of a
// reader always end where those of its inputs have ended.
//
// A task waits only for the tables and tasks whose changes it reads. The exception is a reader that looks into the state of an input while it runs:
// it holds that input, which then waits for it after each step.
//
// The package deliberately has no goroutine, clock or file, and does not know what a step does.
package schedule
