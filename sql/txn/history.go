package txn

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/heap"
)

// A REPEATABLE READ or SERIALIZABLE transaction must know which rows have changed since its snapshot, to fail with 40001 where PostgreSQL
// would. The heap has only the newest version of each row, so the sequencer records the versions that are committed while any snapshot is
// open. rows.go checks writes against this history, and reads.go checks reads.

// maxHistory bounds the memory of the row versions that are kept for conflict checks against open snapshots. Beyond it, the oldest versions
// are dropped, and the checks for older snapshots become coarser. A write then compares the row's newest value with its value in the
// snapshot, and any change of a relation conflicts with all reads of that relation.
const maxHistory = 64 * limit.MiB

// history has the row versions that were ordered after the oldest snapshot of an open transaction. While no transaction has a snapshot,
// it is empty and costs a commit nothing. It is guarded by the sequencer.
type history struct {
	readers []*Tx
	// versions are in the order of the log, and are never changed: a copy of the slice may be read without the mutex.
	versions []pastVersion
	dropped  int // how many versions have been removed from the front of the slice
	bytes    limit.Bytes
	latest   map[Resource]log.Position
	// from is the Position after which the slice versions has every change, except for changes of the relations in the map untracked.
	from log.Position
	// began is the last append before the recording of versions started, or nil.
	began *log.Ticket
	// untracked has, for each relation, the Position of the last write whose individual rows are not recorded. Examples are a write to a
	// topic without a schema, a transaction that has spilled to disk, and an ON DELETE CASCADE caused by a produced record.
	untracked map[delta.RelationID]log.Position
}

type pastVersion struct {
	res Resource // without a key for a row of a stream
	row []byte   // nil for a deleted row
	at  log.Position
}

// versionOverhead is about the memory that a pastVersion takes beside its key and its row.
const versionOverhead = 160

func (v *pastVersion) size() limit.Bytes {
	return limit.Bytes(len(v.res.Key) + len(v.row) + versionOverhead)
}

// snapshot is the state that a REPEATABLE READ or SERIALIZABLE transaction reads.
type snapshot struct {
	rows heap.Reader // nil until it is taken
	// at is the snapshot's Position. Until the snapshot is taken, it is a lower bound of that Position. watching says that the transaction
	// is listed in history.readers. The sequencer's mutex guards both fields.
	at       log.Position
	watching bool
}

// WatchWrites makes the sequencer record all later row versions, so that the transaction can detect conflicts with its snapshot. It must be
// called before the snapshot is taken. The snapshot must then include everything that is durable when WatchWrites returns.
func (tx *Tx) WatchWrites(ctx context.Context) error {
	s := tx.seq
	s.mu.Lock()
	began := tx.joinHistory()
	s.mu.Unlock()
	// The last append before the recording began must be durable, so that the snapshot includes it. If that append has failed, it has
	// changed nothing, so only a cancellation is an error.
	if began != nil && began.Wait(ctx) != nil {
		return context.Cause(ctx)
	}
	return nil
}

// joinHistory registers tx as a transaction for which row versions must be recorded. It returns the last append from before the recording
// began, or nil. The caller holds the sequencer's mutex.
func (tx *Tx) joinHistory() *log.Ticket {
	s, h := tx.seq, &tx.seq.mu.history
	if len(h.readers) == 0 {
		h.latest, h.untracked = map[Resource]log.Position{}, map[delta.RelationID]log.Position{}
		if h.began = s.mu.lastAppend; h.began != nil {
			h.from = h.began.Position
		}
	}
	if !tx.snapshot.watching {
		tx.snapshot.watching, tx.snapshot.at = true, s.mu.applied
		h.readers = append(h.readers, tx)
	}
	return h.began
}

// SetSnapshot sets the snapshot that the transaction reads: the rows in tables, which are as of the Position at. The reader must stay open
// until the transaction has ended.
func (tx *Tx) SetSnapshot(at log.Position, tables heap.Reader) {
	tx.seq.mu.Lock()
	defer tx.seq.mu.Unlock()
	tx.joinHistory()
	tx.snapshot.at, tx.snapshot.rows = at, tables
}

// HasSnapshot reports whether all statements of the transaction read one state.
func (tx *Tx) HasSnapshot() bool { return tx.snapshot.rows != nil }

// removeReader takes an ended transaction out of the readers.
func (h *history) removeReader(tx *Tx) {
	tx.snapshot.watching = false
	if h.readers = slices.DeleteFunc(h.readers, func(other *Tx) bool { return other == tx }); len(h.readers) == 0 {
		*h = history{readers: h.readers}
	}
}

// add notes a new version of a row.
func (h *history) add(res Resource, encoded []byte, at log.Position) {
	if len(h.readers) == 0 {
		return
	}
	v := pastVersion{res, encoded, at}
	h.versions = append(h.versions, v)
	h.latest[res] = at
	h.bytes += v.size()
	for h.bytes > maxHistory {
		h.dropFirst()
	}
}

// addUntracked records that an append has changed a relation without listing the changed rows, so any row of the relation may have changed.
func (h *history) addUntracked(rel delta.RelationID, at log.Position) {
	if len(h.readers) > 0 {
		h.untracked[rel] = at
	}
}

func (h *history) dropFirst() {
	v := &h.versions[0]
	if h.latest[v.res] == v.at {
		delete(h.latest, v.res)
	}
	if h.from.Less(v.at) {
		h.from = v.at
	}
	h.versions = h.versions[1:]
	h.dropped++
	h.bytes -= v.size()
}

// prune drops the row versions that all present and future snapshots include, since those versions cannot cause a conflict. The argument is
// the Position that the tables have reached, and no future snapshot is older.
func (h *history) prune(applied log.Position) {
	if len(h.versions) == 0 {
		return
	}
	for _, tx := range h.readers {
		applied = minPosition(applied, tx.snapshot.at)
	}
	for len(h.versions) > 0 && !applied.Less(h.versions[0].at) {
		h.dropFirst()
	}
}

// hasHistorySince reports whether the history has every change of a relation after a Position. The caller holds mu.
func (s *Sequencer) hasHistorySince(rel delta.RelationID, after log.Position) bool {
	h := &s.mu.history
	if after.Less(h.untracked[rel]) {
		return false
	}
	reachesBack := !after.Less(h.from)
	// A history that begins later is still complete for a relation that has not changed since the Position.
	return reachesBack || !after.Less(s.mu.lastWrite[rel])
}

// changedSinceSnapshot reports whether the history has a version of a row that is newer than the snapshot. If known is false, the history is
// incomplete, and the row may have changed anyway.
func (tx *Tx) changedSinceSnapshot(res Resource) (changed, known bool) {
	s := tx.seq
	s.mu.Lock()
	defer s.mu.Unlock()
	return tx.snapshot.at.Less(s.mu.history.latest[res]), s.hasHistorySince(res.ID, tx.snapshot.at)
}

// noteRowVersion records the newest version of a row, for writers that need it before it is applied, and for the checks of snapshots. The caller
// holds mu.
func (s *Sequencer) noteRowVersion(p *pendingRow) {
	s.setPending(p)
	s.mu.history.add(p.res, p.row, p.ticket.Position)
}

// noteUntrackedWrite records that the append at a Position has changed a relation, where the individual changed rows are not known. Conflict
// checks must then assume that any row has changed. The caller holds mu.
func (s *Sequencer) noteUntrackedWrite(rel delta.RelationID, at log.Position) {
	s.mu.lastWrite[rel] = at
	s.mu.history.addUntracked(rel, at)
}
