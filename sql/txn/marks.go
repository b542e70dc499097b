package txn

// A rollback to a savepoint releases the locks that were taken after it, as in PostgreSQL. While a savepoint or another LockMark is open,
// the transaction therefore lists each new lock with the newest mark. A transaction with very many row locks keeps them in its write buffer
// instead of the lock table, so a release looks in both places.

// LockMark is a point in a transaction, such as a savepoint. ReleaseLocks releases the locks that were taken after it.
type LockMark int

// takenLocks lists what a transaction locks while it has a LockMark.
type takenLocks struct {
	list []takenLock
	last LockMark // the newest mark
	open int      // how many marks are in use: made by MarkLocks and not ended by ForgetMark
}

type takenLock struct {
	heldLock
	after LockMark
}

// MarkLocks returns a mark for the current point in the transaction. ReleaseLocks can later release the locks that were taken after it. The
// caller must call ForgetMark when it no longer needs the mark.
func (tx *Tx) MarkLocks() LockMark {
	tx.taken.last++
	tx.taken.open++
	return tx.taken.last
}

// ForgetMark discards the newest mark that MarkLocks has returned. The locks taken after that mark stay held.
func (tx *Tx) ForgetMark() {
	tx.taken.open--
	if tx.taken.open == 0 {
		tx.taken.list = tx.taken.list[:0]
		if tx.buffered != nil {
			tx.buffered.chunks = nil
			tx.buffered.taken.Truncate(0)
		}
	}
}

func (tx *Tx) noteTaken(res Resource, added modes) {
	if added == 0 {
		return
	}
	tx.newLocks++
	if tx.taken.open > 0 {
		tx.taken.list = append(tx.taken.list, takenLock{heldLock{res, added}, tx.taken.last})
	}
}

// ReleaseLocks releases the locks that were taken after the given mark. The caller must ensure that no change made under those locks is
// committed.
func (tx *Tx) ReleaseLocks(since LockMark) {
	var inLockTable []heldLock
	if tx.buffered != nil {
		var err error
		if inLockTable, err = tx.releaseBuffered(since); tx.fail(err) != nil {
			return
		}
	}
	list := tx.taken.list
	for ; len(list) > 0 && list[len(list)-1].after >= since; list = list[:len(list)-1] {
		tx.unlock(list[len(list)-1].heldLock)
	}
	tx.taken.list = list
	for _, l := range inLockTable {
		tx.unlock(l)
	}
}

// unlock releases the modes l.modes of a lock. It keeps any of them that the write buffer also records for the row, because the transaction
// took those earlier.
func (tx *Tx) unlock(l heldLock) {
	// The version that was remembered for the last locked row may go stale once a lock is released.
	tx.lastLocked = lastLocked{}
	if l.isRow() && tx.buffered != nil {
		older, err := tx.bufferedModes(l.Resource)
		if tx.fail(err) != nil {
			return
		}
		l.modes &^= older
	}
	// An empty key is the lock of a whole relation, which the transaction also lists in fastPath or in strongLocks.
	if l.Key == "" {
		tx.fastPath.forget(l.ID, l.modes)
		if have, ok := tx.strongLocks[l.ID]; ok {
			tx.strongLocks[l.ID] = have &^ l.modes
		}
	}
	tx.seq.mu.Lock()
	defer tx.seq.mu.Unlock()
	tx.seq.mu.locks.releaseModes(tx, l.Resource, l.modes)
}
