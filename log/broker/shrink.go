package broker

import (
	"context"

	"github.com/miracledb/miracledb/internal/limit"
)

// A burst of appends grows the journal to checkpointFiles files in use and spareFiles for recycling. This file returns that space when the
// load has fallen, so the journal's size follows the recent writes. A member's journal does not shrink, because lagging members read it.
const (
	// shrinkPasses is the number of the cleaner's passes over which the write load is measured: five minutes by default. If bursts come more often
	// than that, the journal keeps its files.
	shrinkPasses = 20
	// journalSlack is how much larger the journal may be than twice the bytes written recently. It is two of the increments by which a new journal
	// file grows.
	journalSlack = 8 * limit.MiB
	// lowLoadDivisor defines a low load: the bytes written recently are less than 1/lowLoadDivisor of a journal file. Zero-filling a new file
	// instead of recycling one then costs next to nothing.
	lowLoadDivisor = 4
)

// shrinkJournal frees a single node's journal files if the journal is much larger than the recent writes need. The cleaner calls it at every pass,
// and it acts once in shrinkPasses calls.
func (c *cleaner) shrinkJournal(ctx context.Context) error {
	b := c.broker
	c.passes++
	if c.passes%shrinkPasses != 0 {
		return nil
	}
	recent, file := limit.Bytes(b.recentBytes.Swap(0)), b.opts.JournalFileSize
	isLowLoad := recent < file/lowLoadDivisor
	allowed := 2*recent + journalSlack
	if isLowLoad { // A low load recycles no files, so the journal needs only the zero-filled beginning of one new file.
		allowed = journalSlack / 2
	}
	if b.journal.Size() <= allowed {
		return nil
	}
	// trim keeps as many spare files as the recent writes would fill. It runs after the checkpoint, which turns more files into spares.
	trim := func() { b.flusher.removeLater(b.journal.Trim(int(recent / file))...) }
	if isLowLoad {
		// The spare files are removed first, so that the journal's next file is a new, small one. A checkpoint under way could add more.
		if err := b.Checkpoint(ctx); err != nil {
			return err
		}
		trim()
		b.rollWanted.Store(true)
	}
	defer trim()
	return b.Checkpoint(ctx)
}
