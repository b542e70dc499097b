package buffer

import (
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
)

// Snapshot is a read-only view of the changes up to some moment. A nil Snapshot has none.
type Snapshot struct {
	b   *Buffer
	end place
}

// Snapshot returns the changes so far. The caller closes it.
func (b *Buffer) Snapshot() *Snapshot {
	if b.count == 0 {
		return nil
	}
	s := &Snapshot{b, place{b.count, b.records.End()}}
	b.snapshots = append(b.snapshots, s)
	return s
}

// Close lets the sorted copies for index scans drop the row versions that only this Snapshot needs.
func (s *Snapshot) Close() {
	if s != nil {
		s.b.snapshots = slices.DeleteFunc(s.b.snapshots, func(other *Snapshot) bool { return other == s })
	}
}

// Count is the number of changes.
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

// Dense reports whether a relation has changes on disk and Read is cheaper than a seek for each row. Read is not cheaper if the file
// consists mostly of replaced versions or of other relations.
func (s *Snapshot) Dense(rel delta.RelationID) bool {
	if !s.Large(rel) {
		return false
	}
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

// Row returns the Snapshot's version of a row, which is nil if the row is deleted or not changed.
func (s *Snapshot) Row(rel delta.RelationID, key []byte) (_ row.Row, changed bool, err error) {
	if s == nil {
		return nil, false, nil
	}
	return s.b.Row(rel, key, s.end.number)
}

// Reader returns the last change of each row of one relation, in the order of writing. The Buffer may change between its calls.
type Reader struct {
	s    *Snapshot
	rel  delta.RelationID
	next int
}

// Read begins to read a relation.
func (s *Snapshot) Read(rel delta.RelationID) *Reader {
	r := &Reader{s: s, rel: rel}
	if s != nil {
		r.next = s.b.first(rel).number
	}
	return r
}

// Next returns some changes, and none at the end.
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

// isLast reports whether a change is the last one of its row in the Snapshot, which lacks the Buffer's later changes.
func (s *Snapshot) isLast(r *Record) (bool, error) {
	if last, err := s.b.IsLast(r); last || err != nil || s.end.number == s.b.count {
		return last, err
	}
	last, _, err := s.b.Last(r.Relation.ID, r.Key, s.end.number)
	return last.offset == r.offset, err
}
