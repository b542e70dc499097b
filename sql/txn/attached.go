package txn

import (
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/txn/buffer"
)

// A commit attaches its decoded rows to its append (log.Append.Attachment), so that the applier, which writes them to the tables, need not
// decode the records. If the transaction has read a row under its lock, the attached row also carries the old version, which saves the
// applier a read. This file decides when those old versions can be trusted, and frees the attachments.

// lastLocked is the row that a transaction has locked last in order to write it.
type lastLocked struct {
	res    Resource
	stored buffer.Stored
}

// noteLocked remembers the stored version of a row that was just locked, for the Write of that row that is likely to follow.
func (tx *Tx) noteLocked(res Resource, intent Intent, v *Version) {
	willWrite := modes(intent)&writeIntent.set() != 0
	// v is not the stored row if the transaction has written the row itself, or has hidden the stored rows with TRUNCATE.
	known := !v.Own && willWrite && !tx.Truncated(res.ID)
	tx.lastLocked = lastLocked{res, buffer.Stored{Known: known, Row: v.encoded}}
}

// discardStaleOldRows marks the old row versions in d as unknown if they may be out of date, so that the applier reads them from storage.
// Row locks do not protect them from two kinds of writes: a change of the catalog, and a record from a Kafka producer. The caller holds the
// sequencer's mutex.
func (tx *Tx) discardStaleOldRows(d *ingest.Decoded) {
	s := tx.seq
	hasOtherWriters := s.o.Hurry == nil // Hurry is nil if tables are also written without passing this sequencer.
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

// releaseAttached frees the decoded rows that are attached to applied appends. The log caches its latest appends with their attachments, and
// decoded rows take several times as much memory as their records. The caller holds mu.
func (s *Sequencer) releaseAttached() {
	for len(s.mu.attached) > 0 && s.isAppliedOrFailed(s.mu.attached[0].ticket) {
		// An append that has reported an error keeps its rows, because its outcome may be unknown and it may yet reach the applier.
		if a := s.mu.attached[0]; log.Failed(a.ticket) == nil {
			*a.rows = ingest.Decoded{Incomplete: true}
		}
		s.mu.attached[0], s.mu.attached = attachment{}, s.mu.attached[1:]
	}
}
