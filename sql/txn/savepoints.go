package txn

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

type savepoint struct {
	name       string
	at         place // in the file; changes and claimed come after it
	changes    []Change
	records    int
	claimed    []claim
	size       int64
	truncated  int
	boundaries int
	command    command
	// locks is zero for the savepoint of a statement, which keeps its locks.
	locks LockMark
	// redefined says that a later definition has dropped or widened changes, so a spill does not write those of the savepoint. It keeps them
	// in memory.
	redefined bool
}

// Savepoint marks a place to come back to. RollbackTo releases the locks that are taken after it.
func (tx *Tx) Savepoint(name string) {
	tx.SavepointKeepingLocks(name)
	tx.savepoints[len(tx.savepoints)-1].locks = tx.MarkLocks()
}

// SavepointKeepingLocks is Savepoint for a statement that may start again: the locks stay, so that the next attempt need not wait for them.
func (tx *Tx) SavepointKeepingLocks(name string) {
	sp := savepoint{name: name, changes: tx.changes, records: len(tx.records), claimed: tx.claimed, size: tx.size, truncated: len(tx.truncated), boundaries: len(tx.boundaries)}
	sp.command = tx.command
	if tx.disk != nil {
		sp.at = tx.disk.end()
	}
	tx.savepoints = append(tx.savepoints, sp)
}

// placeSavepoints moves the savepoints to disk whose changes and claims a spill has just written. The savepoints before next are done;
// it gives the new next.
func (tx *Tx) placeSavepoints(next, changes, claims int) int {
	for ; next < len(tx.savepoints); next++ {
		sp := &tx.savepoints[next]
		if sp.redefined || len(sp.changes)+len(sp.claimed) == 0 {
			continue
		}
		if len(sp.changes) > changes || len(sp.claimed) > claims {
			break
		}
		sp.at, sp.changes, sp.claimed, sp.size = tx.disk.end(), nil, nil, 0
	}
	return next
}

// Savepoints is how many places there are to come back to.
func (tx *Tx) Savepoints() int { return len(tx.savepoints) }

// HasSavepoint reports whether there is a place to come back to.
func (tx *Tx) HasSavepoint() bool { return len(tx.savepoints) > 0 }

// RollbackTo undoes what came after the savepoint, which stays.
func (tx *Tx) RollbackTo(name string) error {
	i, err := tx.find(name)
	if err != nil {
		return err
	}
	if err := tx.failure(); err != nil {
		return err
	}
	tx.keepSavepoints(i + 1)
	tx.boundaries = tx.boundaries[:tx.savepoints[i].boundaries]
	tx.command = tx.savepoints[i].command
	if err := tx.undo(tx.savepoints[i]); err != nil {
		return err
	}
	tx.ReleaseSinceSavepoint()
	return nil
}

// ReleaseSinceSavepoint releases the locks that were taken after the last savepoint. Nothing but a rollback, at least to that
// savepoint, may follow.
func (tx *Tx) ReleaseSinceSavepoint() {
	if mark := tx.savepoints[len(tx.savepoints)-1].locks; mark != 0 {
		tx.ReleaseLocks(mark)
	}
}

// keepSavepoints forgets all savepoints but the first n.
func (tx *Tx) keepSavepoints(n int) {
	for i := n; i < len(tx.savepoints); i++ {
		if tx.savepoints[i].locks != 0 {
			tx.ForgetMark()
		}
	}
	tx.savepoints = tx.savepoints[:n]
}

// undo forgets the changes and definitions after a savepoint.
func (tx *Tx) undo(sp savepoint) error {
	tx.truncated = slices.Clip(tx.truncated[:sp.truncated])
	if sp.records < len(tx.records) {
		tx.forgetOrders()
	}
	if tx.disk != nil {
		tx.disk.define(tx.records[:sp.records])
		if sp.at != tx.disk.end() {
			return tx.rollbackSpilled(sp)
		}
	}
	all := tx.changes
	tx.changes, tx.records, tx.size = sp.changes, tx.records[:sp.records], sp.size
	undoneIsRead := slices.ContainsFunc(tx.frozen, func(n int) bool { return n > len(sp.changes) })
	if undoneIsRead && len(all) > len(sp.changes) || sp.redefined {
		tx.changes = slices.Clip(tx.changes) // what comes next must not take the place of what is read
		tx.indexChanges()
	} else {
		tx.recent.truncate(all, len(sp.changes), len(tx.frozen) > 0)
	}
	for _, c := range slices.Backward(tx.claimed[len(sp.claimed):]) {
		if c.had {
			tx.claims[c.entry] = c.key
		} else {
			delete(tx.claims, c.entry)
		}
	}
	tx.claimed = sp.claimed
	return nil
}

// failure is the error of the disk that has ended the transaction; nil: none.
func (tx *Tx) failure() error {
	tx.seq.mu.Lock()
	defer tx.seq.mu.Unlock()
	return tx.broken
}

// rollbackSpilled goes back to a savepoint after which changes have gone to disk.
func (tx *Tx) rollbackSpilled(sp savepoint) error {
	tx.changes, tx.claimed, tx.records, tx.size = slices.Clip(sp.changes), slices.Clip(sp.claimed), tx.records[:sp.records], sp.size
	tx.claims = map[Resource][]byte{}
	for _, c := range tx.claimed {
		tx.claims[c.entry] = c.now
	}
	tx.indexChanges()
	return tx.rollbackDisk(sp.at)
}

// detachChanges copies the changes in memory before a definition alters them. Savepoints keep the originals.
func (tx *Tx) detachChanges() {
	tx.changes = slices.Clone(tx.changes)
	for i := range tx.savepoints {
		tx.savepoints[i].redefined = true
	}
}

// rollbackDisk forgets the changes on disk from a place on. After an error the transaction cannot commit.
func (tx *Tx) rollbackDisk(to place) error {
	if err := tx.disk.rollback(to); err != nil {
		return tx.fail(err)
	}
	tx.seq.mu.Lock()
	defer tx.seq.mu.Unlock()
	tx.disk.loaded.truncate(tx.disk.file.Flushed()) // the ordered map has their locks now
	return nil
}

// Release forgets a savepoint and those after it.
func (tx *Tx) Release(name string) error {
	i, err := tx.find(name)
	if err == nil {
		tx.keepSavepoints(i)
	}
	return err
}

func (tx *Tx) find(name string) (int, error) {
	for i := len(tx.savepoints) - 1; i >= 0; i-- {
		if tx.savepoints[i].name == name {
			return i, nil
		}
	}
	return 0, errs.SQL(codes.InvalidSavepointSpecification, "savepoint %q does not exist", name)
}
