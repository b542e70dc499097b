package apply

import (
	"bytes"
	"cmp"
	"slices"
	"sync/atomic"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// This file builds a new index from its table's stored rows when the applier reaches the index's definition, unless a session has built the
// entries in advance (staged.go). The index is built before the row changes of the same append are applied.

// indexProgress is the progress of building a new index.
type indexProgress struct {
	relation, index delta.RelationID
	rows            int64 // the number of the table's rows
	done            atomic.Int64
}

// fillIndex writes the entries of a new index for all stored rows of its table, unless a session has already written them.
func (a *Applier) fillIndex(added newIndex) error {
	rel, x := added.rel, added.index
	p := &indexProgress{relation: rel.ID, index: x.ID, rows: a.o.Tables.Stats(rel.ID).Rows}
	// endFills may have to restore entries of a unique index at the end of the append, even if a session has built the index.
	if x.Unique && p.rows > 0 {
		a.newUnique = append(a.newUnique, newUnique{rel: rel, index: x})
	}
	if added.isStaged {
		return nil
	}
	// Several Appliers may build indexes at once, and only the first one reports its progress.
	a.indexInProgress.CompareAndSwap(nil, p)
	defer a.indexInProgress.CompareAndSwap(p, nil)
	return a.batch.Fill(x.ID, rel.ID, func(key, encoded []byte) ([][]byte, error) {
		p.done.Add(1)
		r, err := rows.Decode(rel, encoded)
		if err != nil {
			return nil, err
		}
		return rows.Entries(rel, x, r, key), nil
	})
}

// newUnique is a unique index that the current append creates. It is built from the rows as they were before that append, which may contain
// duplicates that the same append removes. Duplicates share one index entry, so removing one of them may remove the entry that the remaining
// row needs. endFills restores such entries.
type newUnique struct {
	rel     *catalog.Relation
	index   *catalog.Index
	vacated *spill.Tally // the primary keys of the rows whose indexed value is deleted or changed, or nil if there are none
}

// noteVacated records that the row with the given primary key loses its value in a unique index. It does nothing unless the current append has
// created that index.
func (a *Applier) noteVacated(index delta.RelationID, key []byte) error {
	i := slices.IndexFunc(a.newUnique, func(u newUnique) bool { return u.index.ID == index })
	if i < 0 {
		return nil
	}
	u := &a.newUnique[i]
	if u.vacated == nil {
		u.vacated = a.o.Tally()
	}
	return u.vacated.Add(key, 1)
}

// endFills runs at the end of an append, whose error is err. It restores the missing entries of the unique indexes that the append has created
// (see newUnique). If err is not nil, it only frees the temporary data and returns err.
func (a *Applier) endFills(err error) error {
	if err == nil && len(a.newUnique) > 0 {
		err = a.writeRuns()
	}
	for _, u := range a.newUnique {
		if u.vacated == nil {
			continue
		}
		if err == nil {
			err = a.restoreEntries(u)
		}
		u.vacated.Close()
	}
	a.newUnique = nil
	return err
}

// restoreEntries adds the missing entries of a new unique index. It scans the stored rows, and skips those whose indexed value the append has
// deleted or changed (u.vacated).
func (a *Applier) restoreEntries(u newUnique) error {
	it := a.batch.StoredRows(u.rel.ID, nil)
	more := it.Next()
	// restoreBefore restores the entries of the rows before key, and skips the row at key. With a nil key it handles all remaining rows.
	restoreBefore := func(key []byte, _ int64) (err error) {
		for ; more && err == nil; more = it.Next() {
			if key != nil && bytes.Compare(it.Key(), key) > 0 {
				break
			}
			if !bytes.Equal(it.Key(), key) {
				err = a.restoreEntry(u, it.Key(), it.Value())
			}
		}
		return err
	}
	err := u.vacated.Each(restoreBefore)
	if err == nil {
		err = restoreBefore(nil, 0)
	}
	closeErr := it.Close()
	return cmp.Or(err, closeErr)
}

func (a *Applier) restoreEntry(u newUnique, key, encoded []byte) error {
	r, err := rows.Decode(u.rel, encoded)
	if err != nil {
		return err
	}
	entry, ok := rows.Entry(u.rel, u.index, r)
	// A row with a NULL in the index, or one that a partial index excludes, cannot have shared its entry with a duplicate.
	if !ok {
		return nil
	}
	if _, found, err := a.batch.GetIndex(u.index.ID, entry); found || err != nil {
		return err
	}
	return a.batch.SetIndex(u.index.ID, entry, key)
}

// Filling reports which index is being built, the number of its table's rows, and how many of them are done. ok is false if no index is
// being built.
func (a *Applier) Filling() (relation, index delta.RelationID, rows, done int64, ok bool) {
	f := cmp.Or(a.indexInProgress.Load(), a.staged.findFilling())
	if f == nil {
		return 0, 0, 0, 0, false
	}
	return f.relation, f.index, f.rows, min(f.done.Load(), f.rows), true
}
