package broker

import (
	"context"
	"time"
)

const (
	// writeOutRounds and writeOutLeft end the writeback of segments that precedes a checkpoint. The writeback is repeated for the bytes that have
	// arrived meanwhile, until it has run writeOutRounds times or one round writes fewer than writeOutLeft bytes.
	writeOutRounds = 4
	writeOutLeft   = 32 << 20
	// The log is quiet if it grows by less than maxQuietBytes in a quietPeriod.
	quietPeriod   = 250 * time.Millisecond
	maxQuietBytes = 8 << 20
)

// writeOutLoop writes the dirty pages of segments back to the disk in small pieces, while appends go on. It does so before each checkpoint, to
// shorten the checkpoint's sync, during which no append can be written to segments. It also does so while the log is quiet, because the kernel
// would otherwise write all those pages at once, and delay the journal's next sync.
func (b *Broker) writeOutLoop(ctx context.Context) {
	ticker := time.NewTicker(quietPeriod)
	defer ticker.Stop()
	// b.replayBacklog grows with the bytes appended since the last checkpoint, so its differences measure the load.
	var seen, written int64 // b.replayBacklog at the last tick and at the last write-out
	var end uint64          // the log's end at the last tick
	for {
		select {
		case <-ctx.Done():
			return
		case <-b.checkpointRequests:
			for range writeOutRounds {
				if b.writeOut() < writeOutLeft {
					break
				}
			}
			b.checkpointPrepared.Store(true)
			// This wakes the committer, which begins the checkpoint.
			b.sequencer.poke()
		case <-ticker.C:
			now := b.replayBacklog.Load()
			// now-seen is the load since the last tick, and now-written is the load since the last writeback.
			isQuiet := now-seen < maxQuietBytes
			hasEnoughToWrite := now-written >= maxQuietBytes
			if now < seen { // a checkpoint has begun, and has reset the backlog
				written = 0
			} else if isQuiet && hasEnoughToWrite && b.durable.flushedTo() >= end {
				// The last condition above ensures that the flusher has written all appends that were durable at the previous tick.
				b.writeOut()
				written = now
			}
			seen, end = now, b.durable.end().Sequence
		}
	}
}

// writeOut writes most of the dirty pages of all segments back to the disk, and returns the number of bytes.
func (b *Broker) writeOut() (n int64) {
	for _, s := range b.durable.stores() {
		n += s.WriteOut()
	}
	return n
}
