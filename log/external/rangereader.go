package external

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/admission"
	"github.com/miracledb/miracledb/log/record"
)

// An append of a sharded topic holds only ranges of offsets, which the writer has not read. This file fetches the committed records in
// those ranges from the cluster, for the partitions of this node's shard.

// aheadBytes bounds what is kept of fetches beyond the ranges that were read.
const aheadBytes = 2 * scanBytes

// rangeWindow is what a fetch of committed records returned of a partition between two offsets.
type rangeWindow struct {
	from, to int64
	batches  []record.Batch
	// hole is the end of the last offsets that compaction has removed.
	hole int64
}

// readAhead keeps the rest of each partition's last fetch, so that a backlog is fetched once.
type readAhead struct {
	sync.Mutex
	windows map[log.Partition]rangeWindow
	bytes   int
}

func (w *rangeWindow) size() (n int) {
	for i := range w.batches {
		n += len(w.batches[i].Bytes)
	}
	return n
}

func (a *readAhead) take(p log.Partition) rangeWindow {
	a.Lock()
	defer a.Unlock()
	w := a.windows[p]
	delete(a.windows, p)
	a.bytes -= w.size()
	return w
}

func (a *readAhead) keep(p log.Partition, w rangeWindow) {
	a.Lock()
	defer a.Unlock()
	if _, taken := a.windows[p]; taken || w.from >= w.to {
		return
	}
	if a.windows == nil || a.bytes > aheadBytes { // those of dropped topics go too
		a.windows, a.bytes = map[log.Partition]rangeWindow{}, 0
	}
	a.windows[p], a.bytes = w, a.bytes+w.size()
}

// rangeRead is one range that is being read.
type rangeRead struct {
	ref
	topic  binding
	next   int64
	window rangeWindow
	out    []record.Batch
	// removed is set if retention or a deletion has removed some of its records, and compacted if compaction has.
	removed, compacted bool
}

// readRanges reads this node's ranges of an append into its entry.
func (l *Log) readRanges(ctx context.Context, e *log.Entry, refs []ref) error {
	var reads []*rangeRead
	for _, r := range refs {
		if !l.opts.Shard.Holds(r.partition.Index) {
			continue
		}
		b, err := l.binding(r.partition)
		reads = append(reads, &rangeRead{ref: r, topic: b, next: r.base, window: l.ahead.take(r.partition), removed: err != nil})
	}
	for {
		var open []*rangeRead
		for _, r := range reads {
			if err := l.advanceRange(r); err != nil {
				return err
			}
			if r.next < r.end() {
				open = append(open, r)
			}
		}
		if len(open) == 0 {
			break
		}
		if err := l.fetchRanges(ctx, open); ctx.Err() != nil {
			return canceled(ctx)
		} else if err != nil {
			mayRetry := l.running.Load() && l.failed() == nil && !errs.Is(err, errs.Corrupt)
			if !mayRetry {
				return err
			}
			l.cluster.forget()
			clock.Sleep(ctx, retryPause*4)
		}
	}
	for _, r := range reads {
		l.ahead.keep(r.partition, r.window)
		if r.removed || r.compacted {
			if err := l.lackOfSharded(ctx, e, r.ref, !r.removed); err != nil {
				return err
			}
		}
	}
	l.measure(reads)
	e.Batches = mergeByTime(reads)
	return nil
}

// advanceRange moves r.next as far as it can without a fetch, and moves the batches that it passes from r.window to r.out.
func (l *Log) advanceRange(r *rangeRead) error {
	w := &r.window
	if r.topic.Name == "" { // The topic was dropped.
		r.next = r.end()
	}
	if r.next < r.end() && r.next >= w.to && l.start(r.partition) >= r.end() { // a new shard passes many such ranges, and need not ask for each
		r.next, r.removed = r.end(), true
	}
	for r.next < r.end() && (r.next < w.from || r.next >= w.to) { // records of ours have their own appends, and are not fetched again
		own, err := l.index.at(r.partition, classOwn, r.next)
		if own == nil {
			return err
		}
		r.next = own.end()
	}
	if r.next >= r.end() {
		return nil
	}
	to := min(w.to, r.end())
	r.compacted = r.compacted || w.hole > r.next
	ps, _, _ := l.state(r.partition)
	for ; len(w.batches) > 0 && w.batches[0].BaseOffset < to; w.batches = w.batches[1:] {
		b := w.batches[0]
		if b.LastOffset() < r.next {
			continue
		}
		var shown []byte
		var err error
		// Our own batches are not filtered out at the fetch, which may run ahead of the record of __commits with the writer's producer id.
		if !l.isOwn(&ps, b) {
			shown, err = showCommitted(b, r.next, to)
		}
		for one, damage := range record.Batches(shown) {
			r.out, err = append(r.out, one), cmp.Or(err, damage)
		}
		if err != nil {
			return err
		}
		if b.LastOffset() >= to {
			break
		}
	}
	r.next, w.from = to, to
	return nil
}

// showCommitted returns a committed batch's records from one offset to before another, without their producer.
func showCommitted(b record.Batch, from, to int64) ([]byte, error) {
	var it record.Iterator
	switch {
	case readable(&it, b):
		return cut(b, from, to, log.NoProducer)
	case b.LastOffset() >= to: // its rejected record has the last offset
		return nil, nil
	}
	p, err := unreadableBatch(b)
	if err == nil {
		record.SetProducer(p, log.NoProducer, -1, false)
	}
	return p, err
}

// fetchRanges asks each broker once for the next records of ranges. It returns the first fault that may pass.
func (l *Log) fetchRanges(ctx context.Context, reads []*rangeRead) (fault error) {
	byBroker := map[int32][]*rangeRead{}
	for _, r := range reads {
		broker, err := l.cluster.leader(ctx, place{r.topic.Name, r.partition.Index})
		if err != nil {
			takeFetchErr := l.takeFetch(ctx, r, fetched{err: err})
			fault = cmp.Or(fault, takeFetchErr)
			continue
		}
		byBroker[broker] = append(byBroker[broker], r)
	}
	size := int32(min(max(scanBytes/2/len(reads), leastScan), fetchBytes/4))
	faults := make([]error, len(byBroker))
	var wg sync.WaitGroup
	for i, broker := range slices.Collect(maps.Keys(byBroker)) {
		wg.Go(func() {
			some := byBroker[broker]
			asks := make([]ask, len(some))
			for n, r := range some {
				asks[n] = ask{r.topic, r.partition.Index, r.next, size}
			}
			got, err := l.cluster.fetch(ctx, l.cluster.client, broker, asks, readCommitted, 0)
			moved := false
			for n := range got {
				takeFetchErr := l.takeFetch(ctx, some[n], got[n])
				err = cmp.Or(err, takeFetchErr)
				moved = moved || some[n].next != asks[n].offset || some[n].window.to > asks[n].offset
			}
			faults[i] = err
			if err == nil && !moved {
				faults[i] = kerr.OffsetNotAvailable // a new leader's stable offset may lag
			}
		})
	}
	wg.Wait()
	return cmp.Or(fault, errors.Join(faults...))
}

// takeFetch uses a fetch from the range's next offset as its window, or skips what the cluster has removed.
func (l *Log) takeFetch(ctx context.Context, r *rangeRead, got fetched) (err error) {
	r.window = rangeWindow{}
	switch outside := errors.Is(got.err, kerr.OffsetOutOfRange); {
	case outside && got.start > r.next:
		l.cut(r.partition, got.start)
		r.next, r.removed = min(got.start, r.end()), true
	case outside && got.end < r.next, isUnknown(got.err) && l.lookAt(ctx, r.topic):
		r.next, r.removed = r.end(), true
	case got.err != nil:
		return cmp.Or(l.unreadable(r.topic, got.err), got.err)
	default:
		l.cut(r.partition, got.start)
		r.window, err = committedWindow(got, r.next)
	}
	return err
}

// committedWindow returns the batches with records of a fetch of committed records from an offset.
func committedWindow(got fetched, from int64) (rangeWindow, error) {
	batches, err := wholeBatches(got.data)
	w, aborted := rangeWindow{from: from, to: from}, newAbortedSet(got.aborted)
	for _, b := range batches {
		if b.BaseOffset > w.to || isThinned(b) {
			w.hole = b.LastOffset() + 1
		}
		w.to = max(w.to, b.LastOffset()+1)
		if !aborted.has(b) {
			w.batches = append(w.batches, b)
		}
	}
	return w, err
}

// measure tells the ranger how large the records of ranges were. The ratio of a compressed batch is a guess.
func (l *Log) measure(reads []*rangeRead) {
	const ratio = 8
	bytes, offsets := map[log.TopicID]int64{}, map[log.TopicID]int64{}
	for _, r := range reads {
		for _, b := range r.out {
			size := int64(len(b.Bytes))
			if b.Codec() != record.None {
				size *= ratio
			}
			bytes[r.partition.Topic] += size
			offsets[r.partition.Topic] += int64(b.Offsets())
		}
	}
	for topic, n := range bytes {
		l.ranger.measured(topic, n, offsets[topic])
	}
}

// mergeByTime orders the batches of ranges by their timestamps, and those of one partition by their offsets.
func mergeByTime(reads []*rangeRead) (out []log.PartitionBatch) {
	type timed struct {
		log.PartitionBatch
		time int64
	}
	var all []timed
	for _, r := range reads {
		newest := int64(-1)
		for _, b := range r.out {
			newest = max(newest, b.MaxTimestamp)
			all = append(all, timed{log.PartitionBatch{Partition: r.partition, Batch: b.Bytes, BaseOffset: b.BaseOffset, Records: b.Offsets()}, newest})
		}
	}
	slices.SortStableFunc(all, func(a, b timed) int { return cmp.Compare(a.time, b.time) })
	for _, b := range all {
		out = append(out, b.PartitionBatch)
	}
	return out
}

// lackOfSharded reports records of a sharded topic that the cluster has removed. Errors: that of Options.Expired.
func (l *Log) lackOfSharded(ctx context.Context, e *log.Entry, r ref, compacted bool) error {
	lack := Lack{Topic: r.partition.Topic, Position: e.Position, Time: e.Time, Compacted: compacted}
	judge := func() (known bool, err error) {
		t, known := l.TopicByID(lack.Topic)
		if !known || l.opts.Expired == nil {
			return known, nil
		}
		return true, l.opts.Expired(lack, errs.New(errs.Corrupt,
			"the Kafka cluster has removed records of partition %d of topic %s, between offsets %d and %d, before shard %v has read them on this node",
			r.partition.Index, t.Name, r.base, r.end()-1, l.opts.Shard))
	}
	known, err := judge()
	if err != nil && l.follows.Load() && l.running.Load() { // the topic may be dropped in an append that is still to be read
		if err = (&Follower{l}).ConfirmCommits(ctx); err == nil {
			known, err = judge()
		}
	}
	if err != nil {
		return err
	}
	lack.Dropped, e.Lacking = !known, append(e.Lacking, lack.Topic)
	e.Purged, e.Thinned = e.Purged || !known, e.Thinned || known
	l.opts.Lacks(lack)
	return nil
}

// readSharded is Read for a partition of a sharded topic, of whatever shard: its committed records below an end.
func (l *Log) readSharded(ctx context.Context, p log.Partition, offset, end int64, maxBytes int) (out []byte, err error) {
	b, err := l.binding(p)
	for err == nil && len(out) == 0 && offset < end {
		var got fetched
		var w rangeWindow
		err = l.cluster.retry(ctx, func() (err error) {
			got, err = l.cluster.fetchOne(ctx, ask{b, p.Index, offset, int32(min(maxBytes, fetchBytes))}, readCommitted)
			return err
		})
		l.cut(p, got.start)
		if errors.Is(err, kerr.OffsetOutOfRange) {
			return nil, admission.OutOfRange(p, offset, got.start, got.end)
		} else if err == nil {
			w, err = committedWindow(got, offset)
		}
		if w.to <= offset {
			break
		}
		for _, batch := range w.batches {
			if batch.BaseOffset >= end {
				break
			}
			shown, fault := showCommitted(batch, batch.BaseOffset, end)
			out, err = append(out, shown...), cmp.Or(err, fault)
		}
		offset = w.to
	}
	return out, cmp.Or(l.unreadable(b, err), err)
}
