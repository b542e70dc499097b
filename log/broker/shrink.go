package broker

import (
	"context"

	"github.com/miracledb/miracledb/internal/limit"
)

// A burst of appends grows the journal to checkpointFiles files in use and spareFiles for recycling. This file returns that space when the
// load has fallen, so the journal's size follows the recent writes. A member's journal does not shrink, because lagging members read it.
const (
	// shrinkPasses is how many passes of the cleaner count as recent: five minutes by default. More frequent bursts keep their files.
	shrinkPasses = 20
	// journalSlack is what the journal may take beyond twice the recent writes: two of the steps by which a new file grows.
	journalSlack = 8 * limit.MiB
	// The load is low if the recent writes are less than 1/lowLoadDivisor of a file. Zero-filling a new file then costs next to nothing.
	lowLoadDivisor = 4
)

// shrinkJournal is a pass of the cleaner of a single node.
func (c *cleaner) shrinkJournal(ctx context.Context) error {
	b := c.broker
	c.passes++
	if c.passes%shrinkPasses != 0 {
		return nil
	}
	recent, file := limit.Bytes(b.recentBytes.Swap(0)), b.opts.JournalFileSize
	isLowLoad := recent < file/lowLoadDivisor
	allowed := 2*recent + journalSlack
	if isLowLoad { // Such a load recycles no file, so the journal needs only the zero-filled beginning of one new file.
		allowed = journalSlack / 2
	}
	if b.journal.Size() <= allowed {
		return nil
	}
	// trim keeps as many spare files as the recent writes would fill. It runs after the checkpoint, which turns more files into spares.
	trim := func() { b.flusher.removeLater(b.journal.Trim(int(recent / file))...) }
	if isLowLoad {
		trim() // so that the next file is a new one
		b.rollWanted.Store(true)
	}
	defer trim()
	return b.Checkpoint(ctx)
}
