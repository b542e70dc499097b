package broker

import (
	"context"
	"errors"
	"slices"
	"sort"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/admission"
	"github.com/miracledb/miracledb/log/commits"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/log/segment"
)

// The log is read in two ways: by partition and offset, as Kafka's Fetch does (Read), or by Position in the order of appends (ReadFrom). Both
// use the tail, which is the newest entries in memory (see durable), and fall back to the segments. To read old appends in order, the commit
// index (log/commits) says where their batches are. The rest of the file translates between offsets, times and Positions.

const (
	defaultReadBytes = int(limit.MiB)
	// maxReadBytes bounds the memory that one Read allocates, whatever size a client asks for.
	maxReadBytes = int(limit.KafkaRequest)
	// historyAppends is the most appends that one call of ReadFrom reads from the commit index.
	historyAppends = 1024
)

// Read implements log.Log. It returns durable record batches of a partition, beginning with the batch that holds offset.
func (b *Broker) Read(ctx context.Context, p log.Partition, offset int64, lim log.ReadLimit) ([]byte, error) {
	maxBytes := min(lim.MaxBytes, maxReadBytes)
	if maxBytes <= 0 {
		maxBytes = defaultReadBytes
	}
	d := b.durable
	d.mu.RLock()
	ps, v := d.mu.state.partitions[p], d.mu.partitions[p]
	wantsDropped := ps == nil && lim.IncludeDeleted
	switch {
	case wantsDropped && v != nil && (v.store != nil || v.find(offset) >= 0):
		// The partition was dropped, but a reader's pin has kept its records, on disk or in memory.
	case ps == nil:
		d.mu.RUnlock()
		return nil, admission.UnknownPartition(p)
	case offset < ps.start && !lim.IncludeDeleted || offset > ps.next:
		defer d.mu.RUnlock()
		return nil, admission.OutOfRange(p, offset, ps.start, ps.next)
	case offset == ps.next:
		d.mu.RUnlock()
		return nil, nil
	}
	// The newest batches are cached in memory, in v.tail. Any older offset is read from the segments.
	if i := v.find(offset); i >= 0 {
		// The slice is copied, because eviction clears its elements in place once the lock is released.
		batches := slices.Clone(v.tail[i:endWithinBytes(v.tail, i, maxBytes)])
		d.mu.RUnlock()
		return readTail(batches, offset, maxBytes, lim.Memory), nil
	}
	store := v.store
	d.mu.RUnlock()
	out, err := store.Read(offset, maxBytes, lim.Memory)
	if err != nil || len(out) == 0 {
		bounds, berr := d.bounds(p)
		switch {
		case berr != nil:
			return nil, berr // The partition was dropped during the read.
		case err == nil && offset < bounds.Start:
			return nil, admission.OutOfRange(p, offset, bounds.Start, bounds.End) // The offset's segment has been removed.
		}
	}
	return out, d.noteDamage(p, offset, err)
}

// Section returns the range of a segment file that holds what Read would return, so that the caller can send the bytes straight from the file. ok
// is false if only Read can answer, or if Read is as fast. Any buffer from lim.Memory is free when Section returns.
func (b *Broker) Section(p log.Partition, offset int64, lim log.ReadLimit) (_ log.Section, ok bool) {
	d := b.durable
	d.mu.RLock()
	ps, v := d.mu.state.partitions[p], d.mu.partitions[p]
	// Only Read can report an error or the partition's end, or return batches that are cached in memory (v.find).
	if ps == nil || offset < ps.start || offset >= ps.next || v.find(offset) >= 0 {
		d.mu.RUnlock()
		return log.Section{}, false
	}
	store := v.store
	d.mu.RUnlock()
	return store.Section(offset, lim.MaxBytes, lim.Memory)
}

// readTail copies whole record batches from the cache in memory, beginning with the batch that holds offset. It copies at least one batch, and
// otherwise at most maxBytes.
func readTail(batches []tailBatch, offset int64, maxBytes int, memory func(n int) []byte) []byte {
	var out []byte
	for i := range batches {
		for rest := batches[i].bytes; len(rest) > 0; {
			h, err := record.ParseHeader(rest)
			if err != nil {
				return out // This is unreachable, because Submit has already parsed the batch.
			}
			n := len(h.Bytes)
			if h.LastOffset() < offset {
				rest = rest[n:]
				continue
			}
			if len(out) > 0 && len(out)+n > maxBytes {
				return out
			}
			if out == nil {
				// The buffer is allocated once. The n extra bytes allow for a first batch that exceeds maxBytes by itself.
				size := min(maxBytes, tailSize(batches[i:])) + n
				if memory != nil {
					out = memory(size)[:0]
				} else {
					out = make([]byte, 0, size)
				}
			}
			out = append(out, rest[:n]...)
			rest = rest[n:]
		}
	}
	return out
}

// tailSize returns the total size of the batches, in bytes.
func tailSize(batches []tailBatch) (size int) {
	for i := range batches {
		size += len(batches[i].bytes)
	}
	return size
}

// endWithinBytes returns the smallest index end for which batches[i:end] exceeds maxBytes, or len(batches) if there is none.
func endWithinBytes(batches []tailBatch, i, maxBytes int) int {
	for size := 0; i < len(batches) && size <= maxBytes; i++ {
		size += len(batches[i].bytes)
	}
	return i
}

// ReadFrom implements log.Log. It returns the durable appends after a Position, in order, and waits if there are none. Recent appends come from
// memory, with their log.Entry.Attachment. Older appends come from the segments, without the batches of topics whose files are gone. If an append
// was too large for one journal entry, its batches are returned as the pieces in which they were written.
func (b *Broker) ReadFrom(ctx context.Context, after log.Position, maxBytes int) ([]log.Entry, error) {
	if maxBytes <= 0 {
		maxBytes = defaultReadBytes
	}
	d := b.durable
	for {
		d.mu.RLock()
		if !d.mu.state.inHistory(after) {
			d.mu.RUnlock()
			return nil, errs.New(errs.NotFound, "%w: position %v is not in this log's history", log.ErrHistoryRemoved, after)
		}
		if after.Sequence < d.mu.state.sequence {
			isInTail := len(d.mu.tail) > 0 && after.Sequence+1 >= d.mu.tail[0].entry.Position.Sequence
			d.isReaderBehind.Store(!isInTail)
			if isInTail {
				out := d.tailFromLocked(after.Sequence+1, maxBytes)
				d.mu.RUnlock()
				return out, nil
			}
			d.mu.RUnlock()
			return b.readHistory(after.Sequence+1, maxBytes)
		}
		changed, stopped := d.mu.changed, d.mu.stopped
		d.mu.RUnlock()
		if stopped != nil {
			return nil, stopped
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (d *durable) tailFromLocked(sequence uint64, maxBytes int) []log.Entry {
	from := int(sequence - d.mu.tail[0].entry.Position.Sequence)
	to, size := from, int64(0)
	for to < len(d.mu.tail) && (to == from || size+d.mu.tail[to].size <= int64(maxBytes)) {
		size += d.mu.tail[to].size
		to++
	}
	out := make([]log.Entry, 0, to-from)
	for i := from; i < to; i++ {
		e := d.mu.tail[i].entry
		e.Commits = commitsOf(&e)
		out = append(out, e)
	}
	return out
}

// commitsOf returns the offset ranges of the Kafka transactions that an append commits, as its commit markers state them.
func commitsOf(e *log.Entry) (out []log.TxnRange) {
	// Effective omits markers and transactional batches. If it omits nothing, the append has no marker, and its batches need not be parsed.
	if len(e.Effective()) == len(e.Batches) {
		return nil
	}
	for i := range e.Batches {
		for b, err := range record.Batches(e.Batches[i].Batch) {
			if err != nil {
				return out // This is unreachable, because the batch was parsed when it was appended.
			}
			if r, commit, ok := record.Marker(b, e.Batches[i].Partition); ok && commit {
				out = append(out, r)
			}
		}
	}
	return out
}

// readHistory reads appends that have left memory, from the given sequence on. It looks up their batches in the commit index, and reads them from
// the segments.
func (b *Broker) readHistory(sequence uint64, maxBytes int) ([]log.Entry, error) {
	if first, _ := b.commits.Bounds(); sequence < first {
		return nil, errs.New(errs.NotFound, "%w: append %d was requested, and the oldest retained is %d", log.ErrHistoryRemoved, sequence, first)
	}
	got, err := b.commits.Read(sequence, historyAppends)
	if err != nil {
		return nil, err
	}
	if len(got) == 0 {
		return nil, errs.New(errs.Internal, "append %d is neither in memory nor in the commit index", sequence)
	}
	// The first loop chooses the n appends that fit maxBytes, but at least one, and collects the file ranges to read for them.
	runs := runs{}
	size, n := 0, 0
	for ; n < len(got); n++ {
		add := 0
		for _, r := range got[n].Refs {
			add += int(r.Bytes)
		}
		if n > 0 && size+add > maxBytes {
			break
		}
		size += add
		for _, r := range got[n].Refs {
			runs.add(r)
		}
	}
	if err := runs.read(b.durable); err != nil {
		return nil, err
	}
	out := make([]log.Entry, 0, n)
	for _, c := range got[:n] {
		e := log.Entry{Position: c.Position, Term: c.Term, Index: c.Index, Time: c.Time, Txn: c.Txn, Thinned: c.Thinned,
			Batches: make([]log.PartitionBatch, 0, len(c.Refs))}
		for _, r := range c.Refs {
			p, thinned, err := runs.next(b.durable, r)
			if err != nil {
				return nil, err
			}
			// Thinned says that retention or compaction has removed records. Purged says that a batch is missing because its topic was dropped.
			if thinned {
				e.Thinned = true
			} else if len(p) == 0 {
				e.Purged = true
			}
			if len(p) > 0 {
				e.Batches = append(e.Batches, log.PartitionBatch{Partition: r.Partition, Batch: p, BaseOffset: r.Base, Records: r.Records})
			}
		}
		e.Commits = commitsOf(&e)
		out = append(out, e)
	}
	return out, nil
}

// run is a contiguous range of one segment file that several appends wrote. It is fetched with a single read.
type run struct {
	base     int64
	position uint32
	length   int64
	bytes    []byte // nil if the segment was removed or rewritten since those appends
	used     int64  // how many bytes runs.next has returned
}

// runs combines the batches of many appends into few disk reads. For each partition, it has the contiguous file ranges to read, in order.
type runs map[log.Partition][]*run

func (rs runs) add(r commits.Ref) {
	of := rs[r.Partition]
	if n := len(of); n > 0 && int64(of[n-1].position)+of[n-1].length == int64(r.Position) {
		of[n-1].length += int64(r.Bytes)
		return
	}
	rs[r.Partition] = append(of, &run{base: r.Base, position: r.Position, length: int64(r.Bytes)})
}

func (rs runs) read(d *durable) error {
	for p, of := range rs {
		store := d.store(p)
		if store == nil {
			continue // The topic was dropped, and its files are gone.
		}
		for _, one := range of {
			var err error
			if one.bytes, err = store.ReadPlace(one.base, one.position, one.length); err != nil {
				if d.store(p) != nil {
					return d.noteDamage(p, one.base, err)
				}
				one.bytes = nil
			}
		}
	}
	return nil
}

// next returns the bytes of the batch that r refers to. The batches must be requested in the order in which they were passed to add. If retention
// or compaction has removed some of the batch's records, it returns the remaining ones and sets thinned. If the topic is gone, it returns no bytes.
func (rs runs) next(d *durable, r commits.Ref) (p []byte, thinned bool, err error) {
	of := rs[r.Partition]
	// Once all bytes of the current range are used, the batch is at the start of the partition's next range.
	if of[0].used == of[0].length {
		of = of[1:]
		rs[r.Partition] = of
	}
	from := of[0].used
	of[0].used += int64(r.Bytes)
	if of[0].bytes != nil {
		return of[0].bytes[from:of[0].used:of[0].used], false, nil
	}
	// The segment was removed or rewritten, so the place in the commit index is stale. The batch is looked up by its offsets instead.
	store := d.store(r.Partition)
	if store == nil {
		return nil, false, nil
	}
	if p, err = store.ReadRange(r.Base, r.Base+int64(r.Records)); err != nil {
		if d.store(r.Partition) == nil {
			return nil, false, nil
		}
		return nil, false, d.noteDamage(r.Partition, r.Base, err)
	}
	left := int32(0)
	for h, err := range record.Batches(p) {
		if err != nil {
			return nil, false, err
		}
		left += h.Count
	}
	return p, left < r.Records, nil
}

// OffsetForTime implements log.Log. It returns the offset and timestamp of the first record whose timestamp is at least ms, or -1 and -1 if there
// is none.
func (b *Broker) OffsetForTime(p log.Partition, ms int64) (offset, timestamp int64, err error) {
	d := b.durable
	d.mu.RLock()
	ps := d.mu.state.partitions[p]
	if ps == nil {
		d.mu.RUnlock()
		return 0, 0, admission.UnknownPartition(p)
	}
	from := ps.start
	d.mu.RUnlock()
	// The search covers the segments, and then the newest batches in memory. It returns to the segments before each of those batches, because
	// batches may be evicted from memory during the search.
	for {
		if store := d.store(p); store != nil {
			end := store.End()
			offset, timestamp, ok, err := store.OffsetForTime(ms, from)
			if err != nil || ok {
				return offset, timestamp, err
			}
			from = max(from, end)
		}
		batch, next := d.tailForTime(p, from, ms)
		for h, err := range record.Batches(batch) {
			if err != nil {
				return 0, 0, err
			}
			if h.MaxTimestamp >= ms && h.LastOffset() >= from {
				offset, timestamp, ok, err := segment.FirstAt(h.Bytes, ms, from)
				if err != nil || ok {
					return offset, timestamp, err
				}
			}
		}
		if next < 0 {
			return -1, -1, nil
		}
		from = next
	}
}

// PositionOf returns the Position of the append that wrote an offset, or zero if the partition has no records at or below it. Once all records of
// an append are gone, the log forgets its Position. The result for such an append is an estimate: it lies between the true Position and that of the
// partition's previous append that is still known.
func (b *Broker) PositionOf(p log.Partition, offset int64) (log.Position, error) {
	return b.positionOfOffset(p, offset, false)
}

// PositionOfGivenUp implements log.Log. It is like PositionOf, but also accepts an offset below the partition's start, if that record is still on
// disk.
func (b *Broker) PositionOfGivenUp(p log.Partition, offset int64) (log.Position, error) {
	return b.positionOfOffset(p, offset, true)
}

// LastWrite implements log.Log. It returns the Position of the newest append that wrote one of the topic's retained records, or zero if there is
// none.
func (b *Broker) LastWrite(topic log.TopicID) (last log.Position) {
	t, _ := b.TopicByID(topic)
	for i := range t.Partitions {
		p := log.Partition{Topic: topic, Index: i}
		bounds, err := b.Bounds(p)
		if err != nil || bounds.Start >= bounds.End {
			continue
		}
		// An error means that the record has just expired. It is ignored, because such a record was written long ago.
		if at, _ := b.PositionOf(p, bounds.End-1); last.Less(at) {
			last = at
		}
	}
	return last
}

func (b *Broker) positionOfOffset(p log.Partition, offset int64, includesDeleted bool) (log.Position, error) {
	d := b.durable
	d.mu.RLock()
	ps := d.mu.state.partitions[p]
	if ps == nil {
		d.mu.RUnlock()
		return log.Position{}, admission.UnknownPartition(p)
	}
	start, next := ps.start, ps.next
	if offset < start && !includesDeleted {
		d.mu.RUnlock()
		return log.Position{}, admission.OutOfRange(p, offset, start, next)
	}
	// The partition is empty, so it has no record at or below offset.
	if next == start && offset >= start {
		d.mu.RUnlock()
		return log.Position{}, nil
	}
	v := d.mu.partitions[p]
	// An offset beyond the end stands for the partition's last record.
	offset = min(offset, ps.next-1)
	if i := v.find(offset); i >= 0 {
		defer d.mu.RUnlock()
		return v.tail[i].position, nil
	}
	store := v.store
	d.mu.RUnlock()
	sequence, ok := store.Sequence(offset)
	if !ok && offset < start {
		return log.Position{}, admission.OutOfRange(p, offset, start, next)
	}
	if !ok {
		return log.Position{}, errs.New(errs.Internal, "offset %d of %s partition %d is in no segment", offset, p.Topic, p.Index)
	}
	_, end := b.commits.Bounds()
	// The segment's index has given a sequence that normally lies at most SequenceStride before the append. It may lie further back if that index
	// was lost and rebuilt, so each round scans more of the commit index.
	for count := segment.SequenceStride; ; count *= 16 {
		// c is the last scanned append that wrote to p at or below offset. The result passed is true if the scan has reached an append that wrote
		// to p above offset.
		c, ok, passed, err := b.commits.LastFor(p, offset, sequence, count)
		if err != nil {
			return log.Position{}, err
		}
		// covered is true if c has written the offset itself. If the scan has passed the offset without that, c is the nearest earlier append.
		covered := false
		for _, r := range c.Refs {
			if r.Partition == p && r.Base <= offset && offset < r.Base+int64(r.Records) {
				covered = true
			}
		}
		if ok && (covered || passed) {
			return c.Position, nil
		}
		if passed {
			return b.positionOf(sequence) // The append was pruned from the commit index, so the result is an estimate.
		}
		// The scan has reached the end of the commit index, so scanning more cannot help.
		if sequence+uint64(count) >= end {
			return log.Position{}, errs.New(errs.Corrupt, "offset %d of %s partition %d has no append in the commit index", offset, p.Topic, p.Index)
		}
	}
}

// positionOf returns the Position of the append with the given sequence, from the commit index.
func (b *Broker) positionOf(sequence uint64) (log.Position, error) {
	got, err := b.commits.Read(sequence, 1)
	if err != nil || len(got) == 0 {
		return log.Position{}, errs.New(errs.NotFound, "%w: append %d is not kept: %w", log.ErrHistoryRemoved, sequence, err)
	}
	return got[0].Position, nil
}

// EndAt implements log.Log. It returns the end offset that a partition had at a Position. A binary search finds it, because Positions never
// decrease along a partition's offsets.
func (b *Broker) EndAt(p log.Partition, at log.Position) (int64, error) {
	bounds, err := b.Bounds(p)
	if err != nil || !at.Less(b.End()) {
		return bounds.End, err
	}
	n := sort.Search(int(bounds.End-bounds.Start), func(i int) bool {
		if err != nil {
			return true
		}
		var of log.Position
		if of, err = b.PositionOf(p, bounds.Start+int64(i)); errors.Is(err, log.ErrOffsetOutOfRange) {
			err = nil // the record was removed meanwhile, so it is older than all that remain
		}
		return at.Less(of)
	})
	return bounds.Start + int64(n), err
}

// PositionAt implements log.Log. It returns the Position of the last append at or before t. For a time before the first known append, it returns
// the zero Position, or ErrHistoryRemoved if older appends have been removed.
func (b *Broker) PositionAt(t time.Time) (log.Position, error) {
	d := b.durable
	d.mu.RLock()
	if n := len(d.mu.tail); n > 0 && !d.mu.tail[0].entry.Time.After(t) {
		i := sort.Search(n, func(i int) bool { return d.mu.tail[i].entry.Time.After(t) }) - 1
		defer d.mu.RUnlock()
		return d.mu.tail[i].entry.Position, nil
	}
	d.mu.RUnlock()
	c, ok, err := b.commits.AtTime(t)
	if err != nil {
		return log.Position{}, err
	}
	if !ok {
		if first, _ := b.commits.Bounds(); first > 1 {
			return log.Position{}, errs.New(errs.NotFound, "%w: the first append kept is after %v", log.ErrHistoryRemoved, t)
		}
	}
	return c.Position, nil
}
