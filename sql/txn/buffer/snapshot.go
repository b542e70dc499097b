package buffer

import (
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
)

// Snapshot is a read-only view of the changes that a Buffer had when the Snapshot was taken. It lets a query read the transaction's own rows
// without seeing later writes. A nil Snapshot is valid, and has no changes.
type Snapshot struct {
	b   *Buffer
	end place
}

// Snapshot returns a view of the changes made so far, or nil if there are none. The caller must close it.
func (b *Buffer) Snapshot() *Snapshot {
	if b.count == 0 {
		return nil
	}
	s := &Snapshot{b, place{b.count, b.records.End()}}
	b.snapshots = append(b.snapshots, s)
	return s
}

// Close releases the Snapshot. While it is open, the sorted copies of the changes that index scans use keep the entries of replaced row versions.
func (s *Snapshot) Close() {
	if s != nil {
		s.b.snapshots = slices.DeleteFunc(s.b.snapshots, func(other *Snapshot) bool { return other == s })
	}
}

// Count returns the number of changes in the Snapshot.
func (s *Snapshot) Count() int {
	if s == nil {
		return 0
	}
	return s.end.number
}

// Changed reports whether a relation has changes.
func (s *Snapshot) Changed(rel delta.RelationID) bool {
	return s != nil && s.b.first(rel).number < s.end.number
}

// Dense reports whether a relation has changes on disk that are cheaper to scan in order, with Read, than to look up one by one. A scan is not
// cheaper if the file consists mostly of replaced row versions or of the changes of other relations.
func (s *Snapshot) Dense(rel delta.RelationID) bool {
	if !s.Large(rel) {
		return false
	}
	// changed is the number of changed rows. The scan is cheaper if its length in bytes is at most the cost of one lookup for each of them.
	var changed int64
	for _, d := range s.b.definitionsOf(rel) {
		changed += int64(d.rows)
	}
	return s.end.offset-s.b.first(rel).offset <= changed*seekBytes
}

// seekBytes is about how much of the file can be read in order in the time that it takes to find one row by its key.
const seekBytes = 4 << 10

// Large reports whether a relation has changes on disk.
func (s *Snapshot) Large(rel delta.RelationID) bool {
	return s != nil && s.b.first(rel).offset < min(s.end.offset, s.b.records.Spilled())
}

// Row returns the Snapshot's version of a row. The row is nil if the transaction has deleted it or has not touched it, and the result changed
// tells the two cases apart.
func (s *Snapshot) Row(rel delta.RelationID, key []byte) (_ row.Row, changed bool, err error) {
	if s == nil {
		return nil, false, nil
	}
	return s.b.Row(rel, key, s.end.number)
}

// Reader iterates over the last change of each row of one relation in a Snapshot, in the order in which the changes were made. The Buffer may be
// written to between calls of Next.
type Reader struct {
	s    *Snapshot
	rel  delta.RelationID
	next int
}

// Read returns a Reader of the Snapshot's changes to a relation.
func (s *Snapshot) Read(rel delta.RelationID) *Reader {
	r := &Reader{s: s, rel: rel}
	if s != nil {
		r.next = s.b.first(rel).number
	}
	return r
}

// Next returns the next batch of changes. It returns an empty batch after the last one.
func (r *Reader) Next() (changes []Change, err error) {
	for err == nil && len(changes) == 0 && r.next < r.s.Count() {
		r.next, err = r.s.b.Batch(r.next, r.s.Count(), func(next Record) error {
			if next.Relation.ID != r.rel {
				return nil
			}
			if last, err := r.s.isLast(&next); !last || err != nil {
				return err
			}
			c, err := next.change()
			changes = append(changes, c)
			return err
		})
	}
	return changes, err
}

// isLast reports whether a change is the last one of its row within the Snapshot. Changes that were made after the Snapshot do not count.
func (s *Snapshot) isLast(r *Record) (bool, error) {
	// The answer for the whole Buffer holds for the Snapshot too if it is true, or if no change has been made since the Snapshot.
	if last, err := s.b.IsLast(r); last || err != nil || s.end.number == s.b.count {
		return last, err
	}
	last, _, err := s.b.Last(r.Relation.ID, r.Key, s.end.number)
	return last.offset == r.offset, err
}
