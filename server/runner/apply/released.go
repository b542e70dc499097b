package apply

import (
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/rows"
)

// parentExistsLegacy is parentExists as it behaved before catalog.ReferenceSemantics, for a unique index of the change's own table. It mistakes
// the row's primary key for a value of that index, and counts a stored value that the change replaces. Replays depend on it, so it must
// never change.
func parentExistsLegacy(to rows.Reference, c *ingest.RecordChange, stored bool) bool {
	return stored || string(to.Key) == string(c.Key)
}
