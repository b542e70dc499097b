package txn

import (
	"slices"

	"github.com/miracledb/miracledb/views/catalog"
)

// TakeTemporary takes the definitions of temporary objects, and the last change of each row of a temporary table, out of the transaction: they go
// to no log. It is called once, right before Commit.
func (tx *Tx) TakeTemporary() (defined []*catalog.Record, changed []Change) {
	for i, c := range tx.changes {
		if c.Relation.Temporary() && tx.recent.latest.at(Resource{c.Relation.ID, string(c.Key)}) == i {
			changed = append(changed, c)
		}
	}
	if len(changed) > 0 {
		tx.changes = slices.DeleteFunc(slices.Clone(tx.changes), func(c Change) bool { return c.Relation.Temporary() })
		tx.indexChanges()
	}
	var rest []*catalog.Record
	for _, r := range tx.records {
		if catalog.IsTemporary(r.ID) {
			defined = append(defined, r)
		} else {
			rest = append(rest, r)
		}
	}
	tx.records = rest
	return defined, changed
}
