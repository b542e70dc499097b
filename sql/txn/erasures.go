package txn

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/rows"
)

// An erasure removes all data of one key, from the log too. A transaction requests it with a catalog record, which names the key only by a
// digest. This file lists a transaction's erasures, and refuses new rows of the erased keys. It also lets a caller forbid all new rows of a
// relation (ForbidNewRows).

// Erasures returns the erasures that the transaction has defined.
func (tx *Tx) Erasures() (list []log.Erased) {
	for i := 0; tx.erases && i < len(tx.catalogRecords); i++ {
		if e := tx.catalogRecords[i].Erasure; e != nil {
			list = append(list, e.Listed()...)
		}
	}
	return list
}

// Erases reports whether the transaction may have erased a key.
func (f *Frozen) Erases() bool { return f.tx != nil && f.tx.erases }

// checkNotErased refuses a new row whose key the transaction has erased. An erasure removes all records of the key up to and including the
// transaction's own append, so the new row would be lost.
func (tx *Tx) checkNotErased(c *Change) error {
	if !tx.erases || c.New == nil || c.Relation.ErasableKey() == nil {
		return nil
	}
	digest := rows.Digest(c.Relation, c.New)
	if slices.ContainsFunc(tx.Erasures(), func(e log.Erased) bool { return e.Digest == digest }) {
		return errs.SQL(codes.ObjectNotInPrerequisiteState, "this transaction has erased the key from %q", c.Relation.Name).WithHint("Commit first.")
	}
	return nil
}

// ForbidNewRows makes the commit fail with the error refusal if the transaction adds a row to the relation, whether before or after this
// call.
func (tx *Tx) ForbidNewRows(rel delta.RelationID, refusal error) {
	if !slices.ContainsFunc(tx.forbidden, func(f forbiddenRows) bool { return f.rel == rel }) {
		tx.forbidden = append(tx.forbidden, forbiddenRows{rel, refusal})
	}
}

type forbiddenRows struct {
	rel     delta.RelationID
	refusal error
}

func (tx *Tx) checkForbidden() (err error) {
	for _, f := range tx.forbidden {
		if err == nil {
			err = tx.Each(f.rel, func(c Change) error {
				if c.New != nil {
					return f.refusal
				}
				return nil
			})
		}
	}
	return err
}
