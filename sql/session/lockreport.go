package session

import (
	"encoding/binary"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/pgcatalog"
	"github.com/miracledb/miracledb/sql/txn"
)

// Locks returns the rows of pg_locks. It implements pgcatalog.Monitor.
func (e *environment) Locks() (list []pgcatalog.Lock) {
	d := e.s.db
	var owners []*txn.LockOwner
	databases := map[int32]delta.RelationID{}
	d.mu.Lock()
	for pid, s := range d.mu.sessions {
		owners = append(owners, s.lockOwner)
		databases[pid] = s.database
	}
	d.mu.Unlock()
	for _, l := range d.o.Sequencer.Locks(owners) {
		out := pgcatalog.Lock{PID: l.PID, Type: string(l.Kind), Mode: l.Mode.String(), Transaction: l.Transaction, WaitStart: l.Since}
		switch key := l.Resource.Key; {
		case l.Kind == txn.RelationLock:
			out.Database, out.Relation = databases[l.PID], l.Resource.ID
		// The key of an advisory lock begins with its 8-byte number. The next byte says whether that was given as one integer or two.
		case l.Kind == txn.AdvisoryLock && len(key) > 8:
			out.Database, out.Key, out.KeyForm = databases[l.PID], int64(binary.BigEndian.Uint64([]byte(key))), int(key[8])
		}
		list = append(list, out)
	}
	return list
}

// blockingPIDs implements pg_blocking_pids. It returns the process ids of the sessions whose locks the session pid is waiting for.
func (s *Session) blockingPIDs(pid int64) row.Value {
	list := []row.Value{}
	if other := s.backend(pid); other != nil {
		wait, _ := s.db.o.Sequencer.Waiting(other.lockOwner)
		for _, blocker := range wait.Blockers {
			list = append(list, row.NewInt(int64(blocker)))
		}
	}
	return row.NewList(list)
}
