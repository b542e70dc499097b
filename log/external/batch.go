package external

import (
	"fmt"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// This file converts record batches in both directions. On the way out, a packer repacks the submitted batches of waiting appends (items)
// into batches for the cluster (sendings). On the way in, cut and its neighbors turn the cluster's batches into those that readers get.

// recordOverhead is the most that a batch of one record takes beside the record's key, value and headers.
const recordOverhead = record.HeaderSize + 32

// span is a run of records in a sending that all come from one submitted batch.
type span struct {
	item  *item
	batch int // index in the item's batches
	count int64
}

// sending is one batch for the cluster, with its parts.
type sending struct {
	at        place
	partition log.Partition
	batch     []byte
	spans     []span
	count     int64
	base      int64 // the first offset, once the cluster has assigned it
	piece     bool  // it has a Position of its own
}

func (s *sending) end() int64 { return s.base + s.count }

// itemAt returns the item that has an offset of the batch.
func (s *sending) itemAt(offset int64) *item {
	at := s.base
	for _, sp := range s.spans {
		if at += sp.count; offset < at {
			return sp.item
		}
	}
	return nil
}

// shown returns each span as readers get it, from memory as from the cluster.
func (s *sending) shown() ([]log.PartitionBatch, error) {
	b, err := record.ParseHeader(s.batch)
	if err != nil {
		return nil, err
	}
	out, at := make([]log.PartitionBatch, len(s.spans)), s.base
	for i, sp := range s.spans {
		out[i] = log.PartitionBatch{Partition: s.partition, BaseOffset: at, Records: int32(sp.count)}
		if out[i].Batch, err = cut(b, at, at+sp.count, log.NoProducer); err != nil {
			return nil, err
		}
		at += sp.count
	}
	return out, nil
}

// packer puts the records of a group's batches for one partition together: a cluster takes one batch of a partition at a time.
type packer struct {
	at        place
	partition log.Partition
	most      int  // bytes of a batch; a record that is larger goes alone
	shared    bool // the records come from several items, and must end up in one batch
	out       []*sending
	builder   record.Builder
	spans     []span
	it        record.Iterator
}

// add takes one submitted batch of an item.
func (k *packer) add(it *item, index int, batches []byte) error {
	for b, err := range record.Batches(batches) {
		if err == nil {
			err = k.records(it, index, b)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// records adds one batch. Unless the packer is shared, a compressed or large batch that fits is sent as it is.
func (k *packer) records(it *item, index int, b record.Batch) error {
	if n := len(b.Bytes); !k.shared && n <= k.most && (b.Codec() != record.None || n > k.most/2) {
		if err := k.flush(); err != nil {
			return err
		}
		k.emit(append([]byte(nil), b.Bytes...), []span{{it, index, int64(b.Count)}})
		return nil
	}
	if err := k.it.Reset(b); err != nil {
		return err
	}
	for k.it.Next() {
		r := k.it.Record()
		if !k.shared && k.builder.Count() > 0 && k.builder.Size()+recordSize(&r)+record.HeaderSize > k.most {
			if err := k.flush(); err != nil {
				return err
			}
		}
		k.builder.Add(r.Timestamp, r.Key, r.Value, r.Headers...)
		if n := len(k.spans); n > 0 && k.spans[n-1].item == it && k.spans[n-1].batch == index {
			k.spans[n-1].count++
		} else {
			k.spans = append(k.spans, span{it, index, 1})
		}
	}
	return k.it.Err()
}

// recordSize is what a record takes in a batch at the most.
func recordSize(r *record.Record) int {
	n := recordOverhead - record.HeaderSize + len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		n += 10 + len(h.Key) + len(h.Value)
	}
	return n
}

func (k *packer) flush() error {
	if k.builder.Count() == 0 {
		return nil
	}
	p, err := k.builder.Build()
	k.emit(p, k.spans)
	k.spans = nil
	return err
}

func (k *packer) emit(batch []byte, spans []span) {
	s := &sending{at: k.at, partition: k.partition, batch: batch, spans: spans}
	for _, sp := range spans {
		s.count += sp.count
	}
	k.out = append(k.out, s)
}

// cut returns the records of b with offsets in [from, to), as batches for readers. They appear in a transaction of the producer of, or
// outside any transaction if of is log.NoProducer.
func cut(b record.Batch, from, to int64, of log.TxnProducer) (out []byte, err error) {
	finish := func(p []byte, sequence int32) {
		if of.ID < 0 {
			sequence = -1
		}
		if of.ID >= 0 || b.ProducerID >= 0 {
			record.SetProducer(p, of, sequence, of.ID >= 0)
		}
		record.SetLeaderEpoch(p, 1)
	}
	if from <= b.BaseOffset && b.LastOffset() < to {
		out = append(out, b.Bytes...)
		finish(out, b.BaseSequence)
		return out, nil
	}
	var it record.Iterator
	var builder record.Builder
	first := int64(0)
	flush := func() {
		if builder.Count() == 0 || err != nil {
			return
		}
		var p []byte
		if p, err = builder.Build(); err != nil {
			return
		}
		if b.LogAppendTime() {
			record.SetLogAppendTime(p, b.MaxTimestamp)
		}
		record.SetBaseOffset(p, first)
		finish(p, b.BaseSequence)
		out = append(out, p...)
	}
	for err = it.Reset(b); err == nil && it.Next() && it.Record().Offset < to; {
		r := it.Record()
		if r.Offset < from {
			continue
		}
		if r.Offset != first+int64(builder.Count()) { // a builder's offsets are dense
			flush()
			first = r.Offset
		}
		builder.Add(r.Timestamp, r.Key, r.Value, r.Headers...)
	}
	flush()
	if err == nil {
		err = it.Err()
	}
	return out, err
}

// producerOf returns the producer in whose transaction a foreign batch appears. Outside a transaction the producer does not matter: the
// cluster has already removed retries.
func producerOf(b record.Batch) log.TxnProducer {
	if b.Transactional() {
		return log.TxnProducer{ID: b.ProducerID, Epoch: b.ProducerEpoch}
	}
	return log.NoProducer
}

// readable reports whether all records of a batch can be read. The cluster has checked that, but not against our limit on their size.
func readable(it *record.Iterator, b record.Batch) bool {
	if b.Codec() == record.None {
		return true
	}
	for err := it.Reset(b); err == nil && it.Next(); {
	}
	return it.Err() == nil
}

// unreadableBatch replaces a batch that cannot be read by one record, which every relation rejects.
func unreadableBatch(b record.Batch) ([]byte, error) {
	var builder record.Builder
	builder.Add(b.MaxTimestamp, nil, []byte{}, record.Header{Key: []byte(log.RejectedHeader),
		Value: fmt.Appendf(nil, "the %s batch of %d records from offset %d is damaged, or too large once it is decompressed", b.Codec(), b.Count, b.BaseOffset)})
	p, err := builder.Build()
	if err != nil {
		return nil, err
	}
	if b.Transactional() {
		record.SetProducer(p, producerOf(b), b.BaseSequence, true)
	}
	record.SetBaseOffset(p, b.LastOffset())
	record.SetLeaderEpoch(p, 1)
	return p, nil
}

// endBatch returns the marker that a ref stands for, in the form that record.Marker reads.
// b is the cluster's marker.
func endBatch(r ref, b record.Batch) (log.PartitionBatch, error) {
	p, err := record.BuildMarker(log.TxnProducer{ID: r.producer, Epoch: b.ProducerEpoch}, r.kind != refAbort, r.first, b.MaxTimestamp)
	if err != nil {
		return log.PartitionBatch{}, err
	}
	record.SetBaseOffset(p, r.base)
	record.SetLeaderEpoch(p, 1)
	return log.PartitionBatch{Partition: r.partition, Batch: p, BaseOffset: r.base, Records: 1}, nil
}

func (r *ref) txnRange() log.TxnRange {
	return log.TxnRange{Partition: r.partition, Producer: r.producer, First: r.first, Marker: r.base}
}

// wholeBatches returns the batches of a fetch's bytes, checked; the last one may have been cut short.
func wholeBatches(data []byte) (out []record.Batch, err error) {
	for len(data) >= record.HeaderSize && record.Size(data) <= int64(len(data)) {
		var b record.Batch
		if b, data, err = record.Parse(data); err != nil {
			return out, errs.New(errs.Corrupt, "the cluster returns a damaged batch: %w", err)
		}
		out = append(out, b)
	}
	return out, nil
}

// eachRecord visits the data records of whole batches.
func eachRecord(batches []byte, visit func(record.Record)) error {
	return new(record.Iterator).Each(batches, func(_ int32, r record.Record) error { visit(r); return nil })
}
