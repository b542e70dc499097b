package broker

import (
	"context"

	"github.com/miracledb/miracledb/internal/limit"
)

// A burst grows the journal to checkpointFiles in use and spareFiles for recycling. The cleaner returns that space when the load has fallen,
// so the journal's size follows the recent writes and not the history. A member's journal does not shrink: members that lag read it.
const (
	// shrinkPasses of the cleaner, five minutes by default, are what counts as recent. Bursts that come more often keep their files.
	shrinkPasses = 20
	// journalSlack is what the journal may take beyond twice the recent writes: two of the steps by which a new file grows.
	journalSlack = 8 * limit.MiB
	// calmShare of a file is so little to write in that time that filling a new file with zeros costs nothing.
	calmShare = 4
)

// shrinkJournal is a pass of the cleaner of a single node.
func (c *cleaner) shrinkJournal(ctx context.Context) error {
	b := c.broker
	c.passes++
	if c.passes%shrinkPasses != 0 {
		return nil
	}
	recent, file := limit.Bytes(b.written.Swap(0)), b.opts.JournalFileSize
	if b.journal.Size() <= 2*recent+journalSlack {
		return nil
	}
	trim := func() { b.flusher.later(b.journal.Trim(int(recent / file))...) }
	if recent < file/calmShare {
		trim() // so that the next file is a new one
		b.rollWanted.Store(true)
	}
	defer trim()
	return b.Checkpoint(ctx)
}
