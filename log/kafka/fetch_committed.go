package kafka

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// readIsolated reads a partition up to the end that the request's isolation level allows. A read_committed client gets the aborted
// transactions among those records in p.aborted, and skips them. Any other client skips nothing, so aborted SQL commits are emptied for it.
func (f *fetchCall) readIsolated(ctx context.Context, p *partitionResult, offset int64, room int) error {
	// The bounds are read first, so every transaction that matters below the end has ended, and is in the list if it has aborted.
	bounds, err := f.server.log.Bounds(p.partition)
	if err != nil {
		return err
	}
	end, committed := f.end(bounds), f.request.IsolationLevel == readCommitted
	if committed {
		p.aborted = []log.AbortedTxn{} // read_committed gets an empty list, never null
	}
	for room > 0 {
		// The list is read before the records too, because the log removes an entry of the list together with its aborted records.
		aborted, upTo, err := f.server.log.Aborted(p.partition, offset, end)
		if err != nil {
			return err
		}
		var hidden []log.AbortedTxn
		if !committed {
			hidden = slices.DeleteFunc(aborted, func(a log.AbortedTxn) bool { return !log.IsBulkProducer(a.Producer) })
		}
		intactUpTo := upTo
		for _, a := range hidden {
			intactUpTo = min(intactUpTo, a.First)
		}
		if p.file = f.section(p.partition, offset, room, intactUpTo); p.file == nil {
			undo := f.savepoint()
			records, err := f.readRecords(ctx, p.partition, offset, room)
			if err != nil {
				return err
			}
			visible, _ := batchesBefore(records, upTo)
			if len(visible) == 0 && upTo < end && len(records) > 0 {
				// Compaction has removed all records before upTo, so continue at the next batch.
				next, err := record.ParseHeader(records)
				if err != nil {
					return err
				}
				offset = next.BaseOffset
				undo()
				continue
			}
			if p.records, err = emptyBatchesOf(hidden, visible); err != nil {
				return err
			}
		}
		if committed {
			read := p.end()
			p.aborted = append(p.aborted, slices.DeleteFunc(aborted, func(a log.AbortedTxn) bool { return a.First >= read })...)
		}
		break
	}
	return nil
}

// emptyBatchesOf returns record batches in which those of the transactions have no records. They stay, so that the client's offset advances.
func emptyBatchesOf(txns []log.AbortedTxn, records []byte) (left []byte, _ error) {
	if len(txns) == 0 {
		return records, nil
	}
	for b, err := range record.Batches(records) {
		hasBatch := func(a log.AbortedTxn) bool {
			return a.Producer == b.ProducerID && a.First <= b.LastOffset() && b.BaseOffset <= a.Last
		}
		shown := b.Bytes
		if err == nil && !b.Control() && slices.ContainsFunc(txns, hasBatch) {
			shown, err = b.Emptied()
		}
		if err != nil {
			return nil, err
		}
		left = append(left, shown...)
	}
	return left, nil
}

// batchesBefore returns the record batches that begin before an offset, and the offset after the last of them, or 0 if there is none.
func batchesBefore(records []byte, offset int64) (left []byte, end int64) {
	for at := 0; at < len(records); {
		b, err := record.ParseHeader(records[at:])
		if err != nil || b.BaseOffset >= offset {
			return records[:at:at], end
		}
		at += len(b.Bytes)
		end = b.LastOffset() + 1
	}
	return records, end
}
