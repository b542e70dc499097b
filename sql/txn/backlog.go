package txn

import (
	"context"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log"
)

// A produced batch is acknowledged once it is durable, and its rows stay in memory until the applier has written them to the heap. Producers
// can be faster than the applier for any length of time, so a batch for a table waits while too many rows are ahead of it.

// backlog measures the produced rows of tables that wait for the applier.
type backlog struct {
	// appends are in the order of their Positions, and bytes is the sum of their sizes.
	appends []unapplied
	bytes   limit.Bytes
}

type unapplied struct {
	ticket *log.Ticket
	bytes  limit.Bytes
}

func (b *backlog) add(t *log.Ticket, bytes limit.Bytes) {
	b.appends = append(b.appends, unapplied{t, bytes})
	b.bytes += bytes
}

// dropOver removes the first appends for as long as isOver is true of them.
func (b *backlog) dropOver(isOver func(*log.Ticket) bool) {
	for len(b.appends) > 0 && isOver(b.appends[0].ticket) {
		b.bytes -= b.appends[0].bytes
		b.appends[0] = unapplied{}
		b.appends = b.appends[1:]
	}
}

// findExcess returns the Position up to which the appends must be applied for the rest to take at most room. It is zero if they do already.
func (b *backlog) findExcess(room limit.Bytes) (through log.Position) {
	for i, rest := 0, b.bytes; rest > room; i++ {
		rest -= b.appends[i].bytes
		through = b.appends[i].ticket.Position
	}
	return through
}

// awaitBacklog waits until the produced rows ahead of the applier take at most Options.Spill. It gives up after Options.Patience, and does
// not wait on a full disk: a log.SharedLog orders no other append meanwhile, not even the statement that would let the applier go on.
func (s *Sequencer) awaitBacklog(ctx context.Context) {
	s.mu.Lock()
	through := s.mu.backlog.findExcess(s.o.Spill)
	s.mu.Unlock()
	if through.IsZero() || s.o.DiskFull != nil && s.o.DiskFull() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, s.o.Patience)
	defer cancel()
	_ = s.o.WaitApplied(ctx, earlier(through, s.o.Log.End())) // If the applier has stopped, the append reports that.
}
