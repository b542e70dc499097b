package txn

import "github.com/miracledb/miracledb/internal/delta"

// rewrittenTables is the set of tables whose only changes in a transaction are rows that ALTER TABLE has copied. An ALTER TABLE that
// rewrites a table creates a replacement table with a new id, and copies the old table's rows into it. The set has the ids of such
// replacements.
type rewrittenTables map[delta.RelationID]bool

// Rewrite calls move, which must copy the rows of the table old into next, its replacement in an ALTER TABLE. The commit marks the records
// of those rows as copies, unless the transaction also changes either table in another way.
func (tx *Tx) Rewrite(old, next delta.RelationID, move func() error) error {
	unchanged := tx.rewritten[old] || !tx.Changed(old)
	if err := move(); err != nil || !unchanged {
		return err
	}
	if tx.rewritten == nil {
		tx.rewritten = rewrittenTables{}
	}
	tx.rewritten[next] = true
	return nil
}

// OnlyRewrote reports whether all changes of a table are rows that ALTER TABLE has copied from the table that it replaces.
func (tx *Tx) OnlyRewrote(table delta.RelationID) bool { return tx.rewritten[table] }
