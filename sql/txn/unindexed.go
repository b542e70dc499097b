package txn

import (
	"runtime"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
)

// unindexedRows holds the unapplied changes of one table in one append, before they are entered by key into the map Sequencer.mu.pending.
// That work is deferred until a transaction asks for a row of the table, because most tables that Kafka clients produce into have no other
// writer.
type unindexedRows struct {
	changes []ingest.RecordChange
	ticket  *log.Ticket
}

// canDeferIndexing reports whether produced changes affect no constraint, snapshot or lock, and so need not be entered by key into
// mu.pending. The caller holds mu.
func (s *Sequencer) canDeferIndexing(r *catalog.Relation, changes []ingest.RecordChange) bool {
	// history.readers are the transactions with a snapshot. locks.buffering are those with row locks outside the lock table, which the loop
	// below would miss.
	if r.Constrained() || s.o.Catalog.Current().IsReferredTo(r.ID) || len(s.mu.history.readers)+len(s.mu.locks.buffering) > 0 {
		return false
	}
	for i := 0; i < len(changes) && s.mu.locks.locks.len() > 0; i++ {
		if s.mu.locks.locks.at(Resource{r.ID, string(changes[i].Key)}) != nil {
			return false
		}
	}
	return true
}

// indexOldestBatch moves a table's oldest batch of rows from mu.unindexed into mu.pending, and reports whether there was one. The caller holds mu.
func (s *Sequencer) indexOldestBatch(table delta.RelationID) bool {
	batches := s.mu.unindexed[table]
	if len(batches) == 0 {
		return false
	}
	for i := range batches[0].changes {
		// A generated key depends on the record's offset, so it is not known before the record is applied.
		if c := &batches[0].changes[i]; !c.Generated {
			s.addPending(&pendingRow{res: Resource{table, string(c.Key)}, row: c.Encoded, ticket: batches[0].ticket})
		}
	}
	batches[0], s.mu.unindexed[table] = unindexedRows{}, batches[1:]
	return true
}

// indexAllBatches moves all rows of a table from mu.unindexed into mu.pending. The caller holds mu.
func (s *Sequencer) indexAllBatches(table delta.RelationID) {
	for s.indexOldestBatch(table) {
	}
}

// lockAndIndex locks mu, and returns once all unapplied rows of a table have moved from mu.unindexed to mu.pending. It releases mu between
// batches, so that a long backlog does not block other commits.
func (s *Sequencer) lockAndIndex(table delta.RelationID) {
	s.mu.Lock()
	// The loop is limited to the batches that exist now, so that it ends while producers add more. The rest are moved in one hold of mu.
	for n := len(s.mu.unindexed[table]); n > 1 && s.indexOldestBatch(table); n-- {
		s.mu.Unlock()
		runtime.Gosched()
		s.mu.Lock()
	}
	s.indexAllBatches(table)
}

// pruneUnindexed removes from mu.unindexed the appends that are applied or have failed. The caller holds mu.
func (s *Sequencer) pruneUnindexed() {
	for table, batches := range s.mu.unindexed {
		for len(batches) > 0 && s.isAppliedOrFailed(batches[0].ticket) {
			batches[0], batches = unindexedRows{}, batches[1:]
		}
		s.mu.unindexed[table] = batches
		if len(batches) == 0 {
			delete(s.mu.unindexed, table)
		}
	}
}
