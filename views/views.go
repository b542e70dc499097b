package views

import (
	"context"

	"github.com/miracledb/miracledb/internal/delta"
)

// Store is the part of the heap and the column store that recovery, checkpoints and backups use.
type Store interface {
	// Position is the last Position applied and visible to readers.
	Position() delta.Position
	// DurablePosition is the Position the store would open at after a power cut now.
	DurablePosition() delta.Position
	// Flush makes everything applied so far durable: afterwards DurablePosition is at least what Position was when
	// Flush was called.
	Flush() error
	// Purge removes from the store's files every byte of what was deleted or replaced before the call. It waits for the snapshots
	// that are older than the call, and may rewrite the whole store. Writers and readers go on meanwhile.
	Purge(ctx context.Context) error
	// Close makes the applied state durable and frees all resources. Snapshots must be closed first.
	Close() error
}

// Snapshot is an unchanging view of a store at one Position, for one reader or several. Close it exactly once.
type Snapshot interface {
	Position() delta.Position
	Close() error
}

// Remedy returns the hint for an error that reports damage to the store in folder.
func Remedy(folder string) string {
	return "Restore a backup, or stop the server and remove the folder " + folder + "; the server refuses to start if rebuilding it would lose rows."
}
