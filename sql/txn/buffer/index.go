package buffer

import "github.com/miracledb/miracledb/internal/delta"

// A transaction's Buffer stores its changes as a sequence of records. This file is the index that finds the last record of a key. An index
// entry also has the transaction's lock modes on that key, so that a huge number of row locks can move to disk with the index.
//
// An entry is packed into 64 bits. The low lockBits bits have the lock modes, and the other bits have the record's offset plus one. A missing
// entry, which reads as 0, therefore means no record and no lock. The code adds the one by subtracting the constant nowhere, which is -1.

// Locks is a set of lock modes.
type Locks uint16

const lockBits = 16

// entry is what the index has for the key of a row, or for a value of a unique index.
type entry struct {
	last  int64 // the offset of the key's last record, or the constant nowhere (-1) if it has none
	locks Locks
}

func (b *Buffer) entry(id delta.RelationID, key []byte) (entry, error) {
	if b.index == nil {
		return entry{last: nowhere}, nil
	}
	n, err := b.index.Get(uint32(id), key)
	return entry{int64(n>>lockBits) + nowhere, Locks(n)}, err
}

func (b *Buffer) setEntry(id delta.RelationID, key []byte, e entry) {
	if b.index == nil {
		b.index = b.space.NewIndex(b.indexMemory)
	}
	b.index.Set(uint32(id), key, uint64(e.last-nowhere)<<lockBits|uint64(e.locks))
}

// boundIndex moves index entries to disk if they exceed their memory limit. It does nothing until Spill has been called.
func (b *Buffer) boundIndex() error {
	if !b.large || b.index == nil {
		return nil
	}
	return b.index.MakeRoom()
}

// unindex points the index entry of a record's key back to the previous record, for a rollback.
func (b *Buffer) unindex(r *Record) error {
	// The owner of a claim is the id of its unique index. A change of a row is indexed under its table's id, and only if the table has a key.
	id := delta.RelationID(r.owner)
	if r.kind != claim {
		if !r.Relation.Keyed() {
			return nil
		}
		id = r.Relation.ID
	}
	e, err := b.entry(id, r.Key)
	if err != nil {
		return err
	}
	b.setEntry(id, r.Key, entry{r.previous, e.locks})
	return b.boundIndex()
}

// Uses reports whether the Buffer has a record or a lock for a key. id is the key's table or unique index.
func (b *Buffer) Uses(id delta.RelationID, key []byte) (bool, error) {
	e, err := b.entry(id, key)
	return e != entry{last: nowhere}, err
}

// Locks returns the lock modes that the transaction holds on a key. Other goroutines may call it once any key has been locked, because the index
// exists from then on.
func (b *Buffer) Locks(id delta.RelationID, key []byte) (Locks, error) {
	e, err := b.entry(id, key)
	return e.locks, err
}

// LockUnused locks a key that has no record and no lock yet (see Uses). It needs no lookup, so it never touches the disk.
func (b *Buffer) LockUnused(id delta.RelationID, key []byte, locks Locks) {
	b.setEntry(id, key, entry{nowhere, locks})
}

// Lock adds modes to the locks of a key. It writes nothing to the disk.
func (b *Buffer) Lock(id delta.RelationID, key []byte, locks Locks) error {
	e, err := b.entry(id, key)
	if err == nil {
		b.setEntry(id, key, entry{e.last, e.locks | locks})
	}
	return err
}

// Unlock removes modes from the locks of a key.
func (b *Buffer) Unlock(id delta.RelationID, key []byte, locks Locks) error {
	e, err := b.entry(id, key)
	if err != nil {
		return err
	}
	b.setEntry(id, key, entry{e.last, e.locks &^ locks})
	return b.boundIndex()
}
