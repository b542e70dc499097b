package txn

import (
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/txn/buffer"
)

// An append carries its typed rows to the applier. A row that was read under its lock also carries the version that it replaces, so the applier
// need not read it again.

// lastLocked is the row that a transaction has locked last in order to write it.
type lastLocked struct {
	res    Resource
	stored buffer.Stored
}

// noteLocked remembers a version for the Write that is likely to follow.
func (tx *Tx) noteLocked(res Resource, intent Intent, v *Version) {
	tx.locked = lastLocked{res, buffer.Stored{Known: !v.Own && modes(intent)&writing.set() != 0 && !tx.Truncated(res.ID), Row: v.encoded}}
}

// checkReplaced withdraws the replaced versions from a commit's rows unless row locks have ordered every write that the transaction may have
// met. They do not order a new definition, and only the applier knows exactly what a produced record does. The caller holds the sequencer's mutex.
func (tx *Tx) checkReplaced(d *ingest.Decoded) {
	if s := tx.seq; s.o.Hurry == nil || len(tx.records) > 0 || tx.began.Less(s.mu.written[0]) || tx.began.Less(s.mu.producedAt) {
		for i := range d.Changes {
			d.Changes[i].OldKnown = false
		}
	}
}

// attachment is the typed rows of an append that the heap lacks.
type attachment struct {
	rows   *ingest.Decoded
	ticket *log.Ticket
}

// isOver reports whether an append has been applied or has failed. The caller holds mu.
func (s *Sequencer) isOver(t *log.Ticket) bool {
	return !s.mu.applied.Less(t.Position) || log.Failed(t) != nil
}

// releaseAttached frees the rows of applied appends. The log keeps its latest entries, and their typed rows take several times as much memory
// as their records. The caller holds mu.
func (s *Sequencer) releaseAttached() {
	for len(s.mu.attached) > 0 && s.isOver(s.mu.attached[0].ticket) {
		if a := s.mu.attached[0]; log.Failed(a.ticket) == nil { // an append of unknown outcome may yet reach the applier
			*a.rows = ingest.Decoded{Incomplete: true}
		}
		s.mu.attached[0], s.mu.attached = attachment{}, s.mu.attached[1:]
	}
}
