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
	// BatchChanges bounds the number of changes that a read returns at once, and batchBytes bounds their size. BatchChanges is also a number of
	// rows that the column store can take as one block, without copying them.
	BatchChanges = 2048
	batchBytes   = 512 << 10
	// recordAhead is the read-ahead in bytes for reading one record from disk, and scanAhead is the read-ahead for a scan.
	recordAhead = 512
	scanAhead   = 64 << 10
)

// All can be passed to Last or Row as the number of changes to consider, and then means all changes.
const All = math.MaxInt

func (b *Buffer) recordAt(offset int64) (r Record, err error) {
	reader := b.records.Read(offset, recordAhead)
	err = b.read(&reader, &r)
	return r, err
}

// scan yields the records that begin at offsets in [from, to). The caller must stop at the first error, and must not write to the Buffer during
// the loop.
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

// Batch calls fn with the changes numbered [from, to), a range that must not be empty. It stops early after BatchChanges changes or batchBytes
// bytes, and returns the number at which to continue. It skips the changes of dropped relations. fn must not write to the Buffer.
func (b *Buffer) Batch(from, to int, fn func(Record) error) (next int, _ error) {
	to = min(to, from+BatchChanges)
	size := 0
	// b.starts has the offsets of only some changes, so the scan begins at the last of them whose number is at most from.
	nearest := b.starts[b.startsBefore(from+1)-1]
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

// noRelation is the Relation of the blank Change that Changes returns in place of a change of a dropped relation.
var noRelation = &catalog.Relation{}

// Changes decodes the changes numbered [from, to). If the Buffer has spilled to disk, it returns only the first batch of them. A change of a
// dropped relation is returned as a blank Change, so that element i is always the change numbered from+i.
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

// Last returns the last change of a row among the Buffer's first n changes. id is the row's table. If id is a unique index and n is All, key is
// a value of that index, and Last returns the record of the last call of Claim for it.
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

// Row returns a row as it is after the Buffer's first n changes. The row is nil if those changes have deleted it or have not touched it, and the
// result changed tells the two cases apart.
func (b *Buffer) Row(rel delta.RelationID, key []byte, n int) (_ row.Row, changed bool, err error) {
	last, changed, err := b.Last(rel, key, n)
	if !changed {
		return nil, false, err
	}
	r, err := last.Row()
	return r, true, err
}

// Departure returns the earliest change with a number of at least n that has deleted the row at a key, or has moved it to another key.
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

// Repeats reports whether the transaction may have changed a row of a relation more than once.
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

// Replaced returns the committed row that the transaction has replaced at the key of r. That is the Stored value which was passed to Write with
// the first change of the key.
func (b *Buffer) Replaced(r Record) (_ Stored, err error) {
	for err == nil && r.previous != nowhere {
		r, err = b.recordAt(r.previous)
	}
	return Stored{r.kind == storedChange, r.Old}, err
}
