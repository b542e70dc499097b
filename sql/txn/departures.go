package txn

import (
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/txn/buffer"
	"github.com/miracledb/miracledb/views/rows"
)

// Rows are stored and locked by primary key, but a key may pass from one row to another. A READ COMMITTED statement that has read a row must
// change that row and no other. So the sequencer remembers each departure: a commit that has deleted a row or changed its key. Tx.LockSeen
// follows them.

// maxDepartures bounds how many deletions and key changes of rows are remembered for the transactions that are open.
const maxDepartures = 1 << 16

// departure records that a commit has deleted the row at the key from, or has changed that row's primary key.
type departure struct {
	from Resource
	// to is the row's key after the commit, or nil if the row was deleted.
	to     []byte
	ticket *log.Ticket
	// previous is the previous departure from the same key, or nil.
	previous *departure
}

// departures holds the deletions and key changes of rows that an open transaction may not have seen. The sequencer's mutex guards it.
type departures struct {
	newest map[Resource]*departure
	queue  []*departure // in the order of the log
	// untracked has, by table, the last commit whose departures are missing here, because it was too large for memory or maxDepartures has
	// pushed them out.
	untracked map[delta.RelationID]log.Position
}

// listDepartures lists the committed rows that the transaction has deleted or given another primary key.
func (tx *Tx) listDepartures() (list []*departure, err error) {
	if !tx.removesRows {
		return nil, nil
	}
	// occupants has the committed row that each touched key holds so far. It is nil for a key that is free or holds a new row.
	occupants := map[Resource]*departure{}
	follow := func(c buffer.Record) error {
		updatesInPlace := c.Old != nil && c.New != nil
		if !c.Relation.Keyed() || updatesInPlace {
			return nil
		}
		res := Resource{c.Relation.ID, string(c.Key)}
		d, touched := occupants[res]
		if c.New != nil {
			occupants[res] = d // if a row has moved here, the delete of its old key has set d
			return nil
		}
		if !touched {
			d = &departure{from: res}
			list = append(list, d)
		}
		occupants[res] = nil
		if d == nil {
			return nil
		}
		d.to = nil
		if c.Moved == nil {
			return nil
		}
		moved, err := rows.DecodeBorrowed(c.Relation, c.Moved, nil)
		if err == nil {
			d.to = rows.Key(nil, c.Relation, moved)
			occupants[Resource{res.ID, string(d.to)}] = d
		}
		return err
	}
	for next := 0; next < tx.Count() && err == nil; {
		next, err = tx.changes.Batch(next, buffer.All, follow)
	}
	return list, err
}

// add notes the rows that a commit has deleted or given another key.
func (ds *departures) add(list []*departure, t *log.Ticket) {
	for _, d := range list {
		if d.to != nil && string(d.to) == d.from.Key {
			continue
		}
		d.ticket, d.previous = t, ds.newest[d.from]
		ds.newest[d.from] = d
		ds.queue = append(ds.queue, d)
		if len(ds.queue) > maxDepartures {
			if first := ds.dropFirst(); ds.untracked[first.from.ID].Less(first.ticket.Position) {
				ds.untracked[first.from.ID] = first.ticket.Position
			}
		}
	}
}

func (ds *departures) dropFirst() *departure {
	d := ds.queue[0]
	if ds.newest[d.from] == d {
		delete(ds.newest, d.from)
	}
	d.previous = nil
	ds.queue[0] = nil
	ds.queue = ds.queue[1:]
	return d
}

// pruneDepartures forgets the deletions and key changes that every open and future transaction has seen. The caller holds mu.
func (s *Sequencer) pruneDepartures() {
	ds, seen := &s.mu.departures, s.mu.applied
	if len(ds.queue) == 0 {
		return
	}
	for tx := s.mu.active; tx != nil; tx = tx.nextActive {
		seen = minPosition(seen, tx.began)
	}
	for len(ds.queue) > 0 && !seen.Less(ds.queue[0].ticket.Position) {
		ds.dropFirst()
	}
}

// departureAfter returns the first commit after the Position at that has deleted the row res or given it another key, or nil. vacant says
// that the key has no row now. The row that the reader saw must then have left, so the last departure is returned even if it is not after
// at. untracked says that a row of the table may have moved without a recorded departure.
func (s *Sequencer) departureAfter(res Resource, at log.Position, vacant bool) (first *departure, untracked bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for d := s.mu.departures.newest[res]; d != nil; d = d.previous {
		if log.Failed(d.ticket) != nil {
			continue
		}
		later := at.Less(d.ticket.Position)
		explainsVacancy := vacant && first == nil
		if later || explainsVacancy {
			first = d
		}
		if !later {
			break
		}
	}
	return first, at.Less(s.mu.departures.untracked[res.ID])
}
