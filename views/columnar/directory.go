package columnar

import (
	"iter"
	"maps"

	"github.com/miracledb/miracledb/internal/delta"
)

const directoryPages = 64

// directory maps ids to relations for one published state of the store (a version). It is divided into pages by id, and is copied on write.
// Successive versions share the pages in which no relation has changed, so publishing a version does not visit every relation.
type directory [directoryPages]*page

// page is a part of a directory. It holds a counted reference to each of its relations, and releases them when the last directory that shares
// the page is released.
type page struct {
	refCount
	relations map[delta.RelationID]*Relation
}

func (d *directory) get(id delta.RelationID) (*Relation, bool) {
	p := d[id%directoryPages]
	if p == nil {
		return nil, false
	}
	r, ok := p.relations[id]
	return r, ok
}

func (d *directory) all() iter.Seq[*Relation] {
	return func(yield func(*Relation) bool) {
		for _, p := range d {
			if p == nil {
				continue
			}
			for _, r := range p.relations {
				if !yield(r) {
					return
				}
			}
		}
	}
}

// with returns a copy of the directory in which each changed relation is replaced by the result of the function current. A nil result removes
// the relation. The copy takes over the reference to each result.
func (d *directory) with(changed iter.Seq[delta.RelationID], current func(delta.RelationID) *Relation) directory {
	next := *d
	for id := range changed {
		i := id % directoryPages
		// A page that is still shared with d is copied before its first change.
		if next[i] == d[i] {
			next[i] = d[i].clone()
		}
		relations := next[i].relations
		if old := relations[id]; old != nil {
			old.release()
			delete(relations, id)
		}
		if r := current(id); r != nil {
			relations[id] = r
		}
	}
	// The new directory needs its own reference to each page that it still shares with d.
	for i, p := range next {
		if p != nil && p == d[i] {
			p.retain()
		}
	}
	return next
}

func (d *directory) release() {
	for _, p := range d {
		if p != nil {
			p.release()
		}
	}
}

// clone returns a copy of the page. The copy of a nil page is empty.
func (p *page) clone() *page {
	c := &page{relations: map[delta.RelationID]*Relation{}}
	if p != nil {
		maps.Copy(c.relations, p.relations)
	}
	for _, r := range c.relations {
		r.retain()
	}
	c.refs.Store(1)
	c.free = func(bool) {
		for _, r := range c.relations {
			r.release()
		}
	}
	return c
}
