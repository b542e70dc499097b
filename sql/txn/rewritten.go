package txn

import "github.com/miracledb/miracledb/internal/delta"

// rewrittenTables has the tables whose changes in a transaction are all copies of their predecessors' rows. An ALTER TABLE that rewrites a table
// creates a successor with a new id, and copies the rows of the predecessor into it.
type rewrittenTables map[delta.RelationID]bool

// Rewrite calls move, which copies the rows of a table into its successor. Their records say that they are copies, unless the
// transaction changes either table in another way.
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
