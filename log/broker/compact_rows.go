package broker

import (
	"context"
	"errors"
	"math"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// rowCompaction adapts Kafka's log compaction (compact.go) to a table's topic, in which a record's key does not identify the row that it changes.
// It uses the row's name in place of the key: bytes that log.Rows derives from the record. The name may depend on the table's definition, and so on
// the Position at which the record took effect. As in Kafka, the clean offset is where earlier compactions ended, and the records from there on are
// dirty.
//
// Replaying the compacted partition must give the same rows. Compaction therefore keeps every record that changes no row, and for each row the
// record that took effect last. That need not be the record with the highest offset, because a transaction's records take effect with its commit
// marker.
//
// buildOffsetMap finds those last records in a first scan, and dropFilter selects the records to remove while the segments are rewritten.
type rowCompaction struct {
	broker     *Broker
	compaction *compaction
	rows       log.Rows
	// start is the partition's start offset. The Positions of older records are unknown, so they stay until their files are removed.
	start int64
	// ignoresPosition is set if a record identifies the same row at every Position, whatever the table's definition. The Positions of records are
	// then not looked up.
	ignoresPosition bool
	// open has, by producer, the first offset of each transaction that ends after the compacted range. Its records stay as they are.
	open map[int64]int64
	// effects has, by producer, the committed transactions whose records cannot be treated like ordinary ones. Such a transaction spans a change in
	// how the table's rows are identified, or spans the clean offset, or has more offsets than one compaction has room for keys.
	effects map[int64][]txnEffect
	bulks   map[int64]bool // the producers whose transactions are large SQL commits (log.Bulk)
	full    bool           // there is no room for more keys
}

var errOffsetMapFull = errors.New("a round has no room for more keys")

// txnEffect describes a committed transaction: the offsets of its first record and its commit marker, and the Position at which it took effect.
type txnEffect struct {
	first, marker int64
	at            log.Position
	// keepsTombstones is set if the transaction's tombstones must stay, because the records that they delete may still exist. That is so in the
	// first compaction that sees the transaction's commit marker. It is also so if the transaction is so long that this first compaction may have
	// lacked room for its keys.
	keepsTombstones bool
}

func newRowCompaction(b *Broker, r *compaction, rows log.Rows, start int64) *rowCompaction {
	first, last := log.Position{}, log.Position{Epoch: math.MaxUint32, Sequence: math.MaxUint64}
	return &rowCompaction{broker: b, compaction: r, rows: rows, start: start, ignoresPosition: rows.Alike(first, last),
		open: map[int64]int64{}, effects: map[int64][]txnEffect{}, bulks: map[int64]bool{}}
}

// buildOffsetMap finds, for each row, the record that took effect last among the records that are not compacted yet. It scans the already compacted
// records too, because a transaction that began among them may commit later.
func (w *rowCompaction) buildOffsetMap(ctx context.Context) error {
	r := w.compaction
	for i, s := range r.files {
		err := r.store.Scan(s.Base, func(b record.Batch) error {
			// The scan skips the batches below the partition's start offset, and all remaining batches once the key map is full.
			if err := r.throttle(ctx); err != nil || w.full || b.LastOffset() < w.start {
				return err
			}
			r.noteMarker(&b)
			dirty := b.LastOffset() >= r.cleanOffset
			switch {
			case b.Control():
				return w.handleMarker(ctx, b, dirty)
			// A transaction's records take effect only with its commit marker, so handleMarker adds them later.
			case b.Transactional():
				if _, begun := w.open[b.ProducerID]; !begun {
					w.open[b.ProducerID] = b.BaseOffset
				}
			case dirty:
				at, err := w.position(b.LastOffset())
				if err != nil {
					return err
				}
				if err := w.addRows(b, at); !errors.Is(err, errOffsetMapFull) {
					return err
				}
				// The key map is full, so the compacted range ends before this batch.
				w.full, r.upTo = true, b.BaseOffset
			}
			return nil
		})
		if err != nil {
			return err
		}
		if w.full {
			r.files = r.files[:i+1]
			return nil
		}
	}
	return nil
}

// handleMarker handles a transaction marker. If it is a commit marker, the transaction's records take effect here, and are added to the key map.
//
// If their keys do not all fit the map, this compaction leaves the transaction unchanged, and the next compaction begins at the marker. If they do
// not fit even an empty map, that would block all progress. The records that fit then replace older ones, and the next compaction begins after the
// marker.
func (w *rowCompaction) handleMarker(ctx context.Context, marker record.Batch, dirty bool) error {
	first, begun := w.open[marker.ProducerID]
	delete(w.open, marker.ProducerID)
	txn, commit, ok := record.Marker(marker, w.compaction.partition)
	if !ok || !commit || !begun {
		return nil // The batch commits nothing, or no record of its transaction is left.
	}
	at, err := w.position(marker.BaseOffset)
	if err != nil {
		return err
	}
	began, err := w.position(max(first, w.start))
	if err != nil {
		return err
	}
	if w.bulks[marker.ProducerID], err = w.bySQL(marker.BaseOffset); err != nil {
		return err
	}
	spansCleanOffset := dirty && first < w.compaction.cleanOffset
	mayExceedMaxKeys := txn.Marker-txn.First > int64(w.compaction.maxKeys)
	keepsTombstones := spansCleanOffset || mayExceedMaxKeys
	// dropFilter needs a txnEffect if the tombstones must stay, or if rows may be identified differently at the commit than at the first record.
	if keepsTombstones || !w.ignoresPosition && !w.rows.Alike(began, at) {
		w.effects[marker.ProducerID] = append(w.effects[marker.ProducerID], txnEffect{first, marker.BaseOffset, at, keepsTombstones})
	}
	// An earlier compaction has covered this marker, so the transaction's records need not enter the key map.
	if !dirty {
		return nil
	}
	// alone is true if the transaction has the whole key map to itself.
	alone := len(w.compaction.keys) == 0
	err = record.Committed(ctx, w.broker, txn, func(pb log.PartitionBatch) error {
		b, _, err := record.Parse(pb.Batch)
		if err != nil {
			return err
		}
		return w.addRows(b, at)
	})
	if !errors.Is(err, errOffsetMapFull) {
		return err
	}
	// The keys do not all fit. Listing the transaction as open again makes dropFilter leave its records unchanged.
	w.open[marker.ProducerID] = first
	w.full, w.compaction.upTo = true, marker.BaseOffset
	if alone {
		w.compaction.upTo = marker.LastOffset() + 1
	}
	return nil
}

// position returns the Position of the append that wrote an offset. It returns zero without a lookup if the table's records identify the same rows
// at every Position.
func (w *rowCompaction) position(offset int64) (log.Position, error) {
	if w.ignoresPosition {
		return log.Position{}, nil
	}
	return w.broker.PositionOf(w.compaction.partition, offset)
}

// bySQL reports whether the append that wrote an offset is the commit of a SQL transaction.
func (w *rowCompaction) bySQL(offset int64) (bool, error) {
	at, err := w.broker.PositionOf(w.compaction.partition, offset)
	if err != nil {
		return false, err
	}
	e, err := w.broker.headerOf(at.Sequence)
	return e.Txn != 0, err
}

// rowNames returns, for each record of a batch, the bytes that identify the row which it changes, or nil if it changes none. That depends on
// whether SQL wrote the batch. A batch from SQL has no producer id, unless it is part of a large commit (log.Bulk).
func (w *rowCompaction) rowNames(b record.Batch, at log.Position) (_ [][]byte, err error) {
	bySQL := b.Transactional() && w.bulks[b.ProducerID]
	if b.ProducerID < 0 {
		if bySQL, err = w.bySQL(b.LastOffset()); err != nil {
			return nil, err
		}
	}
	return w.rows.Names(w.compaction.partition, b.Bytes, at, bySQL)
}

// addRows enters each record of a batch into the key map, as the newest record of its row. The batch takes effect at the Position at. Errors:
// errOffsetMapFull.
func (w *rowCompaction) addRows(b record.Batch, at log.Position) error {
	if !w.compaction.fits(b) {
		return errOffsetMapFull
	}
	names, err := w.rowNames(b, at)
	if err != nil {
		return err
	}
	it := &w.compaction.it
	if err := it.Reset(b); err != nil {
		return err
	}
	for i := 0; it.Next(); i++ {
		if names[i] != nil {
			w.compaction.keys[w.compaction.hash(names[i])] = it.Record().Offset
		}
	}
	return it.Err()
}

// dropFilter returns a function that reports whether a record of b can be removed, or nil if the batch stays as it is. A tombstone is removed only
// in a later compaction than the records that it deletes. Those records may be in another file, and a crash between the replacements of the two
// files would revive the row.
func (w *rowCompaction) dropFilter(b record.Batch, expired bool) (func(record.Record) bool, error) {
	if b.LastOffset() < w.start {
		return nil, nil
	}
	at, err := w.position(b.LastOffset())
	if err != nil {
		return nil, err
	}
	// at becomes the Position at which the batch took effect, which may be a later commit. written stays that of the batch's own append.
	written := at
	// Tombstones may go only if the batch's delete horizon has passed (expired), and an earlier compaction has covered the batch.
	dropsTombstones := expired && b.LastOffset() < w.compaction.cleanOffset
	if b.Transactional() {
		if first, open := w.open[b.ProducerID]; open && b.BaseOffset >= first {
			return nil, nil
		}
		for _, e := range w.effects[b.ProducerID] {
			if e.first <= b.BaseOffset && b.BaseOffset < e.marker {
				at = e.at
				dropsTombstones = dropsTombstones && !e.keepsTombstones
			}
		}
	}
	// The table may still need a tombstone, depending on the Position at which it was written. If ignoresPosition is set, the variable written
	// is only a placeholder, so the batch's Position is looked up here.
	if dropsTombstones {
		if w.ignoresPosition {
			if written, err = w.broker.PositionOf(w.compaction.partition, b.LastOffset()); err != nil {
				return nil, err
			}
		}
		dropsTombstones = w.rows.Forgets(written)
	}
	names, err := w.rowNames(b, at)
	if err != nil {
		return nil, err
	}
	byOffset := map[int64][]byte{}
	if err := w.compaction.it.Reset(b); err != nil {
		return nil, err
	}
	for i := 0; w.compaction.it.Next(); i++ {
		byOffset[w.compaction.it.Record().Offset] = names[i]
	}
	return func(rec record.Record) bool {
		name := byOffset[rec.Offset]
		// A record without a name changes no row, and always stays.
		if name == nil {
			return false
		}
		last, known := w.compaction.keys[w.compaction.hash(name)]
		isSuperseded := known && last != rec.Offset
		isTombstone := rec.Value == nil
		return isSuperseded || (isTombstone && dropsTombstones)
	}, w.compaction.it.Err()
}
