package apply

import (
	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/workers"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
)

// The rows that a producer's record batch adds to a stream depend only on its records, its place in the log and the stream's definition. The
// batches of a tick are therefore decoded in parallel before the tick is applied, and the applier uses the results in the log's order.
const (
	// minPooledBatch is the fewest records that a batch must have to be decoded by a worker, which builds a separate Arrow record for it.
	// That costs about as much as decoding 50 records. Smaller batches share the builder of their tick.
	minPooledBatch = 512
	// minPooledTick is the fewest records that a tick must have, in batches of at least minPooledBatch, for the workers to be started.
	minPooledTick = 2048
)

// decodedBatch is a batch of a stream, and the result of decoding it.
type decodedBatch struct {
	rel   *catalog.Relation
	batch []byte
	place ingest.Place

	// rows is nil if no worker has decoded the batch, or if decoding has failed. The applier then decodes the batch itself, and reports any
	// error.
	rows    arrow.Record
	faults  []ingest.Fault
	retried []ingest.Retried
}

type batchID struct {
	partition log.Partition
	offset    int64
}

// decoders decodes the record batches of streams on several workers, and keeps the results until the applier uses them.
type decoders struct {
	// byWorker has each worker's decoders. They are valid for the catalog snap.
	byWorker []map[delta.RelationID]*streamDecoder
	snap     *catalog.Snapshot
	decoded  map[batchID]*decodedBatch
}

type streamDecoder struct {
	codec *ingest.Codec
	rows  *row.Builder
}

// decodeAhead decodes, in parallel, the large record batches that producers have written to streams in the given appends. It keeps the results
// in d.decoded for decodeStream.
func (d *decoders) decodeAhead(o *tick.Options, snap *catalog.Snapshot, entries []log.Entry) {
	if d.snap != snap {
		*d = decoders{snap: snap, decoded: map[batchID]*decodedBatch{}}
	}
	clear(d.decoded)
	var batches []*decodedBatch
	records := 0
	for i := range entries {
		e := &entries[i]
		// Skip SQL commits, appends whose rows are decoded already, and appends that change the catalog, for which snap is out of date.
		if e.Txn != 0 || e.Attachment != nil || definesRelations(e) {
			continue
		}
		for _, b := range e.Effective() {
			// A keyed stream (Events) is left out, because applyKeyedStreamBatch decodes its batches row by row.
			if rel, ok := d.snap.ByTopic(b.Partition.Topic); ok && rel.Kind == catalog.Stream && rel.Events == nil && b.Records >= minPooledBatch {
				one := &decodedBatch{rel: rel, batch: b.Readable(), place: ingest.Place{Topic: rel.Topic, Partition: b.Partition.Index, Position: e.Position}}
				d.decoded[batchID{b.Partition, b.BaseOffset}] = one
				batches = append(batches, one)
				records += int(b.Records)
			}
		}
	}
	n := workers.Count(len(batches))
	if n < 2 || records < minPooledTick {
		return
	}
	for len(d.byWorker) < n {
		d.byWorker = append(d.byWorker, map[delta.RelationID]*streamDecoder{})
	}
	// An error can be ignored here, because decodeStream decodes a failed batch again and then returns the error.
	_ = workers.EachOn(n, len(batches), func(worker, i int) error { return batches[i].decode(o, d.byWorker[worker]) })
}

func (b *decodedBatch) decode(o *tick.Options, own map[delta.RelationID]*streamDecoder) (err error) {
	d := own[b.rel.ID]
	if d == nil {
		d = &streamDecoder{rows: row.NewBuilder(nil, b.rel.RowSchema())}
		if d.codec, err = o.Codec(b.rel); err != nil {
			return err
		}
	}
	// The decoder is cached again only after a success, because a failure leaves some rows of the batch in its builder.
	delete(own, b.rel.ID)
	if b.faults, err = d.codec.DecodeColumns(d.rows, b.batch, b.place); err == nil {
		b.rows, b.retried = d.rows.Lend(), d.codec.Retried()
		own[b.rel.ID] = d
	}
	return err
}

// decodeStream adds the rows of a record batch to the tick's changes of a stream, using the result of decodeAhead if there is one. It returns
// the invalid records, and the records that are new copies of rejected records.
func (a *Applier) decodeStream(rel *catalog.Relation, b log.PartitionBatch) (faults []ingest.Fault, retried []ingest.Retried, err error) {
	id := batchID{b.Partition, b.BaseOffset}
	ahead := a.decoders.decoded[id]
	delete(a.decoders.decoded, id)
	if ahead != nil && ahead.rows != nil {
		a.changesOf(rel).AddPiece(ahead.rows)
		return ahead.faults, ahead.retried, nil
	}
	reader := a.readerOf(rel)
	faults, err = reader.DecodeColumns(a.changesOf(rel).Rows, b.Readable(), a.placeOfBatch(b))
	if c, ok := reader.(*ingest.Codec); ok {
		retried = c.Retried()
	}
	return faults, retried, err
}

// The cached decoders of all relations may keep 1/decodedShare of Options.Memory alive.
const decodedShare = 8

// limitDecoders bounds the memory of the cached decoders, and is called before each tick. A decoder keeps its last batch alive, and a buffer
// for its decompressed records. With many relations that adds up, so all decoders are dropped once they have together processed more than
// 1/decodedShare of Options.Memory.
func (a *Applier) limitDecoders(entries []log.Entry) {
	if a.decodedBytes > int64(a.o.Memory.Limit()/decodedShare) {
		clear(a.codecs)
		clear(a.sqlReaders)
		a.decoders, a.decodedBytes = decoders{}, 0
	}
	for i := range entries {
		a.decodedBytes += sumRecords(&entries[i], a.widths.of)
		for _, b := range entries[i].Batches {
			a.decodedBytes += int64(len(b.Readable()))
		}
	}
}
