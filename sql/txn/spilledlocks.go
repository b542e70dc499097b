package txn

import (
	"encoding/binary"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/spill"
)

// takenFile continues the list of takenLocks on disk, for the row locks that a large transaction has moved there. Each record has the
// modes that its lock gained, so releasing the records after a mark leaves the locks as they were at that mark.
type takenFile struct {
	file *spill.File
	// chunks are the parts of the file that were written at once. Marks never fall from one record to the next.
	chunks []takenChunk
}

type takenChunk struct {
	block spill.Block
	size  int      // of the records that are left in it
	last  LockMark // of its last record
}

// takenHeader is the size of a record without its key: the mark, the relation, the modes and the key's length.
const takenHeader = 8 + 4 + 2 + 4

// appendTaken adds locks to the file.
func (d *spilled) appendTaken(list []takenLock) error {
	f := &d.taken
	if len(list) == 0 {
		return nil
	}
	var b []byte
	for _, l := range list {
		b = binary.BigEndian.AppendUint64(b, uint64(l.after))
		b = binary.BigEndian.AppendUint32(b, uint32(l.ID))
		b = binary.BigEndian.AppendUint16(b, uint16(l.modes))
		b = append(binary.BigEndian.AppendUint32(b, uint32(len(l.Key))), l.Key...)
	}
	block, err := f.file.Append(b)
	if err != nil {
		return err
	}
	f.chunks = append(f.chunks, takenChunk{block, len(b), list[len(list)-1].after})
	return nil
}

// takeSince removes the locks that were taken since a mark from the last chunk, and returns them. It returns none if the file has no more.
func (f *takenFile) takeSince(since LockMark) (list []heldLock, err error) {
	if len(f.chunks) == 0 || f.chunks[len(f.chunks)-1].last < since {
		return nil, nil
	}
	chunk := &f.chunks[len(f.chunks)-1]
	b, err := f.file.Read(chunk.block, nil)
	if err != nil {
		return nil, err
	}
	for b, chunk.size = b[:chunk.size], 0; len(b) > 0; {
		size := takenHeader + int(binary.BigEndian.Uint32(b[14:]))
		if mark := LockMark(binary.BigEndian.Uint64(b)); mark < since {
			chunk.size, chunk.last = chunk.size+size, mark
		} else {
			res := Resource{delta.RelationID(binary.BigEndian.Uint32(b[8:])), string(b[takenHeader:size])}
			list = append(list, heldLock{res, modes(binary.BigEndian.Uint16(b[12:]))})
		}
		b = b[size:]
	}
	if chunk.size == 0 {
		f.file.Truncate(chunk.block.Offset)
		f.chunks = f.chunks[:len(f.chunks)-1]
	}
	return list, nil
}

// spillTaken writes the row locks of the list in memory to the file. It comes before they enter the ordered map, because a mode that the map
// has already is older than the list says.
func (tx *Tx) spillTaken() error {
	var list []takenLock
	for _, l := range tx.taken.list {
		if !l.isRow() {
			continue
		}
		e, _, err := tx.disk.get(l.Resource)
		if err != nil {
			return err
		}
		if l.modes &^= e.modes; l.modes != 0 {
			list = append(list, l)
		}
	}
	return tx.disk.appendTaken(list)
}

// noteLoaded is noteTaken for the keys of a Load. The list in memory must have no row lock, which would be older.
func (tx *Tx) noteLoaded(sets []keySet) error {
	var list []takenLock
	for i := 0; i < len(sets) && tx.taken.open > 0; i++ {
		for _, key := range sets[i].sorted {
			list = append(list, takenLock{heldLock{Resource{sets[i].id, string(key)}, sets[i].lock()}, tx.taken.last})
		}
	}
	return tx.fail(tx.disk.appendTaken(list))
}

// releaseSpilled releases the locks on disk that were taken since a mark. It returns those of them that the lock table may have too, because
// another transaction has asked for them.
func (tx *Tx) releaseSpilled(since LockMark) (surfaced []heldLock, err error) {
	for d := tx.disk; ; {
		list, err := d.taken.takeSince(since)
		if err != nil || len(list) == 0 {
			return surfaced, err
		}
		entries := make(map[Resource]entry, len(list))
		for _, l := range list {
			e, ok := entries[l.Resource]
			if !ok {
				if e, _, err = d.get(l.Resource); err != nil {
					return surfaced, err
				}
			}
			e.modes &^= l.modes
			entries[l.Resource] = e
		}
		if err := d.putAll(entries); err != nil {
			return surfaced, err
		}
		if err := d.entries.Commit(); err != nil {
			return surfaced, err
		}
		tx.seq.mu.Lock()
		for _, l := range list {
			if tx.seq.mu.locks.locks.at(l.Resource) != nil {
				surfaced = append(surfaced, l)
			}
		}
		tx.seq.mu.Unlock()
	}
}
