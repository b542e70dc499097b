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
	isCalm, allowed := recent < file/calmShare, 2*recent+journalSlack
	if isCalm { // No file is recycled under such a load, so more than the first step of a new one is of no use.
		allowed = journalSlack / 2
	}
	if b.journal.Size() <= allowed {
		return nil
	}
	trim := func() { b.flusher.later(b.journal.Trim(int(recent / file))...) }
	if isCalm {
		trim() // so that the next file is a new one
		b.rollWanted.Store(true)
	}
	defer trim()
	return b.Checkpoint(ctx)
}
