package apply

import (
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/rows"
)

// parentExistsLegacy checks a foreign key to a unique index of the same table, in the faulty way of the releases before
// catalog.ReferenceSemantics. stored says that the index has the referenced value. The check has two faults: it takes the changed row's
// primary key for a value of that index, and it accepts a stored value that the change replaces. A replay must give the same rows as those
// releases did, so this function must never change.
func parentExistsLegacy(to rows.Reference, c *ingest.RecordChange, stored bool) bool {
	return stored || string(to.Key) == string(c.Key)
}
