package txn

import (
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/txn/buffer"
)

// A commit attaches its decoded rows to its append (log.Append.Attachment), so that the applier need not decode the records. A row that was
// read under its lock also carries the version that it replaces, so the applier need not read that from the heap. This file decides when the
// replaced versions can be trusted, and frees the attachments.

// lastLocked is the row that a transaction has locked last in order to write it.
type lastLocked struct {
	res    Resource
	stored buffer.Stored
}

// noteLocked remembers the stored version of a row that was just locked, for the Write of that row that is likely to follow.
func (tx *Tx) noteLocked(res Resource, intent Intent, v *Version) {
	willWrite := modes(intent)&writeIntent.set() != 0
	known := !v.Own && willWrite && !tx.Truncated(res.ID)
	tx.lastLocked = lastLocked{res, buffer.Stored{Known: known, Row: v.encoded}}
}

// discardStaleOldRows discards the old row versions that a commit passes to the applier if a write that takes no row lock may have changed them:
// a new definition, or a produced record, whose exact effect only the applier knows. The caller holds the sequencer's mutex.
func (tx *Tx) discardStaleOldRows(d *ingest.Decoded) {
	s := tx.seq
	hasOtherWriters := s.o.Hurry == nil // Not every write of a table passes this sequencer.
	catalogChanged := len(tx.catalogRecords) > 0 || tx.began.Less(s.mu.lastWrite[wholeCatalog])
	if hasOtherWriters || catalogChanged || tx.began.Less(s.mu.producedAt) {
		for i := range d.Changes {
			d.Changes[i].OldKnown = false
		}
	}
}

// attachment is the decoded rows of an append that is not applied yet.
type attachment struct {
	rows   *ingest.Decoded
	ticket *log.Ticket
}

// isAppliedOrFailed reports whether an append has been applied or has failed. The caller holds mu.
func (s *Sequencer) isAppliedOrFailed(t *log.Ticket) bool {
	return t.IsSettledAt(s.mu.applied)
}

// releaseAttached frees the rows of applied appends. The log keeps its latest entries, and their typed rows take several times as much memory
// as their records. The caller holds mu.
func (s *Sequencer) releaseAttached() {
	for len(s.mu.attached) > 0 && s.isAppliedOrFailed(s.mu.attached[0].ticket) {
		if a := s.mu.attached[0]; log.Failed(a.ticket) == nil { // an append of unknown outcome may yet reach the applier
			*a.rows = ingest.Decoded{Incomplete: true}
		}
		s.mu.attached[0], s.mu.attached = attachment{}, s.mu.attached[1:]
	}
}
