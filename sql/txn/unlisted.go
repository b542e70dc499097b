package txn

import (
	"runtime"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
)

// producedRows are the unapplied changes of one table in one append that are not yet indexed by key in Sequencer.mu.pending. Indexing them
// is called listing. Most tables that clients produce into have no other writer, so their rows are listed only when a transaction asks for
// a row of the table.
type producedRows struct {
	changes []ingest.RecordChange
	ticket  *log.Ticket
}

// concernsNobody reports whether produced changes affect no constraint, snapshot or lock, and so need not be entered by key into
// mu.pending. The caller holds mu.
func (s *Sequencer) concernsNobody(r *catalog.Relation, changes []ingest.RecordChange) bool {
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

// listBatch moves a table's oldest batch of rows from mu.unlisted into mu.pending, and reports whether there was one. The caller holds mu.
func (s *Sequencer) listBatch(table delta.RelationID) bool {
	batches := s.mu.unlisted[table]
	if len(batches) == 0 {
		return false
	}
	for i := range batches[0].changes {
		if c := &batches[0].changes[i]; !c.Generated {
			s.addPending(&pendingRow{res: Resource{table, string(c.Key)}, row: c.Encoded, ticket: batches[0].ticket})
		}
	}
	batches[0], s.mu.unlisted[table] = producedRows{}, batches[1:]
	return true
}

// listAll moves all rows of a table from mu.unlisted into mu.pending. The caller holds mu.
func (s *Sequencer) listAll(table delta.RelationID) {
	for s.listBatch(table) {
	}
}

// lockListed locks mu, and returns once all unapplied rows of a table have moved from mu.unlisted to mu.pending. It releases mu between
// batches, so that a long backlog does not block other commits.
func (s *Sequencer) lockListed(table delta.RelationID) {
	s.mu.Lock()
	for n := len(s.mu.unlisted[table]); n > 1 && s.listBatch(table); n-- {
		s.mu.Unlock()
		runtime.Gosched()
		s.mu.Lock()
	}
	s.listAll(table)
}

// dropUnlisted removes from mu.unlisted the appends that are applied or have failed. The caller holds mu.
func (s *Sequencer) dropUnlisted() {
	for table, batches := range s.mu.unlisted {
		for len(batches) > 0 && s.isOver(batches[0].ticket) {
			batches[0], batches = producedRows{}, batches[1:]
		}
		s.mu.unlisted[table] = batches
		if len(batches) == 0 {
			delete(s.mu.unlisted, table)
		}
	}
}
