package external

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log/record"
)

// source is where a record of __commits came from.
type source struct {
	producer int64
	// afterHole is set if compaction has removed records before it.
	afterHole bool
	// damaged is the record's offset if a writer of this log wrote it and it cannot be decoded. Otherwise it is 0.
	damaged int64
}

// readCommits visits the committed records of __commits from the offset from to its end, and returns the offset after them. It retries
// while that end is below to. It skips records that no writer of a log can have written.
func (l *Log) readCommits(ctx context.Context, from, to int64, visit func(*commit, source) error) (next int64, err error) {
	r := commitReader{log: l, next: from, visit: visit}
	for more := true; more && err == nil; {
		err = l.cluster.retry(ctx, func() error {
			got, err := l.cluster.fetchOne(ctx, ask{l.commits.topic, 0, r.next, fetchBytes}, readCommitted)
			if err = cmp.Or(l.explainCommits(got, r.next), err); err != nil {
				return err
			}
			if more, err = r.read(got); err != nil {
				return finalError{err}
			}
			if !more && r.next < to {
				return fmt.Errorf("a transaction is open in %s: %w", l.commits.topic.Name, kerr.OffsetNotAvailable)
			}
			return nil
		})
	}
	return r.next, err
}

// explainCommits returns the fault of a fetch of __commits from an offset. Errors: Corrupt (the cluster lacks the offset), the cluster's.
func (l *Log) explainCommits(got fetched, from int64) error {
	switch name := l.commits.topic.Name; {
	case !errors.Is(got.err, kerr.OffsetOutOfRange):
		return got.err
	case got.end < from:
		return errs.New(errs.Corrupt, "%s ends at offset %d, and this data directory has read it up to %d: the cluster has lost records", name, got.end, from).
			WithHint("Restore a backup, or start on a new data directory to continue with what the cluster has.")
	case got.start > from:
		return errs.New(errs.Corrupt, "%s has offsets %d to %d, and offset %d is needed: the cluster has removed records", name, got.start, got.end, from).
			WithHint("Restore a backup.")
	}
	return kerr.OffsetNotAvailable // the leader has changed in between
}

// commitReader visits the records in consecutive fetches of __commits.
type commitReader struct {
	log   *Log
	next  int64
	hole  bool
	visit func(*commit, source) error
}

// read visits the committed records of one fetch, and reports whether that had any batch.
func (r *commitReader) read(got fetched) (bool, error) {
	batches, err := wholeBatches(got.data)
	if err != nil {
		return false, err
	}
	var it record.Iterator
	aborted := newAbortedSet(got.aborted)
	for _, b := range batches {
		r.hole = r.hole || b.BaseOffset > r.next || isThinned(b)
		if !aborted.has(b) && b.Transactional() && b.LastOffset() >= r.next {
			for err = it.Reset(b); err == nil && it.Next(); {
				err = r.log.visitCommit(it.Record(), source{producer: b.ProducerID, afterHole: r.hole}, r.visit)
			}
		}
		if err = cmp.Or(err, it.Err()); err != nil {
			return false, err
		}
		r.next = max(r.next, b.LastOffset()+1)
	}
	return len(batches) > 0, nil
}

func (l *Log) visitCommit(r record.Record, from source, visit func(*commit, source) error) error {
	c, err := decodeCommit(r.Value)
	// Our key is the sequence in 8 big-endian bytes, and a note's has 8 random bytes more. No key that SQL wrote begins with a zero byte.
	keyed := (len(r.Key) == 8 || len(r.Key) == 16) && r.Key[0] == 0
	if errs.Is(err, errs.Corrupt) && keyed && l.isProducer(from.producer) {
		from.damaged = r.Offset
		return visit(&c, from)
	}
	if errs.Is(err, errs.Corrupt) || !keyed {
		l.opts.Warn(fmt.Sprintf("the record at offset %d of %s is not this log's, and is ignored", r.Offset, l.commits.topic.Name))
		return nil
	}
	if err != nil {
		return err
	}
	return visit(&c, from)
}

// abortedSet decides which batches of one fetch of committed records to skip. It must be called with the batches in order.
type abortedSet struct {
	coming []kmsg.FetchResponseTopicPartitionAbortedTransaction
	open   map[int64]bool
}

func newAbortedSet(all []kmsg.FetchResponseTopicPartitionAbortedTransaction) *abortedSet {
	slices.SortFunc(all, func(a, b kmsg.FetchResponseTopicPartitionAbortedTransaction) int {
		return cmp.Compare(a.FirstOffset, b.FirstOffset)
	})
	return &abortedSet{all, map[int64]bool{}}
}

// has reports whether a batch is a marker, or was aborted.
func (s *abortedSet) has(b record.Batch) bool {
	for ; len(s.coming) > 0 && s.coming[0].FirstOffset <= b.LastOffset(); s.coming = s.coming[1:] {
		s.open[s.coming[0].ProducerID] = true
	}
	if b.Control() {
		delete(s.open, b.ProducerID)
	}
	return b.Control() || b.Transactional() && s.open[b.ProducerID]
}
