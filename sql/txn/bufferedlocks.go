package txn

import (
	"encoding/binary"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/sql/txn/buffer"
)

// A bulk insert or a large transaction has too many row locks for the lock table, so they are kept in the index of its write buffer, which
// can move to disk. When another transaction asks for such a lock, it is copied back into the lock table (importBufferedLocks). This file moves
// locks into the buffer, and releases them again for a rollback to a savepoint.

// bufferedLocks is the undo list for the row locks that a transaction keeps in its write buffer. Each item has a lock, the modes that the
// lock gained, and the LockMark (such as a savepoint) after which it gained them. Releasing the items after a LockMark therefore restores
// the locks as they were at that point.
type bufferedLocks struct {
	taken spill.Log
	// chunks has one element for each record in the spill log taken. A record holds many items, in ascending order of their LockMark.
	chunks []takenChunk
}

type takenChunk struct {
	offset int64
	size   int      // the bytes of the record's items that are not released yet
	last   LockMark // the mark of the last of those items
}

// announceBuffered makes other transactions look for row locks in the write buffer of tx, as well as in the lock table. The caller holds
// the sequencer's mutex.
func (tx *Tx) announceBuffered() {
	if tx.buffered == nil {
		tx.buffered = &bufferedLocks{taken: tx.seq.space().NewLog("locks")}
		tx.seq.mu.locks.buffering = append(tx.seq.mu.locks.buffering, tx)
	}
}

// bufferedModes returns the modes in which the buffer has a row locked.
func (tx *Tx) bufferedModes(res Resource) (modes, error) {
	locks, err := tx.changes.Locks(res.ID, []byte(res.Key))
	return modes(locks), err
}

// An item of bufferedLocks describes one lock, and begins with an 8-byte LockMark. These constants are the byte offsets of its other fields.
// The row's key follows at takenHeader.
const (
	takenRelation  = 8
	takenModes     = takenRelation + 4
	takenKeyLength = takenModes + 2
	takenHeader    = takenKeyLength + 4
)

// note adds locks to the list.
func (f *bufferedLocks) note(list []takenLock) {
	if len(list) == 0 {
		return
	}
	var b []byte
	for _, l := range list {
		b = binary.BigEndian.AppendUint64(b, uint64(l.after))
		b = binary.BigEndian.AppendUint32(b, uint32(l.ID))
		b = binary.BigEndian.AppendUint16(b, uint16(l.modes))
		b = append(binary.BigEndian.AppendUint32(b, uint32(len(l.Key))), l.Key...)
	}
	f.chunks = append(f.chunks, takenChunk{f.taken.End(), len(b), list[len(list)-1].after})
	f.taken.Add(b)
}

// takeSince removes and returns locks that were taken after the given mark, such as a savepoint. One call handles only the last chunk of the
// list, so the caller repeats it until the result is empty.
func (f *bufferedLocks) takeSince(since LockMark) (list []heldLock, err error) {
	if len(f.chunks) == 0 || f.chunks[len(f.chunks)-1].last < since {
		return nil, nil
	}
	chunk := &f.chunks[len(f.chunks)-1]
	reader := f.taken.Read(chunk.offset, chunk.size+spill.HeaderBytes)
	b, err := reader.Next()
	if err != nil {
		return nil, err
	}
	b = b[:chunk.size]
	chunk.size = 0 // The loop adds the sizes of the items that stay.
	for len(b) > 0 {
		size := takenHeader + int(binary.BigEndian.Uint32(b[takenKeyLength:]))
		if mark := LockMark(binary.BigEndian.Uint64(b)); mark < since {
			chunk.size, chunk.last = chunk.size+size, mark
		} else {
			res := Resource{delta.RelationID(binary.BigEndian.Uint32(b[takenRelation:])), string(b[takenHeader:size])}
			list = append(list, heldLock{res, modes(binary.BigEndian.Uint16(b[takenModes:]))})
		}
		b = b[size:]
	}
	if chunk.size == 0 {
		f.taken.Truncate(chunk.offset)
		f.chunks = f.chunks[:len(f.chunks)-1]
	}
	return list, nil
}

// bufferLocks moves the row locks from the lock table to the buffer. After an error the transaction cannot commit.
func (tx *Tx) bufferLocks() error {
	tx.newLocks = 0
	held := tx.locksInMemory()
	if len(held) == 0 {
		tx.taken.list = slices.DeleteFunc(tx.taken.list, takenLock.isRow)
		return nil
	}
	// The list gained leaves out the lock modes that the write buffer already has. Those were taken earlier, so a rollback to a savepoint
	// must not release them along with the newer locks.
	var gained []takenLock
	for _, l := range tx.taken.list {
		older, err := tx.bufferedModes(l.Resource)
		if err != nil {
			return tx.fail(err)
		}
		l.modes &^= older
		if l.isRow() && l.modes != 0 {
			gained = append(gained, l)
		}
	}
	for _, l := range held {
		if err := tx.changes.Lock(l.ID, []byte(l.Key), buffer.Locks(l.modes)); err != nil {
			return tx.fail(err)
		}
	}
	tx.dropFromMemory(held)
	tx.buffered.note(gained)
	return nil
}

// noteLoaded lists the locks on the keys of a bulk insert, so that a rollback to a savepoint can release them. The list must stay in the
// order of the savepoints, so the caller has first moved the older row locks out of tx.taken (bufferLocks).
func (tx *Tx) noteLoaded(sets []keySet) {
	var list []takenLock
	// Nothing is listed unless a savepoint or another LockMark is open (tx.taken.open).
	for i := 0; i < len(sets) && tx.taken.open > 0; i++ {
		for _, key := range sets[i].sorted {
			list = append(list, takenLock{heldLock{Resource{sets[i].id, string(key)}, sets[i].lockModes()}, tx.taken.last})
		}
	}
	tx.buffered.note(list)
}

// releaseBuffered releases the locks in the write buffer that were taken after since, such as a savepoint. It returns those of them that
// the lock table may have too, because another transaction has asked for them.
func (tx *Tx) releaseBuffered(since LockMark) (inLockTable []heldLock, err error) {
	for {
		list, err := tx.buffered.takeSince(since)
		if err != nil || len(list) == 0 {
			return inLockTable, err
		}
		for _, l := range list {
			if err := tx.changes.Unlock(l.ID, []byte(l.Key), buffer.Locks(l.modes)); err != nil {
				return inLockTable, err
			}
		}
		tx.seq.mu.Lock()
		for _, l := range list {
			if tx.seq.mu.locks.locks.at(l.Resource) != nil {
				inLockTable = append(inLockTable, l)
			}
		}
		tx.seq.mu.Unlock()
	}
}
