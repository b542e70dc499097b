package ingest

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// After a definition has changed, records that were rejected may fit. Retry appends a copy of each such record to the same topic. It works in
// rounds of bounded memory: gather collects the candidates, search looks for later records of the same rows, which supersede them, and copy
// appends the others on condition that the topic has not grown since the search.

const (
	// retryMemory bounds the rejected records that are in memory at a time. For a table, each such set (a round) costs a read of the topic
	// from the oldest of them on.
	retryMemory = int(64 * limit.MiB)
	// candidateBytes is about the memory of a record that waits to be copied, in addition to its record's bytes.
	candidateBytes = 256
	// retryBatch is the size limit of a batch of copies, well below a topic's own limit.
	retryBatch = int(96 * limit.KiB)
	// retryAttempts bounds how often an append is tried again, retryPause apart, because another writer has appended first.
	retryAttempts = 500
	retryPause    = 4 * time.Millisecond
)

// Retries counts what Retry has done.
type Retries struct {
	Copied int64
	// Superseded are the records that pass now, but whose row a later record, TRUNCATE or erasure has changed.
	Superseded int64
	// Open are the records that neither were copied nor are known to be superseded.
	Open int64
}

// Rejected has the offsets of a relation's rejected records, ascending, for each partition. Partial has those that were applied all the same.
type Rejected struct{ Offsets, Partial map[int32][]int64 }

// Retry produces a copy of each rejected record that passes the rules of the codec's relation.
// A copy is an ordinary record, so views, subscribers and replays need no rule for it. It must not undo a later change of its
// row: for a table, the topic is read to its end, and the append is conditional on that end. truncated is the sequence of the last append
// before the table's last TRUNCATE. A record from before an erasure of its key is superseded too: it could not be read then.
//
// Errors: 40001 when other writers keep appending first, and those of the log. The copies made until then stay.
func Retry(ctx context.Context, l log.Log, c *Codec, rejected Rejected, truncated uint64, erasures []*catalog.Erasure) (Retries, error) {
	topic, ok := l.TopicByID(c.Relation.Topic)
	if !ok || c.decoder == nil {
		return Retries{}, errs.SQL(codes.UndefinedTable, "topic %q does not exist", c.Relation.TopicName)
	}
	r := &retry{log: l, codec: c, rejected: rejected.Offsets, partial: rejected.Partial, truncated: truncated, copied: map[int32]map[int64]bool{}, next: make([]int64, topic.Partitions)}
	r.erased = catalog.KeysByRelation(slices.DeleteFunc(slices.Clone(erasures), func(e *catalog.Erasure) bool { return e.Topic != topic.ID }))
	for {
		if err := r.gather(ctx); err != nil {
			return r.counts, err
		}
		if len(r.candidates) == 0 {
			err := r.countUnread()
			return r.counts, err
		}
		for list := r.candidates; len(list) > 0; { // Each append takes candidates of one partition, up to retryBatch bytes.
			n, size := 0, 0
			for ; n < len(list) && list[n].partition == list[0].partition; n++ {
				if n > 0 && size+list[n].size >= retryBatch {
					break
				}
				size += list[n].size
			}
			if err := r.copy(ctx, list[:n]); err != nil {
				return r.counts, err
			}
			list = list[n:]
		}
	}
}

// retry is the state of one call of Retry. copied has, by partition, the offsets of a table's rejected records that it has copied so far.
type retry struct {
	log       log.Log
	codec     *Codec
	rejected  map[int32][]int64
	partial   map[int32][]int64
	truncated uint64
	erased    map[*catalog.Relation]catalog.ErasedKeys
	copied    map[int32]map[int64]bool
	next      []int64 // the offset of each partition from which the next round gathers
	commits   map[partitionProducer]commitMarker
	it        record.Iterator
	counts    Retries

	// These fields belong to one set of candidates: the rejected records that pass now and fit into retryMemory. newest is the last
	// accepted record of each candidate's row, searchedTo is how far each partition has been searched for such records, and oldest is the append
	// of the oldest candidate. rewritten has the rows that ALTER TABLE has copied since.
	candidates []candidate
	newest     map[string]recordOrder
	rewritten  map[string]bool
	searchedTo []int64
	oldest     log.Position
	// lastTruncate is the last truncate event that search has met.
	lastTruncate recordOrder
}

// recordOrder is a record's place among those of its topic. A record of a Kafka transaction takes effect at its commit.
type recordOrder struct {
	at        log.Position
	partition int32
	offset    int64
}

func (o recordOrder) before(p recordOrder) bool {
	if o.at != p.at {
		return o.at.Less(p.at)
	}
	return o.partition == p.partition && o.offset < p.offset
}

// candidate is a rejected record that passes now, or one that still fails and that a later record may have superseded.
type candidate struct {
	recordOrder
	record record.Record // with the headers of its copy
	rowKey string        // its heap key, or "" if no other record can change its row
	size   int
	fails  bool
}

// each calls fn with the committed records of a partition from an offset on that took effect at or after a Position, until it returns
// false. It returns the offset at which to go on.
func (r *retry) each(ctx context.Context, partition int32, from int64, since log.Position, fn func(recordOrder, record.Record) (bool, error)) (int64, error) {
	reader, err := record.ReadCommittedFrom(r.log, log.Partition{Topic: r.codec.Relation.Topic, Index: partition}, from)
	if err != nil {
		return from, err
	}
	for reader.Next(ctx) {
		at, err := reader.Position()
		if b := reader.Batch(); err == nil && b.Transactional() {
			at, err = r.commitOf(ctx, partition, &b)
		}
		if err == nil && at.Less(since) {
			continue
		}
		if err == nil {
			err = r.it.Reset(reader.Batch())
		}
		for more := true; err == nil && r.it.Next(); {
			if rec := r.it.Record(); reader.Within(rec.Offset) {
				if more, err = fn(recordOrder{at, partition, rec.Offset}, rec); !more {
					return rec.Offset, err
				}
			}
		}
		if err = errors.Join(err, r.it.Err(), ctx.Err()); err != nil {
			return from, err
		}
	}
	return reader.Offset(), reader.Err()
}

type partitionProducer struct {
	partition int32
	id        int64
}

// commitMarker caches the marker of a Kafka transaction: the producer's batches in [from, marker) took effect at the Position at.
type commitMarker struct {
	from, marker int64
	at           log.Position
}

// commitOf finds the append that committed a transactional batch.
func (r *retry) commitOf(ctx context.Context, partition int32, b *record.Batch) (log.Position, error) {
	key := partitionProducer{partition, b.ProducerID}
	if c := r.commits[key]; c.from <= b.BaseOffset && b.BaseOffset < c.marker {
		return c.at, nil
	}
	reader := record.NewReader(r.log, log.Partition{Topic: r.codec.Relation.Topic, Index: partition}, b.LastOffset()+1, math.MaxInt64)
	for reader.Next(ctx) {
		if marker := reader.Batch(); marker.Control() && marker.ProducerID == b.ProducerID {
			at, err := reader.Position()
			r.commits[key] = commitMarker{b.BaseOffset, marker.BaseOffset, at}
			return at, err
		}
	}
	if err := reader.Err(); err != nil {
		return log.Position{}, err
	}
	return r.log.PositionOf(log.Partition{Topic: r.codec.Relation.Topic, Index: partition}, b.LastOffset()) // a Kafka cluster shows no markers
}

func (r *retry) isRejected(o recordOrder) bool {
	_, found := slices.BinarySearch(r.rejected[o.partition], o.offset)
	return found && !r.copied[o.partition][o.offset]
}

// isApplied reports whether a record has changed its row.
func (r *retry) isApplied(o recordOrder) bool {
	_, isPartial := slices.BinarySearch(r.partial[o.partition], o.offset)
	return isPartial || !r.isRejected(o)
}

// countUnread counts the rejected records before the topic's start or behind an open transaction as Open. Any other that gather has not met was
// removed by compaction, which a later record of its key has caused.
func (r *retry) countUnread() error {
	for i, offsets := range r.rejected {
		bounds, err := r.log.Bounds(log.Partition{Topic: r.codec.Relation.Topic, Index: i})
		if err != nil {
			return err
		}
		first, _ := slices.BinarySearch(offsets, bounds.Start)
		end, _ := slices.BinarySearch(offsets, r.next[i])
		r.counts.Open += int64(len(offsets) - max(end-first, 0))
	}
	return nil
}

// gather collects the next candidates, up to retryMemory.
func (r *retry) gather(ctx context.Context) (err error) {
	r.candidates = nil
	r.newest = map[string]recordOrder{}
	r.searchedTo = make([]int64, len(r.next))
	r.oldest = r.log.End()
	r.rewritten, r.commits = map[string]bool{}, map[partitionProducer]commitMarker{}
	size := 0
	for i := int32(0); int(i) < len(r.next) && err == nil; i++ {
		offsets := r.rejected[i]
		if len(offsets) == 0 {
			continue
		}
		r.next[i], err = r.each(ctx, i, max(r.next[i], offsets[0]), log.Position{}, func(o recordOrder, rec record.Record) (bool, error) {
			if size > retryMemory || o.offset > offsets[len(offsets)-1] {
				return false, nil
			}
			if !r.isRejected(o) {
				return true, nil
			}
			key, passes, err := r.codec.findRowKey(rec, o.partition)
			switch isTruncated := o.at.Sequence <= r.truncated; {
			case passes && (isTruncated || r.isErased(o, rec)):
				r.counts.Superseded++
			case isTruncated:
			case !passes && r.codec.Relation.Kind != catalog.Table:
				r.counts.Open++
			default:
				c := r.newCandidate(o, rec, key)
				c.fails = !passes
				size += c.size + candidateBytes
				r.candidates = append(r.candidates, c)
			}
			return true, err
		})
	}
	return err
}

// isErased reports whether the key of a record that passes now was erased after the record.
func (r *retry) isErased(o recordOrder, rec record.Record) bool {
	rel := r.codec.Relation
	key := rel.ErasableKey()
	if len(r.erased) == 0 || key == nil {
		return false
	}
	into, deleted, _ := r.codec.decoder.decodeChange(rec, Place{Topic: rel.Topic, Partition: o.partition}, true)
	if into == nil || deleted || r.codec.rules.Generate(into) != nil {
		return false
	}
	for then, keys := range r.erased {
		if then.KeyEra != rel.KeyEra || !slices.Equal(then.ErasableKey(), key) {
			continue
		}
		if at, found := keys[rows.DigestAs(then, rel, key, into)]; found && !at.Less(o.at) {
			return true
		}
	}
	return false
}

func (r *retry) newCandidate(o recordOrder, rec record.Record, key []byte) candidate {
	const overhead = 96 // of a record in its batch, with the headers of a copy
	c := candidate{recordOrder: o, rowKey: string(key), size: len(rec.Key) + len(rec.Value) + overhead,
		record: record.Record{Timestamp: rec.Timestamp, Key: slices.Clone(rec.Key), Value: slices.Clone(rec.Value)}}
	for _, h := range rec.Headers {
		if string(h.Key) != retriedHeader && string(h.Key) != replicatedHeader {
			c.record.Headers = append(c.record.Headers, record.Header{Key: slices.Clone(h.Key), Value: slices.Clone(h.Value)})
			c.size += len(h.Key) + len(h.Value)
		}
	}
	c.record.Headers = append(c.record.Headers, retryOf(r.codec.Relation.Topic, o.partition, o.offset))
	if c.rowKey != "" {
		r.newest[c.rowKey] = recordOrder{} // The entry makes search look for this row.
	}
	if o.at.Less(r.oldest) {
		r.oldest = o.at
	}
	return c
}

// search reads the rest of the topic for accepted records of the rows that the rejected records would change. A copy counts at the place of
// its original.
func (r *retry) search(ctx context.Context) (err error) {
	for i := int32(0); int(i) < len(r.searchedTo) && err == nil; i++ {
		r.searchedTo[i], err = r.each(ctx, i, r.searchedTo[i], r.oldest, func(o recordOrder, rec record.Record) (bool, error) {
			if _, isCopy := r.codec.retriedFrom(rec); isCopy || !r.isApplied(o) {
				return true, nil
			}
			key, passes, err := r.codec.findRowKey(rec, o.partition)
			isTruncate := false
			if !passes && err == nil {
				isTruncate, err = r.codec.IsTruncateEvent(rec, o.partition)
			}
			switch last, wanted := r.newest[string(key)]; {
			case isTruncate && r.lastTruncate.before(o):
				r.lastTruncate = o
			case wanted && hasHeader(rec, rewrittenHeader):
				r.rewritten[string(key)] = true
			case wanted && last.before(o):
				r.newest[string(key)] = o
			}
			return true, err
		})
	}
	return err
}

// copy produces the candidates of one partition that no later record has superseded.
func (r *retry) copy(ctx context.Context, list []candidate) error {
	for range retryAttempts {
		var a log.Append
		if r.codec.Relation.Kind == catalog.Table || len(r.newest) > 0 {
			if err := r.search(ctx); err != nil {
				return err
			}
		}
		if len(r.newest) > 0 {
			for i, end := range r.searchedTo {
				a.Expect = append(a.Expect, log.Expect{Partition: log.Partition{Topic: r.codec.Relation.Topic, Index: int32(i)}, NextOffset: end})
			}
		}
		current := slices.DeleteFunc(slices.Clone(list), func(c candidate) bool {
			return c.before(r.lastTruncate) || c.rowKey != "" && c.before(r.newest[c.rowKey])
		})
		copies := passing(current)
		err := r.produce(ctx, a, copies)
		if err == nil {
			r.counts.Superseded += int64(len(passing(list)) - len(copies))
			r.counts.Open += int64(len(current) - len(copies))
		}
		if !errors.Is(err, log.ErrExpectation) {
			return err
		}
		if !clock.Sleep(ctx, retryPause) {
			return ctx.Err()
		}
	}
	return errs.SQL(codes.SerializationFailure, "other writers keep appending to topic %q", r.codec.Relation.TopicName).
		WithHint("Pause the producers, or wait for their transactions, and call it again.")
}

func passing(list []candidate) []candidate {
	return slices.DeleteFunc(slices.Clone(list), func(c candidate) bool { return c.fails })
}

func (r *retry) produce(ctx context.Context, a log.Append, list []candidate) error {
	if len(list) == 0 {
		return nil
	}
	b, partition := record.Builder{Codec: record.LZ4}, list[0].partition
	for _, c := range list {
		headers := c.record.Headers
		if r.rewritten[c.rowKey] {
			headers = append(slices.Clip(headers), flagHeader(rewrittenHeader))
		}
		b.Add(c.record.Timestamp, c.record.Key, c.record.Value, headers...)
	}
	batch, err := b.Build()
	if err != nil {
		return err
	}
	a.Batches = []log.PartitionBatch{{Partition: log.Partition{Topic: r.codec.Relation.Topic, Index: partition}, Batch: batch}}
	ticket, err := r.log.Produce(ctx, a)
	if err == nil {
		err = ticket.Wait(context.WithoutCancel(ctx))
	}
	if err != nil {
		return err
	}
	if r.copied[partition] == nil {
		r.copied[partition] = map[int64]bool{}
	}
	for _, c := range list {
		if c.rowKey != "" {
			r.newest[c.rowKey] = c.recordOrder
			r.copied[partition][c.offset] = true
		}
	}
	r.counts.Copied += int64(len(list))
	return nil
}

// KeyOfRejected returns the heap key that a record has in the relation of rejected records.
func KeyOfRejected(rejected *catalog.Relation, partition int32, offset int64) []byte {
	r := make(row.Row, len(rejected.Columns))
	r[rejected.Key[0]], r[rejected.Key[1]] = row.NewInt(int64(partition)), row.NewInt(offset)
	return rows.Key(nil, rejected, r)
}
