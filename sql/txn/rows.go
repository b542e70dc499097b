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

// This file locks rows and decides whether a transaction may write them. The transaction takes the row's lock and reads the newest version.
// If that differs from the version that it has seen, a transaction with a snapshot fails with ErrChanged (FOR KEY SHARE only if a key has
// changed). A READ COMMITTED transaction continues with the newest version, after its caller has checked that the row still qualifies.
//
// Lock applies this rule to a key. LockSeen also follows a row whose primary key has changed. LockNewest ignores the snapshot, TryLock never
// waits, and Peek waits for writers without taking a lock.

// ErrChanged says that a row was changed by a commit that the statement has not seen. Without a snapshot, the statement may start again.
var ErrChanged = errs.SQL(codes.SerializationFailure, "could not serialize access due to concurrent update")

// Intent is the strength of a row lock, and whether its holder is going to write the row.
type Intent modes

// ToRead returns the Intent of a lock whose holder does not write the row, as for SELECT FOR UPDATE or the check of a foreign key.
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
	return rows.DecodeBorrowed(rel, v.encoded, nil) // The row may share the encoded bytes, which never change.
}

// LockNewest locks the row at key, whether it exists or not, and returns its newest version even if the transaction's snapshot has an older
// one. Constraint checks need that version. A timeout of 0 waits until ctx ends. A negative timeout fails with ErrLocked instead of waiting.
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

// TryLock locks the row at key without waiting, and returns its newest version. It is for a transaction that has no snapshot and has not
// read the row. It returns nil and leaves no lock if the lock is not free, if the row does not exist, or if the optional filter wanted
// returns false for the row.
func (tx *Tx) TryLock(ctx context.Context, rel *catalog.Relation, key []byte, intent Intent, wanted func(row.Row) bool) (r row.Row, err error) {
	res := Resource{rel.ID, string(key)}
	var seen Version
	// The filter runs before the lock is taken, because even a brief lock on an unwanted row could fail another transaction's NOWAIT.
	if wanted != nil {
		if seen, err = tx.version(ctx, res); err == nil {
			r, err = seen.Row(rel)
		}
		if r == nil || !wanted(r) {
			return nil, err
		}
	}
	added, err := tx.lock(ctx, res, modes(intent), noWait)
	if err != nil {
		// The error is dropped. If the statement goes on to lock the row with Tx.Lock, that call reports the reason.
		return nil, nil
	}
	v, err := tx.version(ctx, res)
	stillWanted := err == nil && v.Exists
	// The filter has seen only the version from before the lock, so its verdict holds only if the row is unchanged.
	if stillWanted && wanted != nil {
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

// lockedVersion returns the newest version of a row that has just been locked, and checks it against the snapshot as Tx.Lock describes.
// granted has the lock modes that were newly taken, which are released if the row does not exist.
func (tx *Tx) lockedVersion(ctx context.Context, rel *catalog.Relation, key []byte, granted heldLock, intent Intent) (Version, error) {
	v, err := tx.version(ctx, granted.Resource)
	if err != nil {
		return v, err
	}
	tx.noteLocked(granted.Resource, intent, &v)
	if !v.Exists && !v.Own {
		tx.unlock(granted)
	}
	// The result of the check is final, unless it is ErrChanged for a FOR KEY SHARE lock on a row that still exists.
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
	// Either the history is incomplete, or the row has changed and does not exist now. The row is therefore compared with the snapshot's
	// version. A row that was both inserted and deleted since the snapshot is no conflict.
	before, had, err := tx.snapshot.rows.Get(rel.ID, key)
	if err == nil && (had != newest.Exists || !bytes.Equal(before, newest.encoded)) {
		return ErrChanged
	}
	return err
}

// Locked is a row that LockSeen has locked.
type Locked struct {
	// Row is the row's current value, or nil if the row has been deleted. Key is its current primary key.
	Row row.Row
	Key []byte
	// Changed says that Row differs from the version that the caller had read. Own says that this transaction has written Row.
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

// ReadNewest returns the newest version of a row, or nil if there is none, without locking it. That version may not be durable yet, so it
// must only be passed to LockSeen, together with the returned state.
func (tx *Tx) ReadNewest(ctx context.Context, rel *catalog.Relation, key []byte) (row.Row, ReadState, error) {
	v, err := tx.version(ctx, Resource{rel.ID, string(key)})
	if err != nil {
		return nil, ReadState{}, err
	}
	sight := tx.CurrentReadState()
	tx.seq.mu.Lock()
	if last := tx.seq.mu.lastAppend; last != nil && sight.At.Less(last.Position) && log.Failed(last) == nil {
		sight.At = last.Position
	}
	tx.seq.mu.Unlock()
	r, err := v.Row(rel)
	return r, sight, err
}

// LockSeen locks a row that a statement has read earlier, and returns its newest version. The argument seen has the values that were read,
// and sight says when they were read. Since then, a commit may have deleted the row or changed its primary key. LockSeen follows such
// changes from key to key, and so never mistakes another row at the same key for this one. It fails with ErrChanged if it cannot tell where
// the row is.
func (tx *Tx) LockSeen(ctx context.Context, rel *catalog.Relation, key []byte, seen row.Row, sight ReadState, intent Intent, timeout time.Duration) (Locked, error) {
	// Each iteration locks one key. at is the Position at which the row had that key, and followed says that it is not the original key.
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
		// If this transaction had changed the row before the statement read it, it has held the lock ever since, so no other commit can have
		// moved the row.
		mayHaveMoved := !tx.HasSnapshot() && !(v.Own && tx.changedBefore(res, sight.Changes))
		if mayHaveMoved {
			vacant := !v.Exists && !v.Own && !followed
			d, untracked = tx.seq.departureAfter(res, at, vacant)
		}
		// No recorded commit has removed the row from this key. If the row differs and some departures were not recorded (untracked), it may be
		// another row.
		if d == nil {
			l, err := compareSeen(rel, key, &v, seen, intent)
			if err == nil && l.Changed && untracked {
				return Locked{}, ErrChanged
			}
			return l, err
		}
		// The commit d has deleted the row or moved it to the key d.to. That commit may not be durable yet, so tx must fail if it does.
		tx.addDependency(d.ticket)
		tx.unlock(heldLock{res, added})
		if d.to == nil {
			return Locked{Changed: true}, nil
		}
		key, at, followed = d.to, d.ticket.Position, true
	}
}

// compareSeen returns the newest version v of a locked row, and sets Locked.Changed if it differs from seen, the values that the statement
// had read. FOR KEY SHARE ignores another transaction's change that leaves the keys the same.
func compareSeen(rel *catalog.Relation, key []byte, v *Version, seen row.Row, intent Intent) (Locked, error) {
	var a, b [512]byte
	before := row.EncodeRow(b[:0], seen)
	if bytes.Equal(before, v.encoded) {
		return Locked{Row: slices.Clone(seen), Key: key}, nil
	}
	// Different bytes do not prove a change, because the transaction's own version has no encoded form. Both rows are therefore encoded alike.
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

// AwaitReadable waits until queries see the newest version of a row. Holding the row's lock does not ensure that, because the previous
// writer releases its locks before its commit is durable and applied.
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

// LockEntry locks one value of a unique index or of the primary key. A transaction needs that lock to give the value to a row, to remove the
// value from a row, or to delete a row that foreign keys refer to by this value.
func (tx *Tx) LockEntry(ctx context.Context, index delta.RelationID, entry []byte, timeout time.Duration) error {
	_, err := tx.lock(ctx, Resource{index, string(entry)}, newEntryLock, timeout)
	return err
}

// Entry returns the primary key of the row that has an entry of a unique index, even if that row is not applied yet.
func (tx *Tx) Entry(ctx context.Context, index delta.RelationID, entry []byte) (key []byte, ok bool, err error) {
	return tx.newest(ctx, Resource{index, string(entry)}, tx.seq.o.Rows.GetIndex)
}
