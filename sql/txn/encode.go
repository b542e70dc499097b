package txn

import (
	"bytes"
	"slices"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/txn/buffer"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// This file encodes a transaction's changes as Kafka record batches. The changes are divided into pieces, which encoder.go encodes in
// parallel. A piece has three forms of output: encodeRounds is for a transaction that has spilled to disk, encodeColumns for a bulk insert
// into one stream, and encodeTyped for any other. Tx.encode joins the pieces of a commit in memory into one append.
//
// A round is a list of batches that are submitted together. For a transaction that has spilled, each round is one call of log.Bulk.Write.

// piece is a run of consecutive changes that one goroutine encodes. Only a row's last change in the transaction becomes a record.
type piece struct {
	changes []buffer.Record
	// stored[i] is the committed row that changes[i] replaces. The slice is empty if the transaction has spilled to disk.
	stored   []buffer.Stored
	records  *ingest.Encoder
	request  *Request // may be nil
	encoding sync.WaitGroup
	// rounds is the output: lists of record batches, each of which is submitted as a unit. If the commit fits into memory, there is one
	// list, and decoded has the same changes as rows for the applier.
	rounds  [][]log.PartitionBatch
	decoded *ingest.Decoded
	err     error
}

// read adds a batch of the buffer's changes to the piece, beginning at the number from. It skips a change if the same row changes again
// later. It returns the number of the first change that it has not read.
func (p *piece) read(b *buffer.Buffer, from int) (next int, err error) {
	n := min(b.Count()-from, buffer.BatchChanges)
	p.changes = slices.Grow(p.changes, n)
	p.stored = slices.Grow(p.stored, n)
	return b.Batch(from, buffer.All, func(r buffer.Record) error {
		if last, err := b.IsLast(&r); !last || err != nil {
			return err
		}
		p.changes = append(p.changes, r)
		if b.Large() {
			return nil
		}
		stored, err := b.Replaced(r)
		p.stored = append(p.stored, stored)
		return err
	})
}

// recordRows decodes, into scratch, the row that a change's record is built from: the new row, or the old row of a delete.
func recordRows(c *buffer.Record, scratch *row.Row) (old, r row.Row, err error) {
	if c.New == nil {
		*scratch, err = rows.DecodeBorrowed(c.Relation, c.Old, *scratch)
		return *scratch, nil, err
	}
	*scratch, err = rows.DecodeBorrowed(c.Relation, c.New, *scratch)
	return nil, *scratch, err
}

// encodeRounds encodes the changes of a commit that has spilled to disk, as lists of batches of about size bytes each at most.
func (p *piece) encodeRounds(size int) error {
	var scratch row.Row
	for i := range p.changes {
		old, r, err := recordRows(&p.changes[i], &scratch)
		if err != nil {
			return err
		}
		if _, err := p.records.Record(p.changes[i].Relation, old, r); err != nil {
			return err
		}
		if p.records.Size() >= size || i == len(p.changes)-1 {
			rounds, err := p.records.Take()
			if err != nil {
				return err
			}
			p.rounds = append(p.rounds, rounds...)
		}
	}
	return nil
}

// encodeTyped encodes the changes as one list of record batches. It also keeps them as decoded rows, so that the applier need not decode the
// records. Those rows stay valid after the write buffer is closed.
func (p *piece) encodeTyped() error {
	var scratch row.Row
	for i := range p.changes {
		c := &p.changes[i]
		old, r, err := recordRows(c, &scratch)
		if err != nil {
			return err
		}
		p.records.Envelope = p.request.envelopeOf(c)
		if err := p.records.Row(c.Relation, bytes.Clone(c.Key), old, r); err != nil {
			return err
		}
		if p.stored[i].Known {
			p.records.Replaces(bytes.Clone(p.stored[i].Row))
		}
		if hasEntries(c.Relation) {
			scratch = nil // The commit needs this row's values, so the next row must not overwrite them.
		}
	}
	round, decoded, err := p.records.Finish()
	if err != nil {
		return err
	}
	for i := range decoded.Changes {
		if c := &decoded.Changes[i]; c.Row != nil && !hasEntries(c.Relation) {
			// The values are invalid, because a later row has reused their memory. An empty row, unlike nil, does not mean a delete.
			c.Row = row.Row{}
		}
	}
	p.rounds, p.decoded = append(p.rounds, round), decoded
	return nil
}

// isOfOneStream reports whether all changes of the piece are rows of the same stream, and whether that stream is plain (ingest.IsPlain). A
// plain stream has columns, and none of them is read from a record's metadata. It is neither keyed nor temporary, and has no unique or
// foreign key constraint.
func (p *piece) isOfOneStream() bool {
	if len(p.changes) == 0 {
		return false
	}
	rel := p.changes[0].Relation
	if rel.Kind != catalog.Stream || !ingest.IsPlain(rel) {
		return false
	}
	return !slices.ContainsFunc(p.changes, func(c buffer.Record) bool { return c.Relation != rel })
}

// encodeColumns encodes rows of a single stream as one list of record batches. It also builds an Arrow record of the rows, which the applier
// uses instead of decoding the batches.
func (p *piece) encodeColumns() (err error) {
	stream := p.changes[0].Relation
	columns := row.NewBuilder(nil, stream.RowSchema())
	defer columns.Release()
	columns.Reserve(len(p.changes))
	var r row.Row
	for i := range p.changes {
		if r, err = rows.DecodeBorrowed(stream, p.changes[i].New, r); err != nil {
			return err
		}
		if _, err := p.records.Record(stream, nil, r); err != nil {
			return err
		}
		columns.AppendRow(r)
	}
	round, decoded, err := p.records.Finish()
	if err != nil {
		return err
	}
	for i := range p.changes { // A SERIALIZABLE transaction may check its reads against these encoded rows.
		decoded.Changes = append(decoded.Changes, ingest.RecordChange{Relation: stream, Row: row.Row{}, Encoded: p.changes[i].New})
	}
	decoded.Stream, decoded.Columns = stream, append(decoded.Columns, columns.NewRecord())
	p.rounds, p.decoded = append(p.rounds, round), decoded
	return nil
}

// hasEntries reports whether the rows of a relation may have unique values or event revisions. A commit must keep the decoded values of such
// rows, from which setEntriesPending computes their index entries.
func hasEntries(rel *catalog.Relation) bool { return rel.Events != nil || rel.Constrained() }

func encodeDefinitions(records []*catalog.Record, now time.Time) ([]log.PartitionBatch, error) {
	enc := ingest.NewEncoder(now, nil, 0)
	for _, r := range records {
		if err := enc.Catalog(r); err != nil {
			return nil, err
		}
	}
	batches, _, err := enc.Finish()
	return batches, err
}

// encode turns the transaction's catalog records and row changes into one append. It also returns the changes as decoded rows, which are
// attached to the append for the applier. The transaction must not have spilled to disk.
func (tx *Tx) encode(now time.Time) (a log.Append, decoded *ingest.Decoded, err error) {
	e := tx.takeEncoder(now, 0)
	defer e.close()
	if err := e.finish(); err != nil {
		return a, nil, err
	}
	decoded = joinDecoded(e.decoded)
	a = log.Append{Txn: tx.ID, After: tx.dependencies, Reserve: tx.UsesReserve(), Attachment: decoded, Batches: tx.joinBatches(e.rounds)}
	var definitions []log.PartitionBatch
	if len(tx.catalogRecords) > 0 {
		if definitions, err = encodeDefinitions(tx.catalogRecords, now); err != nil {
			return a, nil, err
		}
		a.Batches = append(definitions, a.Batches...)
	}
	if r := tx.request; r != nil {
		r.firstOfRows, r.firstOfBatches = len(definitions), len(a.Batches)
		a.Batches, a.Expect = append(a.Batches, r.Batches...), r.Expect
	}
	mark, err := tx.markBatches()
	a.Batches = append(a.Batches, mark...)
	return a, decoded, err
}

// markBatches returns the batch of tx.Mark, or nil. A commit that frees space on a full disk does without a mark that cannot be made.
func (tx *Tx) markBatches() ([]log.PartitionBatch, error) {
	if tx.Mark == nil {
		return nil, nil
	}
	mark, err := tx.Mark()
	switch {
	case err == nil:
		return []log.PartitionBatch{mark}, nil
	case tx.UsesReserve():
		return nil, nil
	}
	return nil, err
}

// joinDecoded concatenates the decoded rows of several pieces of a commit. It keeps their columnar form (Decoded.Columns) only if all pieces
// have it for the same stream.
func joinDecoded(pieces []*ingest.Decoded) *ingest.Decoded {
	if len(pieces) == 1 {
		return pieces[0]
	}
	all := &ingest.Decoded{FromSQL: true}
	oneStream := !slices.ContainsFunc(pieces, func(p *ingest.Decoded) bool { return p.Stream != pieces[0].Stream })
	var changes [][]ingest.RecordChange
	for _, p := range pieces {
		changes = append(changes, p.Changes)
		all.Incomplete = all.Incomplete || p.Incomplete
		if oneStream {
			all.Stream, all.Columns = p.Stream, append(all.Columns, p.Columns...)
		}
	}
	all.Changes = slices.Concat(changes...)
	return all
}

// joinBatches concatenates the batches of each partition. The partitions keep the order of their first batches. The batches of keyed
// streams stay separate, because joining them would change the order of events across partitions.
func (tx *Tx) joinBatches(pieces [][]log.PartitionBatch) (joined []log.PartitionBatch) {
	if len(pieces) == 1 {
		return pieces[0]
	}
	ordered := map[log.TopicID]bool{}
	for r := range tx.Relations() {
		ordered[r.Topic] = r.Events != nil
	}
	// parts collects the batches to join. It stays nil for a partition of a keyed stream, so each of its batches gets its own place in joined.
	parts := map[log.Partition][][]byte{}
	for _, b := range slices.Concat(pieces...) {
		if parts[b.Partition] == nil {
			joined = append(joined, b)
		}
		if !ordered[b.Partition.Topic] {
			parts[b.Partition] = append(parts[b.Partition], b.Batch)
		}
	}
	for i := range joined {
		if all := parts[joined[i].Partition]; all != nil {
			joined[i].Batch = bytes.Join(all, nil)
		}
	}
	return joined
}
