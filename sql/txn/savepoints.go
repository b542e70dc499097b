package txn

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

type savepoint struct {
	name    string
	count   int // of all changes
	changes []Change
	records int
	claimed int
	size    int64
}

// Savepoint marks a place to come back to.
func (tx *Tx) Savepoint(name string) {
	tx.savepoints = append(tx.savepoints, savepoint{name, tx.Count(), tx.changes, len(tx.records), len(tx.claimed), tx.size})
}

// Savepoints is how many places there are to come back to.
func (tx *Tx) Savepoints() int { return len(tx.savepoints) }

// HasSavepoint reports whether there is a place to come back to.
func (tx *Tx) HasSavepoint() bool { return len(tx.savepoints) > 0 }

// RollbackTo undoes what came after the savepoint, which stays; locks stay too. Release forgets it and later ones.
func (tx *Tx) RollbackTo(name string) error {
	i, err := tx.find(name)
	if err != nil {
		return err
	}
	sp := tx.savepoints[i]
	tx.savepoints = tx.savepoints[:i+1]
	if tx.disk != nil {
		tx.disk.define(tx.records[:sp.records])
		if sp.count < tx.disk.count {
			tx.changes, tx.records, tx.size, tx.claims, tx.claimed = nil, tx.records[:sp.records], 0, nil, nil
			clear(tx.latest)
			return tx.rollbackDisk(sp.count)
		}
	}
	tx.changes, tx.records, tx.size = sp.changes, tx.records[:sp.records], sp.size
	if tx.frozen > 0 {
		tx.changes = slices.Clip(tx.changes) // what comes next must not take the place of what is read
	}
	for _, c := range slices.Backward(tx.claimed[sp.claimed:]) {
		if c.had {
			tx.claims[c.entry] = c.key
		} else {
			delete(tx.claims, c.entry)
		}
	}
	tx.claimed = tx.claimed[:sp.claimed]
	tx.index()
	return nil
}

// rollbackDisk forgets the changes on disk from an ordinal on. After an error the transaction cannot commit.
func (tx *Tx) rollbackDisk(to int) error {
	err := tx.disk.rollback(to)
	tx.seq.mu.Lock()
	defer tx.seq.mu.Unlock()
	if err != nil {
		tx.broken = err
		return err
	}
	tx.disk.loaded.truncate(tx.disk.size) // the ordered map has their locks now
	return nil
}

// index finds the last change of each row anew.
func (tx *Tx) index() {
	clear(tx.latest)
	lastChanges(tx.latest, tx.changes)
}

// Release forgets a savepoint and those after it.
func (tx *Tx) Release(name string) error {
	i, err := tx.find(name)
	if err == nil {
		tx.savepoints = tx.savepoints[:i]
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
