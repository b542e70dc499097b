package publish

import (
	"context"
	"encoding/binary"
	"hash/maphash"
	"maps"

	"github.com/miracledb/miracledb/connectors/bus"
	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/log"
)

// writtenKeys remembers which record keys get a row at each Position. It is needed when an option of the publication chooses the key columns.
// The changes of a Position are ordered by the relation's stored key, so the delete of a record key's old row can come after the insert of
// its new row. That delete must not be sent. A nil writtenKeys has no keys.
type writtenKeys struct {
	seed maphash.Seed
	// hashes take the place of the keys, because one Position can change every row of a view.
	hashes map[log.Position]map[uint64]struct{}
}

func newWrittenKeys() *writtenKeys {
	return &writtenKeys{maphash.MakeSeed(), map[log.Position]map[uint64]struct{}{}}
}

func (k *writtenKeys) hash(a address) uint64 {
	var h maphash.Hash
	h.SetSeed(k.seed)
	_, _ = h.Write(binary.BigEndian.AppendUint32(a.topic.ID[:], uint32(a.partition))) // a hash takes everything
	_, _ = h.Write(a.key)
	return h.Sum64()
}

func (k *writtenKeys) has(at log.Position, a address) bool {
	if k == nil {
		return false
	}
	_, found := k.hashes[at][k.hash(a)]
	return found
}

// forget drops the keys of all Positions before the given Position.
func (k *writtenKeys) forget(before log.Position) {
	maps.DeleteFunc(k.hashes, func(at log.Position, _ map[uint64]struct{}) bool { return at.Less(before) })
}

// noteKey remembers the key of a change that writes a row.
func (t *target) noteKey(ctx context.Context, c *feed.Change) error {
	if c.Op == feed.Delete || c.Op == feed.Snapshot || !t.wanted[c.Op] {
		return nil
	}
	a, err := t.address(ctx, c.After)
	if err != nil {
		if isRowFault(err) {
			return nil // writing it reports the fault
		}
		return err
	}
	if t.written.hashes[c.Position] == nil {
		t.written.hashes[c.Position] = map[uint64]struct{}{}
	}
	t.written.hashes[c.Position][t.written.hash(a)] = struct{}{}
	return nil
}

// recallKeys restores t.written when publishing resumes in the middle of a Position's changes, by reading that Position's changes again.
func (t *target) recallKeys(ctx context.Context, from feed.Place) error {
	if t.written == nil || from.Snapshot || from.Skip == 0 {
		return nil
	}
	from.Reread = true
	events, err := t.o.Bus.Subscribe(ctx, bus.Source{Relation: t.records.Source.ID, From: from})
	if err != nil {
		return err
	}
	defer events.Close()
	for {
		batch, err := events.Next()
		if err != nil || len(batch) == 0 {
			return err
		}
		for i := range batch {
			if c := &batch[i].Change; c.Position != from.Within {
				return nil
			} else if !c.Shape.SameColumns(t.source) {
				return errRedefined
			} else if err := t.noteKey(ctx, c); err != nil {
				return err
			}
		}
	}
}
