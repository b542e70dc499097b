package txn

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file applies backpressure to Kafka producers that write to tables. A produced batch is acknowledged once it is durable, and its rows
// stay in memory until the applier has written them to the table's storage. Those rows are the backlog. Producers can outpace the applier
// for any length of time, so a new batch waits while the backlog is full.
//
// A batch from an external Kafka cluster (log.SharedLog) cannot wait. While the backlog is full, the rows of such a batch are therefore not
// kept in memory, and the applier decodes the batch again. The batch still aborts exactly the transactions that have locked its rows. A
// writer that needs any row of the table waits until the batch is applied.

// backlog measures the memory of the table rows that Kafka clients have produced and that are not applied yet.
type backlog struct {
	// appends are in the order of their Positions, and bytes is the sum of their sizes.
	appends []unappliedAppend
	bytes   limit.Bytes
	// shrunk is closed when an append is removed. It is nil while no batch waits.
	shrunk chan struct{}
	// uncached lists the tables and unique indexes that have unapplied changes which are not kept in memory. That happens when the backlog
	// is full, or when a commit changes too many rows. The value is the Position of the last append with such changes.
	uncached map[delta.RelationID]log.Position
}

type unappliedAppend struct {
	ticket *log.Ticket
	bytes  limit.Bytes
}

func (b *backlog) add(t *log.Ticket, bytes limit.Bytes) {
	b.appends = append(b.appends, unappliedAppend{t, bytes})
	b.bytes += bytes
}

// dropFinished removes appends from the front of the backlog until isOver returns false for one, and wakes the batches that wait for room.
func (b *backlog) dropFinished(isOver func(*log.Ticket) bool) {
	for len(b.appends) > 0 && isOver(b.appends[0].ticket) {
		b.bytes -= b.appends[0].bytes
		b.appends[0] = unappliedAppend{}
		b.appends = b.appends[1:]
		if b.shrunk != nil {
			close(b.shrunk)
			b.shrunk = nil
		}
	}
}

// cachesProduced reports whether the rows of the next produced batch are kept in memory until they are applied. They are not kept if the
// backlog is full and the log is an external Kafka cluster, whose batches cannot wait for room. The caller holds mu.
func (s *Sequencer) cachesProduced() bool {
	return s.mu.backlog.bytes <= s.o.Spill || s.o.Log.Shared() == nil
}

// setUncached is called instead of setPending when the backlog has no room for a row. It records only that the row's table or index has an
// unapplied change. The caller holds mu.
func (s *Sequencer) setUncached(p *pendingRow) { s.mu.backlog.uncached[p.res.ID] = p.ticket.Position }

// hasUncached reports whether a table or an index has changes that are neither in the heap nor in mu.pending, so that the newest version of
// any of its keys is unknown. The caller holds mu.
func (s *Sequencer) hasUncached(id delta.RelationID) bool {
	_, found := s.mu.backlog.uncached[id]
	return found
}

// watchBacklog returns nil if the backlog takes at most Options.Spill, and otherwise a channel that is closed when it has shrunk.
func (s *Sequencer) watchBacklog() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := &s.mu.backlog
	// The sequencer is not notified when an append fails, so failed appends are removed here.
	b.dropFinished(s.isAppliedOrFailed)
	if b.bytes <= s.o.Spill {
		return nil
	}
	if b.shrunk == nil {
		b.shrunk = make(chan struct{})
	}
	return b.shrunk
}

// awaitBacklog makes a produce request wait until the unapplied rows in memory take at most Options.Spill bytes. Only a request that writes
// a table waits. It gives up after Options.ProducerTimeout, before the client's request times out. It does not wait on a full disk, where
// the log refuses the batch anyway. Nor does it wait if the log is an external Kafka cluster (log.SharedLog), because that would block all
// other appends.
func (s *Sequencer) awaitBacklog(ctx context.Context, relations []*catalog.Relation) {
	if !slices.ContainsFunc(relations, isTable) {
		return
	}
	shrunk := s.watchBacklog()
	if shrunk == nil || s.o.Log.Shared() != nil || s.isDiskFull() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, s.o.ProducerTimeout)
	defer cancel()
	for ; shrunk != nil; shrunk = s.watchBacklog() {
		select {
		case <-shrunk:
		case <-ctx.Done():
			return
		}
	}
}

func (s *Sequencer) isDiskFull() bool { return s.o.DiskFull != nil && s.o.DiskFull() }
