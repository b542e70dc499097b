package catalog

import "github.com/miracledb/miracledb/internal/delta"

// Temporary objects are not logged. A session adds them to its own snapshots of the catalog, in a schema that no other session sees. Their
// ids are in this range, and are reused after each start of the server.
const (
	FirstTemporaryID delta.RelationID = 1 << 27
	lastTemporaryID  delta.RelationID = 1<<28 - 1
	// TemporarySchema is the schema of a session's temporary relations.
	TemporarySchema = "pg_temp"
)

// IsTemporary reports whether an id is that of a temporary object.
func IsTemporary(id delta.RelationID) bool { return id >= FirstTemporaryID && id <= lastTemporaryID }

// Temporary reports whether the relation lives in one session.
func (r *Relation) Temporary() bool { return IsTemporary(r.ID) }

// OnCommit says what becomes of a temporary table's rows when a transaction has committed.
type OnCommit string

// These are the ON COMMIT actions. The zero value keeps the rows.
const (
	OnCommitDelete OnCommit = "delete rows"
	OnCommitDrop   OnCommit = "drop"
)
