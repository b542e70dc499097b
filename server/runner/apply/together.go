package apply

import (
	"cmp"

	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/rows"
)

// Rows that a producer writes in one append may reference each other, as two employees who are each other's deputy. Neither row passes its
// foreign key alone, so both wait in the waitList (constraints.go). This file applies such rows together.

// applyCycles applies the waiting changes of one append that are blocked only by each other, because their references form a cycle. It assumes
// at first that all waiting rows exist, then repeatedly excludes the rows that would still violate a constraint, and applies the rest.
func (a *Applier) applyCycles(l *waitList) error {
	in := make([]bool, len(l.entries)) // in[i] says that change i is still a candidate to be applied.
	var queue []int
	for i := range in {
		var err error
		if in[i], err = a.assumeAdded(l, i); err != nil {
			return err
		}
		if in[i] {
			queue = append(queue, i)
		}
	}
	needed := map[int][]int{} // needed[j] lists the changes that reference a row or value which change j adds.
	for ; len(queue) > 0; queue = queue[1:] {
		i := queue[0]
		if !in[i] {
			continue
		}
		suppliers, o, err := a.checkInCycle(l, i, in)
		if err != nil {
			return err
		}
		for _, j := range suppliers {
			needed[j] = append(needed[j], i)
		}
		// Change i still violates a constraint. It is excluded, and the changes that rely on it are checked again.
		if o != nil {
			in[i] = false
			queue = append(queue, needed[i]...)
		}
	}
	for i := range in {
		if !in[i] {
			continue
		}
		w, err := l.load(i)
		if err != nil {
			return err
		}
		l.entries[i].state = admitted
		if err := a.writeRow(w.change); err != nil {
			return err
		}
	}
	return nil
}

// assumeAdded records in l the primary key and the unique values that the blocked change i would add, so that checkInCycle can resolve
// references to them. It reports whether the change may be part of a cycle of references.
func (a *Applier) assumeAdded(l *waitList, i int) (bool, error) {
	if l.entries[i].state != stillBlocked {
		return false, nil
	}
	w, err := l.load(i)
	// A deletion adds nothing that another row could reference.
	if err != nil || w.change.Row == nil {
		return false, err
	}
	c := w.change
	if takes, err := a.replacesReferencedValue(c); takes || err != nil {
		return false, err
	}
	if err := l.makeRoom(); err != nil {
		return false, err
	}
	l.set(bySupplied, dependencyKey(c.Relation.ID, c.Key), i)
	for x, entry := range rows.Unique(c.Relation, c.Row) {
		at := dependencyKey(x.ID, entry)
		if _, taken, err := l.find(bySupplied, at); taken || err != nil {
			return false, err // Of two rows with the same unique value, only the first can be applied.
		}
		l.set(bySupplied, at, i)
	}
	return true, nil
}

// checkInCycle checks the blocked change i against its constraints, as if each change j for which assumed[j] is true were applied with it. It
// returns the violation that remains, or nil. suppliers are the assumed changes that add a row which change i references.
func (a *Applier) checkInCycle(l *waitList, i int, assumed []bool) (suppliers []int, _ *violation, _ error) {
	w, err := l.load(i)
	if err != nil {
		return nil, nil, err
	}
	o, err := a.findViolation(w.change, func(to rows.Reference) (bool, error) {
		// The reference is to a unique index, or to the parent table's primary key if to.Index is 0.
		j, found, err := l.find(bySupplied, dependencyKey(cmp.Or(to.Index, to.Parent.ID), to.Key))
		if !found || !assumed[j] {
			return false, err
		}
		suppliers = append(suppliers, j)
		return true, err
	})
	return suppliers, o, err
}

// replacesReferencedValue reports whether a change replaces a unique value that a foreign key may reference. Such a change must not be applied
// as part of a cycle, because only applyChecked checks the referencing rows and applies their ON UPDATE actions. Early releases lacked this
// rule, so it returns false for their tables (Mapping 0), and a replay gives the same rows.
func (a *Applier) replacesReferencedValue(c *ingest.RecordChange) (bool, error) {
	if c.Relation.Mapping == 0 {
		return false, nil
	}
	encoded, found, err := a.batch.Get(c.Relation.ID, c.Key)
	if err != nil || !found {
		return false, err
	}
	old, err := rows.Decode(c.Relation, encoded)
	if err != nil {
		return false, err
	}
	for _, fk := range rows.Referring(a.o.Catalog.Current(), c.Relation) {
		was, had := rows.ParentKey(c.Relation, fk, old)
		if is, has := rows.ParentKey(c.Relation, fk, c.Row); had && (!has || string(is) != string(was)) {
			return true, nil
		}
	}
	return false, nil
}
