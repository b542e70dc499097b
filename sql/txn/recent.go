package txn

import (
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
)

// recent indexes the changes in memory. It never loses or alters a change that a Frozen reads: the transaction gets a new index
// instead.
type recent struct {
	latest   resourceMap[int] // index of the last change of a row
	previous []int32          // for each change, the one before of the same row; -1: none
	firsts   []firstChange
	orders   []*memoryOrder
}

// firstChange is the index of a relation's first change.
type firstChange struct {
	rel delta.RelationID
	at  int
}

// indexChanges indexes the changes in memory from the start.
func (tx *Tx) indexChanges() {
	tx.recent = &recent{}
	for i := range tx.changes {
		tx.recent.add(&tx.changes[i])
	}
}

// add notes the next change.
func (r *recent) add(c *Change) {
	at, before := len(r.previous), -1
	if c.Relation.Keyed() {
		res := Resource{c.Relation.ID, string(c.Key)}
		if i, ok := r.latest.get(res); ok {
			before = i
		}
		r.latest.set(res, at)
	}
	if before < 0 && !r.changed(c.Relation.ID, at) {
		r.firsts = append(r.firsts, firstChange{c.Relation.ID, at})
	}
	r.previous = append(r.previous, int32(before))
}

// truncate forgets the changes from n on. With keep, the orders keep the entries that an open Frozen may need.
func (r *recent) truncate(changes []Change, n int, keep bool) {
	for _, o := range r.orders {
		o.retreat(r, changes, n, keep)
	}
	for i := len(changes) - 1; i >= n; i-- {
		if res := (Resource{changes[i].Relation.ID, string(changes[i].Key)}); r.previous[i] < 0 {
			r.latest.delete(res)
		} else {
			r.latest.set(res, int(r.previous[i]))
		}
	}
	r.previous, r.firsts = r.previous[:n], slices.DeleteFunc(r.firsts, func(f firstChange) bool { return f.at >= n })
}

// changed reports whether one of the first n changes is of a relation.
func (r *recent) changed(rel delta.RelationID, n int) bool {
	for _, f := range slices.Backward(r.firsts) {
		if f.rel == rel {
			return f.at < n
		}
	}
	return false
}

// last is the index of a row's last change among the first n.
func (r *recent) last(rel delta.RelationID, key []byte, n int) (int, bool) {
	i, ok := r.latest.get(Resource{rel, string(key)})
	for ok && i >= n {
		i = int(r.previous[i])
	}
	return i, ok && i >= 0
}
