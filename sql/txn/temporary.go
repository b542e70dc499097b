package txn

import "github.com/miracledb/miracledb/views/catalog"

// TakeTemporary removes from the transaction the definitions of temporary objects and the changes of temporary tables, which are never
// written to the log. It returns the definitions and the last change of each row. It is called once, right before Commit.
func (tx *Tx) TakeTemporary() (defined []*catalog.Record, changed []Change) {
	for rel := range tx.changes.Relations {
		if !rel.Temporary() {
			continue
		}
		err := tx.Each(rel.ID, func(c Change) error {
			changed = append(changed, c)
			return nil
		})
		if tx.fail(err) != nil {
			return nil, nil // The commit reports the error.
		}
		tx.changes.Redefine(rel.ID, nil)
	}
	var rest []*catalog.Record
	for _, r := range tx.catalogRecords {
		if catalog.IsTemporary(r.ID) {
			defined = append(defined, r)
		} else {
			rest = append(rest, r)
		}
	}
	tx.catalogRecords = rest
	return defined, changed
}
