package external

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/admission"
	"github.com/miracledb/miracledb/log/record"
)

// This file reads the log by offset (Read) and by Position (ReadFrom). The newest appends are in memory, in the tail. For older ones the
// index says which offsets an append has (its refs "name" them), and the records are fetched from the cluster. A batch that no append
// names is not shown.

const (
	defaultReadBytes = 1 << 20
	// historyEntries bounds the appends that one ReadFrom takes from the cluster.
	historyEntries = 1024
)

// fetchNamed returns batches of a partition from an offset on, which __commits names; none if compaction has left none. While the log
// runs it waits through outages, and with patient also for a lost privilege. Errors: ErrOffsetOutOfRange (the records are gone), Denied.
func (l *Log) fetchNamed(ctx context.Context, p log.Partition, offset int64, maxBytes int, patient bool) (batches []record.Batch, err error) {
	for {
		b, err := l.binding(p)
		if err != nil {
			return nil, err
		}
		var got fetched
		err = l.cluster.retry(ctx, func() (err error) {
			got, err = l.cluster.fetchOne(ctx, ask{b, p.Index, offset, int32(min(maxBytes, responseBytes))}, readUncommitted)
			if err == nil && got.end <= offset {
				err = kerr.OffsetNotAvailable // a new leader's high watermark may lag
			}
			if isTopicGone := isUnknown(err) && l.lookAt(ctx, b); isTopicGone {
				return finalError{err}
			}
			if hasLogFailed := l.failed() != nil && l.running.Load(); hasLogFailed && err != nil {
				return finalError{err}
			}
			return err
		})
		if err == nil || errors.Is(err, kerr.OffsetOutOfRange) {
			l.cut(p, got.start)
		}
		lasting := l.unreadable(b, err)
		switch {
		case err == nil:
			return wholeBatches(got.data)
		case ctx.Err() != nil:
			return nil, canceled(ctx)
		case errs.Is(lasting, errs.NotFound):
			ps, _, _ := l.state(p)
			l.cut(p, ps.End)
			fallthrough
		case errors.Is(err, kerr.OffsetOutOfRange):
			return nil, admission.OutOfRange(p, offset, l.start(p), got.end)
		case lasting != nil && (!patient || !l.running.Load()):
			return nil, lasting
		case !l.running.Load() || l.failed() != nil:
			return nil, err
		}
		clock.Sleep(ctx, outagePause)
	}
}

func (l *Log) failed() error {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.mu.stopped
}

// Read: see log.Log. Offsets of our own markers and of our own aborted records are gaps.
func (l *Log) Read(ctx context.Context, p log.Partition, offset int64, lim log.ReadLimit) ([]byte, error) {
	ps, _, err := l.state(p)
	if err != nil {
		return nil, err
	}
	isBeforeFirst := !ps.Named || offset < ps.First // No append names such an offset, so its record never took effect.
	if lim.IncludeDeleted && offset <= ps.End && isBeforeFirst {
		offset = ps.First
		if !ps.Named {
			return nil, nil
		}
	}
	if offset < min(ps.Start, ps.End) || offset > ps.End {
		return nil, admission.OutOfRange(p, offset, min(ps.Start, ps.End), ps.End)
	}
	if lim.MaxBytes <= 0 {
		lim.MaxBytes = defaultReadBytes
	}
	if !lim.IncludeDeleted && l.isRanged(p.Topic) {
		return l.readSharded(ctx, p, offset, ps.End, lim.MaxBytes)
	}
	var out []byte
	var last *stretch
	for size := lim.MaxBytes; offset < ps.End && len(out) == 0; size = max(size, defaultReadBytes/16) {
		batches, err := l.fetchNamed(ctx, p, offset, size, lim.IncludeDeleted)
		if err != nil || len(batches) == 0 {
			return nil, err
		}
		for _, b := range batches {
			if b.BaseOffset >= ps.End {
				return out, nil
			}
			if last, err = l.stretchOf(p, &ps, b, last); err != nil {
				return nil, err
			}
			var shown []byte
			if last != nil && b.LastOffset() >= offset {
				if shown, err = show(b, last.ref, max(l.start(p), ps.First), ps.End); err != nil {
					return nil, err
				}
			}
			if len(out) > 0 && len(out)+len(shown) > lim.MaxBytes {
				return out, nil
			}
			out, offset = append(out, shown...), b.LastOffset()+1
		}
	}
	return out, nil
}

// isOwn reports whether a batch is one that this log wrote since the partition's topic was declared.
func (l *Log) isOwn(ps *partition, b record.Batch) bool {
	return b.BaseOffset >= ps.Adopted && l.ours(b)
}

// stretchOf finds what names a batch of the cluster; nil: nothing does. before is what named the last batch.
func (l *Log) stretchOf(p log.Partition, ps *partition, b record.Batch, before *stretch) (*stretch, error) {
	c := classForeign
	if b.Control() {
		c = classMarker
	} else if l.isOwn(ps, b) {
		c = classOwn
	}
	if before != nil && classesOf(&before.ref)[0] == c && b.LastOffset() < before.end() {
		return before, nil
	}
	return l.index.at(p, c, b.LastOffset())
}

// show returns the records of a batch that r names, from one offset to before another, as readers get them.
func show(b record.Batch, r ref, from, to int64) ([]byte, error) {
	switch r.kind {
	case refCommit, refAbort, refPiecesMarker:
		marker, err := endBatch(r, b)
		return marker.Batch, err
	case refUnreadable:
		return unreadableBatch(b)
	case refPiece:
		b.BaseSequence = 0
		return cut(b, from, to, log.TxnProducer{ID: r.producer})
	case refForeign, refRange:
		return cut(b, from, to, producerOf(b))
	}
	return cut(b, from, to, log.NoProducer)
}

// ReadFrom: see log.Log.
func (l *Log) ReadFrom(ctx context.Context, after log.Position, maxBytes int) ([]log.Entry, error) {
	if maxBytes <= 0 {
		maxBytes = defaultReadBytes
	}
	if err := l.checkEpoch(after); err != nil {
		return nil, err
	}
	// The writer stays only a few appends of sharded topics ahead of this node's reader, and may be waiting for this progress.
	if before := l.ranger.read.Load(); after.Sequence > before && l.ranger.read.CompareAndSwap(before, after.Sequence) && l.ranger.waits.Load() {
		signal(l.queue.wake)
	}
	for {
		l.mu.RLock()
		end, n := l.mu.Sequence, uint64(len(l.mu.tail))
		if after.Sequence < end && after.Sequence >= end-n {
			defer l.mu.RUnlock()
			return takeTail(l.mu.tail[after.Sequence-(end-n):], maxBytes), nil
		}
		changed, stopped := l.mu.changed, l.mu.stopped
		l.mu.RUnlock()
		if after.Sequence < end {
			commits, err := l.index.commits(after.Sequence, min(end-n, after.Sequence+uint64(min(maxBytes, historyEntries))))
			if err != nil {
				return nil, err
			}
			return l.readHistory(ctx, commits, maxBytes)
		}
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

func takeTail(tail []*log.Entry, maxBytes int) []log.Entry {
	var out []log.Entry
	size := int64(0)
	for _, e := range tail {
		if size += entryBytes(e); len(out) > 0 && size > int64(maxBytes) {
			break
		}
		out = append(out, *e)
	}
	return out
}

// window holds the fetched batches of a partition from an offset on, so that reading its next append needs no fetch.
type window struct {
	from    int64
	batches []record.Batch
}

// history reads appends from the cluster.
type history struct {
	log       *Log
	windows   map[log.Partition]*window
	bytes     int           // of one fetch
	described []string      // the topics whose settings were asked for
	topics    []log.TopicID // the result of allButCatalog
}

// allButCatalog lists the topics whose records an append from before a fork may lack.
func (h *history) allButCatalog() []log.TopicID {
	if h.topics == nil {
		for _, t := range h.log.Topics() {
			if t.ID != log.CatalogTopicID {
				h.topics = append(h.topics, t.ID)
			}
		}
	}
	return slices.Clip(h.topics)
}

func (l *Log) readHistory(ctx context.Context, commits []commit, maxBytes int) (out []log.Entry, err error) {
	h := history{log: l, windows: map[log.Partition]*window{}}
	for _, c := range commits {
		for _, r := range c.refs {
			h.windows[r.partition] = &window{}
		}
	}
	h.bytes = max(min(maxBytes, fetchBytes)/(len(h.windows)+1), leastScan)
	size, forked := int64(0), l.ForkedAt()
	for i := range commits {
		c := &commits[i]
		e := log.Entry{Position: c.position, Term: 1, Index: c.position.Sequence, Time: unixNano(c.time), Txn: c.txn}
		if !forked.Less(c.position) { // An append that was copied from a restored log has only its catalog records.
			e.Thinned, e.Lacking = true, h.allButCatalog()
		}
		if err := h.fill(ctx, &e, c); err != nil {
			return nil, err
		}
		if size += entryBytes(&e); len(out) > 0 && size > int64(maxBytes) && !c.ranges() { // ranges would be fetched again
			break
		}
		out = append(out, e)
		if size > int64(maxBytes) {
			break
		}
	}
	return out, nil
}

// fill reads the parts of an append that this node holds into its entry.
func (h *history) fill(ctx context.Context, e *log.Entry, c *commit) error {
	if c.ranges() {
		return h.log.readRanges(ctx, e, c.refs)
	}
	for _, r := range c.refs {
		if !h.log.Holds(r.partition) {
			continue
		}
		if err := h.add(ctx, e, r); err != nil {
			return err
		}
	}
	return nil
}

// add reads one part of an append into its entry, as far as the cluster has it.
func (h *history) add(ctx context.Context, e *log.Entry, r ref) error {
	ps, _, err := h.log.state(r.partition)
	if r.count == 0 {
		return nil
	}
	pb := log.PartitionBatch{Partition: r.partition, BaseOffset: r.base, Records: int32(r.count)}
	if err == nil && r.kind != refPiecesEnd {
		pb.Batch, err = h.read(ctx, r, &ps)
	}
	if errors.Is(err, log.ErrUnknownPartition) {
		e.Purged, e.Lacking = true, append(e.Lacking, r.partition.Topic)
		h.log.opts.Lacks(Lack{Topic: r.partition.Topic, Position: e.Position, Time: e.Time, Dropped: true})
		return nil
	}
	if err != nil { // A read that fails, as at a stop, does not show that records are missing.
		return err
	}
	want := r.records
	switch r.kind {
	case refCommit, refAbort, refPiecesEnd:
		want = 0
		if len(pb.Batch) == 0 { // __commits has all that a marker says
			pb, err = endBatch(r, record.Batch{})
		}
		if r.kind != refAbort {
			e.Commits = append(e.Commits, r.txnRange())
		}
	case refOwn, refOwnAhead, refPiece:
		want = r.count
	}
	cut := h.log.start(r.partition) > r.base
	if r.kind == refCommit { // its records take effect now, also for a reader that had passed them
		cut = h.log.start(r.partition) > r.first
	}
	isOfOtherProducer := r.kind == refForeign || r.kind == refCommit
	lacks := countRecords(pb.Batch) < want || cut && isOfOtherProducer
	if lacks && err == nil && h.log.isRanged(r.partition.Topic) {
		err = h.log.lackOfSharded(ctx, e, r, !cut)
	} else if lacks {
		e.Thinned, e.Lacking = true, append(e.Lacking, r.partition.Topic)
		b, _ := h.log.binding(r.partition)
		if !cut && !slices.Contains(h.described, b.Name) { // delete.retention.ms may have been lowered just now
			h.described = append(h.described, b.Name)
			_, _ = h.log.describe(ctx, b.Name) // After an error the settings that were last seen stay.
		}
		h.log.opts.Lacks(Lack{Topic: r.partition.Topic, Position: e.Position, Time: e.Time, Compacted: !cut, Tombstones: h.log.settingsOf(b.Name).tombstones})
	}
	if len(pb.Batch) > 0 {
		e.Batches = append(e.Batches, pb)
	}
	return err
}

// ReportSkipped: see log.Log. ReadFrom has reported what an entry lacks, and a sharded topic has its own check.
func (l *Log) ReportSkipped(e *log.Entry, topic log.TopicID) {
	if !slices.Contains(e.Lacking, topic) && !l.isRanged(topic) {
		l.opts.Lacks(Lack{Topic: topic, Position: e.Position, Time: e.Time, Unread: true})
	}
}

// read returns the batches that a ref names.
func (h *history) read(ctx context.Context, r ref, ps *partition) (out []byte, err error) {
	w := h.windows[r.partition]
	for next := max(r.base, ps.Start); next < r.end(); {
		for len(w.batches) > 0 && w.batches[0].LastOffset() < next {
			w.from, w.batches = w.batches[0].LastOffset()+1, w.batches[1:]
		}
		if len(w.batches) == 0 || next < w.from {
			w.batches, err = h.log.fetchNamed(ctx, r.partition, next, h.bytes, true)
			if errors.Is(err, log.ErrOffsetOutOfRange) {
				if start := h.log.start(r.partition); start > next {
					next = start
					continue
				}
				return out, nil
			}
			w.from = next
			if err != nil || len(w.batches) == 0 {
				return out, err
			}
			continue
		}
		b := w.batches[0]
		if b.BaseOffset < r.end() && h.isOfKind(r, ps, b) {
			shown, err := show(b, r, next, r.end())
			if err != nil {
				return nil, err
			}
			out = append(out, shown...)
		}
		next = b.LastOffset() + 1
	}
	return out, nil
}

// isOfKind reports whether a batch is of the kind that a ref names: a transaction's marker, our own records, or another producer's.
func (h *history) isOfKind(r ref, ps *partition, b record.Batch) bool {
	if r.kind == refCommit || r.kind == refAbort {
		return b.Control()
	}
	return !b.Control() && h.log.isOwn(ps, b) == r.own()
}
