// Package checkpoint has the files in which the circuits of all views are saved at one Position. A Writer adds each circuit when its
// view has reached that Position, and links whatever the previous Checkpoint has already. docs/internals/format/circuit.md has the format.
//
// The package deliberately does not know when a checkpoint is due, or which stores must be durable with it.
package checkpoint
