package txn

import (
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ingest"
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
	// mayFail marks the delete of a produced record, which the applier may reject.
	mayFail bool
}

// departures holds the deletions and key changes of rows that an open transaction may not have seen. The sequencer's mutex guards it.
type departures struct {
	newest map[Resource]*departure
	queue  []*departure // in the order of the log
	// untracked has, for each table, the Position of the last commit whose deletions and key changes are missing here. Either the commit was
	// too large for memory, or only the applier knows its rows, or its entries were evicted at the limit maxDepartures.
	untracked map[delta.RelationID]log.Position
}

// listDepartures lists the committed rows that the transaction has deleted or given another primary key.
func (tx *Tx) listDepartures() (list []*departure, err error) {
	if !tx.removesRows {
		return nil, nil
	}
	// occupants tracks committed rows while the changes are replayed. For each key changed so far, it has the departure of the committed row
	// that has moved to that key. The value is nil if the key is free or holds a row that the transaction has inserted.
	occupants := map[Resource]*departure{}
	follow := func(c buffer.Record) error {
		updatesInPlace := c.Old != nil && c.New != nil
		if !c.Relation.Keyed() || updatesInPlace {
			return nil
		}
		res := Resource{c.Relation.ID, string(c.Key)}
		d, touched := occupants[res]
		if c.New != nil {
			// A change of key is a delete followed by an insert. If this is such an insert, the delete has already set d.
			occupants[res] = d
			return nil
		}
		// The change removes a row from the key. If the key had no earlier change, that row is the committed one. Otherwise d is nil for a row
		// that the transaction has inserted, which needs no departure.
		if !touched {
			d = &departure{from: res}
			list = append(list, d)
		}
		occupants[res] = nil
		if d == nil {
			return nil
		}
		// The row counts as deleted, unless c.Moved has the row under its new key.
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

// add records the rows that the commit t has deleted or given another primary key. Beyond maxDepartures it evicts the oldest entries.
func (ds *departures) add(list []*departure, t *log.Ticket) {
	for _, d := range list {
		// The transaction has moved the row back to its original key, so the row has not left.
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

// maxProducedDepartures bounds the deletes of one produced batch that are remembered by key, so that a load evicts few other departures.
const maxProducedDepartures = 1 << 10

// addProduced records the deletes among the changes of the produced batch t.
func (ds *departures) addProduced(table delta.RelationID, changes []ingest.RecordChange, t *log.Ticket) {
	var list []*departure
	for i := range changes {
		c := &changes[i]
		if c.Row != nil || c.Encoded != nil || c.Key == nil {
			continue
		}
		if len(list) == maxProducedDepartures {
			ds.untracked[table] = t.Position
			return
		}
		list = append(list, &departure{from: Resource{table, string(c.Key)}, mayFail: true})
	}
	ds.add(list, t)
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

// departureAfter finds out where a row went that a statement read under the key res at the Position at. It returns the first later commit
// that deleted the row or changed its key, or nil.
//
// The caller sets vacant if the key has no row now. The row must then have left, so the key's last departure is returned even if it is not
// later than the read. The result untracked says that some later departures from the table were not recorded.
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
	// A produced delete has certainly taken effect only if the key is vacant and no later commit explains that.
	if first != nil && first.mayFail && (!vacant || first != s.mu.departures.newest[res]) {
		return nil, true
	}
	return first, at.Less(s.mu.departures.untracked[res.ID])
}
