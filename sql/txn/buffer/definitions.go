package buffer

import (
	"bytes"
	"cmp"
	"iter"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/views/catalog"
)

// A transaction may alter or drop a table after it has changed rows of it. So a record does not contain its table's schema, but refers to an
// entry in Buffer.definitions, and Redefine updates that one entry instead of the records. Each entry also has statistics about its changes,
// which let readers choose how to scan them.

// definition is one version of a relation's schema under which changes were written, with statistics about those changes.
type definition struct {
	rel     *catalog.Relation // the schema with which the changes are decoded; Redefine replaces it
	dropped bool
	// first is the place of the definition's first change, and end is the offset after its last. count is the number of its changes, and rows
	// counts those that are the first change of their row. A rollback does not lower end, count and rows, so they are upper bounds.
	first       place
	end         int64
	count, rows int
	// repeats is set if a row of the relation may have been changed more than once.
	repeats bool
	// unsorted says that the keys were not written in ascending order. lastKey is the key of the last change.
	unsorted bool
	lastKey  []byte
}

// redefinition records the schema that the entry Buffer.definitions[position] had before a call of Redefine, so that Rollback can restore it.
type redefinition struct {
	position int
	rel      *catalog.Relation
}

// definitionOf returns the index of rel's entry in b.definitions, and adds an entry if there is none.
func (b *Buffer) definitionOf(rel *catalog.Relation) int {
	// A new entry inherits repeats from the relation's earlier entries, because that flag describes the whole relation.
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

// noteChange updates the statistics in b.definitions[position] for the record that was just added. previous is the offset of the previous change
// of the same key, or the constant nowhere.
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
	// The row has been changed before. If that change precedes the last call of Watch, Revised must report it.
	b.revise(previous)
	if !d.repeats {
		for _, other := range b.definitionsOf(d.rel.ID) {
			other.repeats = true
		}
	}
}

// definitionsOf yields a relation's entries in b.definitions with their indexes, oldest first. It yields none for a dropped relation.
func (b *Buffer) definitionsOf(id delta.RelationID) iter.Seq2[int, *definition] {
	return func(yield func(int, *definition) bool) {
		for i := range b.definitions {
			if d := &b.definitions[i]; d.rel.ID == id && !d.dropped && !yield(i, d) {
				return
			}
		}
	}
}

// Redefine applies DDL to the changes that the Buffer has for a relation. They are decoded with the schema rel from then on, so their rows get
// any added columns. A nil rel means that the relation was dropped, and hides its changes.
func (b *Buffer) Redefine(id delta.RelationID, rel *catalog.Relation) {
	for i, d := range b.definitionsOf(id) {
		b.redefined = append(b.redefined, redefinition{i, d.rel})
		b.revise(d.first.offset)
		// The B-trees for index scans were built with the old schema. The next scan builds them again.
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

// Relations yields the changed relations, except dropped ones. A relation is yielded once for each version of its schema that has changes.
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

// first returns the number and offset of a relation's first change. Without a change, it returns those that the next record would get.
func (b *Buffer) first(rel delta.RelationID) place {
	for _, d := range b.definitionsOf(rel) {
		return d.first
	}
	return place{b.count, b.records.End()}
}

// Changed reports whether a relation has changes.
func (b *Buffer) Changed(rel delta.RelationID) bool { return b.first(rel).number < b.count }
