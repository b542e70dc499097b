package state

import (
	"bytes"
	"encoding/binary"
	"math/bits"

	"github.com/miracledb/miracledb/internal/errs"
)

// journal records the ids of a Table that have changed since its image, a full copy of its memory, was written. The old image and the
// journal together are a checkpoint whose cost is proportional to the changes. An image preserves the ids, so a journal entry can name its
// key by id, and the keys of another Table may contain ids too. A Table that is emptied loses its journal, and so needs a new image.
type journal struct {
	// changed has a bit for each id that has changed since its last entry.
	changed []uint64
	// entries has the encoded entries. Each begins with an id, and the length of its key plus 1, or 0 if the id is free. Unless the id is
	// free, the key and a length-prefixed record follow.
	entries []byte
	count   int
}

// entryCost is the fixed cost of restoring an entry at startup, expressed as the number of bytes that take as long to read.
const entryCost = 16

// Touch notes that the owner has changed the values of some ids, so that the next incremental checkpoint includes them. Upsert and Delete
// do that themselves.
func (t *Table) Touch(ids ...uint32) {
	j := t.journal
	if j == nil {
		return
	}
	j.changed = Extend(j.changed, (t.IDs()+63)/64)
	for _, id := range ids {
		j.changed[id/64] |= 1 << (id % 64)
	}
}

func (j *journal) memory() int64 {
	if j == nil {
		return 0
	}
	return int64(8*cap(j.changed) + cap(j.entries))
}

// Records is a Table with its owner's encoding of the values of each id.
type Records struct {
	*Table
	// Append appends the record of an id. It may report false instead if that would take more than room bytes.
	Append func(dst []byte, id uint32, room int) ([]byte, bool)
	// Free frees the values of an id. If keyStays is set, the id keeps its key, and a call of Read follows.
	Free func(id uint32, keyStays bool)
	// Read sets the values of an id from its record.
	Read func(id uint32, record []byte)
}

// Journals are the Tables of one operator, each with its encoding. A Table's journal lists its changes since the operator's last full
// image.
type Journals []Records

// Begin starts empty journals. The caller writes an image at the same time.
func (all Journals) Begin() {
	for _, r := range all {
		r.journal = &journal{}
	}
}

// Update adds an entry for each changed id. It reports false if a new image is needed instead: a journal is missing, too many ids have
// changed, or the journals together would cost more than most bytes.
func (all Journals) Update(most int) bool {
	// An image is a plain copy of memory, so it is cheaper than encoding records once more than a third of the ids have changed.
	const changedShare, fewChanges = 3, 64
	ids, changed := 0, 0
	for _, r := range all {
		if r.journal == nil {
			return false
		}
		ids += r.IDs()
		most -= len(r.journal.entries) + entryCost*r.journal.count
		for _, word := range r.journal.changed {
			changed += bits.OnesCount64(word)
		}
	}
	if changed > ids/changedShare+fewChanges {
		return false
	}
	for _, r := range all {
		most = r.update(most)
	}
	return most >= 0
}

// update adds entries for the changed ids while they fit into room bytes. It returns the remaining room, which is negative if they did not
// all fit.
func (r Records) update(room int) int {
	j := r.journal
	var record []byte
	for i := range j.changed {
		word := &j.changed[i]
		for *word != 0 && room >= 0 {
			id, before := uint32(64*i+bits.TrailingZeros64(*word)), len(j.entries)
			if r.Has(id) {
				var fits bool
				if record, fits = r.Append(record[:0], id, room); !fits {
					return -1
				}
				j.entries = appendEntry(j.entries, id, r.Key(id), record)
			} else {
				j.entries = append(binary.AppendUvarint(j.entries, uint64(id)), 0)
			}
			j.count++
			room -= len(j.entries) - before + entryCost
			*word &= *word - 1 // This clears the lowest set bit, which is that of id.
		}
	}
	return room
}

func appendEntry(dst []byte, id uint32, key, record []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(id))
	dst = binary.AppendUvarint(dst, uint64(len(key)+1))
	dst = append(dst, key...)
	dst = binary.AppendUvarint(dst, uint64(len(record)))
	return append(dst, record...)
}

// Checkpoint writes the journals after an Update or a Begin.
func (all Journals) Checkpoint(w *Writer) {
	for _, r := range all {
		w.Bytes(r.journal.entries)
	}
}

// Restore reads the journals that Checkpoint wrote, verifies the checksum after them, and applies their changes to the Tables, which have
// been restored from a full image.
func (all Journals) Restore(in *Reader) error {
	journals := make([][]byte, len(all))
	for i := range all {
		journals[i] = in.Bytes(maxStoredBytes)
	}
	if err := in.Close(); err != nil {
		return err
	}
	for i, r := range all {
		if err := r.apply(journals[i]); err != nil {
			return err
		}
	}
	return nil
}

// journalEntry is a decoded entry. Its key is nil if the id is free.
type journalEntry struct {
	id          uint64
	key, record []byte
}

// decodeJournalEntry decodes the first of some entries. rest is nil if it is malformed.
func decodeJournalEntry(entries []byte) (e journalEntry, rest []byte) {
	rest = entries
	number := func() uint64 {
		v, n := binary.Uvarint(rest)
		if n <= 0 {
			rest = nil
			return 0
		}
		rest = rest[n:]
		return v
	}
	take := func(n uint64) (b []byte) {
		if n > uint64(len(rest)) {
			rest = nil
			return nil
		}
		b, rest = rest[:n], rest[n:]
		return b
	}
	e.id = number()
	if length := number(); length > 0 {
		e.key = take(length - 1)
		e.record = take(number())
	}
	return e, rest
}

// apply applies the last entry of each id to the restored image, and keeps the entries as the Table's journal. It removes all old keys
// before it inserts any, because a key may have moved to another id.
func (r Records) apply(entries []byte) error {
	resumed := &journal{entries: entries}
	defer func() { r.journal = resumed }()
	if len(entries) == 0 {
		return nil
	}
	var last []int // by id: where its last entry begins, plus 1
	for rest := entries; len(rest) > 0; {
		e, next := decodeJournalEntry(rest)
		// Each id beyond the image has an entry of its own, so the length of the journal bounds the ids.
		if next == nil || e.id >= uint64(min(r.IDs()+len(entries), maxIDs)) {
			return errs.New(errs.Corrupt, "checkpoint: an entry of a journal is malformed")
		}
		last = Extend(last, int(e.id)+1)
		last[e.id] = len(entries) - len(rest) + 1
		rest = next
		resumed.count++
	}
	each := func(do func(id uint32, e journalEntry)) {
		for id, at := range last {
			if at > 0 {
				e, _ := decodeJournalEntry(entries[at-1:])
				do(uint32(id), e)
			}
		}
	}
	added := 0
	each(func(id uint32, e journalEntry) {
		if r.Has(id) {
			keyStays := e.key != nil && bytes.Equal(r.Key(id), e.key)
			r.Free(id, keyStays)
			if !keyStays {
				r.Delete(id)
			}
		}
		if e.key != nil && !r.Has(id) {
			added++
		}
	})
	r.reserve(added)
	each(func(id uint32, e journalEntry) {
		if e.key == nil {
			return
		}
		if !r.Has(id) {
			r.insertAt(id, e.key)
		}
		r.Read(id, e.record)
	})
	r.rebuildFreeList()
	return nil
}

// insertAt adds a new key under a free id. The caller calls reserve before, and rebuildFreeList afterwards.
func (t *Table) insertAt(id uint32, key []byte) {
	tag := uint32(HashBytes(key) >> 32)
	_, slot := t.find(key, tag)
	t.entries = Extend(t.entries, (int(id)+1)*entrySize)
	t.setKey(id, key, tag, slot)
}

func (t *Table) rebuildFreeList() {
	t.free = t.free[:0]
	for id := range uint32(t.IDs()) {
		if !t.Has(id) {
			t.free = append(t.free, id)
		}
	}
}
