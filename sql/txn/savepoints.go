package txn

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/txn/buffer"
)

// A savepoint records how far each of the transaction's lists has grown: its row changes, catalog records, truncated tables, and conditions
// on events (boundaries). A rollback to the savepoint cuts each list back, and releases the locks that were taken since.

type savepoint struct {
	name       string
	changes    buffer.Mark
	records    int
	truncated  int
	boundaries int
	forbidden  int
	command    command
	// locks is the point back to which a rollback releases locks. It is zero if a rollback keeps the locks (SavepointKeepingLocks).
	locks LockMark
}

// Savepoint sets a savepoint. RollbackTo releases the locks that are taken after it.
func (tx *Tx) Savepoint(name string) {
	tx.SavepointKeepingLocks(name)
	tx.savepoints[len(tx.savepoints)-1].locks = tx.MarkLocks()
}

// SavepointKeepingLocks is Savepoint for a statement that may start again: the locks stay, so that the next attempt need not wait for them.
func (tx *Tx) SavepointKeepingLocks(name string) {
	tx.savepoints = append(tx.savepoints, savepoint{
		name:       name,
		changes:    tx.changes.Mark(),
		records:    len(tx.catalogRecords),
		truncated:  len(tx.truncated),
		boundaries: len(tx.boundaries),
		forbidden:  len(tx.forbidden),
		command:    tx.command,
	})
}

// Savepoints returns the number of savepoints.
func (tx *Tx) Savepoints() int { return len(tx.savepoints) }

// HasSavepoint reports whether there is a savepoint.
func (tx *Tx) HasSavepoint() bool { return len(tx.savepoints) > 0 }

// RollbackTo undoes what came after the savepoint, which stays.
func (tx *Tx) RollbackTo(name string) error {
	i, err := tx.findSavepoint(name)
	if err != nil {
		return err
	}
	if err := tx.failure(); err != nil {
		return err
	}
	tx.keepSavepoints(i + 1)
	tx.boundaries = tx.boundaries[:tx.savepoints[i].boundaries]
	tx.forbidden = tx.forbidden[:tx.savepoints[i].forbidden]
	tx.command = tx.savepoints[i].command
	if err := tx.undo(tx.savepoints[i]); err != nil {
		return err
	}
	tx.ReleaseSinceSavepoint()
	return nil
}

// ReleaseSinceSavepoint releases the locks that were taken after the last savepoint. Any changes since that savepoint lose their protection,
// so the transaction must not continue until they are rolled back.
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
	// DDL is being undone. The buffer finds its sorted copies of the changes by the ids of indexes and tables, which later DDL may reuse.
	if sp.records < len(tx.catalogRecords) {
		tx.changes.ForgetOrders()
	}
	tx.catalogRecords = tx.catalogRecords[:sp.records]
	return tx.fail(tx.changes.Rollback(sp.changes))
}

// failure returns the disk error that has ended the transaction, or nil.
func (tx *Tx) failure() error {
	tx.seq.mu.Lock()
	defer tx.seq.mu.Unlock()
	return tx.diskErr
}

// Release forgets a savepoint and those after it.
func (tx *Tx) Release(name string) error {
	i, err := tx.findSavepoint(name)
	if err == nil {
		tx.keepSavepoints(i)
	}
	return err
}

func (tx *Tx) findSavepoint(name string) (int, error) {
	for i := len(tx.savepoints) - 1; i >= 0; i-- {
		if tx.savepoints[i].name == name {
			return i, nil
		}
	}
	return 0, errs.SQL(codes.InvalidSavepointSpecification, "savepoint %q does not exist", name)
}
