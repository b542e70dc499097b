package txn

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn/buffer"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// This file has the rule by which a row may be written or locked. The transaction takes the row's lock and reads the newest version. If that
// is not the version which it has seen, a transaction with a snapshot fails with ErrChanged (FOR KEY SHARE only if a key has changed). A
// READ COMMITTED transaction continues with the newest version, after its caller has checked that it still wants the row.

// ErrChanged says that a row was changed by a commit that the statement has not seen. Without a snapshot, the statement may start again.
var ErrChanged = errs.SQL(codes.SerializationFailure, "could not serialize access due to concurrent update")

// Intent is why and how strongly a row is locked.
type Intent modes

// ToRead is the intent of a locking read, and of a foreign key.
func ToRead(strength plan.LockStrength) Intent { return Intent(Mode(strength).set()) }

// ToWrite is the intent to insert, update or delete the row.
func ToWrite(strength plan.LockStrength) Intent { return ToRead(strength) | Intent(writeIntent.set()) }

// Version is the newest version of a row: the transaction's own, or else a committed one.
type Version struct {
	Exists bool
	// Own says that the transaction has changed the row.
	Own     bool
	row     row.Row
	encoded []byte
}

// Row returns the values, or nil if the row does not exist.
func (v *Version) Row(rel *catalog.Relation) (row.Row, error) {
	if v.Own || !v.Exists {
		return v.row, nil
	}
	return rows.DecodeBorrowed(rel, v.encoded, nil) // nobody changes those bytes
}

// LockNewest locks the row at key, whether it exists or not, and returns its newest version without regard to a snapshot. Constraints
// need that. A timeout of 0 waits as long as ctx; a negative one does not wait, and fails with ErrLocked.
func (tx *Tx) LockNewest(ctx context.Context, rel delta.RelationID, key []byte, intent Intent, timeout time.Duration) (Version, error) {
	res := Resource{rel, string(key)}
	if _, err := tx.lock(ctx, res, modes(intent), timeout); err != nil {
		return Version{}, err
	}
	v, err := tx.version(ctx, res)
	if err == nil {
		tx.noteLocked(res, intent, &v)
	}
	return v, err
}

// TryLock locks the row at key and returns its newest version, for a transaction without a snapshot that has not read the row. It returns nil
// and leaves no lock if it would have to wait, if the row does not exist, or if wanted refuses the row. wanted may be nil.
func (tx *Tx) TryLock(ctx context.Context, rel *catalog.Relation, key []byte, intent Intent, wanted func(row.Row) bool) (r row.Row, err error) {
	res := Resource{rel.ID, string(key)}
	var seen Version
	if wanted != nil { // even a short lock on an unwanted row could fail another transaction's NOWAIT
		if seen, err = tx.version(ctx, res); err == nil {
			r, err = seen.Row(rel)
		}
		if r == nil || !wanted(r) {
			return nil, err
		}
	}
	added, err := tx.lock(ctx, res, modes(intent), noWait)
	if err != nil {
		return nil, nil // Lock reports the reason, if the statement gets that far
	}
	v, err := tx.version(ctx, res)
	stillWanted := err == nil && v.Exists
	if stillWanted && wanted != nil { // wanted has only judged the version before the lock.
		stillWanted = bytes.Equal(v.encoded, seen.encoded)
	}
	if !stillWanted {
		tx.unlock(heldLock{res, added})
		return nil, err
	}
	tx.noteLocked(res, intent, &v)
	if r != nil {
		return r, nil
	}
	return v.Row(rel)
}

// Peek returns the newest version of a row once no other transaction is changing it, and takes no lock.
func (tx *Tx) Peek(ctx context.Context, rel delta.RelationID, key []byte, timeout time.Duration) (Version, error) {
	res := Resource{rel, string(key)}
	if err := tx.awaitFree(ctx, res, awaitWriters.set(), false, timeout); err != nil {
		return Version{}, err
	}
	return tx.version(ctx, res)
}

func (tx *Tx) version(ctx context.Context, res Resource) (v Version, err error) {
	if r, own, err := tx.changes.Row(res.ID, []byte(res.Key), buffer.All); own || err != nil {
		return Version{Exists: r != nil, Own: true, row: r}, err
	}
	v.encoded, v.Exists, err = tx.newest(ctx, res, tx.seq.o.Rows.Get)
	return v, err
}

// Lock is LockNewest for a row that is expected to exist. It fails with ErrChanged if the transaction's snapshot has another version, and
// leaves no lock on a row that does not exist. FOR KEY SHARE accepts the snapshot's version as long as the row's keys are the same.
func (tx *Tx) Lock(ctx context.Context, rel *catalog.Relation, key []byte, intent Intent, timeout time.Duration) (Version, error) {
	res := Resource{rel.ID, string(key)}
	added, err := tx.lock(ctx, res, modes(intent), timeout)
	if err != nil {
		return Version{}, err
	}
	return tx.lockedVersion(ctx, rel, key, heldLock{res, added}, intent)
}

// lockedVersion is the part of Lock after the lock has been granted. granted has the modes that are new.
func (tx *Tx) lockedVersion(ctx context.Context, rel *catalog.Relation, key []byte, granted heldLock, intent Intent) (Version, error) {
	v, err := tx.version(ctx, granted.Resource)
	if err != nil {
		return v, err
	}
	tx.noteLocked(granted.Resource, intent, &v)
	if !v.Exists && !v.Own {
		tx.unlock(granted)
	}
	if err = tx.CheckVisible(rel, key, &v); err != ErrChanged || intent != ToRead(plan.ForKeyShare) || !v.Exists {
		return v, err
	}
	// The row has changed since the snapshot, but FOR KEY SHARE accepts the snapshot's version if the keys are the same.
	old := Version{}
	if old.encoded, old.Exists, err = tx.snapshot.rows.Get(rel.ID, key); err != nil || !old.Exists {
		return v, cmp.Or(err, error(ErrChanged))
	}
	before, err1 := old.Row(rel)
	now, err2 := v.Row(rel)
	if err := cmp.Or(err1, err2); err != nil || !sameKeys(rel, before, now) {
		return v, cmp.Or(err, error(ErrChanged))
	}
	return old, nil
}

// CheckVisible fails with ErrChanged if the transaction has a snapshot, and the newest version of the row at key is not in it.
func (tx *Tx) CheckVisible(rel *catalog.Relation, key []byte, newest *Version) error {
	if !tx.HasSnapshot() || newest.Own || rel.Temporary() || tx.Truncated(rel.ID) {
		return nil
	}
	changed, known := tx.changedSinceSnapshot(Resource{rel.ID, string(key)})
	if changed && newest.Exists {
		return ErrChanged
	}
	if known && !changed {
		return nil
	}
	before, had, err := tx.snapshot.rows.Get(rel.ID, key)
	if err == nil && (had != newest.Exists || !bytes.Equal(before, newest.encoded)) {
		return ErrChanged
	}
	return err
}

// Locked is a row that LockSeen has locked.
type Locked struct {
	// Row is nil if the row has been deleted. Key is where it is now.
	Row row.Row
	Key []byte
	// Changed says that Row is not what the caller has seen, and Own that this transaction has written it.
	Changed, Own bool
}

// ReadState identifies the state in which a statement has read rows: the committed rows, and the transaction's own changes.
type ReadState struct {
	// At is the Position of the committed rows, or a later one if that is not known exactly.
	At log.Position
	// Changes is how many changes the transaction had made.
	Changes int
}

// CurrentReadState returns the log's end and the number of own changes: a state that is no older than anything that the transaction has read.
func (tx *Tx) CurrentReadState() ReadState { return ReadState{tx.seq.o.Log.End(), tx.Count()} }

// LockSeen is Lock for a row that a statement has read with the values seen, in the state sight. Since then, a commit may have deleted the row
// or changed its key, which the sequencer records as a departure. LockSeen follows the departures from key to key, and so never mistakes
// another row at the same key for this one. It fails with ErrChanged if it cannot tell where the row is.
func (tx *Tx) LockSeen(ctx context.Context, rel *catalog.Relation, key []byte, seen row.Row, sight ReadState, intent Intent, timeout time.Duration) (Locked, error) {
	for at, followed := sight.At, false; ; {
		res := Resource{rel.ID, string(key)}
		added, err := tx.lock(ctx, res, modes(intent), timeout)
		if err != nil {
			return Locked{}, err
		}
		v, err := tx.lockedVersion(ctx, rel, key, heldLock{res, added}, intent)
		if err != nil {
			return Locked{}, err
		}
		var d *departure
		var untracked bool
		// No other commit can have moved a row that this transaction had changed before the statement read it.
		mayHaveMoved := !tx.HasSnapshot() && !(v.Own && tx.changedBefore(res, sight.Changes))
		if mayHaveMoved {
			vacant := !v.Exists && !v.Own && !followed
			d, untracked = tx.seq.departureAfter(res, at, vacant)
		}
		if d == nil {
			l, err := compareSeen(rel, key, &v, seen, intent)
			if err == nil && l.Changed && untracked {
				return Locked{}, ErrChanged
			}
			return l, err
		}
		tx.addDependency(d.ticket)
		tx.unlock(heldLock{res, added})
		if d.to == nil {
			return Locked{Changed: true}, nil
		}
		key, at, followed = d.to, d.ticket.Position, true
	}
}

// compareSeen describes the newest version of a row in relation to the version that a statement has seen.
func compareSeen(rel *catalog.Relation, key []byte, v *Version, seen row.Row, intent Intent) (Locked, error) {
	var a, b [512]byte
	before := row.EncodeRow(b[:0], seen)
	if bytes.Equal(before, v.encoded) {
		return Locked{Row: slices.Clone(seen), Key: key}, nil
	}
	now, err := v.Row(rel)
	if err != nil || now == nil {
		return Locked{Changed: true, Own: v.Own}, err
	}
	changed := !bytes.Equal(row.EncodeRow(a[:0], now), before)
	if changed && !v.Own && intent == ToRead(plan.ForKeyShare) && sameKeys(rel, seen, now) {
		now, changed = seen, false
	}
	return Locked{Row: now, Key: key, Changed: changed, Own: v.Own}, nil
}

// sameKeys reports whether two versions of a row agree in every key that a foreign key could refer to.
func sameKeys(rel *catalog.Relation, a, b row.Row) bool {
	for i := range rel.Indexes {
		x := &rel.Indexes[i]
		mayBeReferenced := x.Unique && x.Where == 0 // A foreign key cannot refer to a partial index.
		if !mayBeReferenced {
			continue
		}
		if !bytes.Equal(rows.AppendOrderedKey(nil, rel, x.Columns, a), rows.AppendOrderedKey(nil, rel, x.Columns, b)) {
			return false
		}
	}
	return bytes.Equal(rows.Key(nil, rel, a), rows.Key(nil, rel, b))
}

// AwaitReadable waits until queries see the newest version of a row. A commit releases its locks before it is durable.
func (s *Sequencer) AwaitReadable(ctx context.Context, rel delta.RelationID, key []byte) error {
	p := s.findPending(Resource{rel, string(key)})
	if p == nil {
		return nil
	}
	if p.valueUnknown {
		_, err := s.AwaitAllApplied(ctx)
		return err
	}
	if err := p.ticket.Wait(ctx); err != nil {
		return err
	}
	return s.o.WaitApplied(ctx, p.ticket.Position)
}

// LockEntry locks an entry of a unique index, or of the primary key. A transaction needs that lock to give the value to a row, to take it
// from a row, or to remove a row that others refer to by it.
func (tx *Tx) LockEntry(ctx context.Context, index delta.RelationID, entry []byte, timeout time.Duration) error {
	_, err := tx.lock(ctx, Resource{index, string(entry)}, newEntryLock, timeout)
	return err
}

// Entry returns the primary key of the row that has an entry of a unique index, even if that row is not applied yet.
func (tx *Tx) Entry(ctx context.Context, index delta.RelationID, entry []byte) (key []byte, ok bool, err error) {
	return tx.newest(ctx, Resource{index, string(entry)}, tx.seq.o.Rows.GetIndex)
}
