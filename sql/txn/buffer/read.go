package buffer

import (
	"iter"
	"math"
	"slices"
	"sort"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file reads a transaction's changes back from its Buffer, in their order or by key. Changes are numbered from 0, so "the first n
// changes" is an earlier state of the transaction. Each record points to the previous record of its key, which leads to a row's older
// versions. Claims, the records that note a taken value of a unique index, lie between the changes and are not counted.

const (
	// BatchChanges and batchBytes bound the changes that a read returns at once. The column store takes a block of BatchChanges rows without
	// copying it.
	BatchChanges = 2048
	batchBytes   = 512 << 10
	// recordAhead is how much of the disk is read for one record, and scanAhead for many.
	recordAhead = 512
	scanAhead   = 64 << 10
)

// All, as a number of changes, means all of them.
const All = math.MaxInt

func (b *Buffer) recordAt(offset int64) (r Record, err error) {
	reader := b.records.Read(offset, recordAhead)
	err = b.read(&reader, &r)
	return r, err
}

// scan yields the records that begin at offsets in [from, to). The loop must end at an error, and must not change the records.
func (b *Buffer) scan(from, to int64) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		var r Record
		for reader := b.records.Read(from, scanAhead); reader.Offset() < to; {
			err := b.read(&reader, &r)
			if !yield(r, err) {
				return
			}
		}
	}
}

func (b *Buffer) startsBefore(number int) int {
	return sort.Search(len(b.starts), func(i int) bool { return b.starts[i].number >= number })
}

// Batch calls fn with one batch from the start of the changes numbered [from, to), a range that must not be empty. It skips changes of
// dropped relations, and returns the number at which to continue. fn must not write to the Buffer.
func (b *Buffer) Batch(from, to int, fn func(Record) error) (next int, _ error) {
	to = min(to, from+BatchChanges)
	size := 0
	nearest := b.starts[b.startsBefore(from+1)-1] // This is the last change up to from whose offset is known.
	for r, err := range b.scan(nearest.offset, b.records.End()) {
		if err != nil {
			return from, err
		}
		if r.kind == claim || r.Number < from {
			continue
		}
		if !b.definitions[r.owner].dropped {
			err = fn(r)
		}
		size += len(r.Old) + len(r.New)
		if err != nil || r.Number+1 == to || size >= batchBytes {
			return r.Number + 1, err
		}
	}
	return b.count, nil
}

// noRelation stands for a dropped relation.
var noRelation = &catalog.Relation{}

// Changes returns one batch from the start of the changes numbered [from, to), or all of them if the Buffer has not spilled. A change of a
// dropped relation keeps its place, but is blank.
func (b *Buffer) Changes(from, to int) (_ []Change, err error) {
	to = min(to, b.count)
	if b.large {
		to = min(to, from+BatchChanges)
	}
	changes := slices.Repeat([]Change{{Relation: noRelation}}, to-from)
	for next := from; ; {
		next, err = b.Batch(next, to, func(r Record) (err error) {
			changes[r.Number-from], err = r.change()
			return err
		})
		if err != nil || next == to || b.large {
			return changes[:next-from], err
		}
	}
}

// Last returns the last change of a row among the first n. With the id of a unique index and All, it returns the record of the last Claim
// of a value.
func (b *Buffer) Last(id delta.RelationID, key []byte, n int) (r Record, found bool, err error) {
	e, err := b.entry(id, key)
	for at := e.last; err == nil && at != nowhere; at = r.previous {
		r, err = b.recordAt(at)
		if err == nil && r.Number < n {
			return r, true, nil
		}
	}
	return Record{}, false, err
}

// Row returns a row as the first n changes have left it. It is nil if the row is deleted or not changed.
func (b *Buffer) Row(rel delta.RelationID, key []byte, n int) (_ row.Row, changed bool, err error) {
	last, changed, err := b.Last(rel, key, n)
	if !changed {
		return nil, false, err
	}
	r, err := last.Row()
	return r, true, err
}

// Departure returns the first change from the number n on that has deleted the row at a key, or moved it to another key.
func (b *Buffer) Departure(rel delta.RelationID, key []byte, n int) (first Record, found bool, _ error) {
	r, changed, err := b.Last(rel, key, All)
	for changed && err == nil && r.Number >= n {
		if r.New == nil {
			first, found = r, true
		}
		if r.previous == nowhere {
			break
		}
		r, err = b.recordAt(r.previous)
	}
	return first, found, err
}

// Repeats reports whether a row of a relation may have several changes.
func (b *Buffer) Repeats(rel delta.RelationID) bool {
	for _, d := range b.definitionsOf(rel) {
		return d.repeats
	}
	return false
}

// IsLast reports whether a change is the last one of its row.
func (b *Buffer) IsLast(r *Record) (bool, error) {
	if !b.definitions[r.owner].repeats {
		return true, nil
	}
	e, err := b.entry(r.Relation.ID, r.Key)
	return e.last == r.offset, err
}

// Replaced returns the heap's row that a change and the earlier changes of its key replace, as it was passed to Write.
func (b *Buffer) Replaced(r Record) (_ Stored, err error) {
	for err == nil && r.previous != nowhere {
		r, err = b.recordAt(r.previous)
	}
	return Stored{r.kind == storedChange, r.Old}, err
}
