package apply

import (
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/rows"
)

// admitCycles applies the waiting changes of one append that are blocked only by each other, because their references form a cycle. It assumes
// at first that all waiting rows exist, then repeatedly excludes the rows that would still violate a constraint, and applies the rest.
func (a *Applier) admitCycles() error {
	at := map[string]int{} // the waiting change that supplies each row or unique value
	in := make([]bool, len(a.waiting))
	for i := range a.waiting {
		w := &a.waiting[i]
		if w.over || w.fault.Reason == "" || w.change.Row == nil {
			continue
		}
		if takes, err := a.takesReferredValue(w.change); err != nil {
			return err
		} else if takes {
			continue
		}
		in[i] = true
		at[place(w.change.Relation.ID, w.change.Key)] = i
		for x, entry := range rows.Unique(w.change.Relation, w.change.Row) {
			if _, taken := at[place(x.ID, entry)]; taken {
				in[i] = false // of two rows with the same unique value, only the first can be applied
				break
			}
			at[place(x.ID, entry)] = i
		}
	}
	needed := map[int][]int{}
	queue := make([]int, 0, len(in))
	for i := range in {
		queue = append(queue, i)
	}
	for len(queue) > 0 {
		i := queue[0]
		queue = queue[1:]
		if !in[i] {
			continue
		}
		o, err := a.conflict(a.waiting[i].change, func(to rows.Reference) bool {
			id := to.Index
			if id == 0 {
				id = to.Parent.ID
			}
			j, ok := at[place(id, to.Key)]
			if ok && in[j] {
				needed[j] = append(needed[j], i)
			}
			return ok && in[j]
		})
		if err != nil {
			return err
		}
		if o != nil {
			in[i] = false
			queue = append(queue, needed[i]...)
		}
	}
	for i := range in {
		if !in[i] {
			continue
		}
		w := &a.waiting[i]
		w.over, w.fault.Reason = true, ""
		if err := a.row(w.change); err != nil {
			return err
		}
	}
	return nil
}

// takesReferredValue reports whether a change replaces a unique value that a foreign key may reference. Only admit checks the referencing
// rows and applies their ON UPDATE actions, so such a change must not be applied as part of a cycle. Releases with Mapping 0 allowed that,
// and so must their replay.
func (a *Applier) takesReferredValue(c *ingest.RecordChange) (bool, error) {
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
		was, had := rows.Named(c.Relation, fk, old)
		if is, has := rows.Named(c.Relation, fk, c.Row); had && (!has || string(is) != string(was)) {
			return true, nil
		}
	}
	return false, nil
}
