package external

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/log/topics"
)

const (
	// thinnedProperty is set once the operator has accepted that compaction may have removed properties.
	thinnedProperty = "kafka/compacted-commits"
	// damagedProperty is the summary's Damaged that the operator has accepted.
	damagedProperty = "kafka/damaged-commits"
)

// recover claims the log and reads what the cluster has: __commits first, then the catalog's records that it names.
func (l *Log) recover(ctx context.Context) error {
	commits, catalog, err := l.ensureOwn(ctx)
	if err != nil {
		return err
	}
	if err := l.openIndex(commits.Cluster); err != nil {
		return err
	}
	w := l.writer
	l.commits = &scan{topic: commits}
	if l.mu.Bindings[log.CatalogTopicID] = catalog; l.mu.Offset > 0 {
		if _, ends, err := l.cluster.offsets(ctx, commits.Name); err != nil || ends[0] < l.mu.Offset {
			return cmp.Or(err, error(errs.New(errs.Corrupt, "%s ends at offset %d, and this data directory has read it up to %d: the cluster has lost records", commits.Name, ends[0], l.mu.Offset).
				WithHint("Restore a backup, or start on a new data directory to go on with what the cluster has.")))
		}
	}
	if err := w.claim(ctx); err != nil {
		return err
	}
	if err := l.readIndex(ctx); err != nil {
		return err
	}
	l.commits.fetched, l.mu.defined = w.offset, l.mu.end()
	gone, err := l.recoverTopics(ctx)
	if err != nil {
		return err
	}
	w.rewind()
	if err := l.noteAtStart(ctx); err != nil {
		return err
	}
	if err := w.commit(ctx); err != nil {
		return err
	}
	l.removeAll(ctx, gone)
	l.checkAtStart(ctx)
	_, err = l.save()
	return err
}

// openIndex opens the index, and empties one that is damaged or of another __commits.
func (l *Log) openIndex(commits log.TopicID) (err error) {
	var sum *summary
	if l.index, err = openIndex(l.opts.Dir, l.opts.Warn); err == nil {
		sum, err = l.index.load()
	}
	if err == nil && sum != nil && sum.Commits == commits {
		l.mu.summary = sum
		return nil
	}
	if l.mu.summary = newSummary(commits); l.opts.Dir == "" {
		return err
	}
	if err != nil {
		l.opts.Warn(fmt.Sprintf("%v; it is rebuilt", err))
	}
	if l.index != nil {
		_ = l.index.db.Close()
	}
	if l.index, err = nil, os.RemoveAll(l.opts.Dir); err == nil {
		l.index, err = openIndex(l.opts.Dir, l.opts.Warn)
	}
	return err
}

// readIndex brings the index up to the writer's claim.
func (l *Log) readIndex(ctx context.Context) error {
	w, claimed := l.writer, false
	next, err := l.readCommits(ctx, l.mu.Offset, w.offset, func(c *commit, from source) error {
		if claimed {
			return fencedError(w.producer.id)
		}
		if from.damaged > 0 {
			l.mu.Damaged = from.damaged
			return nil
		}
		claimed = c.writer == w.id
		l.mu.Ours[from.producer], l.mu.Thinned = true, l.mu.Thinned || from.afterHole && !l.mu.Claimed
		if want := l.mu.Sequence + 1; c.position.Sequence > 0 && (c.position.Sequence != want || c.position.Epoch != epoch) {
			return errs.New(errs.Corrupt, "%s has position %v where %d is due: the cluster has lost records, or two writers have used it", CommitsTopic, c.position, want).
				WithHint("Restore a backup.")
		}
		return l.index.add(l.mu.summary, c)
	})
	w.offset, l.mu.Offset = next, next
	return err
}

// recoverTopics applies the catalog's records, and returns the topics that were dropped and may still be in the cluster.
func (l *Log) recoverTopics(ctx context.Context) (gone []binding, err error) {
	p := log.Partition{Topic: log.CatalogTopicID}
	b, err := l.Bounds(p)
	if err != nil {
		return nil, err
	}
	r := record.NewReader(l, p, b.Start, b.End)
	for r.Next(ctx) {
		rs, err := topics.Records(nil, r.Batch())
		if err == nil {
			gone, err = l.applyTopicsLocked(gone, rs)
		}
		if err != nil {
			return nil, err
		}
	}
	if r.Err() != nil {
		return nil, r.Err()
	}
	// The reader passes over what the cluster has removed.
	if start := l.start(p); start > l.mu.partition(p).First || r.Offset() < b.End {
		return nil, errs.New(errs.Corrupt, "the cluster has offsets %d to %d of %s, %s names records up to %d", start, r.Offset(), log.CatalogTopic, CommitsTopic, b.End).
			WithHint("Restore a backup.")
	}
	return gone, nil
}

// noteAtStart stores the cluster's ids of the topics that lack one, and what Options.AcceptLoss accepts.
func (l *Log) noteAtStart(ctx context.Context) error {
	c := commit{properties: map[string][]byte{}}
	if l.mu.Thinned && l.mu.properties.Values[thinnedProperty] == nil {
		if c.properties[thinnedProperty] = []byte("accepted"); !l.opts.AcceptLoss {
			return errs.New(errs.Corrupt, "the cluster has compacted %s, which may have removed roles, passwords and sequences", l.commits.topic.Name).
				WithHint("Restore a backup. Or start once with --brokers-accept-loss, and set the roles and passwords again: without them every client is a superuser.")
		}
	}
	if damaged := fmt.Append(nil, l.mu.Damaged); l.mu.Damaged > 0 && string(l.mu.properties.Values[damagedProperty]) != string(damaged) {
		if c.properties[damagedProperty] = damaged; !l.opts.AcceptLoss {
			return errs.New(errs.Corrupt, "the record at offset %d of %s is damaged, and may have held a commit, roles or passwords", l.mu.Damaged, l.commits.topic.Name).
				WithHint("Restore a backup. Or start once with --brokers-accept-loss, and check the roles and passwords: without them every client is a superuser.")
		}
	}
	for name := range l.mu.properties.Values {
		if rest, ok := strings.CutPrefix(name, markPrefix); ok {
			id, _, _ := strings.Cut(rest, "/")
			if topic, _ := topics.ParseID(id); l.mu.topics.ByID[topic] == nil {
				c.properties[name] = nil
			}
		}
		if id, ok := strings.CutPrefix(name, lossPrefix); ok {
			if topic, _ := topics.ParseID(id); l.opts.AcceptLoss || l.mu.topics.ByID[topic] == nil {
				c.properties[name] = nil
			}
		}
	}
	for id := range l.mu.topics.ByID {
		if b := l.bindingLocked(id); b.Cluster.IsZero() {
			if d, err := l.cluster.find(ctx, b.Name); err == nil && !d.id.IsZero() {
				b.Cluster = d.id
				c.bindings = append(c.bindings, b)
			}
		}
	}
	if len(c.properties) == 0 {
		c.properties = nil
	}
	if len(c.properties)+len(c.bindings) > 0 {
		l.writer.note(c)
	}
	return nil
}

// source is where a record of __commits came from.
type source struct {
	producer int64
	// afterHole says that compaction has removed records before it.
	afterHole bool
	// damaged is the offset of a record that a writer of this log has written and that cannot be read; 0: it can. The first record is a claim.
	damaged int64
}

// readCommits visits the committed records of __commits from an offset on, at least up to another, and returns the offset behind
// them. It passes over what no writer of a log can have written.
func (l *Log) readCommits(ctx context.Context, from, to int64, visit func(*commit, source) error) (next int64, err error) {
	var it record.Iterator
	hole := false
	for next = from; ; {
		var got fetched
		var batches []record.Batch
		err := l.cluster.retry(ctx, func() (err error) {
			if got, err = l.cluster.fetchOne(ctx, ask{l.commits.topic, 0, next, fetchBytes}, true); err != nil {
				return err
			}
			if batches, err = wholeBatches(got.data); err == nil && len(batches) == 0 && next < to {
				return fmt.Errorf("a transaction is open in %s: %w", l.commits.topic.Name, kerr.OffsetNotAvailable)
			}
			return err
		})
		if errors.Is(err, kerr.OffsetOutOfRange) {
			return next, errs.New(errs.Corrupt, "%s has offsets %d to %d, and offset %d is needed: the cluster has removed records", l.commits.topic.Name, got.start, got.end, next).
				WithHint("Restore a backup.")
		}
		if err != nil || len(batches) == 0 {
			return next, err
		}
		aborted := newAbortedSet(got.aborted)
		for _, b := range batches {
			hole = hole || b.BaseOffset > next || !b.Control() && b.Count < b.Offsets()
			if !aborted.has(b) && b.Transactional() && b.LastOffset() >= next {
				for err = it.Reset(b); err == nil && it.Next(); {
					err = l.visitCommit(it.Record(), source{producer: b.ProducerID, afterHole: hole}, visit)
				}
			}
			if err = cmp.Or(err, it.Err()); err != nil {
				return next, err
			}
			next = max(next, b.LastOffset()+1)
		}
	}
}

func (l *Log) visitCommit(r record.Record, from source, visit func(*commit, source) error) error {
	c, err := decodeCommit(r.Value)
	keyed := (len(r.Key) == 8 || len(r.Key) == 16) && r.Key[0] == 0 // no key that SQL wrote begins so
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

// abortedSet tells which batches of one fetch of committed records to leave out. It is asked in their order.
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
