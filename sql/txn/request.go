package txn

import (
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/txn/buffer"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// Request is what a transaction commits beside its rows when statements write the records of a client's append. The client learns the offset
// of each record, so the transaction is one append, and does not spill to disk.
type Request struct {
	// Batches are the records for topics without a schema.
	Batches []log.PartitionBatch
	Expect  []log.Expect

	// envelopes has the envelope of the client's last record for each row.
	envelopes map[enclosedRow]*ingest.Envelope
	// replaced maps the envelope of an earlier record for a row to that row.
	replaced map[*ingest.Envelope]enclosedRow
	// firstOfRows and firstOfBatches are the indexes in the append at which the batches of the rows and Batches begin.
	firstOfRows, firstOfBatches int
	ticket                      *log.Ticket
}

// enclosedRow is a row by its key, or by the number of its change if it has no key.
type enclosedRow struct {
	Resource
	number int
}

func enclosedRowOf(rel *catalog.Relation, key []byte, number int) enclosedRow {
	if rel.Keyed() {
		number = 0
	}
	return enclosedRow{Resource{rel.ID, string(key)}, number}
}

// Serve makes a transaction that has no changes yet commit a request. conditional says that one of its events has a condition on tags.
func (tx *Tx) Serve(r *Request, conditional bool) {
	r.envelopes, r.replaced = map[enclosedRow]*ingest.Envelope{}, map[*ingest.Envelope]enclosedRow{}
	tx.request, tx.command.conditional = r, conditional || len(r.Expect) > 0
}

// Enclose gives the record of a row an envelope. A row without a key must be the transaction's last change.
func (tx *Tx) Enclose(rel *catalog.Relation, r row.Row, v *ingest.Envelope) {
	var key []byte
	if rel = rel.AsTable(); rel.Keyed() {
		key = rows.Key(nil, rel, r)
	}
	id := enclosedRowOf(rel, key, tx.Count()-1)
	if earlier := tx.request.envelopes[id]; earlier != nil {
		tx.request.replaced[earlier] = id
	}
	tx.request.envelopes[id] = v
}

// envelopeOf returns the envelope of a change, or nil. r may be nil.
func (r *Request) envelopeOf(c *buffer.Record) *ingest.Envelope {
	if r == nil {
		return nil
	}
	return r.envelopes[enclosedRowOf(c.Relation, c.Key, c.Number)]
}

// Appended returns the place of the commit, with the offsets of r.Batches. ok is false if it had nothing to write.
func (r *Request) Appended() (_ log.Appended, ok bool) {
	if r.ticket == nil {
		return log.Appended{}, false
	}
	a := r.ticket.Appended
	a.Offsets = a.Offsets[r.firstOfBatches:][:len(r.Batches)]
	return a, true
}

// PlaceOf returns where the commit has put the row of an envelope. Several changes of one row share a record. ok is false if it has none.
func (r *Request) PlaceOf(v *ingest.Envelope) (partition int32, offset int64, ok bool) {
	if id, replaced := r.replaced[v]; replaced {
		v = r.envelopes[id]
	}
	if !v.Stored {
		return 0, 0, false
	}
	return v.Partition, r.ticket.Offsets[r.firstOfRows+v.Batch] + int64(v.Index), true
}
