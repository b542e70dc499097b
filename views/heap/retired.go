package heap

import (
	"errors"

	"github.com/miracledb/miracledb/internal/delta"
)

// A replay that begins before a DROP reads the dropped relation's rows and undo records, although the store may be past the DROP. The
// relation is therefore removed in two steps. Batch.Retire only records the DROP. Store.RemoveRetired deletes the data, and is called once no
// replay can begin before the DROP.

// metaRetired is the prefix of a key that ends with the id of a dropped relation whose data still exists. The value is the Position of the
// DROP.
var metaRetired = []byte{spaceMeta, 'd'}

// Retire records that rel is dropped at the batch's Position. Its data stays readable until RemoveRetired has passed that Position.
func (b *Batch) Retire(rel delta.RelationID) error {
	return b.afterWrite(b.b.Set(metaKey(metaRetired, rel), b.pos.AppendBinary(nil), nil))
}

// RemoveRetired removes the relations that were retired at or before the Position through. It calls remove for each of them, with
// a batch that changes no Position. remove must call Batch.Drop, and may delete further keys that belong to the relation.
func (s *Store) RemoveRetired(through delta.Position, remove func(*Batch, delta.RelationID) error) error {
	retired, err := s.listRetired(through)
	if err != nil || len(retired) == 0 {
		return err
	}
	// With an empty list of owners, the batch advances neither a relation nor the store.
	b, err := s.BeginFor(through, []delta.RelationID{}...)
	if err != nil {
		return err
	}
	for _, rel := range retired {
		if err := errors.Join(remove(b, rel), b.fail(b.b.Delete(metaKey(metaRetired, rel), nil))); err != nil {
			b.Discard()
			return err
		}
	}
	if err := b.Commit(); err != nil {
		return err
	}
	s.removals.Add(1)
	return nil
}

// Removals counts the calls of RemoveRetired that have removed a relation. Pebble frees its files at the next Flush, provided
// that the snapshots from before the call are closed by then.
func (s *Store) Removals() uint64 { return s.removals.Load() }

func (s *Store) listRetired(through delta.Position) (retired []delta.RelationID, _ error) {
	err := s.eachRelationPosition(metaRetired, func(rel delta.RelationID, at delta.Position) {
		if !through.Less(at) {
			retired = append(retired, rel)
		}
	})
	return retired, err
}
