package rows

import (
	"iter"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file computes the encoded keys that unique and foreign key constraints compare: a row's entries in unique indexes, the key that a
// row references, and the key by which other rows reference it. The callers look these keys up, lock them and enforce the constraints.

// Unique yields the unique indexes of a table in which a row has an entry, with that entry.
func Unique(rel *catalog.Relation, r row.Row) iter.Seq2[*catalog.Index, []byte] {
	return func(yield func(*catalog.Index, []byte) bool) {
		for i := range rel.Indexes {
			x := &rel.Indexes[i]
			if !x.Unique {
				continue
			}
			if entry, ok := Entry(rel, x, r); ok && !yield(x, entry) {
				return
			}
		}
	}
}

// Reference is what a row refers to by one of its foreign keys.
type Reference struct {
	// Parent is the referenced table, or nil if it has been dropped.
	Parent *catalog.Relation
	// Index is the unique index of Parent in which Key is an entry. If it is 0, Key is the primary key of a row.
	Index delta.RelationID
	Key   []byte
}

// References yields each foreign key through which r references a row, together with the referenced key.
func References(snap *catalog.Snapshot, rel *catalog.Relation, r row.Row) iter.Seq2[*catalog.ForeignKey, Reference] {
	return func(yield func(*catalog.ForeignKey, Reference) bool) {
		for i := range rel.ForeignKeys {
			fk := &rel.ForeignKeys[i]
			to, refers := Refers(snap, rel, fk, r)
			if refers && !yield(fk, to) {
				return
			}
		}
	}
}

// Refers returns what a row of rel refers to by fk; ok is false when it refers to nothing, because of a NULL.
func Refers(snap *catalog.Snapshot, rel *catalog.Relation, fk *catalog.ForeignKey, r row.Row) (to Reference, ok bool) {
	parent := rel // a snapshot that is older than rel's definition may lack rel
	if fk.Table != rel.ID {
		if parent, ok = snap.ByID(fk.Table); !ok {
			return Reference{}, true
		}
	}
	key, ok := Referred(rel, parent, fk, r)
	return Reference{parent, fk.Index, key}, ok
}

// referencedColumns returns the columns of the key that fk refers to, in its order.
func referencedColumns(parent *catalog.Relation, fk *catalog.ForeignKey) []int {
	for i := range parent.Indexes {
		if fk.Index != 0 && parent.Indexes[i].ID == fk.Index {
			return parent.Indexes[i].Columns
		}
	}
	return parent.Key
}

// Referred returns the key in parent that the row r of child references through fk. ok is false if a column of fk is NULL. Each value is
// encoded with the type of its own column, as in the foreign key's index, so the padding of character(n) is ignored.
func Referred(child, parent *catalog.Relation, fk *catalog.ForeignKey, r row.Row) (key []byte, ok bool) {
	for _, k := range referencedColumns(parent, fk) {
		i := fk.Columns[slices.Index(fk.Referred, k)]
		if r[i].IsNull() {
			return nil, false
		}
		key = row.AppendKey(key, child.Columns[i].Type, r[i], false)
	}
	return key, true
}

// ParentKey returns the key by which other rows reference the row r of parent through fk. ok is false if the key has a NULL, because no row can
// reference it then.
func ParentKey(parent *catalog.Relation, fk *catalog.ForeignKey, r row.Row) (key []byte, ok bool) {
	columns := referencedColumns(parent, fk)
	null := slices.ContainsFunc(columns, func(i int) bool { return r[i].IsNull() })
	return AppendOrderedKey(nil, parent, columns, r), !null
}

// Referring yields the tables that refer to rel, with the foreign key by which they do.
func Referring(snap *catalog.Snapshot, rel *catalog.Relation) iter.Seq2[*catalog.Relation, *catalog.ForeignKey] {
	return func(yield func(*catalog.Relation, *catalog.ForeignKey) bool) {
		for _, child := range snap.Referring(rel.ID) {
			for i := range child.ForeignKeys {
				if fk := &child.ForeignKeys[i]; fk.Table == rel.ID && !yield(child, fk) {
					return
				}
			}
		}
	}
}

// Connected returns a table and all tables that foreign keys connect to it, in either direction and also through other tables.
func Connected(snap *catalog.Snapshot, rel *catalog.Relation) []*catalog.Relation {
	tables, isListed := []*catalog.Relation{rel}, map[delta.RelationID]bool{rel.ID: true}
	add := func(table *catalog.Relation) {
		if !isListed[table.ID] {
			isListed[table.ID] = true
			tables = append(tables, table)
		}
	}
	for i := 0; i < len(tables); i++ {
		for child := range Referring(snap, tables[i]) {
			add(child)
		}
		for _, fk := range tables[i].ForeignKeys {
			if parent, ok := snap.ByID(fk.Table); ok {
				add(parent)
			}
		}
	}
	return tables
}
