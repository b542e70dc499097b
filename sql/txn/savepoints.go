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
	claimed []claim
	size    int64
	// redefined says that a later definition has dropped or widened changes, so a spill does not write those of the savepoint. It keeps them
	// in memory; spilled then says that the file has others in their place.
	redefined, spilled bool
}

// awaitsSpill reports whether the savepoint keeps changes that it takes for the next ones in the file.
func (sp savepoint) awaitsSpill() bool { return sp.redefined && !sp.spilled }

// Savepoint marks a place to come back to.
func (tx *Tx) Savepoint(name string) {
	tx.savepoints = append(tx.savepoints, savepoint{name: name, count: tx.Count(), changes: tx.changes, records: len(tx.records), claimed: tx.claimed, size: tx.size})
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
		if sp.spilled || sp.count < tx.disk.count {
			return tx.rollbackSpilled(sp)
		}
	}
	tx.changes, tx.records, tx.size = sp.changes, tx.records[:sp.records], sp.size
	if tx.frozen > 0 {
		tx.changes = slices.Clip(tx.changes) // what comes next must not take the place of what is read
	}
	for _, c := range slices.Backward(tx.claimed[len(sp.claimed):]) {
		if c.had {
			tx.claims[c.entry] = c.key
		} else {
			delete(tx.claims, c.entry)
		}
	}
	tx.claimed = sp.claimed
	tx.index()
	return nil
}

// rollbackSpilled goes back to a savepoint after which changes have gone to disk.
func (tx *Tx) rollbackSpilled(sp savepoint) error {
	tx.changes, tx.claimed, tx.records, tx.size = slices.Clip(sp.changes), slices.Clip(sp.claimed), tx.records[:sp.records], sp.size
	tx.claims = map[Resource][]byte{}
	for _, c := range tx.claimed {
		tx.claims[c.entry] = c.now
	}
	tx.index()
	if older := sp.count - len(sp.changes); older < tx.disk.count {
		return tx.rollbackDisk(older)
	}
	return nil
}

// detachChanges copies the changes in memory before a definition alters them. Savepoints keep the originals.
func (tx *Tx) detachChanges() {
	tx.changes = slices.Clone(tx.changes)
	for i := range tx.savepoints {
		tx.savepoints[i].redefined = true
	}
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
