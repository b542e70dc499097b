package txn

import (
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/views/catalog"
)

// truncation says that the transaction sees none of the committed rows of a table, and none of the entries of its indexes.
type truncation struct {
	table delta.RelationID
	id    delta.RelationID // of the table, or of one of its indexes
}

type truncations []truncation

func (list truncations) has(id delta.RelationID) bool {
	return slices.ContainsFunc(list, func(t truncation) bool { return t.id == id })
}

// Truncate hides the committed rows of a table from the transaction, which must hold the table's ACCESS EXCLUSIVE lock. Rows that the
// transaction has written itself stay visible. Before the commit, the caller must call TakeTruncated and delete the hidden rows.
func (tx *Tx) Truncate(rel *catalog.Relation) {
	if tx.Truncated(rel.ID) {
		return
	}
	delete(tx.rewritten, rel.ID)
	tx.truncated = append(tx.truncated, truncation{rel.ID, rel.ID})
	for x := range rel.IndexesWithEntries() {
		tx.truncated = append(tx.truncated, truncation{rel.ID, x.ID})
	}
}

// Truncated reports whether a TRUNCATE of this transaction hides the committed rows of a table, or the entries of an index.
func (tx *Tx) Truncated(id delta.RelationID) bool { return tx.truncated.has(id) }

// Truncated reports whether TRUNCATE had hidden the committed rows of a table, or the entries of an index, as of Freeze.
func (f *Frozen) Truncated(id delta.RelationID) bool { return f.truncated.has(id) }

// TakeTruncated returns the tables that the transaction has truncated. TRUNCATE has only hidden their committed rows, and this call makes
// those rows visible again so that the caller can delete them before the commit. No further statement may run in the transaction.
func (tx *Tx) TakeTruncated() (tables []delta.RelationID) {
	for _, t := range tx.truncated {
		if t.id == t.table {
			tables = append(tables, t.id)
		}
	}
	tx.truncated = nil
	return tables
}

// Truncates reports whether TRUNCATE has hidden rows that are still to be deleted before the commit.
func (tx *Tx) Truncates() bool { return len(tx.truncated) > 0 }
