package buffer

import (
	"bytes"
	"cmp"
	"iter"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/views/catalog"
)

// A transaction may alter or drop a table after it has changed rows of it. So each change refers to a definition, the version of the relation
// under which it was written, and Redefine updates that one entry instead of the records.

// definition is a version of a relation under which changes were written.
type definition struct {
	rel     *catalog.Relation // the version by which they are read now
	dropped bool
	// The definition's changes lie between first and the offset end. count and rows are upper bounds of how many changes there are, and how
	// many distinct rows they change.
	first       place
	end         int64
	count, rows int
	// repeats says that a row of the relation may have several changes.
	repeats bool
	// unsorted says that the keys were not written in ascending order. lastKey is the key of the last change.
	unsorted bool
	lastKey  []byte
}

// redefinition is what a definition was before Redefine.
type redefinition struct {
	position int
	rel      *catalog.Relation
}

// definitionOf returns the position of a definition, which it adds if it is new.
func (b *Buffer) definitionOf(rel *catalog.Relation) int {
	repeats := false
	for i := len(b.definitions) - 1; i >= 0; i-- {
		d := &b.definitions[i]
		if d.rel == rel {
			return i
		}
		repeats = repeats || d.repeats && d.rel.ID == rel.ID
	}
	if b.definitions == nil {
		b.definitions = make([]definition, 0, 4)
	}
	b.definitions = append(b.definitions, definition{rel: rel, first: place{b.count, b.records.End()}, repeats: repeats})
	return len(b.definitions) - 1
}

// noteChange updates a definition's statistics for the record that was just added. previous is the offset of the change that it replaces.
func (b *Buffer) noteChange(position int, key []byte, previous int64) {
	d := &b.definitions[position]
	d.end = b.records.End()
	d.count++
	d.unsorted = d.unsorted || bytes.Compare(key, d.lastKey) <= 0
	d.lastKey = append(d.lastKey[:0], key...)
	if previous == nowhere {
		d.rows++
		return
	}
	b.revise(previous)
	if !d.repeats {
		for _, other := range b.definitionsOf(d.rel.ID) {
			other.repeats = true
		}
	}
}

// definitionsOf yields the definitions of a relation with their positions, oldest first, unless it is dropped.
func (b *Buffer) definitionsOf(id delta.RelationID) iter.Seq2[int, *definition] {
	return func(yield func(int, *definition) bool) {
		for i := range b.definitions {
			if d := &b.definitions[i]; d.rel.ID == id && !d.dropped && !yield(i, d) {
				return
			}
		}
	}
}

// Redefine makes the changes of a relation be read under a new definition, so their rows get its added columns. A nil rel drops the changes.
func (b *Buffer) Redefine(id delta.RelationID, rel *catalog.Relation) {
	for i, d := range b.definitionsOf(id) {
		b.redefined = append(b.redefined, redefinition{i, d.rel})
		b.revise(d.first.offset)
		b.orders.inMemory = nil
		d.rel, d.dropped = cmp.Or(rel, d.rel), rel == nil
	}
}

func (b *Buffer) rollbackDefinitions(to Mark) {
	for _, was := range slices.Backward(b.redefined[to.redefined:]) {
		d := &b.definitions[was.position]
		d.rel, d.dropped = was.rel, false
		b.revise(d.first.offset)
	}
	b.redefined = b.redefined[:to.redefined]
	b.definitions = b.definitions[:to.definitions]
}

// Relations yields the definitions of the changed relations. A relation may come several times.
func (b *Buffer) Relations(yield func(*catalog.Relation) bool) {
	for i := range b.definitions {
		if d := &b.definitions[i]; !d.dropped && !yield(d.rel) {
			return
		}
	}
}

// Empty reports whether there are no changes, apart from those of dropped relations.
func (b *Buffer) Empty() bool {
	for range b.Relations {
		return false
	}
	return true
}

// first returns the place of a relation's first change, or the end of the records.
func (b *Buffer) first(rel delta.RelationID) place {
	for _, d := range b.definitionsOf(rel) {
		return d.first
	}
	return place{b.count, b.records.End()}
}

// Changed reports whether a relation has changes.
func (b *Buffer) Changed(rel delta.RelationID) bool { return b.first(rel).number < b.count }
