package txn

import (
	"bytes"
	"iter"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/txn/buffer"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// This file is the transaction's interface to its write buffer (package buffer): it records changes of rows, and reads them back. Changes are
// numbered from 0, so "the first n changes" names an earlier state of the transaction. A claim records that a row has taken a value of a
// unique index.

// Change is one row's change.
type Change = buffer.Change

// Reader returns the changes that Tx.Each visits, a batch at a time.
type Reader = buffer.Reader

// Write records a row's change. The caller holds the row's lock. Errors: Unavailable when a large transaction finds no disk space.
func (tx *Tx) Write(c Change) error {
	if err := tx.checkNotErased(&c); err != nil {
		return err
	}
	// After this write, the table's changes are no longer only rows that ALTER TABLE has copied (rewritten.go).
	delete(tx.rewritten, c.Relation.ID)
	// If this is the row that was locked last, its stored version is kept with the change, which saves the applier a read (attached.go).
	var stored buffer.Stored
	if l := &tx.lastLocked; l.res.ID == c.Relation.ID && l.res.Key == string(c.Key) {
		stored = l.stored
	}
	if err := tx.changes.Write(&c, stored); err != nil {
		return err
	}
	if c.New == nil && !slices.Contains(tx.tablesWithDepartures, c.Relation.ID) {
		tx.tablesWithDepartures = append(tx.tablesWithDepartures, c.Relation.ID)
	}
	tx.removesRows = tx.removesRows || c.New == nil
	tx.writesTemporary = tx.writesTemporary || c.Relation.Temporary()
	if err := tx.limitLocks(); err != nil {
		return err
	}
	return tx.limitMemory(tx.seq.o.Spill)
}

// Claim records that the row with the primary key key takes the value entry of a unique index. The caller holds the lock on that entry.
func (tx *Tx) Claim(index delta.RelationID, entry, key []byte) error {
	if err := tx.changes.Claim(index, entry, key); err != nil {
		return err
	}
	return tx.limitMemory(tx.seq.o.Spill)
}

// Claimed returns the primary key of the row that this transaction has last given the value entry of a unique index. The row may have
// changed again since, so the caller must check whether it still has that value.
func (tx *Tx) Claimed(index delta.RelationID, entry []byte) ([]byte, bool) {
	claim, found := tx.lastRecord(index, entry, buffer.All)
	return claim.New, found
}

// lastRecord returns the last change of a key among the transaction's first n changes. A read error marks the transaction as failed.
func (tx *Tx) lastRecord(id delta.RelationID, key []byte, n int) (buffer.Record, bool) {
	r, found, err := tx.changes.Last(id, key, n)
	_ = tx.fail(err)
	return r, found
}

// Count returns the number of changes that the transaction has made.
func (tx *Tx) Count() int { return tx.changes.Count() }

// Size returns the approximate bytes of the keys and values of the changes in memory. Committing them takes a few times as much memory.
func (tx *Tx) Size() int64 { return tx.changes.Size() }

// Own returns this transaction's version of a row. changed is false if the transaction has not changed the row.
func (tx *Tx) Own(rel delta.RelationID, key []byte) (r row.Row, changed bool) {
	r, changed, err := tx.changes.Row(rel, key, buffer.All)
	_ = tx.fail(err)
	return r, changed
}

// Touched reports whether the transaction has changed the row at key since its first n changes.
func (tx *Tx) Touched(rel delta.RelationID, key []byte, n int) bool {
	r, found := tx.lastRecord(rel, key, buffer.All)
	return found && r.Number >= n
}

// Follow tracks a row through the transaction's own updates of its primary key. key is the row's primary key after the transaction's first n
// changes. Follow returns the row's present primary key, or nil if the transaction has deleted the row since.
func (tx *Tx) Follow(rel *catalog.Relation, key []row.Value, n int) ([]row.Value, error) {
	for {
		// Departure finds the next change that has removed the row from this key. Moved is the row under its new key, or nil after a delete.
		r, found, err := tx.changes.Departure(rel.ID, rows.KeyOf(nil, rel, key), n)
		if err != nil || found && r.Moved == nil {
			return nil, err
		}
		if !found {
			return key, nil
		}
		moved, err := rows.Decode(r.Relation, r.Moved)
		if err != nil {
			return nil, err
		}
		key, n = nil, r.Number+1
		for _, column := range rel.Key {
			key = append(key, moved[column])
		}
	}
}

// changedBefore reports whether one of the transaction's first n changes has changed the row res.
func (tx *Tx) changedBefore(res Resource, n int) bool {
	_, found := tx.lastRecord(res.ID, []byte(res.Key), n)
	return found
}

// Since calls fn with the transaction's changes after the first n, in order and in batches, including the changes that fn itself makes. A
// row may have changed again later, and Tx.Last returns its final version. If a change's relation has been dropped, the change has neither
// an old nor a new row.
func (tx *Tx) Since(n int, fn func([]Change) error) error { return tx.Between(n, buffer.All, fn) }

// Between is Since for the changes with the numbers in [from, to).
func (tx *Tx) Between(from, to int, fn func([]Change) error) error {
	for from < min(to, tx.Count()) {
		changes, err := tx.changes.Changes(from, to)
		if err != nil {
			return err
		}
		if err := fn(changes); err != nil {
			return err
		}
		from += len(changes)
	}
	return nil
}

// Last returns the transaction's final version of the row that c changes, or nil if the row is deleted. c must come from Tx.Since.
func (tx *Tx) Last(c *Change) row.Row {
	// If the transaction has changed no row of the relation twice, c itself is the final version.
	if c.Relation.Keyed() && !tx.changes.Repeats(c.Relation.ID) {
		return c.New
	}
	r, _ := tx.Own(c.Relation.ID, c.Key)
	return r
}

// Relations yields the relations whose rows the transaction has changed, each with the definition that it had for those changes. A relation
// may be yielded several times.
func (tx *Tx) Relations() iter.Seq[*catalog.Relation] { return tx.changes.Relations }

// Changed reports whether rows of a relation have changed.
func (tx *Tx) Changed(rel delta.RelationID) bool { return tx.Truncated(rel) || tx.changes.Changed(rel) }

// Each calls fn with the transaction's changes of a relation. If the relation has a primary key, fn gets only the last change of each row.
// Otherwise it gets every appended row.
func (tx *Tx) Each(rel delta.RelationID, fn func(Change) error) error {
	f := tx.Freeze()
	defer f.Close()
	for r := f.Read(rel); ; {
		cs, err := r.Next()
		if err != nil || len(cs) == 0 {
			return err
		}
		for _, c := range cs {
			if err := fn(c); err != nil {
				return err
			}
		}
	}
}

// Frozen is a transaction's changes as of the start of a statement. The statement's scans read it, so they do not see what is written while
// their rows are fetched. The zero Frozen has no changes.
type Frozen struct {
	*buffer.Snapshot
	tx        *Tx
	truncated truncations
}

// Freeze returns the changes so far. The caller closes the result.
func (tx *Tx) Freeze() Frozen { return Frozen{tx.changes.Snapshot(), tx, tx.truncated} }

// Close releases the snapshot of the changes.
func (f *Frozen) Close() {
	f.Snapshot.Close()
	*f = Frozen{}
}

// Dirty reports whether there are changes.
func (f *Frozen) Dirty() bool { return f.Count() > 0 }

// Own returns the transaction's version of a row as of Freeze. changed is false if it had not changed the row.
func (f *Frozen) Own(rel delta.RelationID, key []byte) (r row.Row, changed bool) {
	r, changed, err := f.Row(rel, key)
	_ = f.tx.fail(err)
	return r, changed
}

// Table is the part of a Frozen that concerns one keyed relation. It implements exec.OwnRows.
type Table struct {
	f   *Frozen
	rel *catalog.Relation
}

// Table returns the changes of a keyed relation.
func (f *Frozen) Table(rel *catalog.Relation) Table { return Table{f, rel} }

// Row returns the transaction's version of the row at key. changed is false if it had not changed the row.
func (t Table) Row(key []byte) (r row.Row, changed bool) { return t.f.Own(t.rel.ID, key) }

// Entries returns up to n entries of the transaction's own rows in an index, as buffer.Snapshot.Entries does. It also reports a disk error
// from an earlier call of Row, which cannot return one.
func (t Table) Entries(x *catalog.Index, lower, upper []byte, reverse bool, n int) ([]rows.Pair, error) {
	found, err := t.f.Entries(t.rel, x, lower, upper, reverse, n)
	if err == nil && t.f.Large(t.rel.ID) {
		err = t.f.tx.failure()
	}
	return found, err
}

// Lookup calls fn with the key of each row that has a value, as rows.Entry encodes it, in an ordered index.
func (t Table) Lookup(x *catalog.Index, value []byte, fn func(key []byte) error) error {
	const chunk = 256
	for lower := value; ; {
		entries, err := t.Entries(x, lower, row.After(value), false, chunk)
		for i := 0; i < len(entries) && err == nil; i++ {
			// An entry may belong to another version of the row, so the row's own entry is computed and compared.
			if r, _ := t.Row(entries[i].Key); r != nil {
				if entry, _ := rows.Entry(t.rel, x, r); bytes.Equal(entry, value) {
					err = fn(entries[i].Key)
				}
			}
		}
		if err != nil || len(entries) < chunk {
			return err
		}
		// Appending a zero byte gives the least key after the last entry, where the next chunk begins.
		lower = append(bytes.Clone(entries[chunk-1].Entry), 0)
	}
}
