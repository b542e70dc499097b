package txn

import (
	"bytes"
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// A COPY that is all its transaction does needs its rows only as records and in their stored form: columns for a stream, and the heap's encoding
// for a table, from which the table's columns are fed. Other goroutines make both while the client still sends, and the transaction holds no
// decoded rows. Any other use of the transaction first turns the load into ordinary changes.

// columnLoad is what such a COPY has appended so far.
type columnLoad struct {
	rel    *catalog.Relation
	blocks []*columnBlock
	size   int64 // as Tx.Size would count the rows
	// outgrown says that the rest of the table's rows go to disk.
	outgrown bool
}

// columnBlock is some rows of a columnLoad. Its other fields are set when encoding is done.
type columnBlock struct {
	encoding sync.WaitGroup
	columns  arrow.Record          // of a stream
	changes  []ingest.RecordChange // of a table, with an empty Row
	batches  []log.PartitionBatch
	err      error
}

// blockValues reuses the copies of rows that wait for their goroutine.
var blockValues = sync.Pool{New: func() any { return new([]row.Value) }}

// LoadColumns inserts rows, unless the transaction or the relation needs them as changes, or a key is not free (ok is false). now is the time
// that Commit will get. After it, the caller must call Unpack before anything but a write, Commit or Rollback.
func (tx *Tx) LoadColumns(rel *catalog.Relation, rs []row.Row, now time.Time) (ok bool) {
	if tx.columns == nil && (tx.Dirty() || tx.disk != nil || len(tx.frozen)+len(tx.savepoints)+len(tx.forbidden) > 0 || !ingest.IsPlain(rel)) {
		return false
	}
	load := cmp.Or(tx.columns, &columnLoad{rel: rel})
	size := load.size
	for _, r := range rs {
		size += r.Bytes()
	}
	load.outgrown = load.rel.Keyed() && tx.repaysLoad(size)
	if load.rel != rel || size > int64(tx.seq.o.Spill)/2 || load.outgrown || tx.memory.SetWork(limit.Bytes(size)) {
		return false
	}
	var keys [][]byte
	if rel.Keyed() {
		sets, _ := tx.lockNewKeys(rel, rs) // the caller's next attempt meets an error again
		if sets == nil {
			return false
		}
		keys = sets[0].keys
	}
	if n := len(load.blocks); n >= maxPieces {
		load.blocks[n-maxPieces].encoding.Wait()
	}
	b, values, encoder := &columnBlock{}, blockValues.Get().(*[]row.Value), ingest.NewEncoder(now, tx.partitions(), 0)
	for _, r := range rs {
		*values = append(*values, r...)
	}
	tx.columns, load.blocks, load.size = load, append(load.blocks, b), size
	b.encoding.Go(func() {
		b.err = errs.Guard(func() error { return b.encode(rel, encoder, keys, *values) })
		clear(*values)
		*values = (*values)[:0]
		blockValues.Put(values)
	})
	return true
}

// encode fills the block from the values of its rows. keys is nil for a stream.
func (b *columnBlock) encode(rel *catalog.Relation, encoder *ingest.Encoder, keys [][]byte, values []row.Value) (err error) {
	var columns *row.Builder
	if b.changes = make([]ingest.RecordChange, 0, len(keys)); keys == nil {
		columns = row.NewBuilder(nil, rel.RowSchema())
		defer columns.Release()
		columns.Reserve(len(values) / len(rel.Columns))
	}
	for r := range slices.Chunk(values, len(rel.Columns)) {
		if _, err := encoder.Record(rel, nil, r); err != nil {
			return err
		}
		if keys == nil {
			columns.AppendRow(r)
		} else {
			b.changes = append(b.changes, ingest.RecordChange{Relation: rel, Key: keys[len(b.changes)], Row: row.Row{}, Encoded: rows.Encode(r), OldKnown: true})
		}
	}
	if keys == nil {
		b.columns = columns.NewRecord()
	}
	b.batches, _, err = encoder.Finish()
	return err
}

// each calls fn with the rows, in their order.
func (l *columnLoad) each(fn func(Change) error) error {
	for _, b := range l.blocks {
		if b.encoding.Wait(); b.err != nil {
			return b.err
		}
		if err := b.each(l.rel, fn); err != nil {
			return err
		}
	}
	return nil
}

func (b *columnBlock) each(rel *catalog.Relation, fn func(Change) error) (err error) {
	if b.columns != nil {
		for _, r := range row.AppendRecord(nil, b.columns, rel.RowSchema()) {
			if err := fn(Change{Relation: rel, New: r}); err != nil {
				return err
			}
		}
	}
	for i := 0; i < len(b.changes) && err == nil; i++ {
		c := Change{Relation: rel, Key: b.changes[i].Key, replaced: replaced{known: true}}
		if c.New, err = rows.DecodeBorrowed(rel, b.changes[i].Encoded, nil); err == nil {
			err = fn(c)
		}
	}
	return err
}

// Unpack turns the rows of LoadColumns into ordinary changes. After an error the transaction cannot commit.
func (tx *Tx) Unpack() error {
	load := tx.columns
	if load == nil {
		return nil
	}
	if tx.columns = nil; load.outgrown {
		return tx.fail(tx.spillLoad(load))
	}
	return tx.fail(load.each(tx.Write))
}

// spillLoad leaves a table's rows and their locks on disk as Load would have, without an entry in the ordered map for each.
func (tx *Tx) spillLoad(l *columnLoad) error {
	defer tx.memory.Close()
	if err := tx.openDisk(); err != nil {
		return err
	}
	if err := tx.spillTaken(); err != nil {
		return err
	}
	var locks []heldLock
	var rs []row.Row
	d, id := tx.disk, l.rel.ID
	for _, b := range l.blocks {
		b.encoding.Wait()
		keys, err := make([][]byte, len(b.changes)), b.err
		rs = slices.Grow(rs[:0], len(keys))[:len(keys)]
		for i := 0; i < len(keys) && err == nil; i++ {
			keys[i] = b.changes[i].Key
			rs[i], err = rows.DecodeBorrowed(l.rel, b.changes[i].Encoded, rs[i])
			locks = append(locks, heldLock{Resource{id, string(keys[i])}, newRowLock})
		}
		if err != nil {
			return err
		}
		d.starts = append(d.starts, d.end())
		d.loaded.add(id, d.appendLoad(l.rel, []keySet{{id: id, keys: keys, rising: rise(keys)}}, rs))
		d.staged.addTo(d.loaded.sorter)
		d.highest[id] = max(d.highest[id], string(slices.MaxFunc(keys, bytes.Compare)))
		if err := d.flush(); err != nil {
			return err
		}
	}
	tx.dropFromMemory(locks)
	return tx.moveToDisk() // the locks of other rows
}

// finish returns the batches of all rows, and their stored form.
func (l *columnLoad) finish() ([]log.PartitionBatch, *ingest.Decoded, error) {
	d := &ingest.Decoded{Placed: true, Stream: l.rel}
	var parts [][]log.PartitionBatch
	var changes [][]ingest.RecordChange
	for _, b := range l.blocks {
		if b.encoding.Wait(); b.err != nil {
			return nil, nil, b.err
		}
		if parts, changes = append(parts, b.batches), append(changes, b.changes); b.columns != nil {
			d.Columns = append(d.Columns, b.columns)
		}
	}
	d.Changes = slices.Concat(changes...)
	return joinBatches(parts, nil), d, nil
}

// wroteColumns notes the rows of an ordered load. changes are those that finish has returned. The caller holds mu.
func (s *Sequencer) wroteColumns(l *columnLoad, changes []ingest.RecordChange, t *log.Ticket) {
	id, watched := l.rel.ID, len(s.mu.history.readers) > 0
	if s.mu.written[id] = t.Position; l.size > earlyBytes {
		s.setBarrier(t.Position)
	}
	switch {
	case l.rel.Keyed() && l.size > earlyBytes && !watched: // behind a barrier, readers ask the heap
		s.mu.unlisted[id] = append(s.mu.unlisted[id], producedRows{changes, t})
	case l.rel.Keyed():
		for i := range changes {
			s.wroteRow(&pendingRow{res: Resource{id, string(changes[i].Key)}, row: changes[i].Encoded, ticket: t})
		}
	case watched:
		_ = l.each(func(c Change) error { // finish has seen any error
			s.mu.history.add(Resource{ID: id}, rows.Encode(c.New), t.Position)
			return nil
		})
	}
}
