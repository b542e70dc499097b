package state

import (
	"bytes"
	"encoding/binary"
	"math/bits"

	"github.com/miracledb/miracledb/internal/errs"
)

// A Table with a journal notes the ids that have changed since an image of it was written. The image and the journal together are a
// checkpoint that costs what has changed. An image keeps the ids, so an entry of the journal names its key by id, and so may the keys of
// another Table. A Table that is emptied has no journal, and so needs a new image.
type journal struct {
	// changed has a bit for each id that has changed since its last entry.
	changed []uint64
	// An entry is an id, and the length of its key plus 1, or 0 if the id is free. The key follows, and a record with its length.
	entries []byte
	count   int
}

// entryCost is what a start spends on an entry beside its bytes, in bytes that take as long.
const entryCost = 16

// Touch notes that the owner has changed the values of some ids. Upsert and Delete do that themselves.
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
	// Free frees the values of an id. A Read follows if its key stays.
	Free func(id uint32, keyStays bool)
	// Read sets the values of an id from its record.
	Read func(id uint32, record []byte)
}

// Journals are all Records of one operator.
type Journals []Records

// Begin starts empty journals. It accompanies the writing of an image.
func (all Journals) Begin() {
	for _, r := range all {
		r.journal = &journal{}
	}
}

// Update adds an entry for each changed id. It reports false if a new image is needed instead, because a journal is missing or all
// would cost more than most bytes.
func (all Journals) Update(most int) bool {
	// An image is a plain copy of memory. It is cheaper than the records of more than this share of the ids.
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

// update returns what is left of room, which is negative if some changes have no entry.
func (r Records) update(room int) int {
	j := r.journal
	var record []byte
	for i := range j.changed {
		for word := &j.changed[i]; *word != 0 && room >= 0; *word &= *word - 1 {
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

// Restore reads the rest of a section, which has what Checkpoint wrote, and applies it to the restored images.
func (all Journals) Restore(in *Reader) error {
	journals := make([][]byte, len(all))
	for i := range all {
		journals[i] = in.Bytes(1 << 40)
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

// cutJournalEntry decodes the first of some entries. rest is nil if it is malformed.
func cutJournalEntry(entries []byte) (e journalEntry, rest []byte) {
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

// apply takes the last entry of each id, and lets the journal go on. It removes all old keys first, because a key may have moved to another id.
func (r Records) apply(entries []byte) error {
	resumed := &journal{entries: entries}
	defer func() { r.journal = resumed }()
	if len(entries) == 0 {
		return nil
	}
	var last []int // by id: where its last entry begins, plus 1
	for rest := entries; len(rest) > 0; {
		e, next := cutJournalEntry(rest)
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
				e, _ := cutJournalEntry(entries[at-1:])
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
	r.listFree()
	return nil
}

// insertAt adds a new key under a free id, after reserve. listFree must follow.
func (t *Table) insertAt(id uint32, key []byte) {
	tag := uint32(HashBytes(key) >> 32)
	_, slot := t.find(key, tag)
	t.entries = Extend(t.entries, (int(id)+1)*entrySize)
	t.setKey(id, key, tag, slot)
}

func (t *Table) listFree() {
	t.free = t.free[:0]
	for id := range uint32(t.IDs()) {
		if !t.Has(id) {
			t.free = append(t.free, id)
		}
	}
}
