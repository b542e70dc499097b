package record

import (
	"cmp"
	"context"
	"iter"

	"github.com/miracledb/miracledb/log"
)

// Batches yields the batches in p, without verifying their CRCs. It ends with ErrCorruptBatch if p does not consist of whole batches.
func Batches(p []byte) iter.Seq2[Batch, error] {
	return func(yield func(Batch, error) bool) {
		for len(p) > 0 {
			b, rest, err := ParseUnverified(p)
			if !yield(b, err) || err != nil {
				return
			}
			p = rest
		}
	}
}

// Each calls visit with the records of whole batches, apart from markers, and with the index of each among those records. It does not compare CRCs.
func (it *Iterator) Each(batches []byte, visit func(index int32, r Record) error) error {
	return it.EachInPlace(batches, func(index int32, r *Record) error { return visit(index, *r) })
}

// EachInPlace is Each without a copy of each record, which takes as long as reading it. The record is valid only during the call.
func (it *Iterator) EachInPlace(batches []byte, visit func(index int32, r *Record) error) error {
	index := int32(0)
	for b, err := range Batches(batches) {
		if err == nil && b.Control() {
			continue
		} else if err == nil {
			err = it.Reset(b)
		}
		for ; err == nil && it.Next(); index++ {
			err = visit(index, &it.record)
		}
		if err := cmp.Or(err, it.err); err != nil {
			return err
		}
	}
	return nil
}

// A Reader first reads firstRead bytes, and doubles that up to maxRead. Most ranges are small, and a replay reads one for each transaction.
const (
	firstRead = 4 << 10
	maxRead   = 1 << 20
)

// Reader reads the batches in a range of offsets of one partition, in order. Retention and compaction may run meanwhile, and it skips the
// records that they remove before it reaches them. It holds at most one batch or maxRead bytes.
//
//	for r.Next(ctx) { use(r.Batch()) }
//	if err := r.Err(); err != nil { … }
type Reader struct {
	log       log.Log
	partition log.Partition
	from, end int64 // the range of offsets to read
	next      int64 // the offset after the last batch
	size      int   // the size of the next read
	mostSize  int
	data      []byte
	aborted   *AbortedCursor // nil if markers and aborted records are read too
	upTo      int64          // the aborted transactions are known below this offset
	givenUp   bool           // records below the partition's start are read too
	// hasSkipped says that records of the range were removed before they were read.
	hasSkipped bool
	it         Iterator
	batch      Batch
	err        error
}

// NewReader returns a reader of all batches with offsets in [from, end), including markers and aborted ones. It begins no earlier than the
// partition's start, and stops early if it reaches the partition's end.
func NewReader(l log.Log, p log.Partition, from, end int64) *Reader {
	return &Reader{log: l, partition: p, from: from, end: end, next: from, size: firstRead, mostSize: maxRead}
}

// GivenUp makes the reader include records below the partition's start that are still stored. It is called before the first Next.
func (r *Reader) GivenUp() *Reader {
	r.givenUp = true
	return r
}

// LimitReads lowers the size of the reads, for a caller that has many readers at once. It is called before the first Next.
func (r *Reader) LimitReads(bytes int) { r.mostSize = min(max(bytes, firstRead), maxRead) }

// ReadCommitted returns a reader of a partition's committed records. It skips markers and aborted batches, and stops at the last stable
// offset.
func ReadCommitted(l log.Log, p log.Partition) (*Reader, error) {
	b, err := l.Bounds(p)
	if err != nil {
		return nil, err
	}
	return readCommitted(l, p, b.Start, b.Stable), nil
}

// ReadCommittedFrom is ReadCommitted from an offset on, for a caller that has read the earlier records.
func ReadCommittedFrom(l log.Log, p log.Partition, from int64) (*Reader, error) {
	b, err := l.Bounds(p)
	if err != nil {
		return nil, err
	}
	return readCommitted(l, p, max(from, b.Start), b.Stable), nil
}

func readCommitted(l log.Log, p log.Partition, from, stable int64) *Reader {
	r := NewReader(l, p, from, stable)
	r.aborted = NewAbortedCursor(l, p, stable)
	return r
}

// Next reads the next batch. It is false after the last one and at an error.
func (r *Reader) Next(ctx context.Context) bool {
	for r.err == nil && r.next < r.end {
		if len(r.data) == 0 {
			if r.err = r.read(ctx); r.err != nil || r.next >= r.end {
				break
			}
		}
		var b Batch
		if b, r.data, r.err = ParseUnverified(r.data); r.err != nil {
			break
		}
		if b.BaseOffset >= r.end {
			r.end = r.next
			break
		}
		if r.aborted != nil && b.BaseOffset >= r.upTo {
			// The aborted transactions of this batch are not loaded yet. They must be loaded before the batch is read, so read it again.
			r.next, r.data = b.BaseOffset, nil
			continue
		}
		r.next = b.LastOffset() + 1
		if r.aborted != nil {
			var aborted bool
			if aborted, r.err = r.aborted.HasBatch(&b); r.err != nil {
				break
			}
			if aborted || b.Control() {
				continue
			}
		}
		r.batch = b
		return true
	}
	r.batch, r.data = Batch{}, nil
	return false
}

// read fetches more batches. If the next offset has been deleted meanwhile, it continues at the partition's new start.
func (r *Reader) read(ctx context.Context) error {
	for r.next < r.end {
		if err := ctx.Err(); err != nil {
			return err
		}
		if r.aborted != nil {
			// Load the aborted transactions before the records, because the log forgets them when it removes their records.
			upTo, err := r.aborted.From(r.next)
			if err != nil {
				return err
			}
			r.upTo = upTo
		}
		data, err := r.log.Read(ctx, r.partition, r.next, log.ReadLimit{MaxBytes: r.size, IncludeDeleted: r.givenUp})
		if err == nil {
			r.data, r.size = data, min(2*r.size, r.mostSize)
			if len(data) == 0 {
				r.end = r.next // compaction has left nothing from here on
			}
			return nil
		}
		b, boundsErr := r.log.Bounds(r.partition)
		if boundsErr != nil || b.Start <= r.next {
			return err
		}
		r.from, r.next, r.hasSkipped = b.Start, b.Start, true
	}
	return nil
}

// Batch returns the batch that Next read. Its bytes are not shared.
func (r *Reader) Batch() Batch { return r.batch }

// Position returns the Position of the batch's append. It fails with ErrOffsetOutOfRange if the batch has been deleted meanwhile.
func (r *Reader) Position() (log.Position, error) {
	// Ask by the last offset, because the partition may begin within the batch.
	if r.givenUp {
		return r.log.PositionOfGivenUp(r.partition, r.batch.LastOffset())
	}
	return r.log.PositionOf(r.partition, r.batch.LastOffset())
}

// Until moves the end: records from this offset on are not read. It is called before the first Next.
func (r *Reader) Until(end int64) { r.end = min(r.end, end) }

// Within reports whether an offset is in the reader's range. The first and the last batch may hold records outside it.
func (r *Reader) Within(offset int64) bool { return r.from <= offset && offset < r.end }

// Cut returns the batch without the records that are outside the reader's range.
func (r *Reader) Cut() (log.PartitionBatch, error) {
	b := r.batch
	out := log.PartitionBatch{Partition: r.partition, Batch: b.Bytes, BaseOffset: b.BaseOffset, Records: b.Offsets()}
	if r.Within(b.BaseOffset) && r.Within(b.LastOffset()) {
		return out, nil
	}
	var err error
	out.Batch, err = Filter(b, &r.it, 0, func(rec Record) bool { return r.Within(rec.Offset) })
	return out, err
}

// Offset returns the offset after the last batch read. When the reader is exhausted it may be below the requested end, if compaction has
// removed the remaining records.
func (r *Reader) Offset() int64 { return r.next }

// Err is what stopped Next before the end: errors of log.Log's Read.
func (r *Reader) Err() error { return r.err }

// EachCommitted calls fn for the committed records of a partition from an offset on, and returns the offset after them.
func EachCommitted(ctx context.Context, l log.Log, p log.Partition, from int64, fn func(Record) error) (int64, error) {
	reader, err := ReadCommittedFrom(l, p, from)
	if err != nil {
		return 0, err
	}
	var it Iterator
	for reader.Next(ctx) {
		if err := it.Reset(reader.Batch()); err != nil {
			return 0, err
		}
		for it.Next() {
			if r := it.Record(); reader.Within(r.Offset) {
				if err := fn(r); err != nil {
					return 0, err
				}
			}
		}
		if err := it.Err(); err != nil {
			return 0, err
		}
	}
	return reader.Offset(), reader.Err()
}
