// Package checkpoint writes and reads the files in which the circuits of all views are saved at one Position, so that a restart replays the
// log only from there. A circuit is the incremental operators of one view, inside its ivm.Program.
//
// A checkpoint is a folder with one file for each circuit, and a manifest (manifest.go). A Writer adds each circuit when its view has reached
// the Position. If a circuit has not changed, the Writer links its file from the previous checkpoint. A large state is split into pieces,
// which are stored in files called packs, so that only changed pieces are written again (pieces.go). The partitions of a large operator can be
// serialized ahead of the checkpoint, while the view keeps running; such a copy is called an image. docs/internals/format/circuit.md has the
// format.
//
// The package deliberately does not know when a checkpoint is due, or which stores must be durable with it.
package checkpoint
